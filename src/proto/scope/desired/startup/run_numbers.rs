//! Keeps the epochs of a start-up child rising from one of its versions to the next.
//!
//! All those versions have the logical clock 0, so only the run number can order them. A removed record takes its run number with it,
//! and the nodes that knew it may all have been replaced before a list has the child again. What every later node does know is which
//! serial numbers a list entry has used. So each serial number owns a range of run numbers, and a version whose runs have gone beyond
//! its range uses up the serial number of the range that they have reached.

use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Desired, EntryName, Record};
use crate::proto::scope::desired::Writer;
use crate::proto::scope::table::RUNS_PER_STARTUP_VERSION;
use crate::proto::{Dot, Rule};
use crate::spec::{ChildSpec, Restart, Spec};

/// Returns the run number above which the runs of the version with serial number `n` are numbered: the start of its range, or the last
/// run of the version that it replaces, if that is higher.
pub(super) fn first_run(spec: &Spec, n: u64, replaced: Option<&Record<Desired>>) -> u32 {
    // A temporary child with a run number counts as done.
    if spec.restart == Restart::Temporary {
        return 0;
    }
    let range_start = u32::try_from((n - 1).saturating_mul(RUNS_PER_STARTUP_VERSION)).unwrap_or(u32::MAX / 2);
    match replaced {
        Some(record) if record.birth == 0 => range_start.max(record.value.run),
        _ => range_start,
    }
}

impl Writer<'_> {
    /// Makes the next version of a list entry begin above the runs of `old`, which has just been removed or replaced. Every node that
    /// held `old` does this, and the others learn of it with their next pull.
    pub(in crate::proto::scope::desired) fn use_up_serial(
        &mut self,
        cx: &Context,
        key: &ChildKey,
        old: &Record<Desired>,
    ) {
        let reached = u64::from(old.value.run) / RUNS_PER_STARTUP_VERSION + 1;
        if old.birth > 0 || old.is_ended() || reached <= old.dot.n || cx.lacks(Rule::StartupRunsUseUpSerials) {
            return;
        }

        // A node may have written the record again under its own id, and only that node may use its serial numbers.
        let name = EntryName::of(self.table.scope(), &ChildSpec::of_desired(key.id().clone(), &old.value.spec));
        let own_entry = self.declarations.startup.entries.get(key);
        let is_of_entry =
            old.dot.writer.get() == name.plain || own_entry.is_some_and(|entry| entry.writer() == old.dot.writer);
        let serial = Dot { writer: old.dot.writer, n: reached };
        // If this serial number has been seen, it may belong to the record that this node holds now.
        if is_of_entry && !self.table.has_seen(serial) {
            self.table.merge_removal(key, serial, 0);
        }
    }
}
