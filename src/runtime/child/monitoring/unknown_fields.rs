//! How an actor's run tells the status about the unknown fields of its state, or of the rows of a table.

use crate::runtime::child::context::ChildContext;
use crate::runtime::codec::unknown_fields::Names;
use crate::runtime::observe::handlers::unknown_fields::Values;
use crate::runtime::sync::lock;

impl ChildContext {
    /// Notes that these fields have blocked a change.
    pub(crate) fn note_blocking_fields(&self, kind: &'static str, table: Option<&'static str>, names: &Names) {
        let values = Values { scope: self.scope_id(), kind, table };
        let mut fields = lock(&self.dispatcher().handlers.unknown_fields);
        fields.blocking.note(self.monotonic_now(), values, names.iter().map(String::as_str), self.id());
    }

    /// Notes the kept fields that no newer release explains: all of the state, or those of one row.
    pub(crate) fn note_unexplained_fields(&self, kind: &'static str, table: Option<&'static str>, names: &Names) {
        let values = Values { scope: self.scope_id(), kind, table };
        let mut fields = lock(&self.dispatcher().handlers.unknown_fields);
        // One row says nothing about the other rows of its table.
        if table.is_none() {
            fields.unexplained.forget_unless(values, self.id(), &|name| names.contains(name));
        }
        fields.unexplained.note(self.monotonic_now(), values, names.iter().map(String::as_str), self.id());
    }
}
