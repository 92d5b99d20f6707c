//! The list of an actor's requests: what the compiler checks against it, and the route from each to its handler.
//!
//! A request arrives as a name and bytes, and Rust can't enumerate the handlers that a type implements. So an actor lists its requests in a
//! tuple. The traits here turn that tuple into a constant table of routes, and make it a compile error to send a request that is not in it.

use std::marker::PhantomData;

use crate::actor::execution::erased::{self, Decode, Start, Subscribe};
use crate::actor::tasks::TaskCode;
use crate::actor::{Actor, Finish, Handle, HandleRead, HandleStream, Task};
use crate::for_actors::outline::{HashRequest, hash_request};
use crate::{DeclaredRequest, Request};

/// Lists a request in [`Actor::Requests`] as one that changes nothing, and has a [`HandleRead`].
#[derive(Debug)]
pub struct ReadOnly<R>(PhantomData<R>);

/// Lists a request in [`Actor::Requests`] as one that is answered with a stream, by a [`HandleStream`].
#[derive(Debug)]
pub struct Streamed<R>(PhantomData<R>);

/// Lists a [`Task`] in [`Actor::Requests`]. The actor needs a [`Finish`] for it.
#[derive(Debug)]
pub struct Background<T>(PhantomData<T>);

/// A tuple of 1 to 24 requests for which the actor `A` has handlers. haulout implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a tuple of 1 to 24 requests",
    note = "write `type Requests = (Deposit, Close);`, or with a comma after a single request: `(Deposit,)`"
)]
pub trait Requests<A: 'static> {
    #[doc(hidden)]
    const ROUTES: &'static [Route];
}

/// Says that the requests of the actor `A` include `R`. haulout implements it, and the compiler infers the position `I`.
#[diagnostic::on_unimplemented(
    message = "the actor `{A}` does not handle `{R}`",
    label = "not one of its requests",
    note = "its requests are `{Self}`: add `{R}` to `type Requests` in `impl Actor for {A}`, and write a handler for it",
    note = "a request that is listed as `Streamed<_>` is made with `subscribe`, and a task is listed as `Background<_>`"
)]
pub trait Lists<A, R, I> {}

/// What public traits mention, and users need not name.
mod private {
    use super::{Handler, Start};

    /// The name of a request or a task, and what serves it.
    pub struct Route {
        pub(in crate::actor) name: &'static str,
        pub(in crate::actor) handler: Handler,
        pub(in crate::actor) start: Start,
    }

    /// A position in a tuple.
    pub struct At<const N: usize>;

    /// Like [`At`], for a request that is wrapped in `ReadOnly`.
    pub struct ReadAt<const N: usize>;

    /// A request that nobody can make, and its position.
    pub enum Nothing {}

    /// An element of the tuple.
    #[diagnostic::on_unimplemented(message = "`{Self}` is not a request that the actor `{A}` has a handler for")]
    pub trait Listed<A> {
        const ROUTE: Route;
    }
}
pub(in crate::actor) use private::Route;
use private::{At, Listed, Nothing, ReadAt};

