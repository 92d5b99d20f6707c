//! Documentation tests for what must not compile. The first shows that the others fail only for their last line.

macro_rules! with_actor {
    ($flags:literal, $line:literal) => {
        concat!(
            "```",
            $flags,
            "
use haulout::actor::{Actor, ActorContext, ActorRef, Handle};
use haulout::{BoxError, Request};
#[derive(Default, serde::Serialize, serde::Deserialize)] struct Lamp<const N: u8 = 0> {}
#[derive(serde::Serialize, serde::Deserialize)] struct Listed;
#[derive(serde::Serialize, serde::Deserialize)] struct Unlisted;
#[derive(serde::Serialize, serde::Deserialize)] struct Unhandled;
impl Request for Listed { const NAME: &'static str = \"same\"; type Reply = (); }
impl Request for Unlisted { const NAME: &'static str = \"same\"; type Reply = (); }
impl Request for Unhandled { const NAME: &'static str = \"other\"; type Reply = (); }
impl Actor for Lamp { const KIND: &'static str = \"lamp\"; type Requests = (Listed,); }
impl Actor for Lamp<1> { const KIND: &'static str = \"twice\"; type Requests = (Listed, Unlisted); }
macro_rules! handlers { ($($actor:ty: $request:ty),*) => { $(impl Handle<$request> for $actor {
    async fn handle(&mut self, _: $request, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) }
})* } }
handlers!(Lamp: Listed, Lamp: Unlisted, Lamp<1>: Listed, Lamp<1>: Unlisted);
std::hint::black_box(example as fn(_, _, _));
fn example(lamp: ActorRef<Lamp>, ctx: ActorContext<Lamp>, scope: haulout::ScopeBuilder) { ",
            $line,
            "; }
```"
        )
    };
}

#[doc = with_actor!("", "lamp.call(Listed); ctx.actor::<Lamp>(1).send(Listed); ctx.alarm(\"a\", ctx.now(), Listed); scope.actor::<Lamp>()")]
#[doc = with_actor!("compile_fail", "lamp.call(Unhandled)")]
#[doc = with_actor!("compile_fail", "lamp.call(Unlisted)")]
#[doc = with_actor!("compile_fail", "lamp.subscribe(Listed)")]
#[doc = with_actor!("compile_fail", "ctx.actor::<Lamp>(1).send(Unhandled)")]
#[doc = with_actor!("compile_fail", "ctx.alarm(\"a\", ctx.now(), Unhandled)")]
#[doc = with_actor!("compile_fail", "impl Actor for Lamp<2> { const KIND: &'static str = \"x\"; type Requests = (Listed,); }")]
// The only request of an actor is inferred.
#[doc = with_actor!("", "let _ = |make: fn() -> _| lamp.call(make())")]
#[doc = with_actor!("compile_fail", "impl Actor for Lamp<2> { const KIND: &'static str = \"x\"; type Requests = (haulout::actor::ReadOnly<Listed>,); }")]
#[doc = with_actor!("compile_fail", "scope.actor::<Lamp<1>>()")]
struct Cases;
