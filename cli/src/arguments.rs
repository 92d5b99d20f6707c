//! The command line.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::builder::PossibleValuesParser;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use haulout::admin::Condition;
use haulout::messages::MessageId;
use haulout_console::json;
use jiff::Timestamp;
use jiff::civil::Time;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

const EVENTS: &str = "started moved taken_over restarted stopped failed declined completed ran_twice removed state_lost start_requested \
                      terminated updated restart_requested applied member_joined member_left member_crashed member_down drained \
                      undrained store_failed store_recovered suspended resumed move_requested";

const EXIT_CODES: &str = "\
Exit codes:
  0  fine
  1  something needs attention: a problem, or a child that can't run or move
  2  wrong command line, configuration or input
  3  no such scope, child, node, state or message
  4  no answer; a change may have been made
  5  refused, as for a wrong key or cluster; nothing was changed";

/// Inspects and changes a running haulout cluster.
///
/// It reads the cluster's configuration file or the HAULOUT_* variables, and connects as a client.
///
/// It tries the configured seeds and the node's own address. If there are no seeds and that address does not answer, it looks for nodes in
/// the store that `HAULOUT_STORE`, `DATABASE_URL` or the `PG*` variables name.
///
/// Times: --since, --at and --tick take a date with an optional time. The time is in UTC unless it has an offset, as in
/// `2030-01-31T11:00+02:00`.
///
/// Files: every text file may be UTF-8, with or without a byte order mark, or UTF-16 with a mark. Lines may end with CRLF. The limit is 1
/// MiB for a key file, 4 MiB for --config, and 16 MiB for the files of TLS. It is 128 MiB for a request, a message or arguments, and 192
/// MiB for each entry of an import.
///
/// Ids: you can pass every id that the program prints back to the program. An id is printed as `bytes:` and a percent-encoded string if it
/// is not UTF-8, contains control characters, begins or ends with a space, looks like a flag, or looks like this encoded form itself. JSON
/// output encodes a text id only if the id contains NUL or looks like the encoded form. An id from JSON can therefore look like a flag, so
/// put `--` before it. The nodes' logs and exports show an id that is not UTF-8 in hexadecimal. Pass such an id with --hex.
#[derive(Parser)]
#[command(name = "haulout", version, after_help = EXIT_CODES, max_term_width = 80)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Args)]
#[command(next_help_heading = "Options of all commands")]
pub(crate) struct Common {
    /// The configuration of a node in TOML, alone or in a table `haulout` [default: the HAULOUT_* variables]
    #[arg(short, long, global = true, value_name = "FILE")]
    pub(crate) config: Option<String>,
    /// A node to connect to, instead of the configured seeds
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub(crate) seed: Vec<String>,
    /// The scope, if there are several
    #[arg(short, long, global = true)]
    pub(crate) scope: Option<String>,
    /// Prints JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// The child's id is given in hexadecimal
    #[arg(long, global = true)]
    pub(crate) hex: bool,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Shows what needs attention, the members, the children and the store
    ///
    /// The exit code is 1 if a problem is listed. Up to five cases of each problem are named, and the rest are counted.
    ///
    /// A member is `up`, `joining`, `leaving`, `drained` or `not answering`. A member in `standby` runs a new version, and waits to replace
    /// an old node. A `flapping` member keeps going down. A lost member has `crashed`, or was declared `down`.
    Status,
    /// Lists children
    Children(Children),
    /// Lists the busiest children, the largest inboxes and the loads
    ///
    /// The busiest children are those that took the most requests in the last 10 to 20 s.
    Top {
        /// At most this many of each in each scope, up to 1000
        #[arg(long, default_value = "10", value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: u16,
    },
    /// Shows the calls, errors and durations of actors' handlers, and those that hang
    ///
    /// Each member keeps these counts in memory, starting from zero when its process starts. Up to 100 hung handlers are listed, which have
    /// been running for 30 s or longer. The exit code is 1 if a handler hangs.
    Handlers,
    /// Lists the periodic jobs, with their schedules, last results and next ticks
    Jobs,
    /// Shows one child and what has happened to it, also after it has ended
    ///
    /// For an actor, the nodes try to read the saved state, whether the actor is running or not. If they can't, the line `load error` gives
    /// the reason. The exit code is 0 for any child that is found, whatever its condition is.
    Describe { id: String },
    /// Explains why a child runs where it does, or nowhere
    ///
    /// For a failing child, the time counts from the first of its consecutive failures. The counts of failures and restarts cover only the
    /// child's current node. The exit code is 1 unless the child is running, dormant or suspended.
    Explain { id: String },
    /// Shows which children a change of members would move
    ///
    /// The plan assumes that every child starts successfully on its new node, and it does not consider an outage of the store. It also does
    /// not apply to a node that leaves during a deployment: such a node gives all its children to a new node that is in standby.
    Plan(Plan),
    /// Starts a child
    ///
    /// A node that has registered the kind converts the JSON through the kind's Rust type. Use --raw for a kind that is registered with
    /// `kind_fn`.
    Start(Start),
    /// Removes a child for good, and keeps its saved state
    Terminate { id: String },
    /// Removes a child together with its saved state
    Delete {
        id: String,
        /// Also deletes the idempotency keys of that actor, except for those of pending messages
        #[arg(long)]
        with_keys: bool,
    },
    /// Restarts a child without changing its spec, or brings back a declared child that has ended
    ///
    /// It also ends the backoff of a failing child, and starts a dormant actor. If the child's last run waits for its save, the restart
    /// ends that wait, and the unsaved state may be lost.
    Restart { id: String },
    /// Runs a periodic job now, or repeats ticks that have failed
    Run {
        #[arg(value_name = "JOB")]
        id: String,
        /// Repeats the tick with this time in UTC, as `describe` shows it, such as 2030-01-01T03:00:00Z
        #[arg(long, value_name = "TIME", value_parser = tick)]
        tick: Option<SystemTime>,
        /// Repeats the ticks that the job owes, the oldest first, as far as they fit among its 20 manual runs
        #[arg(long, conflicts_with = "tick")]
        failed: bool,
    },
    /// Withdraws the manual runs of a periodic job, whether they wait or are running
    Cancel {
        #[arg(value_name = "JOB")]
        id: String,
        /// Only the run for this time in UTC, as `describe` shows it
        #[arg(long, value_name = "TIME", value_parser = tick)]
        tick: Option<SystemTime>,
    },
    /// Forgets the ticks that a periodic job has given up, without repeating them
    Dismiss {
        #[arg(value_name = "JOB")]
        id: String,
        /// Only the tick with this time in UTC, as `describe` shows it
        #[arg(long, value_name = "TIME", value_parser = tick)]
        tick: Option<SystemTime>,
    },
    /// Aborts the running attempt of a periodic job, which then counts as a failure
    Abort {
        #[arg(value_name = "JOB")]
        id: String,
    },
    /// Stops children, and keeps them from running until they are resumed
    ///
    /// If one child is unknown or its change is refused, the command continues with the next child, and finally exits with the highest exit
    /// code.
    Suspend {
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Lets suspended children run again, and grants quarantined ones a trial
    ///
    /// If one child is unknown or its change is refused, the command continues with the next child, and finally exits with the highest exit
    /// code.
    Resume {
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Moves children to a node, where they also return after a deploy
    ///
    /// If one child is unknown or its change is refused, the command continues with the next child, and finally exits with the highest exit
    /// code.
    #[command(group = clap::ArgGroup::new("where").required(true))]
    Move {
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
        /// The name of the node
        #[arg(long, value_name = "NODE", group = "where")]
        to: Option<String>,
        /// Undoes an earlier move
        #[arg(long, group = "where")]
        back: bool,
    },
    /// Sends a child a request and prints the reply
    ///
    /// For a request without fields, pass `{}`, or `null` if the request is a unit struct. The program encodes the JSON without knowing the
    /// Rust type. So JSON can't express a request that has numbers as map keys, or a type with a binary form such as `IpAddr`. The child
    /// refuses such a request.
    ///
    /// With --key, you can safely repeat a call after exit code 4. To repeat a call that your service has made, give the same fields,
    /// including fields that have a default.
    Call(Call),
    /// Moves the children of all scopes off a node, which keeps running
    ///
    /// Temporary children keep running on the drained node, and so do children that no other member can run. A child that has loaded a
    /// saved state moves only if the store accepts its save. A drain ignores the order that `leave_stage` sets. The exit code is 1 if a
    /// child can't move.
    Drain {
        node: String,
        /// How long to wait for the children. The drain goes on after that
        #[arg(long, default_value = "10m", value_parser = humantime::parse_duration)]
        timeout: Duration,
    },
    /// Lets a drained node run children again
    Undrain { node: String },
    /// Ends the hold of a shared rate on every node
    EndHold { rate: String },
    /// Shows crashes, deploys, moves, failures and commands
    ///
    /// When many similar events happen at once, five lines name their child, and one more line sums up the rest. `describe` still shows
    /// each child's own event. Consecutive moves from the same node are folded into one line, except with --json. Each event has the time
    /// of the node that recorded it.
    Events(Events),
    /// Prints the metrics of a node, in the text format of Prometheus
    Metrics { node: String },
    /// Reads or deletes the saved state of a child
    ///
    /// `get` prints the value as it is stored, without migrating it. If the state has a version above 0, the version is printed on standard
    /// error.
    #[command(subcommand)]
    State(State),
    /// Sends, lists, retries or deletes durable messages and alarms
    #[command(subcommand)]
    Messages(Messages),
    /// Lists the tasks of actors that are in the store, the oldest first, or retries or cancels some
    Tasks(Tasks),
    /// Lists the rows in the tables of actors, by actor, table and key
    ///
    /// With --json, the output has the field `rows`, and `more` if the limit has cut the list off. Each row has `child` and `table`, and
    /// its `key` and `json` as exact text. A row also has the parsed `value`, unless the value is nested more than 127 levels deep.
    Rows(Rows),
    /// Lists or deletes the idempotency keys of actors
    #[command(subcommand)]
    Keys(Keys),
    /// Prints the store's schema, or exports or imports its contents
    ///
    /// Only `store import` creates a file or tables. The other commands and the console never change the schema. A command that uses the
    /// store exits with 3 if the database contains no store, and with 2 if the SQLite file does not exist.
    #[command(subcommand)]
    Store(Store),
    /// Serves a live web page of the cluster
    ///
    /// A script may send the token in the header `X-Haulout-Token`, or as `Authorization: Bearer`. The page uses the first form, so a proxy
    /// is free to use `Authorization`.
    ///
    /// The charts add up all scopes of the members, and lose the data of a member that crashes. A scope that has lost its last member
    /// counts as a problem until a member returns, or until you restart the console.
    Console(Console),
    /// Checks whether the nodes can reach each other
    ///
    /// If nodes are running, run `check` on each host to test the paths from that host. If no node is running yet, run `serve` on one host
    /// and `check` on the others to test both directions. Neither mode joins the cluster.
    ///
    /// The doctor checks up to 256 addresses. `address` checks that the node's own port is free, `seed` that the name resolves, and `tcp`
    /// that the port accepts connections. `handshake` compares the cluster name, version, placement, key and node name. `udp` sends small
    /// datagrams on a round trip, and `size` sends datagrams of 1,400 bytes. `clock` compares the clocks, which only affects timestamps in
    /// listings. `return` says whether the reverse direction could be checked.
    ///
    /// The exit code is 1 if a check has failed, and 2 if nothing could be checked.
    Doctor {
        #[arg(default_value = "check")]
        mode: DoctorMode,
    },
    /// Prints the script that completes this program's arguments in a shell
    ///
    /// For example: `haulout completions bash > ~/.local/share/bash-completion/completions/haulout`
    Completions { shell: clap_complete::Shell },
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum DoctorMode {
    /// Checks the seeds, and the members that they report, from this host
    Check,
    /// Stands in for this host's node while none is running: answers checks, and checks the way back
    Serve,
}

#[derive(Args)]
pub(crate) struct Children {
    /// Only those whose id contains this
    pub(crate) text: Option<String>,
    /// Matches TEXT in upper and lower case alike
    #[arg(short, long)]
    pub(crate) ignore_case: bool,
    /// Only those of this kind
    #[arg(long)]
    pub(crate) kind: Option<String>,
    /// Only those on this node
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// Only those in one of these conditions
    #[arg(long, value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(Condition::ALL.iter().map(|condition| condition.as_str())))]
    pub(crate) condition: Vec<String>,
    /// The order
    #[arg(long, default_value = "id")]
    pub(crate) sort: Sort,
    /// Reverses the order
    #[arg(short, long)]
    pub(crate) reverse: bool,
    /// At most this many. The others are counted
    #[arg(long)]
    pub(crate) limit: Option<usize>,
    /// Only the ids, one per line
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Sort {
    Id,
    /// The most urgent first
    Condition,
    Kind,
    Node,
    /// The most first
    Restarts,
    /// The latest change first
    Since,
}

#[derive(Args)]
pub(crate) struct Events {
    /// Goes on printing them as they happen, also for scopes that appear later
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Only those since then: 15m, or a time in UTC such as 09:14 or 2026-03-01T09:14:00Z
    #[arg(long, value_name = "TIME", value_parser = |text: &str| since(text, json::now()))]
    pub(crate) since: Option<SystemTime>,
    /// At most this many of the past, the latest ones
    #[arg(long)]
    pub(crate) limit: Option<usize>,
    /// Only those that name this child
    #[arg(long, value_name = "ID")]
    pub(crate) child: Option<String>,
    /// Only those on or about this node
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// Only those of children of this kind
    #[arg(long)]
    pub(crate) kind: Option<String>,
    /// Only those of these types
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(EVENTS.split(' ')))]
    pub(crate) event: Vec<String>,
}

#[derive(Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct Plan {
    /// A member that is drained, leaves or dies
    #[arg(long, value_name = "NODE", group = "change")]
    pub(crate) without: Vec<String>,
    /// A node that joins, or is undrained
    #[arg(long, value_name = "NAME", group = "change")]
    pub(crate) with: Vec<String>,
    /// The member whose kinds, labels and weight new nodes have [default: the first by name]
    #[arg(long, value_name = "NODE", requires = "with")]
    pub(crate) like: Option<String>,
}

/// The arguments of a child, or a request.
#[derive(Args)]
pub(crate) struct Body {
    /// The JSON, @FILE, or - for standard input [default: {}]
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    pub(crate) text: Option<String>,
    /// Takes it as bytes, not as JSON
    #[arg(long)]
    pub(crate) raw: bool,
}

#[derive(Args)]
pub(crate) struct Start {
    pub(crate) id: String,
    pub(crate) kind: String,
    #[command(flatten)]
    pub(crate) arguments: Body,
    /// Replaces the whole spec of an existing child
    #[arg(long)]
    pub(crate) update: bool,
    /// When it is restarted
    #[arg(long, default_value = "permanent", value_parser = ["permanent", "transient", "temporary"])]
    pub(crate) restart: String,
    /// How long it may take to stop, or brutal or infinity [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = shutdown)]
    pub(crate) shutdown: Option<haulout::Shutdown>,
    /// How many restarts in a time need no backoff [default: 3/5s]
    #[arg(long, value_name = "COUNT/TIME", value_parser = max_restarts)]
    pub(crate) max_restarts: Option<(u32, Duration)>,
    /// A label that its node must have
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    pub(crate) label: Vec<(String, String)>,
    /// A group that is spread evenly
    #[arg(long, value_name = "NAME")]
    pub(crate) group: Option<String>,
    /// How long it waits for its node to return
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) wait_for_node: Option<Duration>,
    /// When it moves off a node that leaves
    #[arg(long, value_name = "STAGE", allow_negative_numbers = true)]
    pub(crate) leave_stage: Option<i8>,
    /// It never runs twice. Needs a store
    #[arg(long)]
    pub(crate) exclusive: bool,
    /// It does not move when nodes join
    #[arg(long)]
    pub(crate) staying: bool,
    /// It keeps its handed-over state across updates
    #[arg(long)]
    pub(crate) keep_state: bool,
    /// Its next run is prepared before the last one stops
    #[arg(long)]
    pub(crate) init_first: bool,
}

