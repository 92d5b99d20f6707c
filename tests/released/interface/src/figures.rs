//! Watching a node's figures: each is a field, and is listed and published under the same name.

use haulout::{Figure, FigureKind, ScopeStats, Stats};

/// The fields with these names.
macro_rules! fields {
    ($stats:ident: $($name:ident)*) => { vec![$((stringify!($name), $stats.$name)),*] };
}

#[rustfmt::skip]
fn counters(stats: Stats) -> Vec<(&'static str, u64)> {
    fields![stats:
        datagrams_received datagrams_sent datagram_bytes_received datagram_bytes_sent datagrams_unsent
        frames_received frames_sent frame_bytes_received frame_bytes_sent refused_malformed refused_corrupt
        refused_other_cluster refused_plaintext refused_sealed refused_key refused_forged refused_replay
        refused_unproven refused_source refused_rate challenges_sent examinations refused_wire_version
        refused_not_member refused_serial refused_limit refused_newcomers swim_errors suspect_timers_dropped
        refutations rejoins members_up members_down announces_retried buddy_messages obituaries
        obituaries_refuted you_are_down_sent address_conflicts name_conflicts pauses settled_alone asks_sent
        asks_relayed claimers_asked_last answers_free answers_busy frees_expired frees_deferred rounds_voided
        starts_without_answer starts restarts start_failures starts_held backoffs declines temporaries_ended
        stops_for_move claim_conflicts challenges yields duplicates_resolved duplicate_nanos audited
        audit_repairs replaced_over removed_unheld starts_lost seen_pruned directs_retried directs_relayed finds
        puts_ignored_in_pull pulls_completed pulls_full pulls_aborted pulls_served pulls_refused gossip_dropped
        rumours_heard_again watches_opened watches_lost watches_refused looks looks_alive looks_unclear
        witnesses_asked crashes_declared pulses_sent pulses_missed silences_suspected accusations_refuted
        silences_declared turns_late streams_opened streams_refused half_open_evicted streams_crowded_out
        swim_packets_received swim_bytes_received handshake_messages_received handshake_bytes_received
        liveness_messages_received liveness_bytes_received handover_messages_received handover_bytes_received
        record_messages_received record_bytes_received exchange_messages_received exchange_bytes_received
        swim_packets_sent swim_bytes_sent handshake_messages_sent handshake_bytes_sent liveness_messages_sent
        liveness_bytes_sent handover_messages_sent handover_bytes_sent record_messages_sent record_bytes_sent
        exchange_messages_sent exchange_bytes_sent probes_sent probes_answered orphan_nanos wakeups
        wakeups_late_5ms wakeups_late_50ms wakeups_late_500ms blocks_noticed
    ]
}

#[rustfmt::skip]
fn gauges(stats: Stats) -> Vec<(&'static str, u64)> {
    fields![stats:
        members_alive members_suspected members_remembered_down scopes_joined probe_rtt_nanos
        probe_rtt_nanos_max ask_rtt_nanos unwell streams_accepted streams_standing rumours_waiting
        starting_places_taken datagram_buffer_bytes stream_backlog_bytes inputs_waiting wakeup_late_nanos
        wakeup_late_nanos_max
    ]
}

#[rustfmt::skip]
fn scope_gauges(stats: ScopeStats) -> Vec<(&'static str, u64)> {
    fields![stats:
        members members_settled children_desired children_unplaced children_waiting children_held held_nanos_max
        children_starting children_running children_stopping children_backing_off orphan_nanos_max records
        writers_seen ranges_seen calls_waiting unsettled_nanos_max directs_waiting
    ]
}

pub(crate) fn are_listed(named: &[(&str, u64)], kind: FigureKind, prefix: &str, listed: &[Figure]) {
    for &(name, value) in named {
        let figure = listed.iter().find(|figure| figure.name == name).unwrap_or_else(|| panic!("{name} is not listed"));
        let metric = format!("{prefix}{name}");
        assert_eq!((figure.metric, figure.kind, figure.value), (&*metric, kind, value), "{name}");
        assert!(!figure.help.is_empty(), "{name}");
    }
}

#[test]
fn every_figure_has_its_name_as_a_field_in_the_listing_and_as_a_metric() {
    let mut stats = Stats::default();
    (stats.starts, stats.members_alive, stats.scopes.children_running) = (3, 2, 1);
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters(stats), FigureKind::Counter, "haulout_", &listed);
    are_listed(&gauges(stats), FigureKind::Gauge, "haulout_", &listed);
    let listed: Vec<Figure> = stats.scopes.figures().collect();
    are_listed(&scope_gauges(stats.scopes), FigureKind::Gauge, "haulout_scope_", &listed);
}

#[test]
fn figures_can_be_summed_and_counters_listed() {
    let mut stats = Stats::default();
    stats.starts = 3;
    let mut sum = stats;
    sum.add(&stats);
    assert!(sum.counters().any(|counter| counter == ("starts", 6)));
    let mut scope = ScopeStats::default();
    scope.children_running = 1;
    scope.add(&scope.clone());
    assert_eq!(scope.children_running, 2);
    assert!(scope.counters().all(|(_, count)| count == 0));
}
