//! Where this process looks for the messages from outside of each scope.
//!
//! A move shares its work between kinds, and should not pass the dead rows of earlier moves again. The table has no index for that, and
//! adding one would wait for every open sender and stall all others meanwhile. So the process keeps a *cursor* for each scope, and passes
//! it with each move and poll. The cursor says where an unmoved message can be:
//!
//! - above its head,
//! - in a *backlog*: the messages of one kind, above a floor and up to a last number, or
//! - in the transaction of an *open sender*, above the floor of that sender.
//!
//! A cursor stays true whatever other nodes move, and the default cursor is always true.
//!
//! A sender draws the number of a message before the message is visible, so the head can't simply follow the moves. Only the view
//! `pg_locks` shows which transactions may still commit a number that is drawn, and reading it costs time for every lock in the server.
//! So the head stays behind, and each move surveys the numbers above it again. When those have become many, the process *lists* the open
//! senders once for all its scopes, and the heads catch up. If it can't list them, the moves still find every message, only more slowly.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::runtime::store::ScopeName;
use crate::runtime::sync::lock;

/// A check for messages begins at most this many numbers behind the last move. While a sender is open, the rows that were moved after its
/// start stay in the index, and each check would pass all of them. A poll finds what a check leaves out.
const CHECKED_BEHIND_MAX: i64 = 1_000;

/// The open senders are listed after this many numbers. Passing as many dead rows takes a move less time than one listing beside a few
/// thousand locks.
const UNLISTED_MAX: i64 = 10_000;

/// A transaction that has locked the table `outside_messages` for writing. A sender does that before it draws a number, and keeps the lock
/// until its messages are visible.
#[derive(Clone, Debug)]
pub(super) struct OpenSender {
    /// Its virtual transaction id. It changes when the transaction is prepared.
    pub(super) name: String,
    /// Its transaction id, by which a move sees that it has ended. A sender has none until it has written its first message.
    pub(super) xid: Option<i64>,
    pub(super) is_prepared: bool,
}

impl OpenSender {
    /// Whether this may be the same transaction as one of an earlier listing.
    fn may_be(&self, earlier: &OpenSender) -> bool {
        match earlier.xid {
            Some(xid) => self.xid == Some(xid),
            None => self.name == earlier.name || self.is_prepared,
        }
    }
}

/// The senders that were open at a moment after the numbers up to `last` had been drawn.
#[derive(Clone, Debug, Default)]
pub(super) struct Listing {
    pub(super) last: i64,
    pub(super) senders: Vec<OpenSender>,
}

/// The kinds that have a backlog, each with the number that it is above, and its last number.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlogs {
    pub(super) kinds: Vec<Vec<u8>>,
    pub(super) floors: Vec<i64>,
    pub(super) lasts: Vec<i64>,
}

/// What a committed move has found out.
pub(super) struct Surveyed {
    /// The highest number that a sender of any scope has drawn.
    pub(super) last: i64,
    /// The number at which the survey has met its limit, or `None` if it has seen all messages.
    pub(super) reached: Option<i64>,
    /// The transaction ids of the senders that have ended.
    pub(super) ended: Vec<i64>,
    pub(super) backlogs: Backlogs,
}

/// Every message with a number up to `head` is in a backlog, or belongs to an open sender. The default knows nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct MoveCursor {
    head: i64,
    /// The last number of the listing that `senders` are from. The head never passes it.
    listed: i64,
    /// Each with a number that all its messages are above.
    senders: Vec<(OpenSender, i64)>,
    pub(super) backlogs: Backlogs,
    /// The highest number that had been drawn at the last move.
    pub(super) last: i64,
}

impl MoveCursor {
    /// Returns the number above which a move surveys. No move can see the end of a sender without a transaction id, so each one looks for
    /// that sender's messages.
    pub(super) fn surveyed_after(&self) -> i64 {
        let without_xid = self.senders.iter().filter(|(sender, _)| sender.xid.is_none());
        without_xid.fold(self.head, |lowest, (_, floor)| lowest.min(*floor))
    }