#[derive(Args)]
pub(crate) struct Call {
    pub(crate) id: String,
    /// The NAME of the request type
    pub(crate) request: String,
    #[command(flatten)]
    pub(crate) body: Body,
    /// The id is that of an actor, KIND/KEY: start it if it is idle
    #[arg(long)]
    pub(crate) actor: bool,
    /// An idempotency key: the actor handles the request once, and a repeat gets the first reply
    #[arg(long, value_parser = key)]
    pub(crate) key: Option<String>,
    /// How long to wait for the reply
    #[arg(long, default_value = "5s", value_parser = humantime::parse_duration)]
    pub(crate) timeout: Duration,
}

#[derive(Args)]
pub(crate) struct Database {
    /// The URL of the store [default: HAULOUT_STORE, DATABASE_URL or the PG* variables]
    #[arg(long, value_name = "URL")]
    pub(crate) store: Option<String>,
}

#[derive(Subcommand)]
pub(crate) enum State {
    /// Prints it as JSON
    Get {
        id: String,
        /// Prints the stored bytes
        #[arg(long)]
        raw: bool,
        #[command(flatten)]
        database: Database,
    },
    /// Deletes it with its rows, alarms and tasks. A run that has loaded it restarts within about 10 s
    Delete {
        id: String,
        /// Also deletes the idempotency keys of that actor, except for those of pending messages
        #[arg(long)]
        with_keys: bool,
        #[command(flatten)]
        database: Database,
    },
}

