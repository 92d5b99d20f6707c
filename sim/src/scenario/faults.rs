//! The faults of random scenarios, with their names, descriptions and units.

/// A fault that a random scenario can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultKind {
    /// Its name, for `--fault name=value`.
    pub name: &'static str,
    /// Its family.
    pub family: Family,
    /// A description in one sentence.
    pub about: &'static str,
}

/// The family of a fault, which determines what its number means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// A property of every link. The number is a probability.
    Link,
    /// An occasional fault of links. The number is a rate per minute.
    Network,
    /// An occasional fault of nodes. The number is a rate per minute.
    Process,
    /// A fault of clocks. The number turns it on or off.
    Clock,
    /// A behaviour of children. The number turns it on or off.
    Child,
    /// A behaviour of users. The number is a rate per minute.
    User,
    /// A fault pattern: a few events in quick succession. The number is a rate per minute.
    Plot,
    /// A fault site inside nodes. The number is a probability.
    Site,
}

impl Family {
    /// Returns the unit of the numbers in this family.
    pub fn unit(self) -> &'static str {
        match self {
            Family::Link | Family::Site => "probability",
            Family::Network | Family::Process | Family::User | Family::Plot => "per minute",
            Family::Clock | Family::Child => "0 or 1",
        }
    }
}

impl FaultKind {
    /// Returns the unit of its number.
    pub fn unit(self) -> &'static str {
        match self.name {
            "bandwidth" => "bytes/s",
            "mtu" => "bytes",
            _ => self.family.unit(),
        }
    }

    /// Whether its number is a probability, from 0 to 1.
    pub fn is_probability(self) -> bool {
        self.unit() == Family::Link.unit()
    }
}

const fn fault(name: &'static str, family: Family, about: &'static str) -> FaultKind {
    FaultKind { name, family, about }
}

