//! Describes commands, faults, endings and events in words. All reports take their wording from here.

use std::time::Duration;

use haulout::proto::{Command, Override, Reply, ScopeId, Time};
use haulout::{ChildId, Event, Outcome, Spec};

use crate::NodeIdx;
use crate::base::percentiles::short;
use crate::checker::history::{FaultKind, LifeEnd};
use crate::checker::journal::{Ending, Overlap, Run};
use crate::cluster::Cluster;
use crate::network::Class;

/// A function that describes the excuse for an overlap, if one is known.
pub(crate) type Excuse<'a> = &'a dyn Fn(&Overlap) -> Option<String>;

/// Returns the microseconds since the simulation began.
pub(crate) fn micros(at: Time) -> u64 {
    at.as_nanos() / 1_000
}

/// Returns a short name for a kind of fault.
pub(crate) fn fault_name(kind: FaultKind) -> &'static str {
    match kind {
        FaultKind::Cut(..) => "cut",
        FaultKind::Rejects(..) => "reject",
        FaultKind::Clogged(..) => "clog",
        FaultKind::Degraded(..) => "bad link",
        FaultKind::Sifted(..) => "sieve",
        FaultKind::Paused(_) => "pause",
        FaultKind::Slow(_) => "slow",
        FaultKind::Twin(..) => "twin",
        FaultKind::ClockJump(_) => "clock jump",
        FaultKind::Ghost(_) => "ghost",
        FaultKind::Nameless(_) => "names",
        FaultKind::Loss(_) => "loss",
        FaultKind::Weather(_) => "weather",
    }
}

/// Returns the nodes that a fault affects. The list is empty if it affects all nodes.
pub(crate) fn fault_nodes(kind: FaultKind) -> Vec<NodeIdx> {
    match kind {
        FaultKind::Cut(from, to, _)
        | FaultKind::Rejects(from, to)
        | FaultKind::Clogged(from, to)
        | FaultKind::Degraded(from, to)
        | FaultKind::Sifted(from, to) => vec![from, to],
        FaultKind::Twin(one, other) => vec![one, other],
        FaultKind::Paused(node)
        | FaultKind::Slow(node)
        | FaultKind::ClockJump(node)
        | FaultKind::Ghost(node)
        | FaultKind::Nameless(node) => vec![node],
        FaultKind::Loss(_) | FaultKind::Weather(_) => Vec::new(),
    }
}

/// Returns the directed link of a cut, or `None` for other faults.
pub(crate) fn fault_link(kind: FaultKind) -> Option<(NodeIdx, NodeIdx)> {
    match kind {
        FaultKind::Cut(from, to, _) => Some((from, to)),
        _ => None,
    }
}

/// Describes a fault in a few words.
pub(crate) fn fault(cluster: &Cluster, kind: FaultKind) -> String {
    let name = |node| cluster.name(node);
    match kind {
        FaultKind::Cut(from, to, class) => {
            let what = match class {
                Class::All => "nothing gets",
                Class::Datagrams => "no datagram gets",
                Class::Streams => "no TCP traffic gets",
            };
            format!("{what} from {} to {}", name(from), name(to))
        }
        FaultKind::Rejects(from, to) => format!("connections from {} to {} are refused", name(from), name(to)),
        FaultKind::Clogged(from, to) => format!("traffic from {} to {} is held up", name(from), name(to)),
        FaultKind::Degraded(from, to) => format!("the link from {} to {} is degraded", name(from), name(to)),
        FaultKind::Sifted(from, to) => format!("some packets from {} to {} are lost or delayed", name(from), name(to)),
        FaultKind::Paused(node) => format!("{} is paused", name(node)),
        FaultKind::Slow(node) => format!("{} is overloaded", name(node)),
        FaultKind::Twin(one, _) => format!("a second process has the address of {}", name(one)),
        FaultKind::ClockJump(node) => format!("the clock of {} jumps", name(node)),
        FaultKind::Ghost(node) => format!("a packet from before the restart of {} is replayed", name(node)),
        FaultKind::Nameless(node) => format!("{} can't resolve its seeds", name(node)),
        FaultKind::Loss(loss) => format!("links lose {:.0} % of the datagrams", loss * 100.0),
        FaultKind::Weather(severity) => format!(
            "all links are degraded: up to {:.0} % lost, up to {} late",
            severity.loss_max() * 100.0,
            short(severity.delay_max)
        ),
    }
}

/// Describes how an instance of a node ended.
pub(crate) fn life_end(end: LifeEnd) -> &'static str {
    match end {
        LifeEnd::Crashed => "was killed",
        LifeEnd::PowerLost => "lost power",
        LifeEnd::Left => "left",
    }
}

