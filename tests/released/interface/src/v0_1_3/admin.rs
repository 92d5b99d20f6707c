//! What operators can ask since 0.1.3, and the new metrics.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use haulout::admin::{
    Activity, BusyChildren, ChildFilter, ChildLoad, ChildOrder, Condition, Failures, HistoryEntry, LostMember, Minute,
    NodeReport, OverdueMessages, Problem, ProblemKind,
};
use haulout::children::Kind;
use haulout::testing::seeds;
use haulout::{ConnectError, Figure, FigureKind, MemberInfo, Stats};

use super::fixture::{Account, Credit, SCOPE, secs, service};
use crate::figures::are_listed;
use crate::v0_1_1::metrics::numbered;

// The fields that the test below leaves out, with their types.
const _: fn(Minute) -> (SystemTime, [u64; 4], Duration) =
    |it| (it.at, [it.calls, it.errors, it.starts, it.saves], it.call_time);
const _: fn(ChildLoad) -> (Kind, Arc<str>) = |it| (it.kind, it.node);
const _: fn(ChildLoad) -> (u64, usize, Duration) = |it| (it.requests_per_minute, it.inbox_len, it.inbox_wait);
const _: fn(Failures) -> (bool, u32) = |it| (it.is_crash_loop(), it.count);
const _: fn(Failures) -> ([SystemTime; 2], Option<SystemTime>) = |it| ([it.first, it.last], it.next_retry);
const _: fn(LostMember) -> (MemberInfo, SystemTime, bool) = |it| (it.info, it.at, it.has_crashed);
const _: fn(Problem) -> (Option<SystemTime>, bool) = |it| (it.since, it.is_effect);
const _: fn(OverdueMessages) -> (u64, Duration) = |it| (it.count, it.oldest);
const _: fn(NodeReport) -> Option<OverdueMessages> = |it| it.overdue_messages;
const _: fn(HistoryEntry) -> Option<SystemTime> = |it| it.last_at;
const _: fn(ConnectError) -> [bool; 2] = |it| [it.is_mismatch(), it.is_unknown_scope()];

#[test]
fn load_order_and_lost_members_are_reported() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(2, service).await?;
        nodes[1].crash();
        cluster.advance(secs(10)).await;
        let (supervisor, client) = (nodes[0].supervisor(), cluster.client(SCOPE).await?);
        for key in ["a", "b", "c"] {
            client.actor::<Account>(key).call(Credit(1)).await?;
        }
        let status = client.status().await?;
        assert_eq!((&*status.lost_members()[0].info.name, status.overdue_messages()), (nodes[1].name(), None));
        assert_eq!(
            (status.problems()[0].kind, status.kinds[&Kind::new("account")?][&Condition::Running]),
            (ProblemKind::MemberLost, 3)
        );

        let mut filter = ChildFilter::default();
        (filter.text, filter.ignores_case) = (Some("ACCOUNT".into()), true);
        (filter.order, filter.is_reversed, filter.offset) = (ChildOrder::Id, true, 1);
        let found = client.find_children(filter.clone()).await?.children;
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.info.id.to_string())), ["account/b", "account/a"]);
        assert_eq!(
            (filter.compare(&found[0], &found[1]), found[0].failures, found[0].reason()),
            (Ordering::Less, None, None)
        );

        let BusyChildren { by_rate, by_inbox, missing, .. } = supervisor.busiest_children(2).await?;
        assert!(by_rate.len() <= 2 && by_rate.iter().all(|it| it.id.as_bytes().starts_with(b"account/")));
        assert_eq!((by_inbox, missing), (Vec::<ChildLoad>::new(), Vec::<Arc<str>>::new()));
        let Activity { minutes, missing, .. } = client.activity().await?;
        assert!(minutes.iter().map(|it| it.saves).sum::<u64>() >= 3 && missing.is_empty());
        Ok(())
    });
}

#[test]
fn every_new_metric_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats =>
        client_call_nanos durable_messages_done durable_messages_failed durable_messages_sent knocks_failed stops_unsaved
    );
    let gauges = numbered!(stats => hosts_refused);
    let scope_gauges = numbered!(stats.scopes =>
        children_crash_looping inbox_requests_max inboxes_behind members_lost messages_overdue overdue_nanos_max
    );
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    are_listed(&gauges, FigureKind::Gauge, "haulout_", &listed);
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &stats.scopes.figures().collect::<Vec<_>>());
}
