//! Lets the tests of the checker alter the record of a run.

use super::Cluster;
use crate::checker::history::History;
use crate::checker::journal::Journal;

impl Cluster {
    pub(crate) fn history_mut(&mut self) -> &mut History {
        &mut self.history
    }

    pub(crate) fn journal_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }
}
