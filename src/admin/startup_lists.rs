//! The problems of start-up lists that differ. While they do, haulout removes no start-up child, because no member knows the lists of the
//! others.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::problems::summarised;
use super::{Problem, ProblemKind, ScopeStatus};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::spec::ChildId;

/// For how long the lists must have differed, without a member with a list joining or going.
pub(crate) const LISTS_DIFFER_FOR: Duration = Duration::from_mins(1);
/// The most children that one report names in each of its lists.
pub(crate) const LIST_REPORTED_MAX: usize = 16_384;

/// What a member says of its start-up list, once the lists have differed for [`LISTS_DIFFER_FOR`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ListReport {
    /// The hash of its list, or 0 if it has none.
    pub(crate) hash: u64,
    /// The hashes of the ids in its list. Only the first member with that list sends them, unless there are too many.
    pub(crate) listed: Option<Vec<u64>>,
    /// The start-up children that run on the member, and that its list lacks.
    pub(crate) unlisted: Vec<ChildId>,
}

impl ListReport {
    pub(crate) fn hash_of(id: &ChildId) -> u64 {
        XxHash3_64::oneshot(id.as_bytes())
    }
}

impl ScopeStatus {
    fn list_reports(&self) -> impl Iterator<Item = (&crate::MemberInfo, &ListReport)> {
        self.reports()
            .filter_map(|(member, report)| Some((member, report.observations.as_ref()?.startup_list.as_ref()?)))
    }

    /// Names the start-up children that no member lists. That is known only if every member has reported its list.
    pub(super) fn unlisted_problems(&self) -> Vec<Problem> {
        let reports = Vec::from_iter(self.list_reports().map(|(_, report)| report));
        let is_known =
            |hash: u64| hash == 0 || reports.iter().any(|other| other.hash == hash && other.listed.is_some());
        if reports.len() < self.members.len() || !reports.iter().all(|report| is_known(report.hash)) {
            return Vec::new();
        }
        let listed = OrdSet::from_iter(reports.iter().flat_map(|report| report.listed.iter().flatten().copied()));
        let candidates = reports.iter().flat_map(|report| &report.unlisted);
        let unlisted = OrdSet::from_iter(candidates.filter(|id| !listed.contains(&ListReport::hash_of(id))));
        let problem = |id: &&ChildId| {
            let text = format!(
                "{id} is a start-up child that no member lists, and keeps running because the members have different lists: use haulout \
                 terminate, or give each role its own scope"
            );
            Problem { child: Some((*id).clone()), ..Problem::new(ProblemKind::Child, text) }
        };
        summarised(
            unlisted.iter().map(problem),
            unlisted.len(),
            ["start-up child", "start-up children"],
            "listed by no member",
        )
    }

    /// Names two members of one role and one version whose lists differ. The lists of different roles are meant to differ.
    pub(super) fn differing_lists_problem(&self) -> Option<Problem> {
        let mut first_of_role = OrdMap::new();
        for (member, report) in self.list_reports().filter(|(_, report)| report.hash != 0) {
            let (first, hash) = *first_of_role.entry((&member.version, &member.kinds)).or_insert((member, report.hash));
            if hash != report.hash {
                let text = format!(
                    "{} and {} have different start-up children, so none is changed or removed: finish the deploy, or make the list and \
                     its arguments the same in every process",
                    first.name, member.name
                );
                return Some(Problem::new(ProblemKind::Member, text));
            }
        }
        None
    }
}
