//! Durable messages in each back end.

mod concurrent;
#[cfg(feature = "postgres")]
pub(super) mod plans;
mod random;

use super::support::*;
use crate::proto::store::messages::{
    COMMIT_BYTES_MAX, COMMIT_MESSAGES_MAX, Changes, Commit, Committed, Content, Exchange, LOOKAHEAD_MAX, Lookahead,
    MessageId, MessageQuery, MessageRow, Outgoing, SCANNED_MAX, Scan, Scanned, WakeGroup,
};
use crate::proto::store::request_keys::KeyDeletion;
use crate::proto::store::rows::RowChanges;
use crate::proto::store::{Answer, Operation, Save, Saved};

super::for_each_back_end!(
    the_largest_commit_is_stored_whole,
    a_poll_passes_over_a_backlog_in_bounded_steps,
    a_lookahead_passes_a_backlog_once,
    an_erasure_takes_only_the_messages_that_its_child_has_sent_to_itself
);

pub(super) const POLL: Operation = Operation::Poll {
    count_max: 10,
    counts_overdue: true,
    reports_outside: false,
    scan: Scan { from: (0, None), groups: Vec::new(), is_inverted: false },
};

pub(super) fn message(to: &str) -> Outgoing {
    let content = Content { alarm: None, name: "credit".into(), body: "\0\x07".into() };
    Outgoing {
        to: key(to),
        spec: Some(record(dot(1, 1), b"args").value.spec),
        due: None,
        deferred_until: None,
        is_only_scheduled: false,
        content,
    }
}

/// Returns the changes that set an alarm for the year 2096.
pub(super) fn setting_alarm(id: &str) -> Changes {
    let mut alarm = message(id);
    alarm.due = Some(4_000_000_000_000_000);
    alarm.content.alarm = Some("interest".into());
    Changes { cancels: ["interest".into()].into(), sends: vec![alarm], ..Changes::default() }
}