/// All faults except the fault sites, which the library lists.
pub const ALL: &[FaultKind] = &[
    fault("loss", Family::Link, "datagrams are lost independently; TCP segments are retransmitted"),
    fault("burst-loss", Family::Link, "datagrams are lost in bursts"),
    fault("tail", Family::Link, "some datagrams take much longer than the others"),
    fault("duplicate", Family::Link, "datagrams arrive twice"),
    fault("replay", Family::Link, "a copy of a datagram arrives seconds or minutes later"),
    fault("corrupt", Family::Link, "bits of datagrams flip"),
    fault("truncate", Family::Link, "datagrams are truncated"),
    fault("reset", Family::Link, "connections break in the middle of a frame"),
    fault("bandwidth", Family::Link, "links have low bandwidth and short queues"),
    fault("mtu", Family::Link, "links lose large datagrams"),
    fault("cut", Family::Network, "two nodes can't reach each other"),
    fault("cut-one-way", Family::Network, "the link between two nodes is cut in one direction"),
    fault("cut-class", Family::Network, "datagrams get through and connections do not, or vice versa"),
    fault("split", Family::Network, "the network splits in two"),
    fault("bridge", Family::Network, "the network splits in two, and one node reaches both sides"),
    fault("ring", Family::Network, "every node reaches only its two neighbours"),
    fault("isolate", Family::Network, "one node is cut off from all others"),
    fault("flap", Family::Network, "links go up and down quickly"),
    fault("clog", Family::Network, "a link holds up its traffic, then delivers it at once"),
    fault("reject", Family::Network, "firewalls refuse and break connections; datagrams mostly pass"),
    fault("unwell", Family::Network, "the network of one node is broken at its end, so all peers seem to refuse it"),
    fault("forget", Family::Network, "all connections of one node are reset, and can be reopened"),
    fault("weather", Family::Network, "all links get worse for a while"),
    fault("degrade", Family::Network, "one link gets worse for a while"),
    fault("crash", Family::Process, "a process is killed and started again later"),
    fault("fast-restart", Family::Process, "a process is killed and started again at once, on the same address"),
    fault("power", Family::Process, "a machine loses power and comes back"),
    fault("pause", Family::Process, "a process is stopped and continued"),
    fault("slow", Family::Process, "a process is overloaded: all its inputs arrive late"),
    fault("leave", Family::Process, "a node leaves and comes back"),
    fault("join", Family::Process, "a new node joins"),
    fault("rolling", Family::Process, "all nodes restart, one after the other"),
    fault("restart-all", Family::Process, "all nodes restart at once"),
    fault("twin", Family::Process, "a second process runs at a node's address"),
    fault("stranger", Family::Process, "a node of another cluster has the seeds and the children of this one"),
    fault("lateness", Family::Clock, "timers fire late"),
    fault("offset", Family::Clock, "clocks are seconds to years off"),
    fault("drift", Family::Clock, "clocks run too fast or too slow"),
    fault("wall-step", Family::Clock, "wall clocks are set forward and back"),
    fault("clock-jump", Family::Clock, "monotonic clocks jump forward, as after a suspension"),
    fault(
        "long",
        Family::Clock,
        "for hours or days a node is paused, or both sides of a split go on; copies arrive as late",
    ),
    fault("mixed-kinds", Family::Process, "only some nodes can run some kinds (any number but 0)"),
    fault("mixed-labels", Family::Process, "nodes have labels, and some children require them (any number but 0)"),
    fault("keyring", Family::Process, "packets are encrypted (any number but 0)"),
    fault("fail-start", Family::Child, "children fail to start"),
    fault("panic", Family::Child, "children panic"),
    fault("exit", Family::Child, "children end soon after they started"),
    fault("ignore-stop", Family::Child, "children ignore a stop until they are aborted"),
    fault("slow-stop", Family::Child, "children are slow to start and to stop"),
    fault("hang-start", Family::Child, "children hang in their start until it times out"),
    fault("decline", Family::Child, "nodes can't decode the arguments of children"),
    fault("temporary", Family::Child, "some children are Temporary: never restarted, never moved"),
    fault("conflict", Family::User, "users start and terminate one child from several nodes at once"),
    fault("storm", Family::User, "users start and terminate one child again and again"),
    fault("churn", Family::User, "users use many ids once"),
    fault("bulk", Family::User, "users start many children at once and terminate them again"),
    fault("huge-spec", Family::User, "children have arguments of tens of kilobytes"),
    fault("rotation", Family::User, "operators rotate the key; this turns on encryption"),
    fault("newcomers", Family::Plot, "nodes join at once, and learn of each other late"),
    fault(
        "old-answers",
        Family::Plot,
        "children are started while a node joins; it leaves again, and its old answers are replayed",
    ),
    fault("pause-mid-move", Family::Plot, "a newcomer is paused while children move to it"),
    fault(
        "walled",
        Family::Plot,
        "a firewall comes up in front of a node, and may also drop datagrams from all peers but one",
    ),
    fault("stopped", Family::Plot, "a process is stopped, and its connections break"),
    fault(
        "temporary-moves",
        Family::Plot,
        "Temporary children are started while a node joins, and their claims are delayed",
    ),
    fault("overtaken", Family::Plot, "a removal overtakes the start, whose node then crashes"),
    fault(
        "replaced",
        Family::Plot,
        "a child is updated and terminated while its node is cut off; the updating node crashes",
    ),
    fault("early-call", Family::Plot, "users of a joining node start children that already exist"),
    fault("startup-end", Family::Plot, "a start-up child is terminated before a node that lists it joins"),
    fault("again", Family::Plot, "a child is terminated and started again, and the removal comes late"),
    fault("taken-over", Family::Plot, "children are terminated while they move, and their old node dies"),
    fault(
        "old-copy",
        Family::Plot,
        "starts that were undone arrive in the middle of an exchange, and their node is gone",
    ),
    fault("stranger-key", Family::Process, "a node with a different key tries to join, if packets are encrypted"),
    fault("stranger-name", Family::Process, "a node tries to join under the name of a member"),
    fault(
        "stranger-unheard",
        Family::Process,
        "a node tries to join whose datagrams are lost in one or both directions, or that receives only replies",
    ),
    fault("names", Family::Process, "when nodes start, name services are late, or say that seeds do not exist"),
    fault("errands", Family::User, "users send sequential commands about one child through changing nodes"),
    fault(
        "scarce",
        Family::Process,
        "all nodes share a processor that gives them half to nine tenths of what they need",
    ),
    fault(
        "lists",
        Family::Process,
        "services are deployed with other start-up children, on one node or on all, one after the other, and rolled back",
    ),
    fault("lack", Family::Process, "a host lacks what children need, so none can start on it"),
    fault(
        "sets",
        Family::User,
        "users of several nodes apply revisions of one set of children, higher and lower ones at once",
    ),
    fault("hand-over", Family::Child, "children hand over states of up to 300 kB, on links of 10 or 100 Mbit/s"),
    fault("groups", Family::User, "users start a few children in a group, and terminate some of them"),
    fault(
        "init-first",
        Family::Child,
        "some children are prepared on their new node before they move (any number but 0)",
    ),
    fault("staying", Family::Child, "some children stay where they run when nodes join (any number but 0)"),
    fault("stages", Family::Child, "leaving nodes drain some children first and some last"),
    fault("asks", Family::User, "users call children and wait for replies"),
    fault("node-wait", Family::Child, "some children wait for their node when it is gone (any number but 0)"),
    fault("dependencies", Family::Child, "the init of some children calls another child, in chains (any number but 0)"),
];

