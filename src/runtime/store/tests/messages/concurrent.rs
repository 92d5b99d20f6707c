//! Senders, receivers, polls and an operator at the same time, each with its own connection.

use std::collections::BTreeSet;

use tokio::task::JoinSet;

use super::{POLL, message, setting_alarm};
use crate::proto::store::messages::{Changes, Edit, MessageId};
use crate::proto::store::{Answer, Operation, Saved};
use crate::runtime::store::tests::support::*;

crate::runtime::store::tests::for_each_back_end!(no_message_or_wake_up_is_lost);

const CHILDREN: u64 = 4;
const ROUNDS: u64 = 40;

/// Fails each transaction that leaves a wake row without a message, or a message without a wake time within the backoff of polls. The
/// next commit would repair that, so a check at the end misses it.
const WATCH: &str = "
    CREATE FUNCTION @watch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      ASSERT NOT EXISTS (
        SELECT FROM @wakes FULL JOIN @durable_messages USING (target)
        WHERE (at <= greatest(next_at, @clock_micros() + 30000000)) IS NOT TRUE OR id IS NULL), 'a wake row is wrong';
      RETURN NULL;
    END $$;
    CREATE CONSTRAINT TRIGGER watch AFTER UPDATE ON @slots INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION @watch()";

async fn no_message_or_wake_up_is_lost(place: Place) {
    exchange(&place, place.url()).await;
}

#[cfg(feature = "postgres")]
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn nothing_is_lost_above_read_committed() {
    for level in ["repeatable%5C%20read", "serializable"] {
        let place = Place::postgres("HAULOUT_TEST_POSTGRES");
        exchange(&place, format!("{}&options=-c%20default_transaction_isolation%3D{level}", place.url())).await;
    }
}

/// A deadlock would fail one of the operations.
async fn exchange(place: &Place, url: String) {
    let poller = Scope::connect(url.clone()).await;
    let operator = Scope::connect(url.clone()).await;
    if !place.is_sqlite() {
        place.sql(WATCH).await;
    }
    let scopes = JoinSet::from_iter((0..CHILDREN).map(|_| Scope::connect(url.clone()))).join_all().await;
    let children = JoinSet::from_iter((0..).zip(scopes).map(|(own, scope)| child(scope, own)));
    let polls = async {
        for _ in 0..3 * ROUNDS {
            poller.run(POLL).await.unwrap();
        }
    };
    let (children, deleted, ()) = tokio::join!(children.join_all(), operate(&operator), polls);
    let (sent, done): (Vec<usize>, Vec<Vec<MessageId>>) = children.into_iter().unzip();
    let done = done.concat();
    let left = place.number("SELECT count(*) FROM @durable_messages WHERE alarm IS NULL").await;
    assert!(!done.is_empty());
    assert_eq!(BTreeSet::from_iter(&done).len(), done.len());
    assert_eq!(sent.iter().sum::<usize>(), done.len() + deleted + left as usize);
    let receivers = place.number("SELECT count(DISTINCT target) FROM @durable_messages").await;
    assert_eq!(place.number("SELECT count(*) FROM @wakes").await, receivers);
}

/// Returns how many messages it has sent, and those that it has acknowledged. It sends rarely, so that queues keep running empty.
async fn child(scope: Scope, own: u64) -> (usize, Vec<MessageId>) {
    let id = own.to_string();
    let mut sent = 0;
    let mut done = Vec::new();
    let mut held = BTreeSet::new();
    let (token, _) = scope.load(&id, 1).await;
    for number in 1..=ROUNDS {
        let mut changes = if own < CHILDREN / 2 { setting_alarm(&id) } else { Changes::default() };
        let count = [2, 0, 0, 1][number as usize % 4];
        changes.sends.extend((0..count).map(|n| message(&((own + number / 4 + n) % CHILDREN).to_string())));
        changes.done.clone_from(&held);
        let committed = scope.commit(&id, token, number, changes).await;
        if committed.saved == Saved::Done {
            sent += count as usize;
            done.extend(held);
        } else {
            assert!(
                committed.saved == Saved::Superseded && !held.is_empty(),
                "only a deleted message refuses a commit"
            );
        }
        held = committed.fetched.messages.iter().map(|row| row.id).collect();
    }
    (sent, done)
}

/// Retries and deletes messages. Returns how many it has deleted.
async fn operate(scope: &Scope) -> usize {
    let mut deleted = 0;
    for round in 0..ROUNDS {
        let ids = scope.messages().await.into_iter().filter(|row| row.content.alarm.is_none()).map(|row| row.id);
        let deletes = round % 4 == 3;
        let edit = if deletes { Edit::Delete(ids.take(3).collect()) } else { Edit::Retry(ids.collect()) };
        let answer = scope.run(Operation::EditMessages(edit)).await;
        let Ok(Answer::Edited(count)) = answer else { panic!("{answer:?}") };
        deleted += count * usize::from(deletes);
    }
    deleted
}
