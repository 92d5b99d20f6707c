//! An actor that sends durable messages to the counters.

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::{BoxError, Request, ScopeBuilder, Supervisor};
use serde::{Deserialize, Serialize};

use crate::counter::{Counter, IDLE_TIMEOUT, Increment, is_on_demand};
use crate::serving::Version;

#[derive(Default, Serialize, Deserialize)]
struct Postman {}

#[derive(Serialize, Deserialize)]
struct Post {
    token: String,
    ids: Vec<String>,
}

impl Request for Post {
    const NAME: &'static str = "post";
    type Reply = ();
}

impl Actor for Postman {
    const KIND: &'static str = "demand-postman";
    type Requests = (Post,);
}

impl Handle<Post> for Postman {
    async fn handle(&mut self, Post { token, ids }: Post, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for id in ids {
            let increment = Increment { token: token.clone() };
            if is_on_demand(&id) {
                ctx.send_on_demand(Counter::child(&id, "first".into(), Vec::new())?, increment);
            } else {
                ctx.send_to_child(id, increment);
            }
        }
        Ok(())
    }
}

pub(crate) fn register(scope: ScopeBuilder) -> ScopeBuilder {
    scope.actor_with::<Postman>(ActorOptions::default().idle_timeout(IDLE_TIMEOUT))
}

pub(crate) async fn post(supervisor: &Supervisor, token: &str, ids: &[&str]) -> Result<(), BoxError> {
    let post = Post { token: token.into(), ids: ids.iter().map(ToString::to_string).collect() };
    Ok(supervisor.actor::<Postman>("only").call(post).await?)
}
