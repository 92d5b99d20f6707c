//! The unknown saved fields that a node's actors have lately met, for the status.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::Reading;
use crate::admin::UnknownField;
use crate::base::ordered::OrdMap;
use crate::proto::{ScopeId, Time};
use crate::spec::ChildId;

/// The most fields of each sort that a node remembers. Their names may be the keys of a map.
const FIELDS_MAX: usize = 64;
/// The most actors that are remembered for a field.
const ACTORS_MAX: usize = 8;

/// The states of a kind, or the rows of one of its tables.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Values {
    pub(crate) scope: ScopeId,
    pub(crate) kind: &'static str,
    pub(crate) table: Option<&'static str>,
}

struct Sightings {
    first: Time,
    last: Time,
    /// The actors that have had the field, the latest last.
    actors: VecDeque<ChildId>,
}

pub(crate) struct UnknownFields {
    /// The fields for which a handler was undone.
    pub(crate) blocking: FieldLog,
    /// The fields with data that no newer release has written.
    pub(crate) unexplained: FieldLog,
}

impl Default for UnknownFields {
    fn default() -> Self {
        let reported_for = |reported_for| FieldLog { fields: OrdMap::new(), reported_for };
        UnknownFields {
            blocking: reported_for(Duration::from_mins(10)),
            // The actors that have such a field may start only now and then.
            unexplained: reported_for(Duration::from_hours(24)),
        }
    }
}

pub(crate) struct FieldLog {
    fields: OrdMap<(Values, Arc<str>), Sightings>,
    /// How long a field is reported after it was last noted.
    reported_for: Duration,
}

impl FieldLog {
    pub(crate) fn note<'a>(
        &mut self,
        now: Time,
        values: Values,
        names: impl Iterator<Item = &'a str>,
        actor: &ChildId,
    ) {
        self.fields.retain(|_, seen| now.since(seen.last) < self.reported_for);
        for name in names.take(FIELDS_MAX) {
            let field = (values, name.into());
            if self.fields.len() >= FIELDS_MAX && !self.fields.contains_key(&field) {
                continue;
            }
            let seen = self.fields.entry(field).or_insert(Sightings { first: now, last: now, actors: VecDeque::new() });
            seen.last = now;
            seen.actors.retain(|other| other != actor);
            if seen.actors.len() == ACTORS_MAX {
                seen.actors.pop_front();
            }
            seen.actors.push_back(actor.clone());
        }
    }

    /// Notes which fields an actor still has. A field is no longer reported when all its remembered actors have dropped it.
    pub(crate) fn forget_unless(&mut self, values: Values, actor: &ChildId, has: &dyn Fn(&str) -> bool) {
        self.fields.retain(|(owner, name), seen| {
            if *owner == values && !has(name) {
                seen.actors.retain(|other| other != actor);
            }
            !seen.actors.is_empty()
        });
    }

    pub(crate) fn current(&self, reading: &Reading, scope: ScopeId) -> Vec<UnknownField> {
        let mut current = Vec::new();
        for ((values, name), seen) in self.fields.iter() {
            if values.scope == scope
                && reading.now.since(seen.last) < self.reported_for
                && let Some(actor) = seen.actors.back()
            {
                current.push(UnknownField {
                    kind: values.kind.into(),
                    table: values.table.map(Arc::from),
                    name: name.clone(),
                    child: actor.clone(),
                    since: reading.wall_time(seen.first),
                });
            }
        }
        current
    }
}
