//! Reports the join status ([`Standing`]) of this node, and refusals by other nodes, to its users and to the log.

use std::net::SocketAddr;
use std::time::Duration;

use twox_hash::XxHash3_64;

use crate::logging::line;
use crate::proto::context::{Context, Notice};
use crate::proto::{Output, Time};
use crate::status::{Event, Standing};

/// How often the log repeats why this node is not a member of a cluster.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Publishes changes of the join status.
#[derive(Debug)]
pub(crate) struct StatusReporter {
    logged_at: Time,
    has_had_members: bool,
}

impl StatusReporter {
    pub(crate) fn new(now: Time) -> Self {
        StatusReporter { logged_at: now, has_had_members: false }
    }

    /// Recomputes the status, and reports it if it has changed.
    pub(crate) fn update(&mut self, cx: &mut Context) {
        // The fast path: this runs after every input.
        if *cx.standing() == Standing::Member && cx.admission().has_settled() && cx.size() > 1 {
            return;
        }
        let standing = current(cx);
        let has_changed = standing != *cx.standing();
        if has_changed {
            self.has_had_members |= standing == Standing::Member;
            cx.set_standing(standing.clone());
            cx.output(Output::Standing(standing.clone()));
            cx.notify_scopes(&Event::Standing(standing));
        }
        if has_changed || cx.now().since(self.logged_at) >= LOG_INTERVAL {
            self.logged_at = cx.now();
            self.log(cx);
        }
    }

    /// Logs why this node is not a member of a cluster, and what to do about it.
    fn log(&self, cx: &Context) {
        let seeds = &cx.config().seeds;
        match cx.standing() {
            Standing::Refused { by, reason } => {
                line!(
                    MEMBERSHIP,
                    [by, reason],
                    warn!(seed = %by, %reason, "a node refused this one, so it runs no children; see the reason")
                );
            }
            Standing::Unheard { seed } => line!(
                MEMBERSHIP,
                [seed],
                warn!(
                    %seed,
                    "a seed answers by TCP, but no datagram comes through, so this node runs no children; open the port for \
                     UDP too, both ways"
                )
            ),
            Standing::OtherIpVersion { seed } => line!(
                MEMBERSHIP,
                [seed, addr = cx.me().addr],
                warn!(
                    %seed,
                    %addr,
                    "the seeds name other nodes only by addresses of another IP version, so this node runs no children; bind all \
                     nodes to IPv4 or all to IPv6"
                )
            ),
            Standing::Unresolved { .. } => line!(
                MEMBERSHIP,
                [seeds],
                warn!(
                    ?seeds,
                    "no seed resolves, so this node runs no children; correct the seeds, or in Kubernetes set \
                     publishNotReadyAddresses in the headless Service"
                )
            ),
            Standing::Unanswered => line!(
                MEMBERSHIP,
                [seeds],
                warn!(
                    ?seeds,
                    "no seed answers, and this node is not among its seeds, so it runs no children; start a seed, check the network, or \
                     set begin_alone"
                )
            ),
            Standing::Alone if self.has_had_members && !cx.has_lost_member() => {
                line!(
                    MEMBERSHIP,
                    [],
                    info!("the other members have left, so this node runs alone until others join it")
                )
            }
            Standing::Alone if !seeds.is_empty() && self.has_had_members => line!(
                MEMBERSHIP,
                [seeds],
                warn!(
                    ?seeds,
                    "no other member is left, so this node runs alone; it goes on looking for its seeds. If others still run, \
                     check the network"
                )
            ),
            Standing::Alone if !seeds.is_empty() => line!(
                MEMBERSHIP,
                [seeds],
                warn!(
                    ?seeds,
                    "no seed answered, so this node begins a cluster of its own; it goes on trying. If there is a cluster, \
                     check the seeds and that their port is open for UDP and TCP"
                )
            ),
            Standing::Alone => {
                line!(MEMBERSHIP, [], info!("this node has no seeds, and is alone until others join it"))
            }
            Standing::Looking => line!(MEMBERSHIP, [seeds], info!(?seeds, "this node is looking for its seeds")),
            Standing::Member => {}
        }
    }
}

/// Returns the join status at this moment.
pub(crate) fn current(cx: &Context) -> Standing {
    let standing = cx.admission().standing(cx.now(), cx.size() > 1);
    // Seeds answer in any order. The same reason from another seed is not a change.
    if standing.is_equivalent(cx.standing()) { cx.standing().clone() } else { standing }
}

/// Reports that a node has refused this one. The attempt repeats about every second, so reports are throttled.
pub(crate) fn report_refusal(cx: &mut Context, by: SocketAddr, reason: &str) {
    if !cx.should_report(Notice::RefusedBy(by, XxHash3_64::oneshot(reason.as_bytes()))) {
        return;
    }
    // If the whole cluster refuses this node, the log already says so.
    if !matches!(cx.standing(), Standing::Refused { .. }) {
        line!(MEMBERSHIP, [by, reason], warn!(seed = %by, %reason, "a node refused this one; see the reason"));
    }
    cx.notify_refusal(Event::JoinRefused { seed: by, reason: reason.into() });
}