impl Scope {
    /// Commits these changes, and fetches.
    pub(super) async fn commit(&self, id: &str, token: u64, number: u64, changes: Changes) -> Committed {
        let save = Save { key: key(id), token, number, state: Some("state".into()), kind: None };
        let exchange = Exchange { changes, fetch: Some([].into()), ..Exchange::default() }.into();
        match self.run(Operation::Commit(vec![Commit { exchange, ..save.into() }])).await {
            Ok(Answer::Committed { mut results, .. }) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the first page of messages.
    pub(super) async fn messages(&self) -> Vec<MessageRow> {
        match self.run(Operation::ListMessages(MessageQuery::page(None, None))).await {
            Ok(Answer::Messages { messages, .. }) => messages.into_iter().map(|(row, _)| row).collect(),
            other => panic!("{other:?}"),
        }
    }
}

async fn the_largest_commit_is_stored_whole(place: Place) {
    let scope = place.connect().await;
    let mut send = message("b");
    send.content.body = vec![7; COMMIT_BYTES_MAX / COMMIT_MESSAGES_MAX].into();
    let sends = (0..COMMIT_MESSAGES_MAX).map(|n| Outgoing { to: key(n.to_string()), ..send.clone() }).collect();
    let committed = scope.commit("a", scope.load("a", 1).await.0, 1, Changes { sends, ..Changes::default() }).await;
    assert_eq!(committed.saved, Saved::Done);
    let stored =
        place.number("SELECT sum(length(body)) FROM @durable_messages JOIN @wakes USING (scope, target)").await;
    assert_eq!(stored as usize, COMMIT_MESSAGES_MAX * send.content.body.len());
}

async fn a_poll_passes_over_a_backlog_in_bounded_steps(place: Place) {
    let scope = place.connect().await;
    let mut send = message("other");
    send.spec = None;
    send.due = Some(SCANNED_MAX as u64 + 10);
    scope.commit("a", scope.load("a", 1).await.0, 1, Changes { sends: vec![send], ..Changes::default() }).await;
    let id = if place.is_sqlite() { "CAST(CAST(n AS text) AS blob)" } else { "n::text::bytea" };
    let fill = format!(
        "WITH RECURSIVE ids (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM ids WHERE n < {SCANNED_MAX}) \
         INSERT INTO @wakes SELECT (SELECT scope FROM @wakes), {id}, n, 1, NULL FROM ids"
    );
    place.sql(&fill).await;
    let poll = async |from| {
        let scan = Scan { from, groups: vec![WakeGroup { kind: None, is_repeat: true }], is_inverted: false };
        match scope.run(Operation::Poll { count_max: 10, counts_overdue: false, reports_outside: false, scan }).await {
            Ok(Answer::Polled(polled)) => (Vec::from_iter(polled.wakes.into_iter().map(|it| it.0)), polled.scanned),
            other => panic!("{other:?}"),
        }
    };
    let last = (SCANNED_MAX as u64 - 1, Some(key((SCANNED_MAX - 1).to_string()).id().clone()));
    assert_eq!(poll((0, None)).await, (vec![], Scanned::UpTo(last.clone())));
    assert_eq!(poll(last).await, (vec![key("other")], Scanned::All));
}

/// Method: all messages of the backlog have the same time, so only their ids can tell where a lookahead has ended.
async fn a_lookahead_passes_a_backlog_once(place: Place) {
    const BACKLOG: usize = 100_000;
    let scope = place.connect().await;
    let sender = scope.load("a", 1).await.0;
    let send = Outgoing { due: Some(1_000), spec: None, ..message("b") };
    for number in 1..=(BACKLOG / COMMIT_MESSAGES_MAX) as u64 {
        let changes = Changes { sends: vec![send.clone(); COMMIT_MESSAGES_MAX], ..Changes::default() };
        scope.commit("a", sender, number, changes).await;
    }
    let token = scope.load("b", 2).await.0;
    let mut changes = setting_alarm("b");
    changes.sends[0].due = Some(2_000);
    scope.commit("b", token, 1, changes).await;

    let look_ahead = async |number, from| {
        let save = Save { key: key("b"), token, number, state: None, kind: None };
        let lookahead = Some(Lookahead { for_alarms: true, from });
        let exchange = Exchange { keeps_state: true, fetch: Some([].into()), lookahead, ..Exchange::default() }.into();
        match scope.run(Operation::Commit(vec![Commit { exchange, ..save.into() }])).await {
            Ok(Answer::Committed { mut results, .. }) => results.remove(0).fetched,
            other => panic!("{other:?}"),
        }
    };
    let first = look_ahead(2, (0, MessageId::MIN)).await;
    let last_passed = LOOKAHEAD_MAX - 1;
    let number = (last_passed / COMMIT_MESSAGES_MAX) as u64 + 1;
    let position = (1_000, MessageId::new(sender, number, (last_passed % COMMIT_MESSAGES_MAX) as u32));
    assert_eq!(first.lookahead_from, Some(position));
    assert!(first.messages.iter().all(|row| row.content.alarm.is_none()), "it is an ordinary fetch");

    let second = look_ahead(3, position).await;
    let [alarm] = &second.messages[..] else { panic!("{second:?}") };
    assert_eq!((second.lookahead_from, second.has_more), (Some((2_000, alarm.id)), Some(true)));
}

/// Goal: O11, for an erasure in a commit and for one from outside.
async fn an_erasure_takes_only_the_messages_that_its_child_has_sent_to_itself(place: Place) {
    let scope = place.connect().await;
    let later = |to: &str| Outgoing { due: Some(4_000_000_000_000_000), ..message(to) };
    let mut tokens = Vec::new();
    for (id, receivers) in [("a", ["a", "b"]), ("b", ["b", "c"]), ("c", ["c", "c"])] {
        let (token, _) = scope.load(id, 1).await;
        scope.commit(id, token, 1, Changes { sends: receivers.map(later).into(), ..Changes::default() }).await;
        tokens.push(token);
    }
    let receivers = async || {
        let mut all = Vec::from_iter(scope.messages().await.iter().map(|row| row.to.id().to_string()));
        all.sort();
        all
    };

    let rows = RowChanges { key_deletion: Some(KeyDeletion::default()), ..RowChanges::default() };
    let exchange =
        Exchange { changes: Changes { rows: Some(rows.into()), ..Changes::default() }, ..Exchange::default() };
    let save = Save { key: key("a"), token: tokens[0], number: 2, state: None, kind: None };
    scope.run(Operation::Commit(vec![Commit { exchange: exchange.into(), ..save.into() }])).await.unwrap();
    assert_eq!(receivers().await, ["b", "b", "c", "c", "c"]);

    scope.run(Operation::Erase { floor: 0, slots: vec![(key("b"), tokens[1])], with_keys: true }).await.unwrap();
    assert_eq!(receivers().await, ["b", "c", "c", "c"]);
    scope.erase("c", tokens[2]).await;
    assert_eq!(receivers().await, ["b", "c", "c", "c"], "a delete without keys leaves them");
    assert_eq!(place.number("SELECT count(*) FROM @wakes").await, 2);
}