/// The sort of a route's handler, with the functions that this sort needs beside the route's `start`.
#[derive(Clone, Copy)]
pub(in crate::actor) enum Handler {
    Request(Decode, HashRequest),
    Read(Decode, HashRequest),
    Stream(Decode, Subscribe),
    /// A task has two handlers. The route's `start` calls `finish`, and this one calls `attempt_failed`.
    Task(&'static TaskCode, Start),
}

impl Route {
    pub(in crate::actor) fn may_change_state(&self) -> bool {
        !matches!(self.handler, Handler::Read(..))
    }
}

impl<A: Handle<R>, R: Request> Listed<A> for R {
    const ROUTE: Route = {
        let handler = Handler::Request(erased::decode::<R>, hash_request::<R>);
        Route { name: R::NAME, handler, start: erased::handle::<A, R> }
    };
}

impl<A: HandleRead<R>, R: Request> Listed<A> for ReadOnly<R> {
    const ROUTE: Route = {
        let handler = Handler::Read(erased::decode::<R>, hash_request::<R>);
        Route { name: R::NAME, handler, start: erased::handle_read::<A, R> }
    };
}

impl<A: HandleStream<R>, R: Request<Reply: Sync>> Listed<A> for Streamed<R> {
    const ROUTE: Route = {
        let handler = Handler::Stream(erased::decode::<R>, erased::subscribe::<R>);
        Route { name: R::NAME, handler, start: erased::handle_stream::<A, R> }
    };
}

impl<A: Finish<T>, T: Task<A>> Listed<A> for Background<T> {
    const ROUTE: Route = {
        assert!(matches!(T::NAME.len(), 1..=255), "the NAME of a task must have 1 to 255 bytes");
        let handler = Handler::Task(&const { TaskCode::of::<A, T>() }, erased::attempt_failed::<A, T>);
        Route { name: T::NAME, handler, start: erased::finish::<A, T> }
    };
}

/// Implements `Requests` for tuples of each length, and `Lists` for each position in them. The position is a parameter of `Lists`, because
/// the impls for two positions would otherwise overlap.
macro_rules! tuples {
    () => {};
    ($first:ident $at:literal $($rest:ident $ats:literal)*) => {
        #[doc(hidden)]
        impl<A: 'static, $first: Listed<A>, $($rest: Listed<A>),*> Requests<A> for ($first, $($rest),*) {
            const ROUTES: &'static [Route] = &[$first::ROUTE, $($rest::ROUTE),*];
        }
        tuples!(@each [] $first $at $($rest $ats)*);
        tuples!($($rest $ats)*);
    };
    (@each [$($before:ident)*]) => {};
    (@each [$($before:ident)*] $one:ident $at:literal $($after:ident $ats:literal)*) => {
        #[doc(hidden)]
        #[diagnostic::do_not_recommend]
        impl<A, $($before,)* $one, $($after),*> Lists<A, $one, At<$at>> for ($($before,)* $one, $($after),*) {}
        #[doc(hidden)]
        #[diagnostic::do_not_recommend]
        impl<A, $($before,)* $one, $($after),*> Lists<A, $one, ReadAt<$at>> for ($($before,)* ReadOnly<$one>, $($after),*) {}
        tuples!(@each [$($before)* $one] $($after $ats)*);
    };
}

tuples!(
    R1 1 R2 2 R3 3 R4 4 R5 5 R6 6 R7 7 R8 8 R9 9 R10 10 R11 11 R12 12 R13 13 R14 14 R15 15 R16 16 R17 17 R18 18 R19 19 R20 20 R21 21 R22 22
    R23 23 R24 24
);

// If only one impl fits a tuple, the compiler infers the request from it, and reports any other as "expected `A`, found `B`". A second impl
// makes it look at the argument first, and so give the message of `Lists`. A request with a hand-written `impl Request` keeps the
// inference, because its callers may rely on it.
macro_rules! decoys {
    ($(<$($bound:ident)?> $listed:ty: $unlisted:ty;)*) => {$(
        #[doc(hidden)]
        #[diagnostic::do_not_recommend]
        impl<A, R $(: $bound)?> Lists<A, $unlisted, Nothing> for ($listed,) {}
    )*};
}

decoys! {
    <DeclaredRequest> R: Nothing;
    <DeclaredRequest> Streamed<R>: Streamed<Nothing>;
    <> ReadOnly<R>: Nothing;
    <> Streamed<R>: Nothing;
    <> Background<R>: Nothing;
}

/// Whether no two requests of an actor have the same name. The second would reach the handler of the first.
pub(in crate::actor) const fn are_names_unique<A: Actor>() -> bool {
    let mut routes = A::Requests::ROUTES;
    while let [first, rest @ ..] = routes {
        let mut others = rest;
        while let [other, later @ ..] = others {
            if is_equal(first.name.as_bytes(), other.name.as_bytes()) {
                return false;
            }
            others = later;
        }
        routes = rest;
    }
    true
}

/// Compares two names, because `==` on slices can't be used in a constant.
const fn is_equal(mut one: &[u8], mut other: &[u8]) -> bool {
    while let ([a, rest @ ..], [b, other_rest @ ..]) = (one, other)
        && *a == *b
    {
        one = rest;
        other = other_rest;
    }
    one.is_empty() && other.is_empty()
}
