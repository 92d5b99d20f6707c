//! Whether a rolling update may go on, as seen by a node of the newest version of the service.
//!
//! A node is ready before it has children, because it gets them from the old node that the orchestrator stops next. So the first new
//! node can't know whether its release works. The second one waits until the first has shown that, and the update stops with it if not.
//!
//! This only reads the table, and decides nothing in the protocol. So it may use the wall-clock times of claims: a wrong clock makes a
//! node wait a little less or longer.

use std::sync::Arc;
use std::time::Duration;

use crate::proto::InstanceId;
use crate::proto::base::ordered::{OrdMap, OrdSet};
use crate::proto::context::Context;
use crate::proto::crdt::{Claim, ClaimState, HostBlame};
use crate::proto::scope::roster::{Member, Roster, is_staying};
use crate::proto::scope::table::Table;
use crate::spec::Kind;

/// How long a run of the new version must have been up. Many children connect only in `run`, and fail just after their start.
const PROVEN_AFTER: Duration = Duration::from_secs(5);
/// How long a run that has failed before must have been up. Otherwise it may be about to fail again.
const RECOVERED_AFTER: Duration = Duration::from_secs(30);

/// What the members and their claims say about one kind.
#[derive(Clone, Debug, Default)]
struct KindProgress {
    /// A member of the new version blames itself for the failures of this kind.
    blamed_on: Option<Arc<str>>,
    /// The last error of a child on a member of the new version.
    error: Option<Arc<str>>,
    /// Whether the new version has children of this kind, or has passed some on.
    is_tried: bool,
    runs_on_older: bool,
}

/// The state of a rolling update. It is collected page by page, so that a large table does not hold up the protocol loop.
#[derive(Clone, Debug)]
pub(crate) struct Rollout {
    /// The members of the newest version.
    newest: OrdSet<InstanceId>,
    /// This node's kinds of which the newest version has no working child so far.
    unproven: OrdMap<Kind, KindProgress>,
    /// Whether a node of the newest version is about to get its first children without another old node being stopped for this one.
    expects_children: bool,
    /// Where the next page ends.
    next: Option<usize>,
}

/// What a [`Rollout`] means for this node's readiness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RolloutVerdict {
    Proceed,
    /// The new version is about to show whether it works.
    Undecided,
    Broken {
        kind: Kind,
        node: Arc<str>,
        error: Option<Arc<str>>,
    },
}

impl Rollout {
    /// Returns `None` unless `me` has the newest of several versions: the one whose first member has settled last. A node of an older
    /// version that restarts or is rolled back to is then never held up.
    pub(crate) fn begin(roster: &Roster, me: &Member, has_lost_older: bool) -> Option<Rollout> {
        let mut first_joined: OrdMap<&str, u64> = OrdMap::new();
        for (_, member) in roster.iter().filter(|(_, member)| member.record.settled && !member.record.left) {
            let first = first_joined.entry(&member.record.version).or_insert(u64::MAX);
            *first = member.record.joined.min(*first);
        }
        let (newest, _) = first_joined.iter().max_by_key(|(_, joined)| **joined)?;
        if first_joined.len() < 2 || *newest != me.record.version {
            return None;
        }

        let newest = roster.iter().filter(|(_, member)| member.record.version == me.record.version);
        let mut unproven = OrdMap::new();
        for kind in &me.record.kinds {
            let blamed = newest.clone().find(|(_, member)| member.record.host_blame(kind) != HostBlame::None);
            let blamed_on = blamed.map(|(_, member)| member.record.name.clone());
            unproven.insert(kind.clone(), KindProgress { blamed_on, ..KindProgress::default() });
        }

        // Two nodes can settle at the same logical time. The names then decide which of them is the first.
        let order = |member: &Member| (member.record.joined, member.record.name.clone());
        let staying = newest.clone().map(|(_, member)| member).filter(|member| is_staying(&member.record));
        let first = staying.min_by_key(|member| order(member))?;
        // If the orchestrator stops each old node before it starts a new one, even the first new node must not be ready untried.
        let expects_children = first.lacks_place && (order(first) != order(me) || has_lost_older);
        let newest = newest.map(|(instance, _)| instance).collect();
        Some(Rollout { newest, unproven, expects_children, next: None })
    }

    /// Looks at up to `max` more children. Returns whether further ones could change the verdict.
    pub(crate) fn add_page(&mut self, cx: &Context, table: &Table, max: usize) -> bool {
        let page = table.page(self.next, max, |_, entry| Some((entry, entry.live()?)));
        for (entry, record) in page.children {
            let kind = &record.value.spec.kind;
            let Some(progress) = self.unproven.get_mut(kind) else { continue };
            let owner = entry.child().and_then(|child| child.owner());
            progress.is_tried |= owner.is_some_and(|owner| self.newest.contains(&owner));

            let mut is_proven = false;
            for (member, claim) in entry.claims() {
                if self.newest.contains(&member) {
                    is_proven |= works(cx, claim, PROVEN_AFTER);
                    progress.is_tried = true;
                    if let Some(error) = &claim.last_error {
                        progress.error = Some(error.as_str().into());
                    }
                } else {
                    progress.runs_on_older |= works(cx, claim, Duration::ZERO);
                }
            }
            if is_proven {
                self.unproven.remove(kind);
            }
        }
        self.next = page.next;
        self.next.is_some() && !self.unproven.is_empty()
    }

    pub(crate) fn verdict(&self) -> RolloutVerdict {
        let mut verdict = RolloutVerdict::Proceed;
        // A kind that no older member runs either is new, or lacks something that both versions need.
        for (kind, progress) in self.unproven.iter().filter(|(_, progress)| progress.runs_on_older) {
            if let Some(node) = &progress.blamed_on {
                return RolloutVerdict::Broken {
                    kind: kind.clone(),
                    node: node.clone(),
                    error: progress.error.clone(),
                };
            }
            if progress.is_tried || self.expects_children {
                verdict = RolloutVerdict::Undecided;
            }
        }
        verdict
    }
}

/// Whether a claim is of a run that has been up for this long, and has recovered from any earlier failure.
fn works(cx: &Context, claim: &Claim, up_min: Duration) -> bool {
    let up = Duration::from_millis(cx.wall_ms().saturating_sub(claim.since_ms));
    claim.state == ClaimState::Running && up >= if claim.last_error.is_some() { RECOVERED_AFTER } else { up_min }
}
