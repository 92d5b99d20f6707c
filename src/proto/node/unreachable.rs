//! Reports live members that this node can reach in only one direction or by only one protocol.

use super::scopes::{self, Scopes};
use crate::logging::line;
use crate::proto::Identity;
use crate::proto::context::{Context, Notice};
use crate::proto::transport::links::Ended;
use crate::status::{Blocked, Event};

/// Reports that packets between this node and a member are blocked, although others reach that member.
pub(super) fn report(cx: &mut Context, scopes: &Scopes, member: Identity, blocked: Blocked) {
    report_with_port(cx, scopes, member, blocked, false);
}

/// Like `report`. `is_port_open` says that the member's host accepts connections, so that no firewall is to blame.
fn report_with_port(cx: &mut Context, scopes: &Scopes, member: Identity, blocked: Blocked, is_port_open: bool) {
    if !cx.should_report(Notice::Unreached(member.instance, blocked)) {
        return;
    }
    let known = scopes::member_infos(scopes, member.instance);
    let name = known.first().map_or(String::new(), |(_, info)| info.name.to_string());
    let addr = member.addr;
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
        Blocked::StreamsTo if is_port_open => line!(
            MEMBERSHIP,
            [name, addr],
            warn!(
                member = name,
                %addr,
                "a member that is alive does not answer on the connections that its port accepts; see its log, and any proxy"
            )
        ),
        Blocked::StreamsTo => line!(
            MEMBERSHIP,
            [name, addr],
            warn!(member = name, %addr, "a member that is alive takes no streams of this node; open its port for TCP")
        ),
    }
    for (scope, member) in known {
        cx.event(scope, Event::MemberUnreached { member, blocked });
    }
}

/// Records whether a dialled connection was ever open, and reports a member to which connections keep failing.
pub(super) fn note_dialled(cx: &mut Context, scopes: &Scopes, ended: Ended) {
    if ended.was_open {
        cx.membership_mut().reachability().opened(ended.peer);
        return;
    }
    if cx.has_shortage() {
        return;
    }
    let Some(member) = cx.membership().identity_of(ended.peer) else { return };
    let now = cx.now();
    if let Some(blocked) = cx.membership_mut().reachability().failed_to_open(now, ended.peer) {
        report_with_port(cx, scopes, member, blocked, ended.was_connected);
    }
}
