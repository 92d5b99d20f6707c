//! Children that are prepared on their new node while they run on the old one.

use std::sync::{Arc, Mutex};

use haulout::{BoxError, Child, ChildContext, ChildSpec, Epoch, StartReason};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::support::{Cluster, Member, Worker, require, until};

/// What the runs of all children have recorded.
#[derive(Debug, Default)]
struct Records {
    /// The children whose `init` has begun, with their nodes.
    prepared: Vec<(String, String)>,
    /// The runs that have begun, with what each saw in its context.
    runs: Vec<(String, String, Epoch, StartReason, Option<String>)>,
    /// How many `init`s may return.
    gate: Option<Arc<Semaphore>>,
}

/// A child whose `init` returns when the test says so.
#[derive(Serialize, Deserialize)]
struct Model {
    #[serde(skip)]
    records: Arc<Mutex<Records>>,
}

impl Child for Model {
    const KIND: &'static str = "model";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        let gate = {
            let mut records = self.records.lock().unwrap();
            records.prepared.push((ctx.id().to_string(), ctx.node().into()));
            records.gate.clone()
        };
        if let Some(gate) = gate {
            gate.acquire().await?.forget();
        }
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let id = ctx.id().to_string();
        let node = ctx.node().to_owned();
        let reason = ctx.start_reason().clone();
        self.records.lock().unwrap().runs.push((id, node, ctx.epoch(), reason, ctx.inherited()?));
        ctx.stopping().await;
        ctx.hand_over(ctx.node())?;
        Ok(())
    }
}

async fn add(cluster: &mut Cluster, number: usize, records: &Arc<Mutex<Records>>) {
    let config = cluster.config_of(number);
    let records = records.clone();
    let equip = move |model: &mut Model| model.records = records.clone();
    let member = Member::start(config, |scope| scope.kind::<Worker>().kind_with(equip)).await;
    cluster.members.push(member);
    cluster.know_each_other().await;
}

/// Goal: a child keeps running on its old node while the new one prepares it, and the next run sees the correct context. Method: a node
/// joins whose `init`s wait for the test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_runs_on_while_its_new_node_prepares_it() {
    let records = Arc::new(Mutex::new(Records::default()));
    let mut cluster = Cluster::of(0).await;
    add(&mut cluster, 0, &records).await;
    for number in 0..12 {
        let model = Model { records: Arc::default() };
        let spec = ChildSpec::new(format!("model-{number}"), &model).unwrap().init_first().unwrap();
        cluster[0].start_running(spec).await;
    }
    let gate = Arc::new(Semaphore::new(0));
    records.lock().unwrap().gate = Some(gate.clone());
    add(&mut cluster, 1, &records).await;
    let id = until("one is prepared on the newcomer", async || {
        let records = records.lock().unwrap();
        let prepared = records.prepared.iter().find(|(_, node)| node == "n1");
        prepared.map(|(id, _)| id.clone()).ok_or_else(|| format!("{records:?}"))
    })
    .await;
    let listed = cluster[1].list().await;
    assert!(listed.values().all(|child| child.node.as_deref() == Some("n0")), "{listed:?}");
    gate.add_permits(1_000);
    let (epoch, reason, inherited) = until("it runs there", async || {
        let records = records.lock().unwrap();
        let run = records.runs.iter().find(|(child, node, ..)| *child == id && node == "n1");
        let (_, _, epoch, reason, inherited) = run.ok_or_else(|| format!("{records:?}"))?;
        Ok((*epoch, reason.clone(), inherited.clone()))
    })
    .await;
    assert_eq!((reason, inherited.as_deref()), (StartReason::Moved { from: "n0".into() }, Some("n0")));
    assert!(epoch > records.lock().unwrap().runs.iter().find(|(child, ..)| *child == id).unwrap().2);
    until("all run once", async || {
        let listed = cluster[0].list().await;
        require(listed.values().all(|child| child.state == haulout::ChildState::Running), || format!("{listed:?}"))
    })
    .await;
    cluster.end().await;
}