#[derive(Subcommand)]
pub(crate) enum Keys {
    /// Lists them by actor
    List {
        /// Those of this actor
        #[arg(long, value_name = "ID")]
        child: Option<String>,
        /// At most this many
        #[arg(long, default_value = "100")]
        limit: std::num::NonZeroUsize,
        #[command(flatten)]
        database: Database,
    },
    /// Frees keys of an actor: the next request with one is handled as new, even if it is a repeat
    Delete {
        /// The id of the actor, KIND/KEY
        id: String,
        /// The keys, of calls or of messages
        #[arg(value_name = "KEY", required = true, allow_negative_numbers = true)]
        keys: Vec<String>,
        /// The keys are given in hexadecimal
        #[arg(long)]
        hex_keys: bool,
        #[command(flatten)]
        database: Database,
    },
}

#[derive(Args)]
pub(crate) struct Tasks {
    #[command(subcommand)]
    pub(crate) change: Option<TaskChange>,
    /// Those of this actor
    #[arg(long, value_name = "ID")]
    pub(crate) child: Option<String>,
    /// Those whose type has this name
    #[arg(long = "type", value_name = "NAME")]
    pub(crate) task_type: Option<String>,
    /// Those that have had a failed attempt, or that crashes keep cutting off
    #[arg(long)]
    pub(crate) failing: bool,
    /// At most this many
    #[arg(long, default_value = "100")]
    pub(crate) limit: std::num::NonZeroUsize,
    #[command(flatten)]
    pub(crate) database: Database,
}

