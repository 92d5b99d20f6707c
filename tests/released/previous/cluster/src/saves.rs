//! A rolling upgrade and a rollback of a cluster with a store, while every node makes ordinary, exclusive and on-demand children save.
//!
//! The journal shows that no exclusive child ever has two runs at once, and so never two authorised ones. Durable messages
//! that a node of either revision sends to a mixed cluster arrive once.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::database::Database;
use crate::ledger::Ledger;
use crate::process::Revision::{self, Released, Todays};
use crate::saves_ledger::Saves;

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];
/// The children of each sort: ordinary, exclusive and on demand.
const CHILDREN_EACH: usize = 12;
/// The tokens of the durable messages that each child gets.
const POSTS: [&str; 2] = ["sent-in-the-upgrade", "sent-in-the-rollback"];
/// A child that could not be woken is tried again after up to 30 s.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(50);

struct Story<'a> {
    cluster: &'a mut Cluster,
    database: &'a Database,
    ledger: Ledger<Saves>,
}

/// Ends at the first violation.
pub(crate) fn play(cluster: &mut Cluster, database: &Database) -> Result<(), String> {
    let ledger = Ledger::create(&cluster.journal.path().with_file_name("ledger"))?;
    let mut story = Story { cluster, database, ledger };
    story.form()?;
    story.replace("a", Todays)?;
    story.post("a", POSTS[0])?;
    // Each revision takes over the locks of the other after a crash.
    story.crash("b", Todays)?;
    story.crash("a", Todays)?;
    story.replace("c", Todays)?;
    story.give_commands()?;
    story.roll_back_with_messages()?;
    NAMES.iter().try_for_each(|name| story.replace(name, Todays))?;
    story.audit()
}

fn ids_of(sort: &str) -> impl Iterator<Item = String> {
    (0..CHILDREN_EACH).map(move |number| format!("{sort}-{number}"))
}

fn ids() -> Vec<String> {
    ["ordinary", "exclusive", "demand"].into_iter().flat_map(ids_of).collect()
}

impl Story<'_> {
    fn form(&mut self) -> Result<(), String> {
        self.cluster.startup.clear();
        self.cluster.store = self.database.url();
        NAMES.iter().try_for_each(|name| self.cluster.start(name, Released))?;
        self.cluster.converge("three nodes form one cluster")?;
        for (name, id) in NAMES.iter().cycle().zip(ids_of("ordinary").chain(ids_of("exclusive"))) {
            self.cluster.want(&id, "first");
            self.cluster.ask_for(name, &format!("start {id} first"), "new")?;
        }
        NAMES.iter().try_for_each(|name| self.load(name))?;
        self.settle("the children save")
    }

    fn load(&mut self, name: &str) -> Result<(), String> {
        self.cluster.ask_for(name, &format!("load {}", ids().join(" ")), "")
    }

    fn replace(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.ask(name, "unload")?;
        self.cluster.leave(name)?;
        self.settle(&format!("{name} has left"))?;
        self.start(name, revision)
    }

    fn crash(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.kill(name)?;
        self.settle(&format!("{name} has crashed"))?;
        self.start(name, revision)
    }

    fn start(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.start(name, revision)?;
        self.load(name)?;
        self.settle(&format!("{name} is {revision} now"))
    }

    /// Makes today's nodes write children, which the released ones must later read from the store.
    fn give_commands(&mut self) -> Result<(), String> {
        for id in ["ordinary-late", "exclusive-late", "exclusive-terminated"] {
            self.cluster.want(id, "first");
            self.cluster.ask_for("a", &format!("start {id} first"), "new")?;
        }
        for id in ["ordinary-0", "exclusive-0"] {
            self.cluster.want(id, "second");
            self.cluster.ask("b", &format!("update {id} second"))?;
        }
        self.cluster.want_no_more("exclusive-terminated");
        self.cluster.ask("c", "terminate exclusive-terminated")?;
        self.settle("children are started, updated and terminated")
    }

    fn post(&mut self, name: &str, token: &str) -> Result<(), String> {
        self.cluster.ask_for(name, &format!("post {token} {}", ids().join(" ")), "")
    }

    fn roll_back_with_messages(&mut self) -> Result<(), String> {
        self.replace("a", Released)?;
        self.replace("b", Released)?;
        self.post("a", POSTS[1])?;
        self.replace("c", Released)?;
        self.restart_from_the_store()?;
        self.await_messages()?;
        self.compare_states()?;
        NAMES.iter().try_for_each(|name| self.load(name))
    }

    fn await_messages(&mut self) -> Result<(), String> {
        self.cluster
            .wait_within(DELIVERY_TIMEOUT, "all messages have arrived", |_| Ok(self.database.pending_messages()? == 0))
    }

    fn restart_from_the_store(&mut self) -> Result<(), String> {
        NAMES.iter().try_for_each(|name| self.cluster.kill(name))?;
        NAMES.iter().try_for_each(|name| self.cluster.start(name, Released))?;
        NAMES.iter().try_for_each(|name| self.load(name))?;
        self.settle("all nodes have crashed and are back")
    }

    /// Waits until the cluster has converged, every node has had a reply from every child, and the store is durable.
    fn settle(&mut self, what: &str) -> Result<(), String> {
        self.cluster.converge(what)?;
        self.ledger.read().map_err(|violation| self.cluster.explained(what, &[violation]))?;
        self.ledger.calls.begin_round();
        let (ledger, count) = (&mut self.ledger, ids().len());
        self.cluster.wait_for(&format!("{what}: every child saves for every node"), |cluster| {
            ledger.read().map_err(|violation| cluster.explained(what, &[violation]))?;
            Ok(cluster.nodes().iter().all(|node| ledger.calls.reached_by(node.pid()) == count))
        })?;
        for name in self.cluster.names() {
            let durable = format!("{what}: the store is durable on {name}");
            self.cluster.wait_for(&durable, |cluster| Ok(cluster.ask(&name, "store")?.contains("Durable")))?;
        }
        self.database.check_version()
    }

    /// Stops the load, and compares each saved state with the ledger. It must also have each durable message once.
    fn compare_states(&mut self) -> Result<(), String> {
        NAMES.iter().try_for_each(|name| self.cluster.ask_for(name, "unload", ""))?;
        self.ledger.read()?;
        for id in ids() {
            let saved = self.cluster.ask(NAMES[0], &format!("saved {id}"))?;
            self.ledger.calls.compare(&id, &saved)?;
            if let Some(post) = POSTS.iter().find(|post| saved.matches(**post).count() != 1) {
                return Err(format!("{id} has not saved the message {post} exactly once"));
            }
        }
        Ok(())
    }

    fn audit(&mut self) -> Result<(), String> {
        self.compare_states()?;
        self.cluster.converge(&self.ledger.calls.summary())
    }
}
