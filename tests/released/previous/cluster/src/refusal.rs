//! Today's nodes and clients meet those of a release that is too old to work with them. Here, the released revision is that release.

use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::process::Process;
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 4] = ["node-a", "node-b", "node-c", "node-d"];
/// The old node that joins today's nodes.
const LATECOMER: &str = NAMES[3];
/// How errors and problems describe an old node.
const TOO_OLD: &str = "0.1.8 or earlier";
/// What the error of a refused node must advise.
const REMEDIES: [&str; 2] = ["0.1.9", "stop all nodes"];
/// Far below the 30 s after which `ready` fails for a node that merely finds no cluster.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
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
    new_node_takes_over(cluster, newcomer)?;

    form(cluster, Todays)?;
    old_client_is_refused(cluster)?;
    old_node_joins(cluster)?;
    calls_do_not_cross(cluster)?;
    change_children(cluster, "beside")?;
    cluster.kill(NAMES[1])?;
    cluster.converge("a new node has crashed beside the old node")?;
    change_children(cluster, "later")?;
    cluster.leave(LATECOMER)?;
    old_node_is_gone(cluster, "has left")?;
    old_node_joins(cluster)?;
    cluster.kill(LATECOMER)?;
    old_node_is_gone(cluster, "has crashed")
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

/// Returns the new node. It is not in the cluster's list, so every later step checks that it neither settles nor gets a child.
fn new_node_is_refused(cluster: &mut Cluster) -> Result<Process, String> {
    let old_names = cluster.names();
    let runs = |cluster: &Cluster| Vec::from_iter(cluster.wanted().iter().map(|id| cluster.journal.runs(id)));
    let runs_before = runs(cluster);

    // The new node must be able to settle alone, once the old nodes have left.
    let usual_timeout = std::mem::replace(&mut cluster.settle_timeout, "3s");
    cluster.start(NAMES[2], Todays)?;
    cluster.settle_timeout = usual_timeout;
    let mut newcomer = cluster.take(NAMES[2]);
    let began = Instant::now();
    let error = newcomer.call("why-not-ready")?;
    if began.elapsed() > REFUSAL_TIMEOUT {
        return Err(format!("ready took {:?} to fail", began.elapsed()));
    }
    if !error.contains(TOO_OLD) || !REMEDIES.iter().all(|remedy| error.contains(remedy)) {
        return Err(format!("the error of ready lacks the release or a remedy: {error:?}"));
    }
    let names_member =
        |line: &String| old_names.iter().any(|name| line.contains(&format!("{name} runs haulout {TOO_OLD}")));
    cluster.wait_for("the new node's log names an old member", |_| Ok(newcomer.warnings().iter().any(names_member)))?;

    cluster.converge(&format!("a new node is refused ({error})"))?;
    if runs(cluster) != runs_before {
        return Err("a child was restarted because of the refused node".into());
    }
    Ok(newcomer)
}

fn new_node_takes_over(cluster: &mut Cluster, newcomer: Process) -> Result<(), String> {
    cluster.leave(NAMES[0])?;
    cluster.converge("the last old node runs all children")?;
    cluster.leave(NAMES[1])?;
    cluster.put_back(newcomer);
    cluster.converge("the old nodes have left, and the new node runs their children")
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

fn old_node_joins(cluster: &mut Cluster) -> Result<(), String> {
    cluster.start(LATECOMER, Released)?;
    cluster.converge("an old node has joined")?;
    await_reports(cluster, "the status reports the old node", true)
}

fn old_node_is_gone(cluster: &mut Cluster, how: &str) -> Result<(), String> {
    cluster.converge(&format!("the old node {how}"))?;
    await_reports(cluster, "the status does not report the old node", false)
}

/// Waits until each new node and the program `haulout` report the old node as a problem, or until none of them does.
fn await_reports(cluster: &mut Cluster, what: &str, is_expected: bool) -> Result<(), String> {
    cluster.wait_for(what, |cluster| {
        let mut reports = Vec::new();
        for name in cluster.names().iter().filter(|name| *name != LATECOMER) {
            reports.push(cluster.ask(name, "problems")?);
        }
        // The program wraps its lines.
        let status = cluster.operate(Todays, "status")?;
        reports.push(Vec::from_iter(status.split_whitespace()).join(" "));
        if is_expected {
            return Ok(reports.iter().all(|report| report.contains(TOO_OLD) && report.contains(LATECOMER)));
        }
        Ok(!reports.iter().any(|report| report.contains(TOO_OLD)))
    })?;
    cluster.converge(what)
}

fn calls_do_not_cross(cluster: &mut Cluster) -> Result<(), String> {
    // This shows that it is the release which keeps the other calls from their children.
    cluster.ask_for(NAMES[0], &reach_child_on(cluster, NAMES[1])?, "reached")?;
    cluster.ask_for(NAMES[0], &reach_child_on(cluster, LATECOMER)?, "undelivered")?;
    // The old node may send its call before the new node closes the connection, so that call can also end in doubt.
    if cluster.ask(LATECOMER, &reach_child_on(cluster, NAMES[0])?)? == "reached" {
        return Err("the old node has reached a child on a new node".into());
    }
    cluster.converge("no call passes between the old node and a new one")
}

/// Returns the request that calls some child of a node.
fn reach_child_on(cluster: &Cluster, host: &str) -> Result<String, String> {
    let child = cluster.journal.children().find(|(_, run)| run.node == host);
    let (id, _) = child.ok_or_else(|| format!("{host} runs nothing"))?;
    Ok(format!("reach {id}"))
}
