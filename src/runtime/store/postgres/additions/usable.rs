//! Remembers which additions a store can use, and warns of those that it works without.
//!
//! A statement of a missing addition costs a round trip and an error in the server's log. So the store assumes all additions at first,
//! and gives one up when its statement is refused. Each addition needs those before it, so one number says which are left.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use super::Addition;
use crate::error::StoreError;
use crate::logging::line;
use crate::runtime::store::schema;

/// What works less well, because an older function serves in place of a newer one.
#[derive(Clone, Copy)]
pub(super) enum Warning {
    Messages,
    Updates,
    Moves,
}

/// What all connections of a store know of the additions in its schema.
pub(crate) struct UsableAdditions {
    schema_name: String,
    /// The number of the last addition that is assumed to exist, and to be allowed for this user.
    last: AtomicU32,
    has_warned_of_kinds: AtomicBool,
    has_warned_of_messages: AtomicBool,
    has_warned_of_updates: AtomicBool,
    has_warned_of_moves: AtomicBool,
}

impl UsableAdditions {
    pub(crate) fn new(schema_name: &str) -> UsableAdditions {
        UsableAdditions {
            schema_name: schema_name.to_owned(),
            last: AtomicU32::new(schema::ADDITIONS),
            has_warned_of_kinds: AtomicBool::new(false),
            has_warned_of_messages: AtomicBool::new(false),
            has_warned_of_updates: AtomicBool::new(false),
            has_warned_of_moves: AtomicBool::new(false),
        }
    }

    pub(crate) fn assume_all(&self) {
        self.last.store(schema::ADDITIONS, Ordering::Relaxed);
    }

    pub(super) fn has(&self, addition: Addition) -> bool {
        self.last.load(Ordering::Relaxed) >= addition as u32
    }

    /// Notes that a statement of an addition has worked. An administrator may have added it while this process was running.
    pub(super) fn note_success(&self, addition: Addition) {
        self.last.fetch_max(addition as u32, Ordering::Relaxed);
    }

    /// Goes on without an addition and all later ones. That is logged once for the kinds, which every scope uses.
    pub(crate) fn give_up(&self, addition: Addition, error: &StoreError) {
        self.last.fetch_min(addition as u32 - 1, Ordering::Relaxed);
        if addition != Addition::Kinds {
            return;
        }
        let has_warned = self.has_warned_of_kinds.swap(true, Ordering::Relaxed);
        if has_warned {
            return;
        }

        let reason = match error {
            StoreError::Replaced => "a table or a function is missing".to_owned(),
            error => error.to_string(),
        };
        line!(
            NODE,
            [schema = self.schema_name.clone(), reason],
            warn!(
                %schema,
                %reason,
                "the store's newer tables can't be used, so the kinds of saved states are unknown; run the SQL of \
                 Store::schema_sql, GRANT the rights on all tables and functions again, and restart"
            )
        );
    }

    pub(super) fn warn_once(&self, warning: Warning) {
        let flag = match warning {
            Warning::Messages => &self.has_warned_of_messages,
            Warning::Updates => &self.has_warned_of_updates,
            Warning::Moves => &self.has_warned_of_moves,
        };
        let has_warned = flag.swap(true, Ordering::Relaxed);
        if has_warned {
            return;
        }

        match warning {
            Warning::Messages => line!(
                NODE,
                [schema = self.schema_name.clone()],
                warn!(
                    %schema,
                    "the store's newer functions for durable messages can't be used, so one kind's backlog delays others and a deploy may \
                     reorder messages; run the SQL of Store::schema_sql, GRANT the rights on all functions again, and restart"
                )
            ),
            Warning::Updates => line!(
                NODE,
                [schema = self.schema_name.clone()],
                warn!(
                    %schema,
                    "the store's newer function for updates of durable children can't be used, so concurrent updates can lose a \
                     child; run the SQL of Store::schema_sql, GRANT the rights on all tables and functions again, and restart"
                )
            ),
            Warning::Moves => line!(
                NODE,
                [schema = self.schema_name.clone()],
                warn!(
                    %schema,
                    "the store's newer functions for messages from outside can't be used, so one kind's backlog delays others and the \
                     status does not show it; run the SQL of Store::schema_sql, GRANT the rights on all functions again, and restart"
                )
            ),
        }
    }
}