/// A seed with too few faults gets more from this many first entries. Later entries are excluded, so that existing seeds do not change.
pub(super) const FILLING: usize = ALL.len() - 15;

/// The faults that only scenarios with a store have.
pub const OF_STORE: &[FaultKind] = &[
    fault("store-down", Family::Process, "the database refuses requests, or falls silent"),
    fault(
        "store-pause",
        Family::Process,
        "the database is stopped, and then carries out the requests that have waited",
    ),
    fault("store-locks", Family::Process, "transactions of users lock the rows of all children"),
    fault(
        "store-restore",
        Family::Process,
        "the database is restored from a backup, half the time with its clock set back",
    ),
    fault(
        "store-failover",
        Family::Process,
        "the database goes down, and a replica that is up to 0.4 s behind takes over",
    ),
    fault("store-cut", Family::Network, "requests to the store or its answers are lost, for one node or all"),
    fault("store-clog", Family::Network, "requests to the store or its answers are held up, then delivered at once"),
    fault("store-degrade", Family::Network, "requests and answers are slow, lost, failed, repeated or very late"),
    fault(
        "store-slow",
        Family::Network,
        "the store has little bandwidth, and its answers take up to a quarter of the lease",
    ),
    fault("store-half", Family::Network, "loads and saves fail for one node or all, while everything else works"),
    fault("store-lazy", Family::Process, "nodes start before they have connected to the store (any number but 0)"),
    fault("store-outcast", Family::Plot, "children start while one node can't load or save (any number but 0)"),
    fault("full-stop", Family::Plot, "all nodes lose power just after users have sent commands"),
    fault(
        "contention",
        Family::Plot,
        "both sides of a split want the same locks, and one node then pauses, leaves or loses the store",
    ),
    fault("leases", Family::Clock, "nodes have different leases"),
    fault("no-seeds", Family::Process, "nodes have no seeds, and find each other in the store (any number but 0)"),
    fault("add-store", Family::Process, "a rolling deploy adds the store to a running cluster (any number but 0)"),
];

/// The faults of scenarios with a store, each with the probability that a seed has it.
pub(super) const STORE_PROFILE: &[(&str, f64)] = &[
    ("store-down", 0.3),
    ("store-pause", 0.15),
    ("store-locks", 0.15),
    ("store-restore", 0.1),
    ("store-cut", 0.35),
    ("store-clog", 0.25),
    ("store-degrade", 0.5),
    ("store-slow", 0.25),
    ("store-half", 0.25),
    ("store-outcast", 0.1),
    ("store-lazy", 0.2),
    ("full-stop", 0.25),
    ("contention", 0.45),
    ("leases", 0.3),
    ("no-seeds", 0.4),
    ("add-store", 0.1),
    ("drift", 0.5),
    ("lateness", 0.2),
    ("loss", 0.15),
    ("split", 0.45),
    ("cut", 0.15),
    ("clog", 0.15),
    ("crash", 0.3),
    ("power", 0.15),
    ("leave", 0.25),
    ("pause", 0.35),
    ("slow", 0.1),
    ("join", 0.3),
    ("restart-all", 0.2),
    ("rolling", 0.15),
    ("lists", 0.08),
    ("temporary", 0.5),
    ("conflict", 0.5),
    ("errands", 0.25),
    ("sets", 0.25),
    ("asks", 0.35),
    ("dependencies", 0.1),
    ("store-failover", 0.15),
];

/// Returns the fault with this name.
pub fn named(name: &str) -> Option<FaultKind> {
    ALL.iter().chain(OF_STORE).find(|fault| fault.name == name).copied()
}
