//! The members that run another release of haulout.
//!
//! A member of a release before the previous one is *outdated*. A node does not settle beside such a member. But an outdated node may join
//! later, through a seed of the previous release. It then counts like any member: it owns children, and is asked before each start. If it
//! were ignored, it would run a second copy of every child.

use std::borrow::Cow;

use super::{Member, Roster};
use crate::base::releases;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::MemberRecord;
use crate::proto::previous;
use crate::proto::scope::table::Table;

impl Roster {
    /// Returns another member that is outdated and has not left.
    pub(crate) fn outdated_member(&self) -> Option<&Member> {
        let mut others = self.others().map(|(_, member)| member);
        others.find(|member| member.protocol.is_outdated() && !member.record.left)
    }

    /// Whether a member that has not left runs the previous release.
    pub(crate) fn has_previous(&self) -> bool {
        self.others().any(|(_, member)| member.protocol.is_previous() && !member.record.left)
    }

    /// Returns this node's record in a form that all members can read.
    pub(super) fn record_to_publish(&self) -> Cow<'_, MemberRecord> {
        if self.has_previous() {
            Cow::Owned(previous::fit_record(&self.whole_record))
        } else {
            Cow::Borrowed(&self.whole_record)
        }
    }

    /// Writes this node's record again if the first member of the previous release has arrived, or the last has gone, and the record is too
    /// full for that release.
    pub(crate) fn adapt_to_previous(&mut self, cx: &mut Context, table: &mut Table) {
        if self.has_changed && self.get(self.me).is_some_and(|me| *me.record != *self.record_to_publish()) {
            self.write_me(cx, table);
        }
    }

    /// Warns once if the record that is about to be published lacks a fact.
    pub(super) fn log_if_fitted(&mut self, table: &Table, record: &MemberRecord) {
        if !self.has_logged_fitting && *record != self.whole_record {
            self.has_logged_fitting = true;
            line!(
                SCOPE,
                [scope = table.scope_name()],
                warn!(
                    scope = &*scope,
                    "kinds and labels leave no room for all of this node's state beside the previous release; finish the upgrade"
                )
            );
        }
    }
}

pub(super) fn log_if_outdated(member: &Member) {
    if member.protocol.is_outdated() {
        line!(
            SCOPE,
            [addr = member.addr, reason = releases::explain_outdated(&member.record.name)],
            error!(%addr, %reason, "a member runs an outdated haulout, and no node starts up beside it; see the reason")
        );
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use crate::error::Unavailable;
    use crate::proto::crdt::MemberRecord;
    use crate::proto::testing::{Nodes, SCOPE, spec};
    use crate::proto::wire::Protocol;
    use crate::proto::{Command, Reply, ScopeId};

    fn publish(nodes: &mut Nodes, node: usize, change: impl FnOnce(&mut MemberRecord)) {
        let (scope, cx) = nodes.scope_with_context(node);
        scope.roster.change_me(cx, &mut scope.table, change);
        nodes.carry_all();
    }

    fn add_node(nodes: &mut Nodes) {
        nodes.nodes.push(Nodes::node(nodes.nodes.len(), "haulout", nodes.now));
        nodes.carry_all();
    }

    fn await_ready(nodes: &mut Nodes, node: usize) -> Reply {
        nodes.call_and_wait(node, Command::AwaitReady { scope: ScopeId::of(SCOPE) })
    }

    /// Goal: a node runs nothing beside an outdated member, says why at once, and takes the children over when that member has gone.
    #[test]
    fn a_node_settles_only_when_the_outdated_member_has_gone() {
        let mut nodes = Nodes::settled(1);
        publish(&mut nodes, 0, |record| record.protocol = Protocol::OUTDATED.0);
        let ids = Vec::from_iter((0..20).map(|number| format!("child-{number}")));
        for id in &ids {
            nodes.start(0, spec(id));
        }

        let began = nodes.now;
        add_node(&mut nodes);
        assert_matches!(await_ready(&mut nodes, 1), Reply::Unavailable(Unavailable::OutdatedMember));
        assert!(nodes.now.since(began) < Duration::from_secs(1));
        nodes.run_for(Duration::from_mins(1));
        assert!(nodes.started.iter().all(|(node, ..)| *node == 0));
        let (_, reason) = &nodes.nodes[1].unsettled_scopes()[0];
        assert!(reason.starts_with("127.0.0.1:7946 runs haulout 0.1.9 or earlier"), "{reason}");

        nodes.begin(0, Command::Leave { timeout: Duration::from_secs(5) });
        nodes.run_for(Duration::from_mins(1));
        assert_matches!(await_ready(&mut nodes, 1), Reply::Ready);
        assert!(ids.iter().all(|id| matches!(nodes.runs_of(id)[..], [(1, _)])));
    }

    #[test]
    fn a_node_settles_beside_the_previous_release() {
        let mut nodes = Nodes::settled(1);
        publish(&mut nodes, 0, |record| record.protocol = Protocol::PREVIOUS.0);
        add_node(&mut nodes);
        assert_matches!(await_ready(&mut nodes, 1), Reply::Ready);
        assert!(nodes.scope(1).roster.has_previous() && !nodes.scope(0).roster.has_previous());
    }

    /// Goal: a full record has all its facts, except while a member could not read it.
    #[test]
    fn a_full_record_is_fitted_only_beside_the_previous_release() {
        let mut nodes = Nodes::settled(2);
        let stage_of_first = |nodes: &mut Nodes| {
            let (_, member) = nodes.scope(1).roster.others().next().expect("the first node");
            member.record.leave_stage
        };
        publish(&mut nodes, 0, |record| {
            record.labels = (0..15).map(|number| (number.to_string(), String::new())).collect();
            record.leave_stage = Some(3);
        });
        assert_eq!(stage_of_first(&mut nodes), Some(3));

        publish(&mut nodes, 1, |record| record.protocol = Protocol::PREVIOUS.0);
        assert_eq!(stage_of_first(&mut nodes), None);
        publish(&mut nodes, 0, |record| record.leave_stage = Some(4));
        assert_eq!(stage_of_first(&mut nodes), None);

        publish(&mut nodes, 1, |record| record.protocol = Protocol::CURRENT.0);
        assert_eq!(stage_of_first(&mut nodes), Some(4));
    }
}
