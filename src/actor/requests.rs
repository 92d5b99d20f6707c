//! The list of an actor's requests: what the compiler checks against it, and how a request finds its handler.

use std::any::TypeId;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use super::run::Run;
use super::tasks::{Begin, Finished, begin};
use super::{Actor, Finish, Handle, HandleStream, Task};
use crate::{BoxError, Received, Request};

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
    const ROUTES: &'static [Route<A>];
}

/// Says that the requests of the actor `A` include `R`. haulout implements it, and the compiler infers the position `I`.
#[diagnostic::on_unimplemented(
    message = "the actor `{A}` does not handle `{R}`",
    label = "not one of its requests",
    note = "its requests are `{Self}`: add `{R}` to `type Requests` in `impl Actor for {A}`, and write a handler for it",
    note = "a request that is listed as `Streamed<_>` is made with `subscribe`"
)]
pub trait Lists<A, R, I> {}

/// What public traits mention, and users need not name.
mod private {
    use super::{Begin, BoxError, Finished, Pin, Received, Run, TypeId};

    type Serve<A, T> = for<'a> fn(&'a mut Run<A>, T) -> Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send + 'a>>;

    /// The name of a request or a task, and what serves it.
    pub struct Route<A>(pub(super) &'static str, pub(super) Handler<A>);

    pub(super) enum Handler<A> {
        Request(Serve<A, Received>),
        Stream(Serve<A, Received>),
        Task(fn() -> TypeId, Begin, Serve<A, Finished>),
    }

    /// A position in a tuple.
    pub struct At<const N: usize>;

    /// An element of the tuple.
    #[diagnostic::on_unimplemented(message = "`{Self}` is not a request that the actor `{A}` has a handler for")]
    pub trait Listed<A> {
        const ROUTE: Route<A>;
    }
}
use private::{At, Handler, Listed, Route};

impl<A: Handle<R>, R: Request> Listed<A> for R {
    const ROUTE: Route<A> = Route(R::NAME, Handler::Request(|run, received| Box::pin(run.serve::<R>(received))));
}

impl<A: HandleStream<R>, R: Request<Reply: Sync>> Listed<A> for Streamed<R> {
    const ROUTE: Route<A> = Route(R::NAME, Handler::Stream(|run, received| Box::pin(run.serve_stream::<R>(received))));
}

impl<A: Finish<T>, T: Task<A>> Listed<A> for Background<T> {
    const ROUTE: Route<A> = {
        assert!(matches!(T::NAME.len(), 1..=255), "the NAME of a task must have 1 to 255 bytes");
        Route(T::NAME, Handler::Task(TypeId::of::<T>, begin::<A, T>, |run, it| Box::pin(run.finish::<T>(it))))
    };
}

macro_rules! tuples {
    () => {};
    ($first:ident $at:literal $($rest:ident $ats:literal)*) => {
        #[doc(hidden)]
        impl<A: 'static, $first: Listed<A>, $($rest: Listed<A>),*> Requests<A> for ($first, $($rest),*) {
            const ROUTES: &'static [Route<A>] = &[$first::ROUTE, $($rest::ROUTE),*];
        }
        tuples!(@each [$first $($rest)*] $first $at $($rest $ats)*);
        tuples!($($rest $ats)*);
    };
    (@each $all:tt $($one:ident $at:literal)*) => { $(tuples!(@one $all $one $at);)* };
    (@one [$($all:ident)*] $one:ident $at:literal) => {
        #[doc(hidden)]
        #[diagnostic::do_not_recommend]
        impl<A, $($all),*> Lists<A, $one, At<$at>> for ($($all,)*) {}
    };
}

tuples!(
    R1 1 R2 2 R3 3 R4 4 R5 5 R6 6 R7 7 R8 8 R9 9 R10 10 R11 11 R12 12 R13 13 R14 14 R15 15 R16 16 R17 17 R18 18 R19 19 R20 20 R21 21 R22 22
    R23 23 R24 24
);

/// Passes a request to its handler. An unknown one is dropped, which its caller or the operator learns.
pub(super) async fn route<A: Actor>(run: &mut Run<A>, mut received: Received) -> Result<(), BoxError> {
    let key = received.take_key();
    match (handler::<A>(received.name()), key) {
        (Some(Handler::Request(serve) | Handler::Stream(serve)), None) => serve(run, received).await,
        (Some(Handler::Request(serve)), Some(key)) => match Box::pin(run.look_up(received, key)).await? {
            Some(received) => serve(run, received).await,
            None => Ok(()),
        },
        _ => Ok(()),
    }
}

/// Passes the outcome of a task to its handler.
pub(super) async fn route_outcome<A: Actor>(run: &mut Run<A>, finished: Finished) -> Result<(), BoxError> {
    match handler::<A>(finished.job.task_type.name) {
        Some(Handler::Task(_, _, finish)) => finish(run, finished).await,
        _ => Ok(()),
    }
}

fn handler<A: Actor>(name: &str) -> Option<&'static Handler<A>> {
    A::Requests::ROUTES.iter().find(|route| route.0 == name).map(|route| &route.1)
}

/// Returns the name, the Rust type and the first step of each of an actor's tasks.
pub(super) fn tasks<A: Actor>() -> impl Iterator<Item = (&'static str, TypeId, Begin)> {
    A::Requests::ROUTES.iter().filter_map(|Route(name, handler)| match handler {
        Handler::Task(type_id, begin, _) => Some((*name, type_id(), *begin)),
        _ => None,
    })
}

/// Returns the names of the requests that can come as a message.
pub(super) fn message_names<A: Actor>() -> Vec<Arc<str>> {
    A::Requests::ROUTES
        .iter()
        .filter(|route| matches!(route.1, Handler::Request(_)))
        .map(|route| route.0.into())
        .collect()
}

/// Whether no two requests of an actor have the same name. The second would reach the handler of the first.
pub(super) const fn are_names_unique<A: Actor>() -> bool {
    let mut routes = A::Requests::ROUTES;
    while let [first, rest @ ..] = routes {
        let mut others = rest;
        while let [other, later @ ..] = others {
            if is_equal(first.0.as_bytes(), other.0.as_bytes()) {
                return false;
            }
            others = later;
        }
        routes = rest;
    }
    true
}

const fn is_equal(mut one: &[u8], mut other: &[u8]) -> bool {
    while let ([a, rest @ ..], [b, other_rest @ ..]) = (one, other)
        && *a == *b
    {
        (one, other) = (rest, other_rest);
    }
    one.is_empty() && other.is_empty()
}