#[derive(Subcommand)]
pub(crate) enum TaskChange {
    /// Ends a task's wait for its retry or its start time. --all and --type leave start times alone
    ///
    /// The exit code is 3 if no task was changed.
    Retry(TaskSelection),
    /// Ends a task. Its actor gets an error as the result
    ///
    /// If --all reports that it was interrupted, the remaining tasks may still run, so repeat the command. If the task's `attempt_failed`
    /// handler hangs, this command or a restart of the actor makes the handler fail, once it has run for 3 s. The exit code is 3 if no task
    /// was changed.
    Cancel(TaskSelection),
}

#[derive(Args)]
pub(crate) struct TaskSelection {
    /// The actor, such as order/42
    #[arg(required_unless_present = "task_type")]
    pub(crate) id: Option<String>,
    /// The name of the task
    #[arg(required_unless_present_any = ["all", "task_type"])]
    pub(crate) name: Option<String>,
    /// All tasks of the actor
    #[arg(long, conflicts_with = "name")]
    all: bool,
    /// The tasks of all actors whose type has this name. It reads them from the store
    #[arg(long = "type", value_name = "NAME", conflicts_with_all = ["id", "all"])]
    pub(crate) task_type: Option<String>,
    #[command(flatten)]
    pub(crate) database: Database,
}

