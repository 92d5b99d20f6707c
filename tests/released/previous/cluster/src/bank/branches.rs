//! The list for which the bank runs one child for each row. The journal shows whether those children follow the list.

use std::collections::BTreeMap;
use std::fs;

use crate::cluster::Cluster;

/// With this many, every node has some of the children.
const BRANCHES: usize = 24;

/// The argument of each row, by its id.
pub(super) struct Branches(BTreeMap<usize, String>);

impl Branches {
    pub(super) fn create(cluster: &mut Cluster) -> Result<Branches, String> {
        let branches = Branches((0..BRANCHES).map(|id| (id, "first".into())).collect());
        branches.publish(cluster)?;
        Ok(branches)
    }

    /// Deletes a row, changes another one, and adds a third.
    pub(super) fn change(&mut self, cluster: &mut Cluster) -> Result<(), String> {
        let (oldest, _) = self.0.pop_first().expect("the list is never empty");
        cluster.want_no_more(&child_id(oldest));
        self.0.insert(oldest + BRANCHES / 2, "second".into());
        self.0.insert(oldest + BRANCHES, "first".into());
        self.publish(cluster)
    }

    fn publish(&self, cluster: &mut Cluster) -> Result<(), String> {
        let mut text = String::new();
        for (id, argument) in &self.0 {
            cluster.want(&child_id(*id), argument);
            text += &format!("{id} {argument}\n");
        }
        // The file is replaced at once, because a listing of half of it would stop children.
        let path = cluster.journal.path().with_file_name("branches");
        let draft = path.with_extension("draft");
        let written = fs::write(&draft, text).and_then(|()| fs::rename(&draft, &path));
        written.map_err(|error| format!("can't write {}: {error}", path.display()))
    }
}

fn child_id(id: usize) -> String {
    format!("branches/{id}")
}