    /// Returns the transaction ids and the floors of the other senders.
    pub(super) fn watched_senders(&self) -> (Vec<i64>, Vec<i64>) {
        self.senders.iter().filter_map(|(sender, floor)| Some((sender.xid?, *floor))).unzip()
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlogs.kinds.is_empty()
    }

    /// Whether messages may wait below [`surveyed_after`](Self::surveyed_after), where a poll does not look.
    pub(super) fn has_any_behind(&self) -> bool {
        self.has_backlog() || self.senders.iter().any(|(sender, _)| sender.xid.is_some())
    }

    /// Returns the number above which a check looks for messages.
    pub(super) fn checked_after(&self) -> i64 {
        let lowest = self.senders.iter().fold(self.head, |lowest, (_, floor)| lowest.min(*floor));
        lowest.max(self.last - CHECKED_BEHIND_MAX)
    }

    /// Whether a move would never find the message with this number. A restore or a failover can bring such a one back.
    pub(super) fn has_passed(&self, number: i64) -> bool {
        let mut floors = self.senders.iter().map(|(_, floor)| floor).chain(&self.backlogs.floors);
        number <= self.head && floors.all(|floor| number <= *floor)
    }

    /// Takes the senders of a newer listing, so that the next move can advance the head to its last number.
    fn adopt(&mut self, listing: &Listing) {
        let known = std::mem::take(&mut self.senders);
        for sender in &listing.senders {
            // A sender that the earlier listing lacks has drawn its numbers since.
            let same = known.iter().filter(|(earlier, _)| sender.may_be(earlier));
            let floor = same.fold(self.listed, |lowest, (_, floor)| lowest.min(*floor));
            self.senders.push((sender.clone(), floor));
        }
        for (earlier, floor) in known {
            let has_ended = !listing.senders.iter().any(|sender| sender.may_be(&earlier));
            if has_ended {
                self.head = self.head.min(floor);
            }
        }
        self.listed = listing.last;
        self.last = self.last.max(listing.last);
    }

    /// Advances the cursor by the result of a move that was made with it.
    pub(super) fn advance(&mut self, surveyed: Surveyed) {
        let Surveyed { last, reached, ended, backlogs } = surveyed;
        self.head = reached.map_or(self.listed, |reached| reached.min(self.listed));
        self.senders.retain(|(sender, _)| sender.xid.is_none_or(|xid| !ended.contains(&xid)));
        self.backlogs = backlogs;
        self.last = last;
    }
}

#[derive(Default)]
struct State {
    /// By cluster and scope. An outdated cursor only makes a move search more, so it does not matter which of two writes last.
    cursors: BTreeMap<[Box<str>; 2], MoveCursor>,
    listing: Listing,
    /// The last number of the listing that is under way or was refused, or else that of `listing`.
    tried: i64,
    is_refusal_reported: bool,
}

impl State {
    fn wants_listing(&self, cursor: &MoveCursor) -> bool {
        cursor.last - self.tried > UNLISTED_MAX
    }
}

/// The cursors of all scopes, and the latest listing.
#[derive(Default)]
pub(super) struct MoveCursors(Mutex<State>);

impl MoveCursors {
    pub(super) fn get(&self, cluster: &str, scope: &str) -> MoveCursor {
        lock(&self.0).cursors.get(&[cluster.into(), scope.into()]).cloned().unwrap_or_default()
    }

    pub(super) fn set(&self, name: &ScopeName, cursor: MoveCursor) {
        lock(&self.0).cursors.insert([name.cluster.clone(), name.scope.clone()], cursor);
    }

    /// Forgets all cursors, after a failover or a restore may have set the messages and their numbers back.
    pub(super) fn clear(&self) {
        let mut state = lock(&self.0);
        *state = State { is_refusal_reported: state.is_refusal_reported, ..State::default() };
    }

    /// Whether a move would advance the head of this cursor, so that later polls pass fewer dead rows.
    pub(super) fn can_advance(&self, cursor: &MoveCursor) -> bool {
        let state = lock(&self.0);
        state.listing.last > cursor.listed || state.wants_listing(cursor)
    }