#[derive(Args)]
pub(crate) struct Rows {
    /// Those of this actor
    #[arg(long, value_name = "ID")]
    pub(crate) child: Option<String>,
    /// Those in the tables with this name
    #[arg(long, value_name = "NAME")]
    pub(crate) table: Option<String>,
    /// At most this many
    #[arg(long, default_value = "100")]
    pub(crate) limit: std::num::NonZeroUsize,
    #[command(flatten)]
    pub(crate) database: Database,
}

#[derive(Args)]
pub(crate) struct MessageFilter {
    /// Those to this child
    #[arg(long, value_name = "ID")]
    pub(crate) child: Option<String>,
    /// Those with this request, as `list` names it
    #[arg(long, value_name = "NAME")]
    pub(crate) request: Option<String>,
    /// Those that were due 30 s ago or earlier
    #[arg(long)]
    pub(crate) overdue: bool,
}

#[derive(Args)]
pub(crate) struct SendMessage {
    /// The id of the actor, KIND/KEY
    pub(crate) id: String,
    /// The NAME of the request type
    pub(crate) request: String,
    /// The request as JSON, @FILE, or - for standard input [default: {}]
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    pub(crate) body: Option<String>,
    /// An idempotency key: a later message to this actor with the same key is dropped
    #[arg(long)]
    pub(crate) key: Option<String>,
    /// When it is due, such as 15m from now, or "2030-01-31 09:00" in UTC [default: at once]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| due(text, json::now()))]
    pub(crate) at: Option<SystemTime>,
    #[command(flatten)]
    pub(crate) database: Database,
}

