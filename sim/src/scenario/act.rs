//! The events of a scenario: faults and users' commands. A fault carries its own duration, so removing one line removes all of it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use haulout::{ChildSpec, Key, Restart, Shutdown};
use serde::{Deserialize, Serialize};

use super::file::suggest;
use super::{Action, ScenarioError, span};
use crate::cluster::{Resume, Sifting, Topic};
use crate::network::{Class, Link};

/// An event and its time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "toml::Table", into = "toml::Table")]
pub struct Timed {
    /// The time since the start.
    pub at: Duration,
    /// The scope of a command. Empty means the main scope.
    pub scope: String,
    /// The event.
    pub act: Act,
}

impl Timed {
    /// Creates a fault, or a command in the main scope.
    pub fn new(at: Duration, act: Act) -> Self {
        Timed { at, scope: String::new(), act }
    }
}

/// An event of a scenario. `lasting` (`for` in files) is how long a fault lasts. Without it, the fault lasts until everything heals.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
#[allow(missing_docs, reason = "each variant documents its fields")]
#[doc(alias = "event")]
pub enum Act {
    /// A user of node `on` starts a child, and gets the reply once `replicated` other nodes have it.
    Start {
        id: String,
        on: String,
        #[serde(default, skip_serializing_if = "is_zero")]
        replicated: usize,
        #[serde(default, skip_serializing_if = "SpecPlan::is_default")]
        spec: SpecPlan,
    },
    /// A user replaces a child's spec, and gets the reply once `replicated` other nodes have it.
    Update {
        id: String,
        on: String,
        #[serde(default, skip_serializing_if = "is_zero")]
        replicated: usize,
        #[serde(default, skip_serializing_if = "SpecPlan::is_default")]
        spec: SpecPlan,
    },
    /// A user terminates a child, and gets the reply once `replicated` other nodes know.
    Terminate {
        id: String,
        on: String,
        #[serde(default, skip_serializing_if = "is_zero")]
        replicated: usize,
    },
    /// A user asks where a child runs.
    Read { id: String, on: String },
    /// A user starts `count` children at once: `id-0`, `id-1` and so on.
    StartMany {
        id: String,
        on: String,
        count: usize,
        #[serde(default, skip_serializing_if = "SpecPlan::is_default")]
        spec: SpecPlan,
    },
    /// A user terminates `id-0`, `id-1` and so on at once.
    TerminateMany { id: String, on: String, count: usize },
    /// A user applies a revision of the set `id`. Of its `count` children, each revision omits one and gives another different
    /// arguments.
    Apply { id: String, on: String, revision: u64, count: usize },
    /// Users alternately start and terminate one child, with `count` commands in total, through the nodes in turn.
    Storm {
        id: String,
        on: Vec<String>,
        count: usize,
        #[serde(with = "span")]
        every: Duration,
        #[serde(default, skip_serializing_if = "SpecPlan::is_default")]
        spec: SpecPlan,
    },
    /// Client sessions: `users` users each send `count` commands about one child through random nodes, each after the previous reply.
    Errands {
        id: String,
        on: Vec<String>,
        users: usize,
        count: usize,
        #[serde(default, skip_serializing_if = "SpecPlan::is_default")]
        spec: SpecPlan,
    },
    /// A user of node `on` calls a child `count` times, `every` apart, with the timeout `within`.
    Ask {
        id: String,
        on: String,
        count: usize,
        #[serde(with = "span")]
        every: Duration,
        #[serde(with = "span")]
        within: Duration,
    },
    /// Links are cut: `a=b` in both directions, `a>b` in one. With `flap`, they are alternately cut and restored for that long.
    Cut {
        links: Vec<LinkName>,
        #[serde(default, skip_serializing_if = "is_all")]
        class: Class,
        #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
        flap: Option<Duration>,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// The network is partitioned into sides. A node on no side can reach all others, as a bridge.
    Split {
        sides: Vec<Vec<String>>,
        #[serde(default, skip_serializing_if = "is_all")]
        class: Class,
        #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
        flap: Option<Duration>,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// Every node can reach only its two neighbours.
    Ring {
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// Links hold up their traffic, and deliver it all at once when the fault ends.
    Clog {
        links: Vec<LinkName>,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// Firewalls refuse new connections and break existing ones. Datagrams pass if `datagrams_pass` is set.
    Reject {
        links: Vec<LinkName>,
        #[serde(default = "yes", skip_serializing_if = "is_yes")]
        datagrams_pass: bool,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// The network of one node is broken at its own end: every connection that it opens is refused, and no datagram gets through.
    Unwell {
        node: String,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// The connections on these links are reset, as by a middlebox that loses its state. New ones can be opened at once.
    Reset { links: Vec<LinkName> },
    /// All links behave like `link`.
    Weather {
        link: Link,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// These links behave like `link`.
    Degrade {
        links: Vec<LinkName>,
        link: Link,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// Packets with these topics are lost, delayed or replayed. An empty `from` or `to` means all nodes.
    Sift {
        #[serde(default, skip_serializing_if = "String::is_empty")]
        from: String,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        to: String,
        what: Vec<Topic>,
        #[serde(default)]
        how: Sifting,
        #[serde(default)]
        by: crate::base::random::Range,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// An operator rotates the cluster's key, in three rounds through all nodes, `every` apart: add the new key, put it first, and
    /// remove the old one. It waits until earlier rotations have ended. The configuration must have a keyring.
    Rotate {
        to: Key,
        #[serde(with = "span")]
        every: Duration,
    },
    /// A node goes down, and comes back as a new instance at the same address.
    Down {
        node: String,
        #[serde(default)]
        how: How,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// A host gets a new address: its process is killed, and comes back there under the same name.
    Readdress {
        node: String,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// A rolling restart. Each node is down for `lasting`, and the next one follows `every` later.
    Rolling {
        #[serde(default)]
        how: How,
        #[serde(with = "span")]
        every: Duration,
        #[serde(with = "span", rename = "for")]
        lasting: Duration,
    },
    /// All nodes go down at once and come back together.
    RestartAll {
        #[serde(default)]
        how: How,
        #[serde(with = "span", rename = "for")]
        lasting: Duration,
    },
    /// A process is stopped (SIGSTOP) and continued.
    Pause {
        node: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        resume: Option<Resume>,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// A process is overloaded: all its inputs are delayed by `by`.
    Slow {
        node: String,
        by: crate::base::random::Range,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// A host lacks something that children need, so every start on it fails.
    Lack {
        node: String,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// All nodes share a processor that gives them only `part` of what they needed before.
    Scarce {
        part: f64,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// A second process runs at a node's address.
    Twin {
        node: String,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// A process on its own host is configured like this node, except for one thing that keeps it out of the cluster.
    Stranger {
        node: String,
        #[serde(default, skip_serializing_if = "Wrong::is_default")]
        wrong: Wrong,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// The name service of a node, or of all nodes, answers late or says that some seeds do not exist.
    Names {
        #[serde(default, skip_serializing_if = "String::is_empty")]
        node: String,
        #[serde(default, with = "span", skip_serializing_if = "Duration::is_zero")]
        late: Duration,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        missing: Vec<String>,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// Nodes that start from now on list the start-up children of this version of the service. The initial version is 0. Every other
    /// one drops a child, adds another, and changes the arguments of a third.
    List { version: usize },
    /// Has no effect. Scenario files of earlier releases contain it, and reading one causes a warning.
    Deploy {},
    /// Runs that end from now on hand over state to the next run of their child.
    HandOver {},
    /// The wall clock of a node is stepped. This takes effect at the node's next start.
    SetWallClock { node: String, by_ms: i64 },
    /// The monotonic clock of a node jumps forward, as after a suspension.
    JumpClock {
        node: String,
        #[serde(with = "span")]
        by: Duration,
    },
}

/// How a node goes down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum How {
    /// Its process is killed. Its kernel closes its connections and refuses new ones.
    #[default]
    Crash,
    /// Its machine loses power and falls silent.
    Power,
    /// It leaves, and comes back once it has left and `for` is over.
    Leave,
}

/// What keeps a node out of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wrong {
    /// It is configured for another cluster.
    #[default]
    Cluster,
    /// It has a different key.
    Key,
    /// It has the name of the node that it copies. It is admitted once that node is gone.
    Name,
    /// All its datagrams are lost, in both directions. Connections pass.
    Datagrams,
    /// Its outgoing datagrams are lost.
    OutgoingDatagrams,
    /// Its incoming datagrams are lost.
    IncomingDatagrams,
    /// It is behind NAT: its datagrams come from another address than the advertised one, and only datagrams to that address reach it.
    TranslatedDatagrams,
}

impl Wrong {
    #[allow(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
    fn is_default(&self) -> bool {
        *self == Wrong::default()
    }
}

/// The spec of a child, without its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SpecPlan {
    /// Its kind. Default: `steady`.
    pub kind: String,
    /// Its arguments.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub args: String,
    /// The number of bytes to append to the arguments.
    #[serde(skip_serializing_if = "is_zero")]
    pub bytes: usize,
    /// Its restart policy.
    #[serde(skip_serializing_if = "is_permanent")]
    pub restart: Restart,
    /// How it is stopped: `brutal`, `infinity`, or the timeout after which it is aborted. Default: `5s`.
    #[serde(with = "shutdown_text", skip_serializing_if = "is_default_shutdown")]
    pub shutdown: Shutdown,
    /// The labels that a node must have to run it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
}

impl Default for SpecPlan {
    fn default() -> Self {
        SpecPlan {
            kind: "steady".into(),
            args: String::new(),
            bytes: 0,
            restart: Restart::default(),
            shutdown: Shutdown::default(),
            node_selector: BTreeMap::new(),
        }
    }
}

impl SpecPlan {
    /// Builds the [`ChildSpec`] with this id.
    ///
    /// # Errors
    /// If the id, kind, arguments or labels are invalid.
    pub fn spec(&self, id: &str) -> Result<ChildSpec, ScenarioError> {
        let mut args = self.args.clone().into_bytes();
        args.resize(args.len() + self.bytes, b'x');
        let labels = self.node_selector.iter().map(|(label, value)| (label.as_str(), value.as_str()));
        let spec = ChildSpec::raw(id, &self.kind, args).and_then(|spec| spec.node_selector(labels));
        let spec = spec.map_err(|error| ScenarioError(error.to_string()))?;
        Ok(spec.restart(self.restart).shutdown(self.shutdown))
    }

    fn is_default(&self) -> bool {
        *self == SpecPlan::default()
    }
}

/// A link, by the names of its ends: `a=b` for both directions, `a>b` for one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LinkName {
    /// One end. For one direction, this is the sender.
    pub from: String,
    /// The other end.
    pub to: String,
    /// Whether one or both directions are meant.
    pub direction: Direction,
}

/// Which directions of a link are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Both.
    Both,
    /// From the first end to the second.
    OneWay,
}

impl LinkName {
    /// Names both directions between two nodes.
    pub fn both(from: &str, to: &str) -> Self {
        LinkName { from: from.into(), to: to.into(), direction: Direction::Both }
    }

    /// Names one direction.
    pub fn one_way(from: &str, to: &str) -> Self {
        LinkName { from: from.into(), to: to.into(), direction: Direction::OneWay }
    }
}

impl TryFrom<String> for LinkName {
    type Error = ScenarioError;

    fn try_from(text: String) -> Result<Self, ScenarioError> {
        let (ends, direction) = match text.split_once('=') {
            Some(ends) => (Some(ends), Direction::Both),
            None => (text.split_once('>'), Direction::OneWay),
        };
        match ends {
            Some((from, to)) if from != to && !from.is_empty() && !to.is_empty() => {
                Ok(LinkName { from: from.into(), to: to.into(), direction })
            }
            _ => Err(ScenarioError(format!("{text:?} is not a link; write a=b for both directions or a>b for one"))),
        }
    }
}

impl From<LinkName> for String {
    fn from(link: LinkName) -> String {
        let between = if link.direction == Direction::Both { '=' } else { '>' };
        format!("{}{between}{}", link.from, link.to)
    }
}

impl Act {
    /// Returns the names of the nodes that it refers to.
    pub fn nodes(&self) -> Vec<&str> {
        match self {
            Act::Start { on, .. }
            | Act::Update { on, .. }
            | Act::Terminate { on, .. }
            | Act::Read { on, .. }
            | Act::StartMany { on, .. }
            | Act::Apply { on, .. }
            | Act::Ask { on, .. }
            | Act::TerminateMany { on, .. } => vec![on],
            Act::Storm { on, .. } | Act::Errands { on, .. } => on.iter().map(String::as_str).collect(),
            Act::Cut { links, .. }
            | Act::Clog { links, .. }
            | Act::Reject { links, .. }
            | Act::Reset { links }
            | Act::Degrade { links, .. } => {
                links.iter().flat_map(|link| [link.from.as_str(), link.to.as_str()]).collect()
            }
            Act::Split { sides, .. } => sides.iter().flatten().map(String::as_str).collect(),
            Act::Sift { from, to, .. } => {
                [from, to].into_iter().filter(|end| !end.is_empty()).map(String::as_str).collect()
            }
            Act::Names { node, missing, .. } => {
                missing.iter().chain([node]).filter(|name| !name.is_empty()).map(String::as_str).collect()
            }
            Act::Ring { .. }
            | Act::Weather { .. }
            | Act::Scarce { .. }
            | Act::Rotate { .. }
            | Act::Deploy {}
            | Act::HandOver {}
            | Act::List { .. }
            | Act::Rolling { .. }
            | Act::RestartAll { .. } => Vec::new(),
            Act::Down { node, .. }
            | Act::Readdress { node, .. }
            | Act::Unwell { node, .. }
            | Act::Pause { node, .. }
            | Act::Slow { node, .. }
            | Act::Lack { node, .. }
            | Act::Twin { node, .. }
            | Act::Stranger { node, .. }
            | Act::SetWallClock { node, .. }
            | Act::JumpClock { node, .. } => vec![node],
        }
    }

    /// Whether it is an action of a user rather than a fault.
    pub fn is_call(&self) -> bool {
        matches!(
            self,
            Act::Start { .. }
                | Act::Update { .. }
                | Act::Terminate { .. }
                | Act::Read { .. }
                | Act::StartMany { .. }
                | Act::TerminateMany { .. }
                | Act::Apply { .. }
                | Act::Ask { .. }
                | Act::Storm { .. }
                | Act::Errands { .. }
        )
    }

    /// Returns the spec of a user's command.
    pub(super) fn spec_mut(&mut self) -> Option<&mut SpecPlan> {
        match self {
            Act::Start { spec, .. }
            | Act::Update { spec, .. }
            | Act::StartMany { spec, .. }
            | Act::Storm { spec, .. }
            | Act::Errands { spec, .. } => Some(spec),
            _ => None,
        }
    }

    /// Returns the id of the child that a user's action is about.
    pub fn child(&self) -> Option<&str> {
        match self {
            Act::Start { id, .. }
            | Act::Update { id, .. }
            | Act::Terminate { id, .. }
            | Act::Read { id, .. }
            | Act::StartMany { id, .. }
            | Act::TerminateMany { id, .. }
            | Act::Apply { id, .. }
            | Act::Ask { id, .. }
            | Act::Storm { id, .. }
            | Act::Errands { id, .. } => (!id.is_empty()).then_some(id.as_str()),
            _ => None,
        }
    }

    /// Returns its duration, if it is a fault that ends by itself.
    pub fn lasting(&self) -> Option<Duration> {
        self.clone().lasting_mut().copied()
    }

    /// Like [`lasting`](Self::lasting), but mutable.
    pub fn lasting_mut(&mut self) -> Option<&mut Duration> {
        match self {
            Act::Cut { lasting, .. }
            | Act::Split { lasting, .. }
            | Act::Ring { lasting }
            | Act::Clog { lasting, .. }
            | Act::Reject { lasting, .. }
            | Act::Unwell { lasting, .. }
            | Act::Weather { lasting, .. }
            | Act::Degrade { lasting, .. }
            | Act::Sift { lasting, .. }
            | Act::Down { lasting, .. }
            | Act::Readdress { lasting, .. }
            | Act::Pause { lasting, .. }
            | Act::Slow { lasting, .. }
            | Act::Lack { lasting, .. }
            | Act::Scarce { lasting, .. }
            | Act::Twin { lasting, .. }
            | Act::Stranger { lasting, .. }
            | Act::Names { lasting, .. } => lasting.as_mut(),
            Act::Rolling { lasting, .. } | Act::RestartAll { lasting, .. } => Some(lasting),
            _ => None,
        }
    }

    /// Returns the length of each on and off phase, if it flaps.
    pub fn flap(&self) -> Option<Duration> {
        match self {
            Act::Cut { flap, .. } | Act::Split { flap, .. } => flap.map(|flap| flap.max(Duration::from_millis(1))),
            _ => None,
        }
    }

    /// Whether it is a fault of one node rather than of links.
    pub fn about_a_process(&self) -> bool {
        matches!(
            self,
            Act::Down { .. }
                | Act::Readdress { .. }
                | Act::Pause { .. }
                | Act::Slow { .. }
                | Act::Lack { .. }
                | Act::Twin { .. }
                | Act::Stranger { .. }
                | Act::SetWallClock { .. }
                | Act::JumpClock { .. }
        )
    }

    pub(super) fn check(&self) -> Result<(), ScenarioError> {
        match self {
            // An action is checked when it is read.
            _ if self.action_text().is_some() => Ok(()),
            Act::Storm { on, .. } if on.is_empty() => Err(ScenarioError("`on` must name at least one node".into())),
            Act::Start { id, spec, .. }
            | Act::Update { id, spec, .. }
            | Act::Storm { id, spec, .. }
            | Act::Errands { id, spec, .. } => spec.spec(id).map(|_| ()),
            Act::StartMany { id, spec, .. } => spec.spec(&format!("{id}-0")).map(|_| ()),
            Act::Terminate { id, .. } | Act::Read { id, .. } | Act::Ask { id, .. } => {
                SpecPlan::default().spec(id).map(|_| ())
            }
            Act::Scarce { part, .. } if !(0.01..=100.0).contains(part) => {
                Err(ScenarioError(format!("`part` must be from 0.01 to 100, not {part}")))
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Timed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", toml::Value::Table(self.clone().into()))
    }
}

impl TryFrom<toml::Table> for Timed {
    type Error = ScenarioError;

    fn try_from(mut table: toml::Table) -> Result<Self, ScenarioError> {
        let at = match table.remove("at") {
            Some(toml::Value::String(at)) => span::parse(&at).map_err(ScenarioError)?,
            Some(other) => return Err(ScenarioError(format!("`at` of an event must be a duration, not {other}"))),
            None => return Err(ScenarioError(format!("an event needs `at`: {}", toml::Value::Table(table)))),
        };

        let shown = toml::Value::Table(table.clone());
        let wrong = |what: String| ScenarioError(format!("event {shown}: {what}"));
        let scope = match table.remove("scope") {
            None => String::new(),
            Some(toml::Value::String(scope)) if !scope.is_empty() => scope,
            Some(other) => return Err(wrong(format!("`scope` must be a name, not {other}"))),
        };

        let act = read(table).map_err(|message| wrong(suggest(&message)))?;
        if !scope.is_empty() && act.action_text().is_some() {
            return Err(wrong("this event applies only to the main scope".into()));
        }
        if !scope.is_empty() && !act.is_call() {
            return Err(wrong("only commands and calls have a scope".into()));
        }
        Ok(Timed { at, scope, act })
    }
}

/// Reads an event without its time and scope.
fn read(table: toml::Table) -> Result<Act, String> {
    let name = table.get("do").and_then(toml::Value::as_str).unwrap_or_default().to_owned();
    if Action::NAMES.contains(&name.as_str()) {
        let action: Action = table.try_into().map_err(|error: toml::de::Error| error.message().to_owned())?;
        action.check().map_err(|error| error.0)?;
        return Ok(action.into());
    }
    table.try_into().map_err(|error: toml::de::Error| match error.message().trim_end() {
        all if all.starts_with(&format!("unknown variant `{name}`")) => {
            format!("{all}, `{}`", Action::NAMES.join("`, `"))
        }
        other => other.into(),
    })
}

impl From<Timed> for toml::Table {
    fn from(timed: Timed) -> toml::Table {
        let mut table = toml::Table::new();
        table.insert("at".into(), span::format(timed.at).into());
        if !timed.scope.is_empty() {
            table.insert("scope".into(), timed.scope.into());
        }
        let action = timed.act.action_text().and_then(|text| text.parse::<toml::Table>().ok());
        if let Some(fields) = action.or_else(|| toml::Table::try_from(&timed.act).ok()) {
            table.extend(fields);
        }
        table
    }
}

fn is_all(class: &Class) -> bool {
    *class == Class::All
}

const fn yes() -> bool {
    true
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
const fn is_yes(passes: &bool) -> bool {
    *passes
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

fn is_permanent(restart: &Restart) -> bool {
    *restart == Restart::Permanent
}

fn is_default_shutdown(shutdown: &Shutdown) -> bool {
    *shutdown == Shutdown::default()
}

mod shutdown_text {
    use haulout::Shutdown;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use super::span;

    pub(super) fn serialize<S: Serializer>(shutdown: &Shutdown, serializer: S) -> Result<S::Ok, S::Error> {
        match shutdown {
            Shutdown::Brutal => serializer.serialize_str("brutal"),
            Shutdown::Infinity => serializer.serialize_str("infinity"),
            Shutdown::Timeout(timeout) => span::serialize(timeout, serializer),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Shutdown, D::Error> {
        match String::deserialize(deserializer)?.as_str() {
            "brutal" => Ok(Shutdown::Brutal),
            "infinity" => Ok(Shutdown::Infinity),
            timeout => span::parse(timeout).map(Shutdown::Timeout).map_err(D::Error::custom),
        }
    }
}
