//! Today's nodes and clients meet those of a release that is too old to work with them. Here, the released revision is that release.

use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::process::Process;
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 4] = ["node-a", "node-b", "node-c", "node-d"];
/// The old node that tries to join today's nodes.
const LATECOMER: &str = NAMES[3];
/// How errors and problems describe an old node.
const TOO_OLD: &str = "0.1.9 or earlier";
/// What the error of a refused node must advise.
const REMEDIES: [&str; 2] = ["0.2.0", "stop all nodes"];
/// What the old node logs about today's nodes.
const NOT_MIXED: &str = "the two versions can't be mixed";
/// How the status describes a refused node.
const BEING_REFUSED: &str = "is being refused";
/// The `settle_timeout` of a refused node. A node that has not understood its refusal begins its own cluster after this time.
const SETTLE_TIMEOUT: &str = "3s";
/// Far below the 30 s after which `ready` fails for a node that merely finds no cluster.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a refused node may have to keep trying before the status reports it.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);
/// How many children each running node starts at a time.
const EACH: usize = 20;

/// Stops at the first step that fails.
pub(crate) fn play(cluster: &mut Cluster) -> Result<(), String> {
    // The service needs the file, although no call here is recorded in it.
    let _: Ledger = Ledger::create(&cluster.journal.path().with_file_name("ledger"))?;
    cluster.want("startup", "everywhere");

    form(cluster, Released)?;
    change_children(cluster, "first")?;
    let newcomer = new_node_is_refused(cluster)?;
    change_children(cluster, "second")?;
    new_client_is_refused(cluster)?;
    new_node_begins_alone(cluster, newcomer)?;

    form(cluster, Todays)?;
    old_client_is_refused(cluster)?;
    let latecomer = old_node_is_refused(cluster)?;
    change_children(cluster, "beside")?;
    cluster.kill(NAMES[1])?;
    cluster.converge("a new node has crashed beside the refused node")?;
    change_children(cluster, "later")?;
    latecomer.kill()
}

/// Starts the first two nodes.
fn form(cluster: &mut Cluster, revision: Revision) -> Result<(), String> {
    for name in &NAMES[..2] {
        cluster.start(name, revision)?;
    }
    cluster.converge(&format!("two {revision} nodes have started"))
}

/// Each node starts children, and terminates one that the next node has started.
fn change_children(cluster: &mut Cluster, batch: &str) -> Result<(), String> {
    let names = cluster.names();
    for name in &names {
        for number in 0..EACH {
            let id = format!("{batch}-{name}-{number}");
            cluster.want(&id, "first");
            cluster.ask_for(name, &format!("start {id} first"), "new")?;
        }
    }
    cluster.converge("each node has started children")?;
    for (name, next) in names.iter().zip(names.iter().cycle().skip(1)) {
        let id = format!("{batch}-{next}-0");
        cluster.want_no_more(&id);
        cluster.ask(name, &format!("terminate {id}"))?;
    }
    cluster.converge("each node has terminated a child")
}

/// Starts a node that may settle alone. It is not in the cluster's list, so every later step checks that it neither joins nor runs a child.
fn start_outsider(cluster: &mut Cluster, name: &str, revision: Revision) -> Result<Process, String> {
    let usual_timeout = std::mem::replace(&mut cluster.settle_timeout, SETTLE_TIMEOUT);
    cluster.start(name, revision)?;
    cluster.settle_timeout = usual_timeout;
    Ok(cluster.take(name))
}

/// Returns the new node.
fn new_node_is_refused(cluster: &mut Cluster) -> Result<Process, String> {
    let runs = |cluster: &Cluster| Vec::from_iter(cluster.wanted().iter().map(|id| cluster.journal.runs(id)));
    let runs_before = runs(cluster);

    let mut newcomer = start_outsider(cluster, NAMES[2], Todays)?;
    let began = Instant::now();
    let error = newcomer.call("why-not-ready")?;
    if began.elapsed() > REFUSAL_TIMEOUT {
        return Err(format!("ready took {:?} to fail", began.elapsed()));
    }
    if !error.contains(TOO_OLD) || !REMEDIES.iter().all(|remedy| error.contains(remedy)) {
        return Err(format!("the error of ready lacks the release or a remedy: {error:?}"));
    }
    let names_seed = |line: &String| line.contains("seed=") && line.contains(TOO_OLD);
    cluster.wait_for("the new node's log names an old seed", |_| Ok(newcomer.warnings().iter().any(names_seed)))?;

    cluster.converge(&format!("a new node is refused ({error})"))?;
    if runs(cluster) != runs_before {
        return Err("a child was restarted because of the refused node".into());
    }
    Ok(newcomer)
}

fn new_node_begins_alone(cluster: &mut Cluster, newcomer: Process) -> Result<(), String> {
    cluster.leave(NAMES[0])?;
    cluster.converge("the last old node runs all children")?;
    cluster.leave(NAMES[1])?;
    cluster.put_back(newcomer);
    // No state has passed between the releases, so only the start-up child is left.
    for id in cluster.wanted().iter().filter(|id| *id != "startup") {
        cluster.want_no_more(id);
    }
    cluster.converge("the old nodes have left, and the new node runs the start-up child")
}

fn new_client_is_refused(cluster: &mut Cluster) -> Result<(), String> {
    match cluster.start_client(Todays) {
        Ok(client) => Err(format!("old nodes have accepted {client}")),
        Err(error) if error.contains(TOO_OLD) => cluster.converge(&format!("a new client is refused ({error})")),
        Err(error) => Err(format!("the client's error does not name the release: {error}")),
    }
}

fn old_client_is_refused(cluster: &mut Cluster) -> Result<(), String> {
    // This shows that a client of these nodes needs nothing but the right release.
    let mut client = cluster.start_client(Todays)?;
    if client.call("reach startup")? != "reached" {
        return Err(format!("{client} does not reach a child"));
    }
    // The old client may finish its part of the handshake before the node closes the connection, so `connect` can succeed.
    let outcome = match cluster.start_client(Released) {
        Ok(mut client) => client.call("reach startup")?,
        Err(error) if error.contains("not connected") => "not connected".into(),
        Err(error) => return Err(error),
    };
    if outcome == "reached" {
        return Err("an old client has reached a child through new nodes".into());
    }
    cluster.converge(&format!("an old client reaches no child ({outcome})"))
}

/// Returns the old node. If it began its own cluster, it would run the start-up child a second time.
fn old_node_is_refused(cluster: &mut Cluster) -> Result<Process, String> {
    let mut latecomer = start_outsider(cluster, LATECOMER, Released)?;
    let is_reason = |line: &String| line.contains(NOT_MIXED);
    cluster.wait_for("the old node's log has the reason", |_| Ok(latecomer.warnings().iter().any(is_reason)))?;

    // The status reports only a node that keeps trying, and that takes longer than the node's `settle_timeout`.
    cluster.wait_within(REPORT_TIMEOUT, "the status reports the refused node", |cluster| {
        // The program wraps its lines.
        let status = cluster.operate(Todays, "status")?;
        Ok(Vec::from_iter(status.split_whitespace()).join(" ").contains(BEING_REFUSED))
    })?;
    let error = latecomer.call("why-not-ready")?;
    cluster.converge(&format!("an old node is refused ({error})"))?;
    Ok(latecomer)
}
