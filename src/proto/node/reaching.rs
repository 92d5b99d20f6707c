//! Telling of members that live and that this node reaches only in part.

use super::Node;
use crate::logging::line;
use crate::proto::Identity;
use crate::proto::context::Notice;
use crate::proto::scope::member_info;
use crate::proto::transport::links::Ended;
use crate::status::{Blocked, Event};

impl Node {
    /// Packets between this node and a member do not arrive, though others reach it.
    pub(super) fn tell_unreached(&mut self, member: Identity, blocked: Blocked) {
        if self.cx.notices.note(self.cx.now, Notice::Unreached(member.instance, blocked)).is_none() {
            return;
        }
        let known = self
            .scopes
            .values()
            .filter_map(|scope| Some((scope.id, member_info(member.instance, scope.members.get(&member.instance)?))));
        let known: Vec<_> = known.collect();
        let (name, addr) = (known.first().map_or(String::new(), |(_, info)| info.name.to_string()), member.addr);
        match blocked {
            Blocked::DatagramsTo => line!(
                MEMBERSHIP,
                [name, addr],
                warn!(
                    member = name,
                    %addr,
                    "datagrams of this node do not reach a member that others reach; open its port for UDP"
                )
            ),
            Blocked::DatagramsFrom => line!(
                MEMBERSHIP,
                [name, addr],
                warn!(
                    member = name,
                    %addr,
                    "datagrams of a member that others hear do not reach this node; open this node's port for UDP"
                )
            ),
            Blocked::StreamsTo => line!(
                MEMBERSHIP,
                [name, addr],
                warn!(member = name, %addr, "a member that is alive takes no streams of this node; open its port for TCP")
            ),
        }
        for (scope, member) in known {
            self.cx.event(scope, Event::MemberUnreached { member, blocked });
        }
    }

    /// A stream that this node had dialled is over, whether it was ever open or not.
    pub(super) fn note_dialled(&mut self, ended: &Ended) {
        let reach = self.cx.membership.reach();
        if ended.was_open {
            return reach.opened(ended.peer);
        }
        let Some(member) = self.cx.membership.identity_of(ended.peer) else { return };
        if let Some(blocked) = self.cx.membership.reach().unopened(self.cx.now, ended.peer) {
            self.tell_unreached(member, blocked);
        }
    }
}
