//! The unknown saved fields for which handlers have lately been undone, for the status.

use std::sync::Arc;
use std::time::Duration;

use super::Reading;
use crate::admin::BlockingField;
use crate::base::ordered::OrdMap;
use crate::proto::{ScopeId, Time};
use crate::spec::ChildId;

/// The most fields that a node remembers. Their names may be the keys of a map.
const FIELDS_MAX: usize = 64;
/// How long a field is reported after it has last blocked a change.
const REPORTED_FOR: Duration = Duration::from_secs(600);

/// A field of the states of a kind, or of the rows of one of its tables.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FieldOfKind {
    pub(crate) scope: ScopeId,
    pub(crate) kind: &'static str,
    pub(crate) table: Option<&'static str>,
    pub(crate) name: Arc<str>,
}

struct Blocks {
    first: Time,
    last: Time,
    last_child: ChildId,
}

#[derive(Default)]
pub(crate) struct BlockingFields(OrdMap<FieldOfKind, Blocks>);

impl BlockingFields {
    pub(crate) fn note(&mut self, now: Time, field: FieldOfKind, child: &ChildId) {
        self.0.retain(|_, blocks| now.since(blocks.last) < REPORTED_FOR);
        let first = self.0.get(&field).map(|blocks| blocks.first);
        if first.is_some() || self.0.len() < FIELDS_MAX {
            self.0.insert(field, Blocks { first: first.unwrap_or(now), last: now, last_child: child.clone() });
        }
    }

    pub(crate) fn current(&self, reading: &Reading, scope: ScopeId) -> Vec<BlockingField> {
        let mut current = Vec::new();
        for (field, blocks) in self.0.iter() {
            if field.scope == scope && reading.now.since(blocks.last) < REPORTED_FOR {
                current.push(BlockingField {
                    kind: field.kind.into(),
                    table: field.table.map(Arc::from),
                    name: field.name.clone(),
                    child: blocks.last_child.clone(),
                    since: reading.wall_time(blocks.first),
                });
            }
        }
        current
    }
}
