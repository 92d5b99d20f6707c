//! An exclusive child that never awaits, on a node that loses its lease.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::database::Database;
use crate::folder::Folder;
use crate::network::{Cut, Network};
use crate::process::Process;
use crate::waiting::{DEADLINE, until};

const ID: &str = "crane-7";
const BLOCKS: &str = "the child blocks";
const NOTICES: &str = "the child is no longer authorised";
const OVERRUN: &str = "exclusive child still runs after its lease has ended";

#[derive(Serialize, Deserialize)]
pub(crate) struct Blocker {
    aborts_process: bool,
}

impl Child for Blocker {
    const KIND: &'static str = "blocker";

    #[allow(clippy::disallowed_methods, reason = "blocking is what is tested")]
    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        if self.aborts_process {
            ctx.abort_process_on_overrun();
        }
        tracing::info!("{BLOCKS}");
        while ctx.is_authorised() {
            std::thread::sleep(Duration::from_millis(10));
        }
        tracing::info!("{NOTICES}");
        std::thread::sleep(2 * DEADLINE);
        Ok(())
    }
}

async fn logs(process: &Process, words: &[&str]) {
    until(&format!("the log has a line with {words:?}"), async || {
        let log = process.log();
        if log.lines().any(|line| words.iter().all(|word| line.contains(word))) { Ok(()) } else { Err(log) }
    })
    .await;
}

/// Starts the child, cuts its node off from the database, and waits for the error that names the child.
async fn overrun(folder: &Folder, database: &Database, aborts_process: bool) -> Process {
    let network = Network::default();
    let process = Process::start("node".into(), &network, &database.servers(), folder).await;
    let spec = ChildSpec::new(ID, &Blocker { aborts_process }).and_then(ChildSpec::exclusive).expect("a spec");
    process.client().await.start_child(spec).await.expect("the child starts");
    logs(&process, &[BLOCKS]).await;
    network.cut(Cut::FromDatabase(process.host));
    logs(&process, &["ERROR", OVERRUN, ID]).await;
    process
}

/// Goal: by default an error names the child, the child can notice, and the node goes on. Method: the child blocks beyond the lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow, and needs .ci/postgres"]
async fn an_error_names_an_exclusive_child_that_never_awaits() {
    let folder = Folder::new("overrun-error");
    let database = Database::start(&folder).await;
    let mut process = overrun(&folder, &database, false).await;
    logs(&process, &[NOTICES]).await;
    logs(&process, &["the store is failing"]).await;
    process.signal(Signal::KILL);
    assert_eq!(process.exit().await.signal(), Some(Signal::KILL.as_raw()));
}

/// Goal: `abort_process_on_overrun` ends the process, after the error was written. Method: the same child asks for that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow, and needs .ci/postgres"]
async fn an_exclusive_child_that_never_awaits_can_abort_its_process() {
    let folder = Folder::new("overrun-abort");
    let database = Database::start(&folder).await;
    let mut process = overrun(&folder, &database, true).await;
    assert_eq!(process.exit().await.signal(), Some(Signal::ABORT.as_raw()));
}
