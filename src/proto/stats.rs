//! The metrics of a node and of a scope. One table for each generates the struct, its listing and the published metrics.

pub(crate) mod traffic;

use std::time::Duration;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "MetricKind")]
pub enum FigureKind {
    /// A value that only increases while the node runs.
    Counter,
    /// A current value that can rise and fall.
    Gauge,
}

/// One metric, with its description and current value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "Metric")]
pub struct Figure {
    /// The name of the field. Metrics whose names end in `_nanos` or `_nanos_max` are in nanoseconds.
    pub name: &'static str,
    /// The published name: the name of the field, prefixed with `haulout_` or `haulout_scope_`.
    pub metric: &'static str,
    /// Whether it is a counter or a gauge.
    pub kind: FigureKind,
    /// A description of one or two sentences.
    pub help: &'static str,
    /// The current value.
    pub value: u64,
}

/// Defines a table of metrics that can be listed, summed and published.
macro_rules! metrics_table {
    (@figure $kind:ident $prefix:literal $name:ident: $($doc:literal)+) => {
        Figure {
            name: stringify!($name),
            metric: concat!($prefix, stringify!($name)),
            kind: FigureKind::$kind,
            help: concat!($($doc),+).trim_ascii(),
            value: 0,
        }
    };
    (
        $(#[doc = $about:literal])+ $table:ident published as $prefix:literal
        counters: $($(#[doc = $doc:literal])+ $name:ident,)*
        gauges: $($(#[doc = $gauge_doc:literal])+ $gauge:ident,)*
        $(beside: $(#[doc = $beside_doc:literal])+ $beside:ident: $beside_type:ty,)?
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        #[doc(alias = "metrics")]
        pub struct $table {
            $($(#[doc = $doc])+ pub $name: u64,)*
            $($(#[doc = $gauge_doc])+ pub $gauge: u64,)*
            $($(#[doc = $beside_doc])+ pub $beside: $beside_type,)?
        }

        impl $table {
            /// Returns every metric with its name and description, counters first, in the order of declaration.
            #[doc(alias = "metrics")]
            pub fn figures(&self) -> impl Iterator<Item = Figure> + use<> {
                static FIGURES: &[Figure] = &[
                    $(metrics_table!(@figure Counter $prefix $name: $($doc)+),)*
                    $(metrics_table!(@figure Gauge $prefix $gauge: $($gauge_doc)+),)*
                ];
                FIGURES.iter().zip([$(self.$name,)* $(self.$gauge,)*]).map(|(figure, value)| Figure { value, ..*figure })
            }

            /// Returns the name and value of every counter.
            pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
                self.figures()
                    .filter(|figure| figure.kind == FigureKind::Counter)
                    .map(|figure| (figure.name, figure.value))
            }

            /// Adds the metrics of another node, instance or scope. For a gauge whose name ends in `_max`, keeps the greater value.
            pub fn add(&mut self, other: &$table) {
                $(self.$name = self.$name.saturating_add(other.$name);)*
                $(self.$gauge = match stringify!($gauge).ends_with("_max") {
                    true => self.$gauge.max(other.$gauge),
                    false => self.$gauge.saturating_add(other.$gauge),
                };)*
                $(self.$beside.add(&other.$beside);)?
            }
        }
    };
}

metrics_table! {
    /// The metrics of a node: counters since it started, and gauges of its current state.
    ///
    /// Every reason for refusing input has a counter, and so do rare events, so that tests can check that they occurred. Gauges are
    /// computed when the metrics are read.
    Stats published as "haulout_"
    counters:
    /// UDP datagrams received, refused ones included.
    datagrams_received,
    /// UDP datagrams sent.
    datagrams_sent,
    /// Bytes of UDP payload received.
    datagram_bytes_received,
    /// Bytes of UDP payload sent.
    datagram_bytes_sent,
    /// UDP datagrams that the operating system did not accept for sending. They are included in `datagrams_sent`.
    datagrams_unsent,
    /// Frames received on TCP connections.
    frames_received,
    /// Frames sent on TCP connections.
    frames_sent,
    /// Bytes of frames received on TCP connections.
    frame_bytes_received,
    /// Bytes of frames sent on TCP connections.
    frame_bytes_sent,
    /// Packets, frames and messages refused because they are malformed.
    refused_malformed,
    /// Packets and frames refused because their checksum is wrong. They were damaged in transit.
    refused_corrupt,
    /// Packets and frames refused because they belong to another cluster.
    refused_other_cluster,
    /// Packets and frames refused because they are in plaintext and this node has a keyring.
    refused_plaintext,
    /// Packets and frames refused because they are encrypted and this node has no keyring.
    refused_sealed,
    /// Packets and frames refused because they are encrypted with a key that this node does not have.
    refused_key,
    /// Packets and frames refused because they fail authentication with the key that they name. They were forged, damaged or, on a
    /// connection, out of order.
    refused_forged,
    /// Encrypted packets and frames refused because they were received before, or are too old to tell.
    refused_replay,
    /// Encrypted packets refused because their sender is unknown and has not yet proven that it is alive.
    refused_unproven,
    /// Packets and handshakes refused because they do not come from their sender's advertised address. Counted only with `check_source`.
    refused_source,
    /// Encrypted packets refused without decrypting them, because their source sends too many from unknown senders.
    refused_rate,
    /// Challenges sent to unknown senders of encrypted packets, asking them to prove that they are alive.
    proofs_requested,
    /// Handshakes and datagrams from `haulout doctor` that this node answered.
    examinations,
    /// Packets and frames refused because this node does not support their protocol version.
    refused_wire_version,
    /// Messages and records refused because their sender is not an active member, or wrote them for another member.
    refused_not_member,
    /// Records refused because they falsely claim to be written by this instance. Another process may be using its instance id.
    refused_serial,
    /// Messages, records, commands and connections refused because a limit was reached.
    refused_limit,
    /// Packets and member tables whose new members were ignored, because more than 1,024 had arrived within a second or
    /// `limits.members_max` was reached.
    refused_newcomers,
    /// SWIM packets refused by foca.
    swim_errors,
    /// Suspicions of other members that ended because the member refuted them in time.
    suspect_timers_dropped,
    /// Suspicions of this node that it refuted.
    refutations,
    /// New identities that this node took because other members had declared it down.
    rejoins,
    /// Members that joined. A restarted process counts as a new member.
    members_up,
    /// Members that left, were declared down, or were replaced by a restarted process.
    members_down,
    /// Announcements of this node to other nodes, in addition to those that foca sends by itself.
    announces_retried,
    /// Messages that notified a member that it is suspected, so that it can refute the suspicion.
    buddy_messages,
    /// Death reports from other members that this node verified before accepting them.
    obituaries,
    /// Death reports that were wrong, because the member answered.
    obituaries_refuted,
    /// Messages that notified a node that this node considers it down.
    you_are_down_sent,
    /// Times that this node found another process at its own address. The node then stays silent for up to a minute.
    address_conflicts,
    /// Members found to have the same name as another live member, counted once per scope.
    name_conflicts,
    /// Times that this process was paused: stopped, suspended or starved of CPU time.
    pauses,
    /// Scopes in which this node settled without the state of another member, because no live member had settled.
    settled_alone,
    /// Requests to other members for permission to start a child.
    asks_sent,
    /// Requests for a start permission that were also relayed through another member.
    asks_relayed,
    /// Start rounds in which the members that claim the child were asked, after all others had given their permission.
    claimers_asked_last,
    /// Start permissions that this node gave.
    answers_free,
    /// Start permissions that this node refused for the time being.
    answers_busy,
    /// Start permissions that expired before this node could use them.
    frees_expired,
    /// Answers to requests for a start permission that were deferred until this node knew all members that their sender knows.
    frees_deferred,
    /// Start rounds that were restarted, for example because a member went down.
    rounds_voided,
    /// Children started although a member had not answered for `confirm_timeout`. Such a child may run twice.
    starts_without_answer,
    /// Actors with `skip_slow_members` that were permitted to start without the answer of a slow member.
    starts_with_skips,
    /// Runs of children that this node started, restarts included.
    starts,
    /// Runs that this node started because the previous run had ended here.
    restarts,
    /// Failures of `init` in Permanent and Transient children. Every attempt counts.
    start_failures,
    /// Starts and restarts that had to wait for a start slot, because all `limits.starting_max` were taken.
    starts_held,
    /// Starts that skipped the queue and took an extra start slot, because a call was waiting for the child.
    starts_from_reserve,
    /// Backoff delays before restarting a failed child.
    backoffs,
    /// Children that this node could not run because their arguments did not decode.
    declines,
    /// Handed-over states (`ctx.hand_over`) that this node transferred to the node of the next run.
    states_handed_over,
    /// Handed-over states that no run received. Each is counted once in the cluster, usually by the node that starts the next run, and
    /// logged as a warning.
    states_lost,
    /// Saved states (`ctx.load`) that runs on this node loaded from the store.
    states_loaded,
    /// Saves and deletes of state (`ctx.save`) that the store committed for runs on this node.
    states_saved,
    /// Checks in which the store confirmed that an actor on this node was current, for replies whose handlers had committed nothing.
    token_checks_confirmed,
    /// Such checks that got no answer, because the store was failing. The actor's replies waited for another check, or ended in doubt.
    token_checks_inconclusive,
    /// Runs that were stopped because a newer run had loaded their saved state, or the database had lost their commits.
    runs_superseded,
    /// Children on this node of which the database has lost confirmed changes, in a failover or a restore. The log names them.
    children_with_lost_commits,
    /// Children that calls on this node or from its clients have started on demand.
    starts_on_demand,
    /// New on-demand children that were removed after they had waited 5 s for room on this node (`on_demand_max`).
    starts_without_room,
    /// On-demand children that this node has refused to start, because it gets more first calls than it has room or start slots for.
    starts_shed,
    /// Runs that were stopped as idle, after their idle timeout, to make room, or in place of a move.
    stops_idle,
    /// Runs that were stopped as idle, for a move or for a leave, and ended before their last save was committed.
    stops_unsaved,
    /// On-demand children that were removed because they kept failing.
    removed_failing,
    /// Requests to the store. One request may carry many commands, loads or saves.
    store_requests,
    /// Requests to the store that failed or timed out. They are repeated.
    store_failures,
    /// Comparisons with the store that read all children of a scope.
    store_comparisons,
    /// Durable messages and alarms that runs on this node have committed.
    durable_messages_sent,
    /// Durable messages and alarms that runs on this node have acknowledged.
    durable_messages_done,
    /// Attempts at durable messages and alarms that runs on this node have reported as failed. They are retried.
    durable_messages_failed,
    /// Messages with `if_exists` that actors on this node have dropped, because they did not exist. They count as done too.
    durable_messages_dropped,
    /// Calls that were to wake a child for its durable messages, and did not reach it. They are repeated.
    knocks_failed,
    /// Messages from outside that this node has passed on to their actors.
    outside_messages_moved,
    /// Messages from outside that this node has dropped, because their receiver has had their key.
    outside_messages_repeated,
    /// Repeated messages from outside whose request differed from the first one with that key.
    outside_messages_conflicting,
    /// Attempts at the tasks of actors that have begun on this node.
    task_attempts,
    /// Attempts at tasks that have returned an error, panicked or timed out.
    task_attempts_failed,
    /// Attempts at tasks that were dropped because their actor had to stop, for example after their grace period. They run again.
    task_attempts_aborted,
    /// Failed attempts that were committed without their handler `attempt_failed`, because that has failed.
    task_failures_unhandled,
    /// Times that this node did not renew its lease in a scope in time, and so stopped its exclusive children.
    leases_lost,
    /// Children that this node left to another node, because they or all children of their kind failed to start here.
    failing_declined,
    /// Temporary children that were removed instead of started a second time.
    temporaries_ended,
    /// Runs that this node stopped because the child moved to another node.
    stops_for_move,
    /// Children that this node has handed to other members because it was too busy.
    balance_moves,
    /// Runs that this node stopped after a pause of its process, because the other members had declared it down and may have taken them
    /// over.
    stops_after_pause,
    /// Times that another member was found to claim a child that this node owns and runs.
    claim_conflicts,
    /// Start rounds in which this node, which owns and runs a child, asked other members that claim it to stop.
    claimer_stop_rounds,
    /// Runs that this node stopped because another node has a later run of the same child.
    yields,
    /// Runs that ended on this node while another node ran the same child, or may have.
    duplicates_resolved,
    /// Time for which children ran twice, or may have, in nanoseconds. It is counted by the node whose run ended.
    duplicate_nanos,
    /// Children that the periodic audit checked.
    audited,
    /// Children that the audit found in a wrong state and repaired. Each one indicates a bug.
    audit_repairs,
    /// Records replaced by a later one that names them as its predecessor.
    replaced_over,
    /// Removals of a child that arrived before the corresponding start.
    removed_unheld,
    /// Starts through this node that lost to a concurrent start of the same id with a different spec.
    starts_lost,
    /// Starts, updates and terminations sent again because a member had not acknowledged them.
    directs_retried,
    /// Starts, updates and terminations that were also relayed through another member, because they were not acknowledged.
    directs_relayed,
    /// Members that a terminate, an update or an awaited start stopped waiting for, because they were silent for `confirm_timeout` or could
    /// not accept it. A command on such a member may not see the change.
    answers_unconfirmed,
    /// Lookups at other members for a child that this node did not know.
    finds,
    /// Records ignored on arrival because a pull in progress will deliver them.
    puts_ignored_in_pull,
    /// Pulls that this node completed. A pull fetches the parts of another member's state that differ.
    pulls_completed,
    /// Pulls by other members for which this node had to list all children that it knows.
    pulls_full,
    /// Pulls that this node began and aborted.
    pulls_aborted,
    /// Pulls by other members that this node served to completion.
    pulls_served,
    /// Pulls by other members that this node refused because it was already serving too many.
    pulls_refused,
    /// New records that did not fit into the gossip queue. They reach the other members through pulls.
    gossip_dropped,
    /// Duplicate records received by gossip, which were skipped.
    rumours_heard_again,
    /// Watch connections opened, in either direction. Members use them to detect each other's crashes.
    watches_opened,
    /// Watch connections that ended without notice. The process at the other end may have crashed.
    watches_lost,
    /// Watch connections that this node refused, because it watches too many members or considers the dialling node down.
    watches_refused,
    /// Crash checks that this node made, because a watch connection ended or another member requested one.
    looks,
    /// Crash checks that found the member or its process alive.
    looks_alive,
    /// Crash checks that were inconclusive.
    looks_unclear,
    /// Requests to other members to check a member that may have crashed.
    witnesses_asked,
    /// Members that this node declared down because their process had ended.
    crashes_declared,
    /// Heartbeats sent to the watchers of this node.
    pulses_sent,
    /// Heartbeats that did not arrive in time. This node then probes the member.
    pulses_missed,
    /// Members that this node suspected because they missed a heartbeat and did not answer its probes.
    silences_suspected,
    /// Suspicions raised by this node that the member refuted. After each, this node is temporarily slower to suspect a member.
    accusations_refuted,
    /// Members that this node declared down because they answered neither this node nor enough other members.
    silences_declared,
    /// Checks of silent members that ran late because this process was delayed.
    turns_late,
    /// TCP connections that this node dialled, including failed attempts.
    streams_opened,
    /// Incoming TCP connections refused because too many were open (`limits.streams_max`), or because this node does not serve a client's
    /// scope.
    streams_refused,
    /// Incoming TCP connections closed before their handshake, to make room for newer ones.
    half_open_evicted,
    /// Open TCP connections closed to make room for newer ones from the same member, which had too many.
    streams_crowded_out,
    /// SWIM packets received. They share datagrams with other messages.
    swim_packets_received,
    /// Bytes of SWIM packets received.
    swim_bytes_received,
    /// Handshake messages received. For a joining node, they carry the member table.
    handshake_messages_received,
    /// Bytes of handshake messages received.
    handshake_bytes_received,
    /// Failure detection messages received: heartbeats, probes, suspicions and member tables.
    liveness_messages_received,
    /// Bytes of failure detection messages received.
    liveness_bytes_received,
    /// Messages received about start permissions: requests, answers, and the messages that precede or relay them.
    handover_messages_received,
    /// Bytes of messages received about start permissions.
    handover_bytes_received,
    /// Messages received that carry, acknowledge or search for a record.
    record_messages_received,
    /// Bytes of messages received that carry, acknowledge or search for a record. Duplicate gossip is not counted.
    record_bytes_received,
    /// Anti-entropy messages received, which compare the states of two nodes.
    exchange_messages_received,
    /// Bytes of anti-entropy messages received.
    exchange_bytes_received,
    /// SWIM packets sent.
    swim_packets_sent,
    /// Bytes of SWIM packets sent.
    swim_bytes_sent,
    /// Handshake messages sent.
    handshake_messages_sent,
    /// Bytes of handshake messages sent.
    handshake_bytes_sent,
    /// Failure detection messages sent.
    liveness_messages_sent,
    /// Bytes of failure detection messages sent.
    liveness_bytes_sent,
    /// Messages sent about start permissions.
    handover_messages_sent,
    /// Bytes of messages sent about start permissions.
    handover_bytes_sent,
    /// Messages sent that carry, acknowledge or search for a record, gossip included.
    record_messages_sent,
    /// Bytes of messages sent that carry, acknowledge or search for a record, gossip included.
    record_bytes_sent,
    /// Anti-entropy messages sent.
    exchange_messages_sent,
    /// Bytes of anti-entropy messages sent.
    exchange_bytes_sent,
    /// SWIM probes that this node sent directly to a member.
    probes_sent,
    /// Direct SWIM probes that the probed member answered itself.
    probes_answered,
    /// Downtime of the children that this node owns: the time for which they should have run and did not, in nanoseconds. The operator's
    /// guide defines it.
    orphan_nanos,
    /// Timer wake-ups of the protocol loop.
    wakeups,
    /// Timer wake-ups that were more than 5 ms late.
    wakeups_late_5ms,
    /// Timer wake-ups that were more than 50 ms late. The protocol loop then reads pending packets before it fires any timer.
    wakeups_late_50ms,
    /// Timer wake-ups that were more than 500 ms late. Other members may soon declare such a node down.
    wakeups_late_500ms,
    /// Times that a child was found blocking its thread: after 1 s, and again whenever that time had doubled.
    blocks_noticed,
    /// Connections for calls to another member that were found dead and replaced.
    call_connections_dead,
    /// Detached sends from this node that failed: the child did not take them, or may not have.
    detached_sends_failed,
    /// Calls, sends and subscriptions of this node that have succeeded.
    calls_succeeded,
    /// Calls, sends and subscriptions that failed, and that the child has not processed.
    calls_undelivered,
    /// Those of `calls_undelivered` for which a handler has returned an error, or that a plain child has refused. Panics, handler timeouts
    /// and exceeded limits are not among them.
    calls_refused,
    /// Calls, sends and subscriptions that failed, and that the child may have processed.
    calls_in_doubt,
    /// Attempts to send an idempotent request again.
    calls_retried,
    /// Requests that children on this node have taken from their inboxes.
    requests_taken,
    /// Requests that this node has refused because their child is overloaded.
    requests_shed,
    /// Calls that this node has relayed for clients, and that have succeeded.
    client_calls_succeeded,
    /// Calls that this node has relayed for clients, and that have failed.
    client_calls_failed,
    /// The total duration of the calls that this node has relayed for clients, in nanoseconds.
    client_call_nanos,
    /// Log lines that this node dropped because the log subscriber was blocked or too slow. No event is lost with them.
    log_lines_left_out,
    /// Changes by operators that this node did not log, because the log subscriber was blocked or too slow.
    operator_lines_left_out,
    gauges:
    /// Other members that are alive and not suspected.
    members_alive,
    /// Other members that are suspected.
    members_suspected,
    /// Members that went down within the last 24 h. They are remembered so that a late message can't revive them.
    members_remembered_down,
    /// Scopes that this node has joined.
    scopes_joined,
    /// Smoothed round-trip time of direct SWIM probes, in nanoseconds.
    probe_rtt_nanos,
    /// Longest round-trip time of a direct SWIM probe since the node started, in nanoseconds.
    probe_rtt_nanos_max,
    /// Smoothed round-trip time of requests for a start permission, in nanoseconds. It rises while many children start.
    ask_rtt_nanos,
    /// How much this node doubts its own health, from 0 (not at all) to 3. It sends (1 + this value) times as many probes before it
    /// suspects a member.
    unwell,
    /// The factor by which this node extends its timeouts because it or other members are late: 1 normally, up to 32.
    patience,
    /// 1 while the cluster refuses this node, no datagrams get through, or its seeds use another IP version. The node then runs no
    /// children.
    shut_out,
    /// Incoming TCP connections that are currently open.
    accepted_streams_open,
    /// Watch connections that are currently open, in either direction. Members use them to detect each other's crashes.
    streams_standing,
    /// Records in the gossip queue.
    rumours_waiting,
    /// Start slots in use, out of `limits.starting_max`. A child holds one while it starts or moves here.
    start_slots_taken,
    /// Size of the kernel's UDP receive buffer, in bytes. The kernel may grant less than `limits.datagram_buffer_bytes`. The send buffer is
    /// not measured.
    datagram_buffer_bytes,
    /// Bytes waiting to be sent on TCP connections.
    stream_backlog_bytes,
    /// Commands, child events and connection events waiting for the protocol loop.
    inputs_waiting,
    /// How long the longest current block has lasted, in nanoseconds: a child that blocks its thread, or a runtime of the children that
    /// polls no task at all. A block counts from about 1 s on.
    blocked_nanos_max,
    /// Calls of this node and its clients that have not ended yet.
    calls_in_flight,
    /// Clients that are connected to this node.
    clients_connected,
    /// Hosts from which a node or a client keeps being refused for its key, cluster, version or name, up to 64.
    hosts_refused,
    /// 1 if an operator has drained this node, and otherwise 0.
    drained,
    /// How late the last timer fired, in nanoseconds.
    wakeup_late_nanos,
    /// The longest delay of a timer since the node started, in nanoseconds.
    wakeup_late_nanos_max,
    /// The longest step of the protocol loop since the node started, in nanoseconds. The node answers no other member during a step.
    step_nanos_max,
    beside:
    /// The combined metrics of all scopes of this node.
    scopes: ScopeStats,
}

metrics_table! {
    /// The metrics of one scope on one node.
    ScopeStats published as "haulout_scope_"
    counters:
    gauges:
    /// Live members of the scope, this node included.
    members,
    /// Live members of the scope that have its state and may own children.
    members_settled,
    /// Members that have crashed or were declared down within the last hour, and that no node has replaced, up to 64.
    members_lost,
    /// Children that should run, on any node.
    children_desired,
    /// How many children the scope may have: `limits.children_max` of this node.
    children_max,
    /// Children that should run but that no node can currently own. An owner must be live, settled and not leaving, know the kind, have the
    /// labels and be able to decode the arguments. `which_children` reports what is missing. A leaving node may still run them.
    children_unplaced,
    /// Children that this node owns and has not started yet, because they lack start permissions or a start slot.
    children_waiting,
    /// Children that are ready to start here and are waiting for a start slot, because all `limits.starting_max` are taken.
    children_held,
    /// How long the first child in the queue for a start slot has been waiting, in nanoseconds.
    held_nanos_max,
    /// Children on this node whose `init` is running.
    children_starting,
    /// Children that run on this node.
    children_running,
    /// Children on this node that were told to stop and have not ended yet.
    children_stopping,
    /// Children on this node that have failed and are waiting to be restarted.
    children_backing_off,
    /// Children on this node that have failed at least three times in a row and have not recovered yet, up to 10,000. They may be running.
    children_crash_looping,
    /// Listers of `child_per_row` on this node whose last listing has failed or had a bad row, or that keep restarting the same children.
    lists_failing,
    /// Periodic jobs on this node whose last attempt has failed, or that owe a tick.
    periodic_jobs_failing,
    /// Periodic jobs that are overdue, have no next tick or have progress in the future. Each node that declares a job counts it while it
    /// runs nowhere.
    periodic_jobs_overdue,
    /// Children on this node for which at least 10 requests wait, the first for a second or longer.
    inboxes_behind,
    /// Requests in the largest inbox on this node, or 0 if all have fewer than 10.
    inbox_requests_max,
    /// Handlers on this node that have run for 30 s or longer.
    handlers_hung,
    /// How long the oldest hung handler has run, in nanoseconds. 0 if there is none.
    hung_nanos_max,
    /// Tasks of actors on this node that are running, or whose result waits for `finish`.
    tasks_running,
    /// Tasks of actors on this node that wait for a time, a limit or the next node. Of idle actors, only a few failing ones count. Of an
    /// actor with more than 8,000 tasks, those that are scheduled for more than an hour later may be missing.
    tasks_waiting,
    /// Running and waiting tasks that have had a failed attempt, whose `finish` fails, that can't be read, or that keep crashing.
    tasks_failing,
    /// The age of the oldest running or waiting task, in nanoseconds. It counts from its start time if it has one. 0 for none.
    task_age_nanos_max,
    /// The highest attempt of any running or waiting task.
    task_attempt_max,
    /// Children that this node would start, but that run nowhere because they are waiting for their node to return.
    children_waiting_for_node,
    /// Actors that this node owns and has left dormant, because nothing has asked for them since a crash, a deploy or a full stop.
    children_dormant,
    /// Kinds of children that fail to start on this node although other members run them. This node leaves them to those members.
    kinds_declined,
    /// Children of the whole scope that were running in several crashes, and are tried apart or held back for that reason.
    children_suspected,
    /// Suspected children that are known to end their process.
    children_quarantined,
    /// Children of the whole scope that are suspended.
    children_suspended,
    /// Children of the whole scope that prefer a place because an operator has moved them.
    children_moved,
    /// Children of the whole scope that prefer a place because the balancer has moved them.
    children_balanced,
    /// Members that are reserves because they keep going down.
    members_flapping,
    /// 1 while the requests of this node to the scope's store are failing, and otherwise 0.
    store_failing,
    /// 1 while a member writes to another database server than this node, and otherwise 0.
    store_split,
    /// 1 for an hour after this node has found that the database has lost confirmed commits, and otherwise 0.
    store_lost_commits,
    /// Durable messages and alarms of the whole scope that were due more than 30 s ago, up to 10,000. Each node counts them every 5 s.
    messages_overdue,
    /// How long ago the oldest overdue message was due, in nanoseconds. 0 if there is none.
    overdue_nanos_max,
    /// Messages from outside that wait to be moved to their actors, in the whole scope and up to 10,000. Each node counts them every 5 s.
    messages_unmoved,
    /// How long ago the oldest unmoved message was sent, in nanoseconds. 0 if there is none.
    unmoved_nanos_max,
    /// The longest current downtime of a child that this node owns, in nanoseconds. 0 if all are running.
    orphan_nanos_max,
    /// Records that this node holds: desired children, claims and members.
    records,
    /// Instances whose writes this node remembers.
    writers_seen,
    /// Ranges of serial numbers that this node stores to remember the writes of all instances.
    ranges_seen,
    /// Commands waiting for this node to settle.
    calls_waiting,
    /// How long this node has been without the scope's state, in nanoseconds, or 0 once it has settled. Commands and children wait
    /// meanwhile.
    unsettled_nanos_max,
    /// Lookups, starts, updates and terminations waiting for an answer from another member.
    directs_waiting,
}

impl Stats {
    /// Records how late a timer fired.
    #[cfg(feature = "runtime")]
    pub(crate) fn note_wakeup(&mut self, late: Duration) {
        self.wakeups += 1;
        if late > Duration::from_millis(5) {
            self.wakeups_late_5ms += 1;
        }
        if late > Duration::from_millis(50) {
            self.wakeups_late_50ms += 1;
        }
        if late > Duration::from_millis(500) {
            self.wakeups_late_500ms += 1;
        }
        self.wakeup_late_nanos = nanos(late);
        self.wakeup_late_nanos_max = self.wakeup_late_nanos_max.max(self.wakeup_late_nanos);
    }
}

/// Converts a duration to the unit of metrics.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: sums and listings include every kind of metric. Method: add two tables with one metric of each kind.
    #[test]
    fn metrics_are_listed_by_name_and_summed() {
        let mut sum = Stats { rejoins: 1, streams_refused: u64::MAX, probe_rtt_nanos_max: 7, ..Stats::default() };
        sum.add(&Stats { rejoins: 2, streams_refused: 2, probe_rtt_nanos_max: 5, ..Stats::default() });
        let listed: Vec<_> =
            sum.figures().filter(|figure| figure.value > 0).map(|figure| (figure.name, figure.value)).collect();
        assert_eq!(listed, [("rejoins", 3), ("streams_refused", u64::MAX), ("probe_rtt_nanos_max", 7)]);
        let rejoins = sum.figures().find(|figure| figure.name == "rejoins").expect("it is listed");
        assert_eq!(rejoins.kind, FigureKind::Counter);
        assert_eq!(rejoins.help, "New identities that this node took because other members had declared it down.");
    }

    /// Goal: the lag of the protocol loop is counted in the right buckets. Method: wake-ups that are on time, slightly late and very late.
    #[cfg(feature = "runtime")]
    #[test]
    fn late_wakeups_are_counted_by_how_late_they_were() {
        let mut stats = Stats::default();
        for millis in [0, 6, 60, 600, 1] {
            stats.note_wakeup(Duration::from_millis(millis));
        }
        let late = [stats.wakeups, stats.wakeups_late_5ms, stats.wakeups_late_50ms, stats.wakeups_late_500ms];
        assert_eq!(late, [5, 3, 2, 1]);
        assert_eq!((stats.wakeup_late_nanos, stats.wakeup_late_nanos_max), (1_000_000, 600_000_000));
    }
}