#[derive(Subcommand)]
pub(crate) enum Messages {
    /// Sends an actor a message from outside, as the SQL function does. It needs no running node
    ///
    /// Until a node has moved the message to its actor, `list` only counts the message, and the other commands do not see it.
    Send(SendMessage),
    /// Lists those that are pending, the earliest due time first
    List {
        #[command(flatten)]
        filter: MessageFilter,
        /// At most this many
        #[arg(long, default_value = "100")]
        limit: std::num::NonZeroUsize,
        /// Only the ids, one per line
        #[arg(short, long)]
        quiet: bool,
        /// Only their numbers by request and error, however many there are
        #[arg(long, conflicts_with_all = ["quiet", "limit"])]
        summary: bool,
        #[command(flatten)]
        database: Database,
    },
    /// Ends their backoff. None is delivered before it is due
    #[command(group = clap::ArgGroup::new("which").args(["ids", "child", "request", "overdue"]).required(true).multiple(true))]
    Retry {
        /// Their ids, as `list` shows them
        #[arg(value_name = "MESSAGE", conflicts_with_all = ["child", "request", "overdue"])]
        ids: Vec<MessageId>,
        #[command(flatten)]
        filter: MessageFilter,
        #[command(flatten)]
        database: Database,
    },
    /// Deletes them for good. What their senders have saved stays, and so do their idempotency keys
    ///
    /// Without --overdue, the filters also match alarms that are not due yet.
    #[command(group = clap::ArgGroup::new("which").args(["ids", "child", "request"]).required(true).multiple(true))]
    Delete {
        /// Their ids, as `list` shows them
        #[arg(value_name = "MESSAGE", conflicts_with_all = ["child", "request", "overdue"])]
        ids: Vec<MessageId>,
        #[command(flatten)]
        filter: MessageFilter,
        #[command(flatten)]
        database: Database,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ImportMessages {
    /// Adds them, even if they may have been delivered before
    Add,
    /// Leaves out durable messages, alarms, tasks and messages from outside
    Skip,
}

#[derive(Subcommand)]
pub(crate) enum Store {
    /// Prints the SQL that creates or migrates the tables in PostgreSQL
    Schema {
        /// The name of the schema
        #[arg(default_value = "haulout")]
        name: String,
    },
    /// Prints all saved states, rows, children and messages of one moment, as JSON lines
    ///
    /// An export holds one database connection until it has finished, so a connection pooler needs room for that connection. An export
    /// fails if its output is blocked for 5 minutes. It is refused if the database user may not read the tables for messages, unless you
    /// pass --without-messages.
    Export {
        /// Leaves out durable messages, alarms, tasks, messages from outside and idempotency keys
        #[arg(long)]
        without_messages: bool,
        #[command(flatten)]
        database: Database,
    },
    /// Adds what `export` has printed. Repeat the command if it is interrupted
    ///
    /// An import needs the same rights as a node. A refused import writes nothing. The exit code is 1 if something was left out.
    ///
    /// An actor's rows are imported together with its state, and replace all stored rows of that actor. If the file has no rows for the
    /// actor, the stored rows stay. If an actor's state is left out, so are its idempotency keys and its messages. Stored messages that the
    /// file lacks stay, even with --overwrite, and so does a different stored alarm with the same name.
    ///
    /// A repeated import continues after the last message that it has added. It records its progress as messages to `haulout:import`. If
    /// nodes run before the import has finished, the result depends on where it was interrupted.
    ///
    /// Within an actor with more than 10,000 rows or 8 MiB of rows: the actor has a placeholder state that it can't load, so it never runs
    /// with only a part of its rows. The repeated import replaces the placeholder, even without --overwrite.
    ///
    /// Among the states: some actors have no state yet, or still have their old state. If such an actor changes, the repeated import leaves
    /// out the actor and its messages, even with --overwrite. One more import with --overwrite resets the actor to the state in the file.
    ///
    /// Among the messages from outside: the repeated import is refused, because up to 255 of the messages may already have been delivered.
    /// `--messages add` continues anyway, and messages without an idempotency key may then arrive twice.
    ///
    /// Among the other messages or the children: the repeated import adds the rest. It replaces no state, even with --overwrite.
    ///
    /// In an edited state, a value that you have not changed keeps its exact bytes, even if it has moved in its list or its key was
    /// renamed. A large integer that a tool has rounded gets its original value back. A changed number keeps its type, and a new key of a
    /// map gets the type of the map's other keys, or is text in an empty map. Change the `version` only if you also change the value to
    /// that version's form.
    Import {
        /// The file, or - for standard input
        file: PathBuf,
        /// Replaces saved states and rows that differ. Children are never replaced
        #[arg(long)]
        overwrite: bool,
        /// What to do with messages and alarms [default: add them if that is safe, and otherwise import nothing]
        #[arg(long, value_name = "ACTION")]
        messages: Option<ImportMessages>,
        /// Imports a file that has more or fewer entries than were exported
        #[arg(long)]
        allow_count_mismatch: bool,
        /// The cluster that the file is of, if that is not the configured one
        #[arg(long, value_name = "NAME")]
        from_cluster: Option<String>,
        #[command(flatten)]
        database: Database,
    },
}

#[derive(Args)]
pub(crate) struct Console {
    /// The address to listen on
    #[arg(long, default_value = "127.0.0.1:8080", value_name = "IP:PORT")]
    pub(crate) listen: SocketAddr,
    /// Allows changes, such as restarts and drains, with a second token that it prints
    #[arg(long)]
    pub(crate) allow_changes: bool,
    /// A host name under which it is reached, as through a proxy
    #[arg(long, value_name = "NAME")]
    pub(crate) allow_host: Vec<String>,
    /// Logs changes with the user that your proxy names in this header
    #[arg(long, value_name = "HEADER")]
    pub(crate) trust_user_header: Option<String>,
    /// Shows saved states and pending messages to all who may read. --store implies it
    #[arg(long)]
    pub(crate) show_state: bool,
    #[command(flatten)]
    pub(crate) database: Database,
}

impl Cli {
    /// Parses the program's arguments. A negative number is an ordinary id, and never a flag.
    pub(crate) fn from_arguments() -> Result<Cli, clap::Error> {
        fn with_negative_ids(command: clap::Command) -> clap::Command {
            let is_id = |arg: &clap::Arg| ["id", "child", "text"].contains(&arg.get_id().as_str());
            let command = command.mut_args(|arg| if is_id(&arg) { arg.allow_negative_numbers(true) } else { arg });
            command.mut_subcommands(with_negative_ids)
        }
        Cli::from_arg_matches(&with_negative_ids(Cli::command()).try_get_matches()?)
    }
}

/// Reads a duration before now, a date with an optional time, or a time of day in UTC. A time of day is the last one that has passed.
fn since(text: &str, now: SystemTime) -> Result<SystemTime, &'static str> {
    if let Ok(ago) = humantime::parse_duration(text) {
        return Ok(now.checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH));
    }
    let time = last_time_of_day(text, now).or_else(|| instant(text));
    time.ok_or("write it like 15m, or in UTC like 09:14 or 2026-03-01T09:14:00Z")
}

