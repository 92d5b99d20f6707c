//! Values arrive as they were written: as arguments, requests, replies and state, from nodes and from clients.

#[allow(dead_code, reason = "the unit tests use the rest")]
#[path = "../../../src/runtime/codec/values/samples.rs"]
mod samples;

use haulout::{BoxError, CallError, Child, ChildContext, ChildSpec, Client, Request, Started, Undelivered};
use serde::{Deserialize, Serialize};

use self::samples::{Ordered, Patch, Value, sample};
use crate::support::cluster::SCOPE;
use crate::support::{Cluster, DEADLINE, Member, soon};

/// Keeps the last value that it was given.
#[derive(Serialize, Deserialize)]
struct Keeper {
    value: Value,
}

/// Replaces that value.
#[derive(Serialize, Deserialize)]
struct Swap {
    value: Value,
}

impl Request for Swap {
    const NAME: &'static str = "swap";
    type Reply = Value;
}

impl Child for Keeper {
    const KIND: &'static str = "keeper";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut kept = ctx.inherited()?.unwrap_or(self.value);
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Swap { value }, reply)) = received.read() {
                reply.send(std::mem::replace(&mut kept, value));
            }
        }
        Ok(ctx.hand_over(&kept)?)
    }
}

/// Two nodes, and a client of the first. Only the second runs children.
async fn gateway_and_host() -> (Cluster, Client) {
    let mut cluster = Cluster::empty();
    let gateway = Member::start(cluster.config_of(0), |scope| scope).await;
    let seeds = vec![gateway.node.addr().to_string()];
    cluster.members.push(gateway);
    add_host(&mut cluster, 1).await;
    let config = haulout::Config { seeds, ..cluster.config.clone() };
    (cluster, Client::connect(config, SCOPE).await.expect("the client is admitted"))
}

async fn add_host(cluster: &mut Cluster, number: usize) {
    let host = Member::start(cluster.config_of(number), |scope| scope.kind::<Keeper>()).await;
    cluster.members.push(host);
    cluster.know_each_other().await;
}

/// Goal: a generated value survives every path unchanged. Method: it is passed as arguments, returned as a reply, sent as a request,
/// transferred as state and returned again. Half of the values come from a node and half from a client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_values_survive_every_path() {
    let (mut cluster, client) = gateway_and_host().await;
    let supervisor = cluster[0].supervisor.clone();
    let samples = (0..120).map(|seed| (seed, sample(seed))).filter(|(_, sample)| sample.can_travel);
    let mut children = Vec::new();
    for (seed, sample) in samples {
        let id = format!("keeper-{seed}");
        let spec = ChildSpec::new(id.as_str(), &Keeper { value: sample.value.clone() }).unwrap();
        let child = if seed % 2 == 0 {
            supervisor.start_child(spec).await.unwrap();
            supervisor.child(id.as_str())
        } else {
            client.start_child(spec).await.unwrap();
            client.child(id.as_str())
        };
        let next = Value::List(vec![sample.reversed]);
        assert_eq!(child.call(Swap { value: next.clone() }).await, Ok(sample.value), "arguments of seed {seed}");
        children.push((child, next));
    }
    add_host(&mut cluster, 2).await;
    soon("it leaves", cluster.take("n1").node.leave()).await.unwrap();
    for (child, expected) in children {
        assert_eq!(child.call(Swap { value: Value::Empty }).await, Ok(expected), "state of {child:?}");
    }
    cluster.end().await;
}

/// Goal: the order of a map does not change a spec, raw callers get plain MessagePack, and a request that can't be encoded is rejected
/// before it is sent, with the name of the field.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn order_raw_bytes_and_refusals() {
    let (mut cluster, client) = gateway_and_host().await;
    let steps = |names: [&str; 2]| Value::Ordered(Ordered(names.map(|name| (name.into(), Value::Empty)).into()));
    let spec = |names| ChildSpec::new("keeper", &Keeper { value: steps(names) }).unwrap();
    assert_eq!(client.start_child(spec(["unpack", "run"])).await, Ok(Started::New));
    assert_eq!(cluster[0].supervisor.start_child(spec(["run", "unpack"])).await, Ok(Started::Existing));

    let child = client.child("keeper");
    let cleared = Value::Patch(Patch { derived: Some(None), by_hand: None });
    assert_eq!(child.call(Swap { value: cleared }).await, Ok(steps(["unpack", "run"])));
    let reply = child.call_raw("swap", &b"\x81\xa5value\xa5Empty"[..], DEADLINE).await.unwrap();
    assert_eq!(reply, b"\x81\xa5Patch\x81\xa7derived\xc0"[..]);

    let wide = (0..).map(sample).find(|sample| !sample.can_travel).unwrap();
    let refused = child.call(Swap { value: wide.value }).await;
    let Err(CallError::Undelivered(Undelivered::Unwritable(why))) = refused else { panic!("{refused:?}") };
    assert!(why.contains("Wide.unsigned"), "{why}");
    cluster.end().await;
}
