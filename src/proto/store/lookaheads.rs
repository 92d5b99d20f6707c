//! Lets alarms and other messages take turns while a run has a backlog (A18).
//!
//! Both are in one queue, and no index tells them apart. So a run remembers how far it has searched for each, and the store passes each
//! row of a backlog about once.
//!
//! - **A18** After an ordinary fetch that has left due messages behind, the next fetch *looks ahead*: it takes only alarms or only other
//!   messages, whichever were rarer, and is an ordinary fetch if it finds none. It takes the oldest ones, so a sender's order is kept. The
//!   run moves the position of its search back if the wake time or an alarm of its own is earlier. One search passes up to 65,536 rows, and
//!   none that is due later. So a due alarm waits for one or two batches of up to 256 messages, and not for the whole backlog.

use super::messages::{Exchange, Fetched, Lookahead, MessageId, QueuePosition};

/// How far a run has searched its backlog for alarms and for other messages. A run has one from its first backlog on.
#[derive(Debug)]
pub(super) struct Lookaheads {
    /// Where the next search for each begins.
    alarms_from: QueuePosition,
    messages_from: QueuePosition,
    /// Whether the next fetch looks for alarms or for other messages. `None` if it is an ordinary one.
    wants_alarms: Option<bool>,
}

impl Default for Lookaheads {
    fn default() -> Self {
        Lookaheads { alarms_from: (0, MessageId::MIN), messages_from: (0, MessageId::MIN), wants_alarms: None }
    }
}

impl Lookaheads {
    fn position_mut(&mut self, for_alarms: bool) -> &mut QueuePosition {
        if for_alarms { &mut self.alarms_from } else { &mut self.messages_from }
    }

    /// Adds a lookahead to a request that is about to be sent, if it fetches and one is due.
    pub(super) fn prepare(&mut self, exchange: &mut Exchange) {
        // The wake time shows what others add behind a position, but not what the run itself does.
        for alarm in exchange.changes.sends.iter().filter(|send| send.content.alarm.is_some()) {
            if let Some(due) = alarm.due {
                self.alarms_from = self.alarms_from.min((due, MessageId::MIN));
            }
        }
        if exchange.fetch.is_some()
            && let Some(for_alarms) = self.wants_alarms
        {
            exchange.lookahead = Some(Lookahead { for_alarms, from: *self.position_mut(for_alarms) });
        }
    }

    /// Notes the result of a fetch. After an ordinary one that has left something behind, the next looks for what was rarer in it.
    pub(super) fn note_fetched(&mut self, lookahead: Option<Lookahead>, fetched: &Fetched) {
        let alarms = fetched.messages.iter().filter(|row| row.content.alarm.is_some()).count();
        let others = fetched.messages.len() - alarms;
        let mut is_ordinary = true;
        if let Some(Lookahead { for_alarms, .. }) = lookahead {
            is_ordinary = if for_alarms { others > 0 } else { alarms > 0 };
            if let Some(from) = fetched.lookahead_from {
                *self.position_mut(for_alarms) = from;
            }
        }
        let looks_ahead = is_ordinary && fetched.has_more == Some(true);
        self.wants_alarms = looks_ahead.then_some(alarms <= others);
    }
}