/// Describes how a run ended.
pub(crate) fn ending(ending: &Ending) -> String {
    match ending {
        Ending::Exited(outcome) => self::outcome(outcome),
        Ending::Declined => "could not decode its arguments".into(),
        Ending::Killed => "ended with its process".into(),
    }
}

pub(crate) fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Success => "returned success".into(),
        Outcome::Error(text) => format!("failed: {text}"),
        Outcome::Panic(text) => format!("panicked: {text}"),
        Outcome::Stopped => "was stopped by its node".into(),
        Outcome::Aborted => "was aborted by its node".into(),
        other => format!("{other:?}"),
    }
}

/// Summarises a spec, so that different specs look different.
pub(crate) fn spec(spec: &Spec) -> String {
    let args = match &spec.args[..] {
        [] => "no arguments".into(),
        [byte] => format!("arguments {byte:02x}"),
        bytes if bytes.len() <= 8 => {
            format!("arguments {}", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
        }
        bytes => format!("{} bytes of arguments", bytes.len()),
    };
    format!("kind {}, {args}, {:?}, shutdown {:?}", spec.kind, spec.restart, spec.shutdown)
}

/// Returns the child that a command is about.
pub(crate) fn child_called(command: &Command) -> Option<&ChildId> {
    match command {
        Command::Start { spec, .. } | Command::Update { spec, .. } => Some(spec.id()),
        Command::Terminate { id, .. }
        | Command::Delete { id, .. }
        | Command::Whereis { id, .. }
        | Command::Seek { id, .. }
        | Command::SeekOrStart { id, .. }
        | Command::Watch { id, .. }
        | Command::Restart { id, .. }
        | Command::Override { id, .. }
        | Command::WaitUntilRunning { id, .. } => Some(id),
        Command::JoinScope(_)
        | Command::JoinScopeWithStore(_, _)
        | Command::Apply { .. }
        | Command::WhichChildren { .. }
        | Command::AwaitReady { .. }
        | Command::SetKeyring { .. }
        | Command::Drain { .. }
        | Command::Leave { .. } => None,
    }
}

/// Names a child, with its scope unless that is the main one.
pub(crate) fn child_in(cluster: &Cluster, scope: ScopeId, id: &ChildId) -> String {
    match cluster.scope_name(scope) {
        _ if scope == cluster.scope() => id.to_string(),
        Some(name) => format!("{id} in {name}"),
        None => format!("{id} in {scope:?}"),
    }
}

/// Returns " in the scope NAME", or nothing for the main scope.
pub(crate) fn in_scope(cluster: &Cluster, scope: ScopeId) -> String {
    cluster.scope_name(scope).map_or_else(String::new, |name| format!(" in the scope {name}"))
}

/// Describes a command, to follow "was asked to".
pub(crate) fn command(command: &Command) -> String {
    let replicated = |replicated: usize| match replicated {
        0 => String::new(),
        members => format!(", replicated to {members} others"),
    };
    match command {
        Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) => format!("join the scope {}", setup.name),
        Command::Start { spec, replicated: others, .. } => {
            format!("start {} ({}){}", spec.id(), self::spec(spec.spec()), replicated(*others))
        }
        Command::Update { spec, replicated: others, .. } => {
            format!("update {} ({}){}", spec.id(), self::spec(spec.spec()), replicated(*others))
        }
        Command::Terminate { id, replicated: others, .. } => format!("terminate {id}{}", replicated(*others)),
        Command::Delete { id, .. } => format!("delete {id}"),
        Command::Apply { set, .. } => format!("apply {set}"),
        Command::WhichChildren { which, .. } => format!("list its children ({which:?})"),
        Command::Whereis { id, .. } => format!("locate {id}"),
        Command::AwaitReady { .. } => "wait until it is ready".into(),
        Command::WaitUntilRunning { id, .. } => format!("wait until {id} runs"),
        Command::SeekOrStart { id, .. } => format!("find or start {id}"),
        Command::Seek { id, .. } => format!("find the node that takes requests for {id}"),
        Command::Watch { id, .. } => format!("watch {id}"),
        Command::SetKeyring { keys } => format!("use a new keyring with {} keys", keys.len()),
        Command::Restart { id, .. } => format!("restart {id}"),
        Command::Override { id, change, .. } => match change {
            Override::Suspend => format!("suspend {id}"),
            Override::Resume => format!("resume {id}"),
            Override::Move(Some(to)) => format!("move {id} to {to}"),
            Override::Move(None) => format!("move {id} back"),
        },
        Command::Drain { is_drained: true } => "drain".into(),
        Command::Drain { is_drained: false } => "undrain".into(),
        Command::Leave { timeout } => format!("leave within {}", short(*timeout)),
    }
}

