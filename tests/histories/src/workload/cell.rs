//! The actor: a value and a table, in four kinds.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, HandleRead, ReadContext, ReadOnly, Table};
use haulout::{BoxError, ScopeBuilder};
use serde::{Deserialize, Serialize};

use super::{Change, Kind, Query, Reply};
use crate::rng::Rng;

/// The appended values, by their position.
const ENTRIES: Table<u64, u64> = Table::new("entries");

pub(super) type PlainCell = Cell<{ Kind::Plain as usize }>;
pub(super) type ExclusiveCell = Cell<{ Kind::Exclusive as usize }>;
pub(super) type SkipCell = Cell<{ Kind::Skip as usize }>;
pub(super) type SkipExclusiveCell = Cell<{ Kind::SkipExclusive as usize }>;

/// `KIND` is an index into [`Kind::ALL`].
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Cell<const KIND: usize> {
    value: u64,
    last_put: Option<u64>,
    length: u64,
    /// Takes the place of `value` after a swap that the planted bug has kept from being saved.
    #[serde(skip)]
    unsaved: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Apply {
    pub(super) change: Change,
    /// Plants [`Bug::Unsaved`](super::Bug::Unsaved), if the change is a swap.
    pub(super) skips_save: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Read {
    pub(super) query: Query,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Assign {
    pub(super) value: u64,
}

haulout::impl_request! {
    Apply as "apply" => Reply;
    Read as "read" => Reply;
    Assign as "assign" => Reply, idempotent;
}

impl<const KIND: usize> Actor for Cell<KIND> {
    const KIND: &'static str = Kind::ALL[KIND].name();
    const EXCLUSIVE: bool = Kind::ALL[KIND].is_exclusive();
    type Requests = (Apply, ReadOnly<Read>, Assign);
}

impl<const KIND: usize> Cell<KIND> {
    fn value(&self) -> u64 {
        self.unsaved.unwrap_or(self.value)
    }

    fn set(&mut self, value: u64) {
        self.value = value;
        self.unsaved = None;
    }
}

impl<const KIND: usize> Handle<Apply> for Cell<KIND> {
    async fn handle(&mut self, request: Apply, ctx: &mut ActorContext<Self>) -> Result<Reply, BoxError> {
        let before = self.value();
        match request.change {
            Change::Swap { value } if request.skips_save => self.unsaved = Some(value),
            Change::Swap { value } => self.set(value),
            Change::CompareAndSet { expected, value, refuses } => {
                if before == expected {
                    self.set(value);
                } else if refuses {
                    // The caller parses this text, so that a refusal counts as a read.
                    return Err(before.to_string().into());
                }
            }
            Change::Put { value, id } => {
                // A put of the current value must leave the whole state unchanged, so that nothing is committed.
                if value != before {
                    self.set(value);
                    self.last_put = Some(id);
                }
            }
            Change::Append { value } => {
                let position = self.length;
                ctx.table(ENTRIES).put(&position, &value);
                self.set(value);
                self.length += 1;
                return Ok(Reply::Appended { previous: before, position });
            }
            Change::Delete => ctx.delete(),
            Change::SaveAndGet => ctx.force_save(),
        }
        Ok(Reply::Value { value: before, last_put: self.last_put })
    }
}

impl<const KIND: usize> HandleRead<Read> for Cell<KIND> {
    async fn handle(&self, request: Read, ctx: &ReadContext<Self>) -> Result<Reply, BoxError> {
        match request.query {
            Query::Value => Ok(Reply::Value { value: self.value(), last_put: self.last_put }),
            Query::List => {
                let rows = ctx.table(ENTRIES).range(..).await?;
                let values = rows.into_iter().map(|(_, value)| value).collect();
                Ok(Reply::List(values))
            }
        }
    }
}

impl<const KIND: usize> Handle<Assign> for Cell<KIND> {
    async fn handle(&mut self, request: Assign, _: &mut ActorContext<Self>) -> Result<Reply, BoxError> {
        self.set(request.value);
        Ok(Reply::Done)
    }
}

/// Registers the four kinds. The seed decides whether actors often stop, because they are idle or because their node has no room.
pub(crate) fn register(scope: ScopeBuilder, seed: u64) -> ScopeBuilder {
    let mut rng = Rng::new(seed, "options");
    let idle_timeout = Duration::from_secs(rng.pick(&[1, 5, 120, 120]));
    let has_little_room = rng.one_in(6);

    let options = ActorOptions::default().idle_timeout(idle_timeout);
    let skipping = options.clone().skip_slow_members();
    let mut scope = scope
        .actor_with::<PlainCell>(options.clone())
        .actor_with::<ExclusiveCell>(options)
        .actor_with::<SkipCell>(skipping.clone())
        .actor_with::<SkipExclusiveCell>(skipping)
        .outside_messages();
    if has_little_room {
        for kind in Kind::ALL {
            scope = scope.on_demand_max(kind.name(), 2);
        }
    }
    scope
}
