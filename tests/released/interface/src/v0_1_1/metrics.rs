//! The new metrics, and the second names of four old ones.

use haulout::{Figure, FigureKind, Stats};

use super::fixture::{bank, soon};
use crate::figures::are_listed;
use crate::publishing::Names;

/// The old and the new name.
const RENAMED: [(&str, &str); 4] = [
    ("haulout_challenges", "haulout_claimer_stop_rounds"),
    ("haulout_challenges_sent", "haulout_proofs_requested"),
    ("haulout_starting_places_taken", "haulout_start_slots_taken"),
    ("haulout_streams_accepted", "haulout_accepted_streams_open"),
];

/// Sets these fields to 1, 2 and so on, and returns their names and values.
macro_rules! numbered {
    ($stats:expr => $($name:ident)*) => {{
        let mut values = 1..;
        [$({
            $stats.$name = values.next().unwrap();
            (stringify!($name), $stats.$name)
        }),*]
    }};
}
#[cfg(feature = "v0_1_2")]
pub(crate) use numbered;

#[test]
fn every_new_field_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats =>
        states_handed_over states_lost failing_declined stops_after_pause answers_unconfirmed log_lines_left_out
    );
    let gauges = numbered!(stats => patience shut_out);
    let scope_gauges = numbered!(stats.scopes => children_waiting_for_node kinds_declined);
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    are_listed(&gauges, FigureKind::Gauge, "haulout_", &listed);
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &stats.scopes.figures().collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_metrics_are_published_under_both_names() {
    let names = Names::installed();
    let _supervisor = bank("renamed").await;
    for (old, new) in RENAMED {
        let figure = Stats::default().figures().find(|figure| figure.metric == old).unwrap();
        assert_eq!(figure.better_metric, Some(new));
        for name in [old, new] {
            soon(names.wait_for(&format!("{name}{{node=renamed}}"))).await;
        }
    }
}