    /// Returns whether the caller should list the senders for the last number of this cursor. The other scopes then don't.
    pub(super) fn begin_listing(&self, cursor: &MoveCursor) -> bool {
        let mut state = lock(&self.0);
        let is_due = state.wants_listing(cursor);
        if is_due {
            state.tried = cursor.last;
        }
        is_due
    }

    pub(super) fn end_listing(&self, listing: Listing) {
        let mut state = lock(&self.0);
        // Otherwise a later listing has begun, or the cursors were cleared.
        if state.tried == listing.last {
            state.listing = listing;
        }
    }

    /// Lets the next move try again, after a listing has failed.
    pub(super) fn cancel_listing(&self) {
        let mut state = lock(&self.0);
        state.tried = state.listing.last;
    }

    /// Notes that the role may not list the senders. Returns whether that is news.
    pub(super) fn note_refusal(&self) -> bool {
        !std::mem::replace(&mut lock(&self.0).is_refusal_reported, true)
    }

    /// Gives a cursor the latest listing, if it has an older one.
    pub(super) fn update(&self, cursor: &mut MoveCursor) {
        let state = lock(&self.0);
        if state.listing.last > cursor.listed {
            cursor.adopt(&state.listing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sender(name: &str, xid: Option<i64>) -> OpenSender {
        OpenSender { name: name.into(), xid, is_prepared: false }
    }

    /// Adopts a listing, and makes a move that sees all messages and no end of a sender.
    fn catch_up(cursor: &mut MoveCursor, last: i64, senders: &[OpenSender]) {
        cursor.adopt(&Listing { last, senders: senders.to_vec() });
        cursor.advance(Surveyed { last, reached: None, ended: Vec::new(), backlogs: Backlogs::default() });
    }

    #[test]
    fn the_senders_are_listed_once_for_many_numbers_and_for_all_scopes() {
        let cursors = MoveCursors::default();
        let after = |last| MoveCursor { last, ..MoveCursor::default() };
        assert!(!cursors.begin_listing(&after(UNLISTED_MAX)));
        assert!(cursors.begin_listing(&after(UNLISTED_MAX + 1)));
        cursors.end_listing(Listing { last: UNLISTED_MAX + 1, senders: Vec::new() });

        let mut other = after(2 * UNLISTED_MAX);
        assert!(!cursors.begin_listing(&other) && cursors.can_advance(&other));
        cursors.update(&mut other);
        assert!(!cursors.can_advance(&other));
    }

    #[test]
    fn the_head_follows_listings_and_not_moves() {
        let mut cursor = MoveCursor::default();
        catch_up(&mut cursor, 100, &[]);
        cursor.advance(Surveyed { last: 150, reached: None, ended: Vec::new(), backlogs: Backlogs::default() });
        assert_eq!(cursor.surveyed_after(), 100);
    }

    #[test]
    fn a_sender_keeps_its_floor_until_a_listing_lacks_it() {
        let mut cursor = MoveCursor::default();
        catch_up(&mut cursor, 100, &[]);
        catch_up(&mut cursor, 200, &[sender("3/1", Some(7))]);
        catch_up(&mut cursor, 300, &[sender("3/1", Some(7)), sender("4/1", Some(8))]);
        assert_eq!((cursor.surveyed_after(), cursor.watched_senders()), (300, (vec![7, 8], vec![100, 200])));

        cursor.adopt(&Listing { last: 400, senders: vec![sender("4/1", Some(8))] });
        assert_eq!((cursor.surveyed_after(), cursor.watched_senders()), (100, (vec![8], vec![200])));
    }

    #[test]
    fn each_move_looks_for_a_sender_that_has_written_nothing_yet() {
        let mut cursor = MoveCursor::default();
        catch_up(&mut cursor, 100, &[]);
        catch_up(&mut cursor, 200, &[sender("3/1", None)]);
        assert_eq!(cursor.surveyed_after(), 100);

        let prepared = OpenSender { is_prepared: true, ..sender("-1/7", Some(7)) };
        catch_up(&mut cursor, 300, &[prepared]);
        assert_eq!((cursor.surveyed_after(), cursor.watched_senders()), (300, (vec![7], vec![100])));
    }
}
