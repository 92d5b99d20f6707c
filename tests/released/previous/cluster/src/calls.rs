//! A rolling upgrade and a rollback of stateful children, under calls from every node and from a client of each revision.

use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::process::Process;
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const COUNTERS: usize = 300;
/// How long every caller may take to reach every counter once. It takes a second on an idle machine.
const ROUND_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

struct Story<'a> {
    cluster: &'a mut Cluster,
    ledger: Ledger,
    clients: Vec<Process>,
}

/// Ends at the first violation.
pub(crate) fn play(cluster: &mut Cluster) -> Result<(), String> {
    let ledger = Ledger::create(&cluster.journal.path().with_file_name("ledger"))?;
    let mut story = Story { cluster, ledger, clients: Vec::new() };
    story.form()?;
    story.replace(NAMES[0], Todays)?;
    story.subscribe_across_revisions()?;
    NAMES[1..].iter().try_for_each(|name| story.replace(name, Todays))?;
    NAMES.iter().try_for_each(|name| story.replace(name, Released))?;
    story.audit()
}

fn ids() -> impl Iterator<Item = String> {
    (0..COUNTERS).map(|number| format!("counter-{number}"))
}

impl Story<'_> {
    fn form(&mut self) -> Result<(), String> {
        self.cluster.startup.clear();
        NAMES.iter().try_for_each(|name| self.cluster.start(name, Released))?;
        self.cluster.converge("four nodes form one cluster")?;
        for (name, id) in NAMES.iter().cycle().zip(ids()) {
            self.cluster.want(&id, "first");
            self.cluster.ask_for(name, &format!("start {id} first"), "new")?;
        }
        self.cluster.converge("the counters run")?;
        for revision in [Released, Todays] {
            let mut client = self.cluster.start_client(revision)?;
            self.ledger.calls.clients.insert(client.pid());
            client.call(&format!("load {COUNTERS}"))?;
            self.clients.push(client);
        }
        NAMES.iter().try_for_each(|name| self.load(name))?;
        self.settle("nodes and clients call them")
    }

    /// Only the first node is of today's revision.
    fn subscribe_across_revisions(&mut self) -> Result<(), String> {
        let journal = &self.cluster.journal;
        let first_on = |name: &str| ids().find(|id| journal.running(id).iter().any(|run| run.node == name));
        let one_on_each: Vec<_> = NAMES.into_iter().filter_map(first_on).collect();
        for request in one_on_each.iter().flat_map(|id| [format!("subscribe {id}"), format!("demand {id}")]) {
            NAMES[..2].iter().try_for_each(|name| self.cluster.ask_for(name, &request, ""))?;
            for client in &mut self.clients {
                client.call(&request)?;
            }
        }
        self.settle("nodes and clients of both revisions have subscribed")
    }

    fn load(&mut self, name: &str) -> Result<(), String> {
        self.cluster.ask_for(name, &format!("load {COUNTERS}"), "")
    }

    /// The node finishes its own calls before it leaves, as a service drains its requests. All other callers continue.
    fn replace(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.ask(name, "unload")?;
        self.cluster.leave(name)?;
        self.settle(&format!("{name} has left"))?;
        self.cluster.start(name, revision)?;
        self.load(name)?;
        self.settle(&format!("{name} is {revision} now"))
    }

    /// Waits until the cluster has converged, and then until every caller has had a reply from every counter.
    fn settle(&mut self, what: &str) -> Result<(), String> {
        self.cluster.converge(what)?;
        self.read_ledger(what)?;
        self.ledger.calls.begin_round();
        let deadline = Instant::now() + ROUND_TIMEOUT;
        loop {
            self.read_ledger(what)?;
            let callers = self.cluster.nodes().iter().chain(&self.clients);
            let behind: Vec<String> = callers
                .map(|caller| (caller, self.ledger.calls.reached_by(caller.pid())))
                .filter(|(_, reached)| *reached < COUNTERS)
                .map(|(caller, reached)| format!("{caller} has reached {reached} of {COUNTERS} counters"))
                .collect();
            if behind.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(self.cluster.explained(&format!("{what}: not within {ROUND_TIMEOUT:?}"), &behind));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn read_ledger(&mut self, what: &str) -> Result<(), String> {
        self.ledger.read().map_err(|violation| self.cluster.explained(what, &[violation]))
    }

    /// Stops the load, and compares the state of each counter with the ledger.
    fn audit(&mut self) -> Result<(), String> {
        NAMES.iter().try_for_each(|name| self.cluster.ask_for(name, "unload", ""))?;
        self.clients.iter_mut().try_for_each(|client| client.call("unload").map(drop))?;
        self.read_ledger("the load has ended")?;
        let calls = &self.ledger.calls;
        for (name, id) in NAMES.iter().cycle().zip(ids()) {
            self.cluster.ask_for(name, &format!("read {id}"), &calls.value(&id).to_string())?;
        }
        // Each counter must leave its node at least once in the upgrade, and once in the rollback.
        if calls.moves < 2 * COUNTERS {
            return Err(format!("the counters moved only {} times, which tests too little", calls.moves));
        }
        self.cluster.converge(&format!(
            "{} acknowledged calls were applied once and outlived {} moves; {} calls of clients are in doubt",
            calls.acknowledged, calls.moves, calls.in_doubt
        ))
    }
}