/// Reads a duration after now, or a date with an optional time.
fn due(text: &str, now: SystemTime) -> Result<SystemTime, &'static str> {
    let time = match humantime::parse_duration(text) {
        Ok(delay) => now.checked_add(delay),
        Err(_) => instant(text),
    };
    time.ok_or("use 15m or 2030-01-31 09:00")
}

fn tick(text: &str) -> Result<SystemTime, &'static str> {
    instant(text).ok_or("write it like 2030-01-01T03:00:00Z")
}

/// Reads a date since 1970 with an optional time, which is in UTC unless it has an offset.
fn instant(text: &str) -> Option<SystemTime> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset();
    // The program has no database of time zones, and must not take a time in a named zone for UTC.
    if offset.is_none() && pieces.time_zone_annotation().is_some() {
        return None;
    }
    let civil = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    // A `Timestamp` ends before 9999-12-31, which people write for "never".
    let epoch = offset.unwrap_or(Offset::UTC).to_datetime(Timestamp::UNIX_EPOCH);
    let since_epoch = Duration::try_from(civil.duration_since(epoch)).ok()?;
    SystemTime::UNIX_EPOCH.checked_add(since_epoch)
}

/// Reads a time of day in UTC, and returns the last moment up to `now` that has this time.
fn last_time_of_day(text: &str, now: SystemTime) -> Option<SystemTime> {
    // `Time::from_str` would take a duration without a unit, such as 15, for an hour, and would ignore an offset.
    let formats = ["%H:%M", "%H:%M:%S%.f", "%H:%M:%S%.fZ"];
    let time = formats.iter().find_map(|format| Time::strptime(format, text).ok())?;
    let now = Offset::UTC.to_datetime(now.try_into().ok()?);
    let date = if time <= now.time() { now.date() } else { now.date().yesterday().ok()? };
    Offset::UTC.to_timestamp(date.to_datetime(time)).ok()?.try_into().ok()
}