/// Describes a reply, to follow "and".
pub(crate) fn reply(reply: &Reply) -> String {
    let refused = |error: &dyn std::fmt::Display| format!("refused ({error})");
    match reply {
        Reply::Joined(Ok(_))
        | Reply::Updated(Ok(true))
        | Reply::Terminated(Ok(()))
        | Reply::KeyringSet(Ok(()))
        | Reply::Restarting(Ok(()))
        | Reply::Drained(_)
        | Reply::Overridden(Ok(true))
        | Reply::Left(Ok(())) => "succeeded".into(),
        Reply::Started(Ok(true)) => "succeeded (the child is new)".into(),
        Reply::Started(Ok(false)) => "succeeded (the child already existed)".into(),
        Reply::Updated(Ok(false)) => "succeeded (the spec was unchanged)".into(),
        Reply::Joined(Err(error)) => refused(error),
        Reply::Started(Err(error)) => refused(error),
        Reply::Updated(Err(error)) => refused(error),
        Reply::Terminated(Err(error)) => refused(error),
        Reply::KeyringSet(Err(error)) => refused(error),
        Reply::Restarting(Err(error)) => refused(error),
        Reply::Overridden(Ok(false)) => "succeeded (nothing was changed)".into(),
        Reply::Overridden(Err(error)) => refused(error),
        Reply::Left(Err(error)) => refused(error),
        Reply::Applied(Ok(applied)) => format!("succeeded ({applied})"),
        Reply::Applied(Err(error)) => refused(error),
        Reply::Children(children) => format!("listed {}", children.len()),
        Reply::Whereis(Some(at)) | Reply::Running(Ok(at)) => {
            format!("reported that it runs on {} as {}", at.node, at.epoch)
        }
        Reply::Ready => "reported that it is ready".into(),
        Reply::Status(status) => format!("reported: {status}"),
        Reply::Found(Ok(host)) => format!("named {host}"),
        Reply::Found(Err(error)) => refused(error),
        Reply::Whereis(None) => "reported that it runs nowhere".into(),
        Reply::Running(Err(error)) => format!("reported that it does not run ({error})"),
        Reply::Unavailable(error) => refused(error),
    }
}

/// Describes a reply and how long it took.
pub(crate) fn answer(answer: &Reply, after: Duration) -> String {
    match after {
        Duration::ZERO => format!("{} at once", reply(answer)),
        after => format!("{} after {}", reply(answer), short(after)),
    }
}

/// An event in words.
pub(crate) struct EventDescription {
    pub(crate) name: String,
    /// The child that the event is about.
    pub(crate) child: Option<ChildId>,
    /// The words that follow the node's name.
    pub(crate) text: String,
}

/// Describes an event.
pub(crate) fn event(cluster: &Cluster, event: &Event) -> EventDescription {
    let entry = |name: &str, child: Option<&ChildId>, text: String| EventDescription {
        name: name.to_owned(),
        child: child.cloned(),
        text,
    };
    match event {
        Event::Settled => entry("Settled", None, "settled".into()),
        Event::ChildStarted { id, epoch } => {
            entry("ChildStarted", Some(id), format!("reported that {id} runs as {epoch}"))
        }
        Event::ChildExited { id, epoch, outcome } => {
            entry("ChildExited", Some(id), format!("reported that its run {epoch} of {id} {}", self::outcome(outcome)))
        }
        Event::ChildStartFailed { id, epoch, error } => {
            entry("ChildStartFailed", Some(id), format!("could not start its run {epoch} of {id}: {error}"))
        }
        Event::ChildBackoff { id, delay } => {
            entry("ChildBackoff", Some(id), format!("put {id} into backoff for {}", short(*delay)))
        }
        Event::PermanentReturned { id } => {
            entry("PermanentReturned", Some(id), format!("restarted {id} although it returned without an error"))
        }
        Event::ChildCompleted { id, outcome } => {
            entry("ChildCompleted", Some(id), format!("removed {id}, which is done: it {}", self::outcome(outcome)))
        }
        Event::ChildDeclined { id, error } => entry("ChildDeclined", Some(id), format!("declined {id}: {error}")),
        Event::DuplicateResolved { id, lasted } => {
            let lasted = short(*lasted);
            entry(
                "DuplicateResolved",
                Some(id),
                format!("resolved a duplicate of {id}, which lasted {lasted} in its view"),
            )
        }
        Event::StartLost { id, lost } => entry(
            "StartLost",
            Some(id),
            format!("reported that a start of {id} lost to a concurrent one ({})", spec(lost)),
        ),
        Event::MembersMissing { missing } => {
            entry("MembersMissing", None, format!("waits for {missing} more members before any child runs"))
        }
        Event::StartupDiffers { id } => {
            entry("StartupDiffers", Some(id), format!("reported that its start-up child {id} exists with another spec"))
        }
        Event::MemberUp(member) => entry("MemberUp", None, format!("saw {} up", life_of(cluster, member))),
        Event::MemberUnreached { member, blocked } => {
            let text = format!("reaches {} only partly: {blocked:?} do not arrive", life_of(cluster, member));
            entry("MemberUnreached", None, text)
        }
        Event::MemberCrashed(member) => {
            entry("MemberCrashed", None, format!("found that the process of {} has ended", life_of(cluster, member)))
        }
        Event::MemberDown(member) => entry("MemberDown", None, format!("declared {} down", life_of(cluster, member))),
        Event::NameConflict { name, loser } => {
            entry("NameConflict", None, format!("reported that two live nodes are called {name}; {loser} owns nothing"))
        }
        Event::AddressConflict => {
            entry("AddressConflict", None, "reported that another process has its address".into())
        }
        Event::Rejoined => {
            entry("Rejoined", None, "came back under a new identity: others had declared it down".into())
        }
        Event::Standing(standing) => entry("Standing", None, format!("changed its join status to {standing:?}")),
        Event::JoinRefused { seed, reason } => {
            entry("JoinRefused", None, format!("was refused by the seed {seed}: {reason}"))
        }
        Event::LeaveUnderWay { left, of, waits_for } => {
            let waits = waits_for.as_ref().map(|id| format!(" and waits for {id}")).unwrap_or_default();
            entry("LeaveUnderWay", waits_for.as_ref(), format!("has {left} of {of} children left to drain{waits}"))
        }
        Event::SerialConflict => {
            entry("SerialConflict", None, "reported that another process used one of its serial numbers".into())
        }
        other => {
            let shown = format!("{other:?}");
            let name = shown.split([' ', '(', '{']).next().unwrap_or_default().to_owned();
            entry(&name, None, format!("reported {shown}"))
        }
    }
}

