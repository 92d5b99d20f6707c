//! Children whose `init` waits for other children, while every start slot is taken.

use haulout::{BoxError, Child, ChildContext, ChildSpec, Client, Config, Limits, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::support::accounts::{Account, Place};
use crate::support::cluster::SCOPE;
use crate::support::{Cluster, DEADLINE, Member};

/// An account that calls another account in its `init`.
#[derive(Serialize, Deserialize)]
struct Link {
    next: Option<String>,
}

impl Child for Link {
    const KIND: &'static str = "link";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        if let Some(next) = &self.next {
            ctx.child(next.as_str()).call(Place).within(DEADLINE).await?;
        }
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        Account { balance: 0 }.run(ctx).await
    }
}

/// Never gets past its `init`.
#[derive(Serialize, Deserialize)]
struct Stuck {}

impl Child for Stuck {
    const KIND: &'static str = "stuck";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }

    async fn run(self, _: ChildContext) -> Result<(), BoxError> {
        Ok(())
    }
}

async fn start(supervisor: &Supervisor, id: String, child: &impl Child) {
    supervisor.start_child(ChildSpec::new(id, child).unwrap()).await.unwrap();
}

/// Goal: a client's calls get chains of children started across nodes, although the start queue is stuck. Method: two nodes with one slot
/// each have 60 stuck children queued, which would take minutes. Then more chains of three are called than one level of the reserve holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_start_chains_of_children_from_the_reserve() {
    const CHAINS: usize = 80;
    let mut cluster = Cluster::of(0).await;
    for number in 0..2 {
        let config = Config { limits: Limits { starting_max: 1, ..Limits::default() }, ..cluster.config_of(number) };
        cluster.members.push(Member::start(config, |scope| scope.kind::<Link>().kind::<Stuck>()).await);
        cluster.know_each_other().await;
    }
    let supervisor = &cluster[0].supervisor;
    for number in 0..60 {
        start(supervisor, format!("stuck-{number}"), &Stuck {}).await;
    }
    for (chain, link) in (0..CHAINS).flat_map(|chain| (0..3).map(move |link| (chain, link))) {
        let next = (link < 2).then(|| format!("{chain}/{}", link + 1));
        start(supervisor, format!("{chain}/{link}"), &Link { next }).await;
    }
    let client = Client::connect(cluster.config.clone(), SCOPE).await.unwrap();
    let call = |chain| client.child(format!("{chain}/0")).call(Place).within(DEADLINE).into_future();
    for reply in (0..CHAINS).map(call).collect::<JoinSet<_>>().join_all().await {
        reply.unwrap();
    }
    let mut from_reserve = 0;
    for member in &cluster.members {
        from_reserve += member.node.stats().await.unwrap().starts_from_reserve;
    }
    assert_eq!(from_reserve, 3 * CHAINS as u64);
}
