//! What a node counts and measures, by name: one table each, from which come the struct, its listing and the metrics.

pub(crate) mod traffic;

use std::time::Duration;

/// What kind of figure one is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FigureKind {
    /// It only grows while the node lives.
    Counter,
    /// It is how something stands just now.
    Gauge,
}

/// One figure of a table, with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Figure {
    /// The name of its field. What ends in `_nanos` or `_nanos_max` is in nanoseconds.
    pub name: &'static str,
    /// The name under which it is published as a metric: its field's, after `haulout_` or `haulout_scope_`.
    pub metric: &'static str,
    /// A better name, where the field's misleads: the metric is published under both.
    pub better_metric: Option<&'static str>,
    /// Whether it only grows.
    pub kind: FigureKind,
    /// What it says, in a sentence or two.
    pub help: &'static str,
    /// How much it is.
    pub value: u64,
}

/// Defines figures once, so that they can also be listed, summed and published. `old also new` publishes one under a better
/// name too: dashboards go on finding the old one.
macro_rules! figures {
    (
        $(#[doc = $about:literal])+ $table:ident published as $prefix:literal
        counters: $($(#[doc = $doc:literal])+ $name:ident $(also $better:ident)?,)*
        gauges: $($(#[doc = $gauge_doc:literal])+ $gauge:ident $(also $better_gauge:ident)?,)*
        $(beside: $(#[doc = $beside_doc:literal])+ $beside:ident: $beside_type:ty,)?
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct $table {
            $($(#[doc = $doc])+ pub $name: u64,)*
            $($(#[doc = $gauge_doc])+ pub $gauge: u64,)*
            $($(#[doc = $beside_doc])+ pub $beside: $beside_type,)?
        }

        impl $table {
            /// Every figure with its name and what it says, counters first, in the order of their declaration.
            pub fn figures(&self) -> impl Iterator<Item = Figure> + use<> {
                [
                    $(Figure {
                        name: stringify!($name),
                        metric: concat!($prefix, stringify!($name)),
                        better_metric: None$(.or(Some(concat!($prefix, stringify!($better)))))?,
                        kind: FigureKind::Counter,
                        help: concat!($($doc),+).trim_ascii(),
                        value: self.$name,
                    },)*
                    $(Figure {
                        name: stringify!($gauge),
                        metric: concat!($prefix, stringify!($gauge)),
                        better_metric: None$(.or(Some(concat!($prefix, stringify!($better_gauge)))))?,
                        kind: FigureKind::Gauge,
                        help: concat!($($gauge_doc),+).trim_ascii(),
                        value: self.$gauge,
                    },)*
                ].into_iter()
            }

            /// Every counter with its name.
            pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
                self.figures().filter(|figure| figure.kind == FigureKind::Counter).map(|it| (it.name, it.value))
            }

            /// Adds the figures of another node, another instance of this one, or another scope. Of a greatest one (its name
            /// ends in `_max`) the greater is kept.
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

figures! {
    /// What a node has counted since it started, and how it stands. Each refusal of input has a counter, and so has each
    /// event that is too rare to be sure that a test has seen it. Gauges are filled in where somebody asks for them.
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
    /// UDP datagrams that the operating system did not accept for sending. `datagrams_sent` counts them too.
    datagrams_unsent,
    /// Frames received on TCP streams.
    frames_received,
    /// Frames sent on TCP streams.
    frames_sent,
    /// Bytes of frames received on TCP streams.
    frame_bytes_received,
    /// Bytes of frames sent on TCP streams.
    frame_bytes_sent,
    /// Packets, frames and messages refused because no correct node sends them.
    refused_malformed,
    /// Packets and frames refused because their checksum is wrong. They were damaged on the way.
    refused_corrupt,
    /// Packets and frames refused because they belong to another cluster.
    refused_other_cluster,
    /// Packets and frames refused because they are in plaintext and this node has a keyring.
    refused_plaintext,
    /// Packets and frames refused because they are encrypted and this node has no keyring.
    refused_sealed,
    /// Packets and frames refused because they are encrypted with a key that this node does not have.
    refused_key,
    /// Packets and frames refused because the key that they name does not authenticate them. They were forged, damaged or, on a
    /// stream, out of order.
    refused_forged,
    /// Encrypted packets and frames refused because they were received before, or are too old to tell.
    refused_replay,
    /// Encrypted packets refused because their sender is unknown and has not yet proven that it is alive.
    refused_unproven,
    /// Packets and handshakes refused because they do not come from the address that their sender advertises. Only with
    /// `check_source`.
    refused_source,
    /// Encrypted packets refused without decrypting them, because their source sends too many from unknown senders.
    refused_rate,
    /// Requests to unknown senders of encrypted packets to prove that they are alive.
    challenges_sent also proofs_requested,
    /// Handshakes and datagrams of `haulout-doctor` that this node answered.
    examinations,
    /// Packets and frames refused because this node does not speak their version of the protocol.
    refused_wire_version,
    /// Messages and records refused because their sender is not an active member, or wrote them for another member.
    refused_not_member,
    /// Records refused because they claim to be written by this instance and are not. Another process may use its instance id.
    refused_serial,
    /// Messages, records, calls and streams refused because a limit was reached.
    refused_limit,
    /// Packets and tables of members whose new members were ignored. More than 1,024 had come within a second, or
    /// `limits.members_max` live.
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
    /// Announcements of this node to other nodes, beyond those that foca sends by itself.
    announces_retried,
    /// Messages that told a member that it is suspected, so that it can refute that.
    buddy_messages,
    /// Reports that a member is down which this node checked before it believed them.
    obituaries,
    /// Reports that a member is down which were wrong: the member answered.
    obituaries_refuted,
    /// Messages that told a node that it is down in the view of this node.
    you_are_down_sent,
    /// Times that this node found another process at its own address. It is then muted for a minute.
    address_conflicts,
    /// Members found to have the name of another live member. Each scope counts them.
    name_conflicts,
    /// Times that this process stood still: it was stopped, suspended or got no CPU time.
    pauses,
    /// Scopes in which this node settled without the state of another member, because no live member had settled.
    settled_alone,
    /// Questions to other members whether this node may start a child.
    asks_sent,
    /// Questions whether this node may start a child that were also sent through another member.
    asks_relayed,
    /// Rounds of questions in which the members that claim the child were asked, after all others had permitted its start.
    claimers_asked_last,
    /// Permissions to start a child that this node gave.
    answers_free,
    /// Permissions to start a child that this node refused for now.
    answers_busy,
    /// Permissions to start a child that expired before this node could use them.
    frees_expired,
    /// Answers whether a child may start that had to wait until this node knew all members that their sender knows.
    frees_deferred,
    /// Rounds of questions that began anew, for example because a member went down.
    rounds_voided,
    /// Children started although a member had not answered for `confirm_timeout`. Such a child may run twice.
    starts_without_answer,
    /// Runs of children that this node started, restarts included.
    starts,
    /// Runs that this node started because the run before had ended here.
    restarts,
    /// Permanent and Transient children whose `init` failed. Each failure counts.
    start_failures,
    /// Starts and restarts that had to wait for a start slot, because all `limits.starting_max` were taken.
    starts_held,
    /// Starts that skipped the queue and took a slot of the reserve, because a call was waiting for the child.
    starts_from_reserve,
    /// Pauses before a child that had failed was started again.
    backoffs,
    /// Children that this node could not run because their arguments did not decode.
    declines,
    /// States of children (`ctx.hand_over`) that this node gave to the node on which the next run starts.
    states_handed_over,
    /// Handed-over states that no run got. Each is counted once in the cluster, usually by the node that starts the next run, and logged as a warning.
    states_lost,
    /// Children that this node left to another one because they, or all of their kind, could not be started here.
    failing_declined,
    /// Temporary children that were removed instead of started a second time.
    temporaries_ended,
    /// Runs that this node stopped because the child moved to another node.
    stops_for_move,
    /// Runs that this node stopped after its process had stood still, because the others had given it up and may run them.
    stops_after_pause,
    /// Times that another member was found to claim a child that this node owns and runs.
    claim_conflicts,
    /// Rounds in which this node, which owns and runs a child, asked other members that claim it to stop.
    challenges also claimer_stop_rounds,
    /// Runs that this node stopped because another node has a later run of the same child.
    yields,
    /// Runs that ended on this node while another node ran the same child, or may have.
    duplicates_resolved,
    /// Time for which children ran twice, or may have, in nanoseconds. The node whose run ended counts it.
    duplicate_nanos,
    /// Children that the periodic audit checked.
    audited,
    /// Children that the audit found in a wrong state and repaired. Each one is a bug.
    audit_repairs,
    /// Records replaced by a later one that names them as its predecessor.
    replaced_over,
    /// Removals of a child that arrived before the start that they end.
    removed_unheld,
    /// Starts through this node that lost to a concurrent start of the same id with another spec.
    starts_lost,
    /// Instances that have been down for long and whose writes this node has forgotten.
    seen_pruned,
    /// Starts, updates and terminations sent again because a member had not acknowledged them.
    directs_retried,
    /// Starts, updates and terminations that were also sent through another member, because nothing acknowledged them.
    directs_relayed,
    /// Members that a terminate, an update or an awaited start did not wait for any longer, because they were silent for
    /// `confirm_timeout` or could not take it. A call on such a member may not see what was done.
    answers_unconfirmed,
    /// Searches at other members for a child that this node did not know.
    finds,
    /// Records ignored on arrival because the pull that is under way brings them.
    puts_ignored_in_pull,
    /// Pulls that this node completed. By a pull, a node fetches what differs in the state of another member.
    pulls_completed,
    /// Pulls of other members for which this node had to list all children that it knows.
    pulls_full,
    /// Pulls that this node began and gave up.
    pulls_aborted,
    /// Pulls of other members that this node served to the end.
    pulls_served,
    /// Pulls of other members that this node refused because it served too many already.
    pulls_refused,
    /// New records that did not fit into the gossip queue. Pulls bring them to the other members.
    gossip_dropped,
    /// Records received by gossip that this node had received before. They were skipped.
    rumours_heard_again,
    /// Standing streams opened, in either direction. Members detect each other's crashes by them.
    watches_opened,
    /// Standing streams that ended without notice. The process at the other end may have crashed.
    watches_lost,
    /// Standing streams that this node refused, because it watches too many members or the dialling node is down here.
    watches_refused,
    /// Members that this node checked for a crash, because a standing stream ended or another member asked.
    looks,
    /// Checks for a crash that found the member or its process alive.
    looks_alive,
    /// Checks for a crash that ended without a result.
    looks_unclear,
    /// Requests to other members to check a member that may have crashed.
    witnesses_asked,
    /// Members that this node declared down because their process had ended.
    crashes_declared,
    /// Heartbeats sent to the watchers of this node.
    pulses_sent,
    /// Heartbeats that did not arrive in time. This node then asks the member whether it is alive.
    pulses_missed,
    /// Members that this node suspected because they missed a heartbeat and did not answer its questions.
    silences_suspected,
    /// Suspicions by this node that were wrong: the member refuted them. After each, this node is slower to
    /// suspect a member for a while.
    accusations_refuted,
    /// Members that this node declared down because they answered neither it nor enough others.
    silences_declared,
    /// Checks of silent members that ran late, because this process was held up.
    turns_late,
    /// TCP streams that this node dialled, failed attempts included.
    streams_opened,
    /// Incoming TCP streams refused because too many were open (`limits.streams_max`), or because this node does not serve the scope of a client.
    streams_refused,
    /// Incoming TCP streams closed before their handshake, to make room for newer ones.
    half_open_evicted,
    /// Open TCP streams closed to make room for newer ones of the same member, which had too many.
    streams_crowded_out,
    /// SWIM packets received. They travel in datagrams, together with messages.
    swim_packets_received,
    /// Bytes of SWIM packets received.
    swim_bytes_received,
    /// Messages received that open a stream. For a node that joins, they carry the table of members.
    handshake_messages_received,
    /// Bytes of messages received that open a stream.
    handshake_bytes_received,
    /// Messages received about who is alive: heartbeats, questions, suspicions, tables of members.
    liveness_messages_received,
    /// Bytes of messages received about who is alive.
    liveness_bytes_received,
    /// Messages received about who may start a child: questions, answers, and what leads or relays them.
    handover_messages_received,
    /// Bytes of messages received about who may start a child.
    handover_bytes_received,
    /// Messages received that carry, acknowledge or search for a record.
    record_messages_received,
    /// Bytes of messages received that carry, acknowledge or search for a record. Gossip that was received before does not
    /// count.
    record_bytes_received,
    /// Messages received that compare the states of two nodes.
    exchange_messages_received,
    /// Bytes of messages received that compare the states of two nodes.
    exchange_bytes_received,
    /// SWIM packets sent.
    swim_packets_sent,
    /// Bytes of SWIM packets sent.
    swim_bytes_sent,
    /// Messages sent that open a stream.
    handshake_messages_sent,
    /// Bytes of messages sent that open a stream.
    handshake_bytes_sent,
    /// Messages sent about who is alive.
    liveness_messages_sent,
    /// Bytes of messages sent about who is alive.
    liveness_bytes_sent,
    /// Messages sent about who may start a child.
    handover_messages_sent,
    /// Bytes of messages sent about who may start a child.
    handover_bytes_sent,
    /// Messages sent that carry, acknowledge or search for a record, gossip included.
    record_messages_sent,
    /// Bytes of messages sent that carry, acknowledge or search for a record, gossip included.
    record_bytes_sent,
    /// Messages sent that compare the states of two nodes.
    exchange_messages_sent,
    /// Bytes of messages sent that compare the states of two nodes.
    exchange_bytes_sent,
    /// SWIM probes that this node sent directly to a member.
    probes_sent,
    /// Direct SWIM probes that the probed member answered itself.
    probes_answered,
    /// Time for which children that this node owns should have run and did not, in nanoseconds. The operator's guide defines
    /// it.
    orphan_nanos,
    /// Times that the protocol loop found a timer due.
    wakeups,
    /// Times that the protocol loop found a timer due for more than 5 ms.
    wakeups_late_5ms,
    /// Times that the protocol loop found a timer due for more than 50 ms. It then reads waiting packets before any timer
    /// fires.
    wakeups_late_50ms,
    /// Times that the protocol loop found a timer due for more than 500 ms. Other members may soon declare such a node down.
    wakeups_late_500ms,
    /// Times that a child was found to block its thread: after 1 s, and whenever that time had doubled.
    blocks_noticed,
    /// Connections for calls to another member that had gone dead, and were replaced.
    call_connections_dead,
    /// Detached sends of this node that failed: their child did not take them, or may not have.
    detached_sends_failed,
    /// Lines that this node left out of its log, because the log took none or too few. No event is lost with them.
    log_lines_left_out,
    gauges:
    /// Other members that are alive and not suspected.
    members_alive,
    /// Other members that are suspected.
    members_suspected,
    /// Members that went down within the last 24 h. They are remembered so that no late message revives them.
    members_remembered_down,
    /// Scopes that this node has joined.
    scopes_joined,
    /// Round-trip time of direct SWIM probes, smoothed, in nanoseconds.
    probe_rtt_nanos,
    /// Longest round-trip time of a direct SWIM probe since the node started, in nanoseconds.
    probe_rtt_nanos_max,
    /// Round-trip time of questions whether a child may start, smoothed, in nanoseconds. It rises while many children start.
    ask_rtt_nanos,
    /// How much this node doubts its own view, from 0 (not at all) to 3. Before it suspects a member, it asks it (1 + this) times
    /// as many questions.
    unwell,
    /// How many times longer than usual this node waits for others, because it or they are late: 1 if nobody is, up to 32.
    patience,
    /// 1 while the cluster refuses this node, no datagram comes through, or its seeds are of another IP version: it runs no children.
    shut_out,
    /// Incoming TCP streams that are open now.
    streams_accepted also accepted_streams_open,
    /// Standing streams that this node has now, in either direction. Members detect each other's crashes by them.
    streams_standing,
    /// Records that wait to be passed on by gossip.
    rumours_waiting,
    /// Start slots that are taken now, of `limits.starting_max`. A child takes one while it starts or moves here.
    starting_places_taken also start_slots_taken,
    /// Bytes of received datagrams that the kernel keeps until they are read. It may grant less than
    /// `limits.datagram_buffer_bytes`. What it grants for datagrams that wait to be sent is not measured.
    datagram_buffer_bytes,
    /// Bytes that wait to be sent on TCP streams.
    stream_backlog_bytes,
    /// Calls, reports of children and events of streams that wait for the protocol loop.
    inputs_waiting,
    /// How late the last timer fired, in nanoseconds.
    wakeup_late_nanos,
    /// How late a timer has fired at most since the node started, in nanoseconds.
    wakeup_late_nanos_max,
    beside:
    /// The scopes of this node, all together.
    scopes: ScopeStats,
}

figures! {
    /// How one scope stands on one node.
    ScopeStats published as "haulout_scope_"
    counters:
    gauges:
    /// Live members of the scope, this node included.
    members,
    /// Live members of the scope that have its state and may own children.
    members_settled,
    /// Children that should run, on whichever node.
    children_desired,
    /// Children that should run and that no node can own now. It would have to be live, settled and not leaving, know the kind,
    /// have the labels and decode the arguments. `which_children` says which is lacking. A leaving node may still run them.
    children_unplaced,
    /// Children that this node owns and has not started yet, because permissions or a start slot are missing.
    children_waiting,
    /// Children that are ready to start here and wait for a start slot, because all `limits.starting_max` are taken.
    children_held,
    /// How long the first of the children that wait for a start slot has waited, in nanoseconds.
    held_nanos_max,
    /// Children on this node whose `init` is running.
    children_starting,
    /// Children that run on this node.
    children_running,
    /// Children on this node that were told to stop and have not ended yet.
    children_stopping,
    /// Children on this node that have failed and wait to be started again.
    children_backing_off,
    /// Children that run nowhere because they wait for their node to come back, of those that this node would start otherwise.
    children_waiting_for_node,
    /// Kinds of which this node can start no child although other members run some. It leaves them to those members.
    kinds_declined,
    /// Longest time for which a child that this node owns has not been running until now, in nanoseconds. 0 if all run.
    orphan_nanos_max,
    /// Records that this node holds: desired children, claims and members.
    records,
    /// Instances whose writes this node remembers.
    writers_seen,
    /// Ranges of serial numbers by which this node remembers the writes of all instances.
    ranges_seen,
    /// Calls that wait until this node has settled.
    calls_waiting,
    /// How long this node has been without the scope's state, in nanoseconds. Calls and children wait meanwhile. 0 once it has
    /// settled.
    unsettled_nanos_max,
    /// Searches, starts, updates and terminations that wait for the answer of another member.
    directs_waiting,
}

impl Stats {
    /// Counts how late a timer fired.
    #[cfg(feature = "runtime")]
    pub(crate) fn note_wakeup(&mut self, late: Duration) {
        self.wakeups += 1;
        self.wakeups_late_5ms += u64::from(late > Duration::from_millis(5));
        self.wakeups_late_50ms += u64::from(late > Duration::from_millis(50));
        self.wakeups_late_500ms += u64::from(late > Duration::from_millis(500));
        self.wakeup_late_nanos = nanos(late);
        self.wakeup_late_nanos_max = self.wakeup_late_nanos_max.max(self.wakeup_late_nanos);
    }
}

/// A duration as figures hold it.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: no figure is forgotten by a sum or a listing. Method: one of each kind, added to another.
    #[test]
    fn figures_are_listed_by_name_and_summed() {
        let mut sum = Stats { rejoins: 1, streams_refused: u64::MAX, probe_rtt_nanos_max: 7, ..Stats::default() };
        sum.add(&Stats { rejoins: 2, streams_refused: 2, probe_rtt_nanos_max: 5, ..Stats::default() });
        let listed: Vec<_> = sum.figures().filter(|figure| figure.value > 0).map(|it| (it.name, it.value)).collect();
        assert_eq!(listed, [("rejoins", 3), ("streams_refused", u64::MAX), ("probe_rtt_nanos_max", 7)]);
        let rejoins = sum.figures().find(|figure| figure.name == "rejoins").expect("it is listed");
        assert_eq!(rejoins.kind, FigureKind::Counter);
        assert_eq!(rejoins.help, "New identities that this node took because other members had declared it down.");
    }

    /// Goal: how late the loop is shows at a glance. Method: wake-ups on time, a little late and far too late.
    #[cfg(feature = "runtime")]
    #[test]
    fn late_wakeups_are_counted_by_how_late_they_were() {
        let mut stats = Stats::default();
        [0, 6, 60, 600, 1].into_iter().for_each(|millis| stats.note_wakeup(Duration::from_millis(millis)));
        let late = [stats.wakeups, stats.wakeups_late_5ms, stats.wakeups_late_50ms, stats.wakeups_late_500ms];
        assert_eq!(late, [5, 3, 2, 1]);
        assert_eq!((stats.wakeup_late_nanos, stats.wakeup_late_nanos_max), (1_000_000, 600_000_000));
    }
}