/// Names a member, with the number of its instance if its node had several.
fn life_of(cluster: &Cluster, member: &haulout::MemberInfo) -> String {
    match cluster.named(&member.name) {
        Some(node) => instance_named(cluster, node, member.instance),
        None => member.name.to_string(),
    }
}

/// Names a node, with the number of an instance if it had several.
pub(crate) fn instance_named(cluster: &Cluster, node: NodeIdx, instance: haulout::InstanceId) -> String {
    let lives = cluster.history().lives.iter().filter(|life| life.node == node);
    let instances: Vec<_> = lives.map(|life| life.instance).collect();
    match instances.iter().position(|&other| other == instance) {
        Some(place) if instances.len() > 1 => format!("{} (process {})", cluster.name(node), place + 1),
        _ => cluster.name(node).to_owned(),
    }
}

/// Joins names as in "node-1, node-2 and node-3", truncated after eight.
pub(crate) fn list(names: &[&str]) -> String {
    const SHOWN_MAX: usize = 8;
    match names {
        [] => "no node".into(),
        [one] => (*one).into(),
        names if names.len() > SHOWN_MAX + 1 => {
            format!("{} and {} more", names[..SHOWN_MAX].join(", "), names.len() - SHOWN_MAX)
        }
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

/// Names a set of nodes from the view of one node at `at`. Uses "all other nodes except …" if that is shorter.
pub(crate) fn others(cluster: &Cluster, viewer: NodeIdx, at: Time, others: &[NodeIdx]) -> String {
    let names = |nodes: &[NodeIdx]| list(&nodes.iter().map(|&node| cluster.name(node)).collect::<Vec<_>>());
    let there = |node: &NodeIdx| cluster.history().lives.iter().any(|life| life.node == *node && life.from <= at);
    let rest: Vec<NodeIdx> =
        cluster.nodes().filter(|node| *node != viewer && !others.contains(node) && there(node)).collect();
    match rest.len() {
        _ if others.len() < 3 => names(others),
        0 => "all other nodes".into(),
        few if few < others.len() => format!("all other nodes except {}", names(&rest)),
        _ => names(others),
    }
}

/// Returns "for 1.20 s", or "to the end".
pub(crate) fn lasting(from: Time, to: Option<Time>) -> String {
    match to {
        Some(to) => format!("for {}", short(to.since(from))),
        None => "to the end".into(),
    }
}

/// Describes why a run is done, if its restart policy never restarts it.
pub(crate) fn done(run: &Run) -> Option<String> {
    if !run.is_done() {
        return None;
    }
    let how = run.ending.as_ref().map_or_else(String::new, ending);
    Some(format!("it is {:?} and {how}", run.spec.restart))
}

/// Formats a time in seconds with milliseconds, for the margin of an explanation.
pub(crate) fn clock(at: Time) -> String {
    let since: Duration = at.since(Time::ZERO);
    format!("{}.{:03} s", since.as_secs(), since.subsec_millis())
}
