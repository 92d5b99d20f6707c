//! Applies the events of a scenario that name its store.

use std::collections::BTreeMap;

use crate::NodeIdx;
use crate::cluster::{Backup, Cluster, Passage, StorePath};
use crate::network::Class;
use crate::scenario::{Act, Direction, How, LinkName, STORE_HOST};

/// The effects of the active faults of the store that outlast one update.
#[derive(Default)]
pub(super) struct StoreFaults {
    /// The backups that are restored when their event ends, by its index.
    backups: BTreeMap<usize, Backup>,
    are_rows_locked: bool,
    is_down: bool,
}

/// Whether an event is a fault of the database itself.
pub(super) fn is_of_database(act: &Act) -> bool {
    act.about_a_process() && act.nodes() == [STORE_HOST]
}

impl StoreFaults {
    /// Updates the store and the paths to it to match the active faults, which are given with their indices.
    pub(super) fn refresh(&mut self, cluster: &mut Cluster, active: &[(usize, &Act)]) {
        let of_database = || active.iter().filter(|(_, act)| is_of_database(act));
        let has_ended = |number: &usize| active.iter().all(|(other, _)| other != number);
        let ended: Vec<usize> = self.backups.keys().copied().filter(has_ended).collect();
        for number in ended {
            if let Some(backup) = self.backups.remove(&number) {
                cluster.restore_store(backup);
            }
        }
        for (number, _) in of_database().filter(|(_, act)| matches!(act, Act::Twin { .. })) {
            self.backups.entry(*number).or_insert_with(|| cluster.back_up_store());
        }

        let is_down = of_database().any(|(_, act)| matches!(act, Act::Down { .. }));
        if self.is_down && !is_down {
            cluster.database().restart();
        }
        self.is_down = is_down;

        let are_locked = of_database().any(|(_, act)| matches!(act, Act::Lack { .. }));
        if self.are_rows_locked != are_locked {
            self.are_rows_locked = are_locked;
            cluster.lock_store_rows(are_locked);
        }

        for node in cluster.nodes() {
            let path = active.iter().fold(StorePath::default(), |path, (_, act)| worsen(path, cluster, node, act));
            cluster.set_store_path(node, path);
        }
    }
}

/// Adds what a fault does to the path between a node and the store.
fn worsen(mut path: StorePath, cluster: &Cluster, node: NodeIdx, act: &Act) -> StorePath {
    let name = cluster.name(node);
    let named = |links: &[LinkName]| {
        [(name, STORE_HOST), (STORE_HOST, name)].map(|(from, to)| {
            let is_reverse = |link: &LinkName| link.direction == Direction::Both && link.from == to && link.to == from;
            links.iter().any(|link| link.from == from && link.to == to || is_reverse(link))
        })
    };
    let for_states = |passage: Passage, links| match named(links).contains(&true) {
        true => StorePath { states: passage.max(path.states), ..path },
        false => path,
    };

    let (passage, [to_store, from_store]) = match act {
        Act::Cut { links, class: Class::Streams, .. } => return for_states(Passage::Cut, links),
        Act::Reject { links, datagrams_pass: true, .. } => return for_states(Passage::Refused, links),
        Act::Reject { links, .. } => (Passage::Refused, named(links)),
        Act::Down { how: How::Power, .. } if is_of_database(act) => (Passage::Cut, [true; 2]),
        Act::Down { .. } if is_of_database(act) => (Passage::Refused, [true; 2]),
        Act::Pause { .. } if is_of_database(act) => (Passage::Held, [true; 2]),
        Act::Cut { links, .. } => (Passage::Cut, named(links)),
        Act::Clog { links, .. } => (Passage::Held, named(links)),
        Act::Split { sides, .. } => {
            let side_of = |name: &str| sides.iter().position(|side| side.iter().any(|other| other == name));
            let are_apart = matches!((side_of(name), side_of(STORE_HOST)), (Some(one), Some(other)) if one != other);
            (Passage::Cut, [are_apart; 2])
        }
        Act::Degrade { links, link, .. } if named(links).contains(&true) => return StorePath { link: *link, ..path },
        _ => return path,
    };

    if to_store {
        path.requests = passage.max(path.requests);
    }
    if from_store {
        path.answers = passage.max(path.answers);
    }
    path
}