fn shutdown(text: &str) -> Result<haulout::Shutdown, humantime::DurationError> {
    match text {
        "brutal" => Ok(haulout::Shutdown::Brutal),
        "infinity" => Ok(haulout::Shutdown::Infinity),
        _ => humantime::parse_duration(text).map(haulout::Shutdown::Timeout),
    }
}

fn max_restarts(text: &str) -> Result<(u32, Duration), &'static str> {
    const ADVICE: &str = "write it like 3/5s";
    let (count, window) = text.split_once('/').ok_or(ADVICE)?;
    let count = count.parse().map_err(|_| ADVICE)?;
    let window = humantime::parse_duration(window).map_err(|_| ADVICE)?;
    Ok((count, window))
}

fn key(text: &str) -> Result<String, &'static str> {
    if (1..=haulout::NAME_BYTES_MAX).contains(&text.len()) { Ok(text.into()) } else { Err("a key has 1 to 255 bytes") }
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.into(), value.into())).ok_or("write it like zone=east")
}

#[cfg(test)]
mod tests {
    use haulout::admin::HistoryEvent;

    use super::*;

    #[test]
    fn since_takes_durations_and_printed_times() {
        let now = humantime::parse_rfc3339("2026-03-02T03:00:00Z").unwrap();
        let read = |text| since(text, now).ok().map(json::timestamp);
        for text in [
            "3h",
            "00:00",
            "00:00:00",
            "00:00:00.000Z",
            "2026-03-02",
            "2026-03-02 00:00:00",
            "2026-03-02T00:00:00.000Z",
        ] {
            assert_eq!(read(text).as_deref(), Some("2026-03-02T00:00:00.000Z"), "{text}");
        }
        assert_eq!(read("23:50").as_deref(), Some("2026-03-01T23:50:00.000Z"));
        for text in ["", "15", "25:00", "09:14+02:00", "2026-02-30", "1969-12-31", "2026-03-02T00:00[Europe/Berlin]"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn a_date_is_in_utc_unless_it_has_an_offset() {
        let expected = humantime::parse_rfc3339("2030-01-31T09:00:00Z").unwrap();
        let now = SystemTime::UNIX_EPOCH;
        for text in
            ["2030-01-31 09:00", "2030-01-31T09:00:00Z", "2030-01-31 11:00+02:00", "2030-01-31T03:30:00.000-05:30"]
        {
            assert_eq!([since(text, now), due(text, now), tick(text)], [Ok(expected); 3], "{text}");
        }
    }

    #[test]
    fn the_last_day_of_the_year_9999_is_a_date() {
        let expected = humantime::parse_rfc3339("9999-12-31T00:00:00Z").unwrap();
        assert_eq!(due("9999-12-31", SystemTime::UNIX_EPOCH), Ok(expected));
    }

    #[test]
    fn the_events_are_those_of_the_library() {
        for name in EVENTS.split(' ') {
            assert_ne!(serde_json::from_value::<HistoryEvent>(name.into()).unwrap(), HistoryEvent::Unknown, "{name}");
        }
    }
}
