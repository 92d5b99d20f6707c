//! Whether a rolling update may go on, as seen by a node of the newest version of the service.
//!
//! A node is ready before it has children, because it gets them from the old node that the orchestrator stops next. So the first new
//! node can't know whether its release works. The second one waits until the first has shown that, and the update stops with it if not.
//!
//! The newest version is the one that appeared in the cluster last, and members that only make calls count too. A node considers only the
//! kinds that it has registered itself and that an older version runs. Besides children that fail on the new version and work on an older
//! one, each of these fails the check:
//!
//! - Two processes of the new version crash before any child has worked on that version. Processes that an earlier deploy has killed do not
//!   count, so they do not affect a rollback.
//! - Older members decline the children of a kind without trying them, as they do with arguments that they can't decode, while those
//!   children fail on the new version and none works there.
//! - An older version runs two on-demand children whose saved states the new version can't deserialize or migrate. One such child fails the
//!   check unless another child of its kind has moved to the new version and works there.
//!
//! The failures of a kind are ignored once a node of the new version has published that the kind has worked there (`fitness::releases`).
//! That proof ends with that node, and on-demand children do not give it.
//!
//! If the first new node runs on a host that is faulty itself, its children fail just as they would in a broken release. The check can't
//! tell the two apart until the next new node has run a child.
//!
//! The last old node of a halted update may be replaced, and its version then counts as the newest. Nodes that have failed the check keep
//! failing it. Any further node of the broken version fails it for 20 minutes, which is how long `evidence::downs` remembers the old node.
//! A node of the broken version that starts while no old node runs the children is not checked.
//!
//! This only reads the table, and decides nothing in the protocol. So it may use the wall-clock times of claims: a wrong clock makes a
//! node wait a little less or longer.

use std::sync::Arc;
use std::time::Duration;

use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::InstanceId;
use crate::proto::context::Context;
use crate::proto::crdt::{Claim, ClaimState, ClaimWait, HostBlame, LoadFailure, MemberRecord};
use crate::proto::scope::evidence::Losses;
use crate::proto::scope::roster::{Roster, is_remaining};
use crate::proto::scope::table::{Entry, Table, is_first_after_move};
use crate::spec::{Kind, Restart, Spec};

/// How long a run of the new version must have been up. Many children connect only in `run`, often with a timeout of 10 s. It must be
/// well below the 30 s for which the next new node waits for a place, or children would move twice.
const PROVEN_AFTER: Duration = Duration::from_secs(15);
/// The same for a child that is meant to end, and may never get far. An actor has read its saved state by then.
const JOB_PROVEN_AFTER: Duration = Duration::from_secs(1);
/// How many processes of the new version must have crashed, while a kind has not worked on it. One crash is an ordinary fault.
const CRASHES_MAX: usize = 2;
/// How long a run that has failed before must have been up. Otherwise it may be about to fail again.
const RECOVERED_AFTER: Duration = Duration::from_secs(30);

/// What the members and their claims say about one kind.
#[derive(Clone, Debug, Default)]
struct KindProgress {
    /// A member of the new version that blames itself for the failures of this kind.
    blamed_on: Option<InstanceId>,
    /// A member of the new version that has passed on a child which now works on an older version.
    declined_on: Option<InstanceId>,
    /// A member of the new version on which a child has failed, and has not recovered since.
    failed_on: Option<InstanceId>,
    /// A member of the new version that tries a periodic job again, which has failed there and has then worked on an older version.
    retried_on: Option<InstanceId>,
    states: SavedStates,
    /// The last error of a child on a member of the new version.
    error: Option<Arc<str>>,
    /// Whether the new version has children of this kind, or has passed some on.
    is_tried: bool,
    /// Whether one of those is up and has not failed so far.
    is_promising: bool,
    runs_on_older: bool,
    fails_on_older: bool,
    /// Whether an older member has declined a child without trying it, as it does with arguments that only the new version can decode.
    is_refused_by_older: bool,
    /// Whether a child has failed so often on the new version that it backs off or was passed on.
    keeps_failing: bool,
}

/// What the on-demand children of a kind show. One that runs does not prove that the others can: it may have had no saved state.
#[derive(Clone, Debug, Default)]
struct SavedStates {
    /// How many children an older version runs whose states the new version can't read.
    unreadable: usize,
    /// A member that has declined one of those, with its error.
    declined_on: Option<(InstanceId, Arc<str>)>,
    /// Whether an older version has yet to try such a state. If it fails too, the state is damaged.
    is_undecided: bool,
    /// Whether a child works on the new version, and whether one of those has run before.
    has_working: bool,
    has_moved: bool,
}

impl SavedStates {
    /// Returns the member that has declined a child, and its error, if the new version is at fault. One child alone may be faulty itself.
    fn fault(&self) -> Option<&(InstanceId, Arc<str>)> {
        self.declined_on.as_ref().filter(|_| self.unreadable > 1 || !self.has_moved)
    }
}

/// The previous step of an update in a scope whose children wait for permits when they move.
#[derive(Clone, Debug)]
struct PacedStep {
    /// The moved children that wait for their first permit.
    waiters: u32,
    /// Whether more may be about to. An orchestrator starts this node while the last old one that it has stopped still has its children.
    expects_waiters: bool,
    leaving: OrdSet<InstanceId>,
}

impl PacedStep {
    fn begin(roster: &Roster, own: &MemberRecord) -> Option<PacedStep> {
        let waiters = roster.permit_waiters()?;
        let is_ahead = |other: &MemberRecord| {
            other.version == own.version && is_remaining(other) && (other.joined, &other.name) < (own.joined, &own.name)
        };
        let expects_waiters = roster.iter().any(|(_, member)| member.lacks_place && is_ahead(&member.record));
        let leaving = roster.iter().filter(|(_, member)| member.is_leaving());
        Some(PacedStep { waiters, expects_waiters, leaving: leaving.map(|(instance, _)| instance).collect() })
    }

    fn note_claim(&mut self, member: InstanceId, claim: &Claim) {
        let is_arriving = claim.state == ClaimState::Starting && is_first_after_move(claim.epoch, claim.restarts);
        let is_departing = claim.state != ClaimState::Declined && self.leaving.contains(&member);
        self.expects_waiters |= is_arriving || is_departing;
    }

    fn is_under_way(&self) -> bool {
        self.waiters > 0 || self.expects_waiters
    }
}

/// The state of a rolling update. It is collected page by page, so that a large table does not hold up the protocol loop.
#[derive(Clone, Debug)]
pub(crate) struct Rollout {
    me: InstanceId,
    /// The members of this node's version, with their names.
    newest: OrdMap<InstanceId, Arc<str>>,
    /// This node's kinds that an older member has too, and of which the newest version has no working child so far.
    unproven: OrdMap<Kind, KindProgress>,
    has_proven: bool,
    /// Whether the first node of the newest version, or any, is about to get children although no further old node is stopped.
    first_expects_children: bool,
    any_expects_children: bool,
    crashes: usize,
    /// Whether this node waits until its version has proved itself. Otherwise only a known fault keeps it from being ready.
    is_on_trial: bool,
    /// The kind for which this node has failed the check before.
    refused_for: Option<Kind>,
    /// `None` if this node waits for no permits, as in a scope without a shared rate.
    paced: Option<PacedStep>,
    /// Where the next page ends.
    next: Option<usize>,
}

/// What a [`Rollout`] means for this node's readiness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RolloutVerdict {
    Proceed,
    /// The new version is about to show whether it works, or the children of the previous step are not up yet.
    Undecided {
        /// The moved children that wait for their first permit.
        waiters: u32,
    },
    Broken {
        kind: Kind,
        node: Arc<str>,
        error: Option<Arc<str>>,
    },
}

impl Rollout {
    /// Returns `None` unless `me` has the newest of several versions, or may belong to a halted update.
    ///
    /// The last old node of such an update may be gone for a moment because it is being replaced, and its version then returns as the
    /// newest. That must not resume the update. So a node that has failed the check for the kind `refused_for` still has to prove that
    /// kind. And beside a version that has returned, any other node fails the check if its own version is failing.
    pub(crate) fn begin(roster: &Roster, me: InstanceId, losses: Losses, refused_for: Option<Kind>) -> Option<Rollout> {
        let own = &roster.get(me)?.record;
        let is_on_trial = refused_for.is_some() || roster.newest_version() == Some(&own.version);
        if !is_on_trial && !losses.has_newest_returned {
            return None;
        }

        let newest = roster.iter().filter(|(_, member)| member.record.version == own.version);
        let older = roster.iter().filter(|(_, member)| member.record.version != own.version);
        let mut unproven = OrdMap::new();
        let is_on_older = |kind: &Kind| older.clone().any(|(_, member)| member.record.kinds.contains(kind));
        let mut has_proven = false;
        for kind in own.kinds.iter().filter(|kind| is_on_older(kind) || refused_for.as_ref() == Some(kind)) {
            if newest.clone().any(|(_, member)| member.record.lists(&member.record.proven, kind)) {
                has_proven = true;
                continue;
            }
            let blamed = newest.clone().find(|(_, member)| member.record.host_blame(kind) != HostBlame::None);
            let blamed_on = blamed.map(|(instance, _)| instance);
            unproven.insert(kind.clone(), KindProgress { blamed_on, ..KindProgress::default() });
        }

        let mut remaining = newest.clone().filter(|(_, member)| is_remaining(&member.record));
        // Two nodes can settle at the same logical time. The names then decide which of them is the first.
        let (first, first_member) =
            remaining.clone().min_by_key(|(_, member)| (member.record.joined, &member.record.name))?;
        // If the orchestrator stops each old node before it starts a new one, even the first new node must not be ready untried.
        let may_wait = first != me || losses.has_lost_other;
        let paced = if may_wait || !first_member.lacks_place { PacedStep::begin(roster, own) } else { None };
        Some(Rollout {
            me,
            newest: newest.map(|(instance, member)| (instance, member.record.name.clone())).collect(),
            unproven,
            has_proven,
            first_expects_children: may_wait && first_member.lacks_place,
            any_expects_children: may_wait && remaining.any(|(_, member)| member.lacks_place),
            crashes: if is_on_trial { losses.crashes } else { 0 },
            is_on_trial,
            refused_for,
            paced,
            next: None,
        })
    }

    /// Looks at up to `max` more children. Returns whether further ones could change the verdict.
    pub(crate) fn add_page(&mut self, cx: &Context, table: &Table, max: usize) -> bool {
        let page = table.page(self.next, max, |_, entry| Some((entry, entry.live()?)));
        for (entry, record) in page.children {
            let spec = &record.value.spec;
            let kind = &spec.kind;
            let owner = entry.child().and_then(|child| child.owner());
            // On-demand, temporary and staying children may never come to their owner. Any other child is about to be taken by its owner.
            let may_stay_away = spec.is_on_demand() || spec.restart == Restart::Temporary || spec.stays();
            if let Some(paced) = &mut self.paced
                && owner.is_some()
                && !spec.is_on_demand()
                && spec.restart != Restart::Temporary
            {
                for (member, claim) in entry.claims() {
                    paced.note_claim(member, claim);
                }
            }

            let Some(progress) = self.unproven.get_mut(kind) else { continue };
            progress.is_tried |= !may_stay_away && owner.is_some_and(|owner| self.newest.contains_key(&owner));

            let is_proven = progress.note_child(cx, &self.newest, spec, entry);
            self.has_proven |= is_proven;
            // After a refusal, an actor that has never had a state must not resume the update.
            if spec.is_on_demand() && self.refused_for.as_ref() == Some(kind) {
                continue;
            }
            // Without a decline, no state has been found unreadable, so the other actors need not be looked at.
            if is_proven && !(spec.is_on_demand() && table.has_declines()) {
                self.unproven.remove(kind);
            }
        }
        self.next = page.next;
        let may_find_moves = self.paced.as_ref().is_some_and(|paced| !paced.is_under_way());
        self.next.is_some() && (may_find_moves || !self.unproven.is_empty())
    }

    pub(crate) fn verdict(&self) -> RolloutVerdict {
        // A kind with few children may not reach the new version before the last node. It is waited for only while nothing else has run.
        let expects_children = self.first_expects_children || self.any_expects_children && !self.has_proven;
        let mut is_undecided = self.paced.as_ref().is_some_and(PacedStep::is_under_way);
        for (kind, progress) in &self.unproven {
            if let Some((member, error)) = progress.states.fault()
                && let Some(node) = self.newest.get(member)
            {
                return RolloutVerdict::Broken { kind: kind.clone(), node: node.clone(), error: Some(error.clone()) };
            }
            is_undecided |= progress.states.is_undecided && self.is_on_trial;
            let was_refused = self.refused_for.as_ref() == Some(kind);
            if progress.states.has_working && (progress.states.has_moved || !was_refused) {
                continue;
            }

            if (progress.runs_on_older || was_refused || progress.retried_on.is_some() || progress.is_left_to_newest())
                && let Some(broken) = self.find_fault(kind, progress)
            {
                return broken;
            }
            // A kind that only fails on the older members lacks something that both versions need.
            let is_shared_outage = progress.fails_on_older && !progress.runs_on_older;
            let is_expected = progress.is_tried && !is_shared_outage || progress.runs_on_older && expects_children;
            if is_expected && self.is_on_trial || was_refused {
                is_undecided = true;
            }
        }
        let waiters = self.paced.as_ref().map_or(0, |paced| paced.waiters);
        if is_undecided { RolloutVerdict::Undecided { waiters } } else { RolloutVerdict::Proceed }
    }

    /// Whether an older version has this kind, and no child of it has worked on the new version.
    pub(crate) fn is_unproven(&self, kind: &Kind) -> bool {
        self.unproven.contains_key(kind)
    }

    /// Returns the last error of a kind whose children keep failing on the new version, while no older member can read their arguments.
    pub(crate) fn error_without_fallback(&self, kind: &Kind) -> Option<Arc<str>> {
        let progress = self.unproven.get(kind)?;
        progress.error.clone().filter(|_| progress.is_left_to_newest() && !progress.is_promising)
    }

    /// Returns the verdict on a kind that an older version runs or has run, if this one has shown that it can't.
    fn find_fault(&self, kind: &Kind, progress: &KindProgress) -> Option<RolloutVerdict> {
        // After a refusal, any failure upholds it. An outage that hits the older version too must not resume the update.
        let was_refused = self.refused_for.as_ref() == Some(kind);
        let failed_on = progress.failed_on.filter(|_| was_refused || progress.is_left_to_newest());
        let unfit = progress.declined_on.or(progress.retried_on).or(failed_on).filter(|_| !progress.is_promising);
        let (member, error) = match progress.blamed_on.or(unfit) {
            Some(member) => (member, progress.error.clone()),
            None if self.crashes >= CRASHES_MAX && !self.has_proven => {
                (self.me, Some(format!("{} processes of this version have crashed", self.crashes).into()))
            }
            None => return None,
        };
        Some(RolloutVerdict::Broken { kind: kind.clone(), node: self.newest.get(&member)?.clone(), error })
    }
}

impl KindProgress {
    /// Adds the claims on one child. Returns whether that child works on the new version.
    fn note_child(&mut self, cx: &Context, newest: &OrdMap<InstanceId, Arc<str>>, spec: &Spec, entry: &Entry) -> bool {
        let mut is_proven = false;
        let mut decline = None;
        let mut works_on_older = false;
        let mut fails_on_older = false;
        // Older code must refuse a state with a higher version, and that must not halt a rollback.
        let declines_newer_state = |claim: &Claim| matches!(claim.load_failure(), Some(LoadFailure::Newer(_)));
        for (member, claim) in entry.claims().filter(|(_, claim)| !declines_newer_state(claim)) {
            if !newest.contains_key(&member) {
                self.note_older(cx, claim);
                works_on_older |= works(cx, claim, if spec.is_on_demand() { JOB_PROVEN_AFTER } else { PROVEN_AFTER });
                fails_on_older |= error_of(claim).is_some();
                continue;
            }
            self.note_newest(cx, member, claim);
            if works(cx, claim, proven_after(spec)) {
                is_proven = true;
                self.states.has_working |= spec.is_on_demand();
                self.states.has_moved |= claim.epoch.run > 1;
            }
            if claim.state == ClaimState::Declined {
                decline = Some((member, claim));
            }
        }

        let Some((member, claim)) = decline else { return is_proven };
        let unreadable = claim.load_failure().filter(|_| spec.is_on_demand());
        match unreadable {
            Some(failure) if works_on_older => {
                self.states.unreadable += 1;
                self.states.declined_on = Some((member, failure.error().clone()));
            }
            Some(_) => self.states.is_undecided |= !fails_on_older && !is_proven,
            None if works_on_older => self.declined_on = Some(member),
            None => {}
        }
        is_proven
    }

    /// Whether the older version can't try the children, and they keep failing on the new one.
    fn is_left_to_newest(&self) -> bool {
        self.is_refused_by_older && !self.runs_on_older && !self.fails_on_older && self.keeps_failing
    }

    fn note_older(&mut self, cx: &Context, claim: &Claim) {
        let is_working = works(cx, claim, Duration::ZERO);
        self.runs_on_older |= is_working;
        let is_refusal = claim.state == ClaimState::Declined && claim.restarts == 0;
        self.is_refused_by_older |= is_refusal;
        self.fails_on_older |= !is_working && !is_refusal && error_of(claim).is_some();
    }

    fn note_newest(&mut self, cx: &Context, member: InstanceId, claim: &Claim) {
        self.is_tried = true;
        self.is_promising |= works(cx, claim, Duration::ZERO);
        if let Some(error) = error_of(claim) {
            self.error = Some(error);
            self.failed_on = Some(member);
            self.keeps_failing |= matches!(claim.state, ClaimState::Backoff | ClaimState::Declined);
        }
        if matches!(claim.wait(), Some(ClaimWait::Retry(_))) {
            self.retried_on = Some(member);
        }
    }
}

/// Returns the last error of a claim. A run whose first attempt is under way has neither failed nor worked.
fn error_of(claim: &Claim) -> Option<Arc<str>> {
    claim.shown_text().filter(|_| claim.wait() != Some(&ClaimWait::FirstAttempt))
}

/// Returns how long a child must have been up to prove its kind.
fn proven_after(spec: &Spec) -> Duration {
    if spec.restart == Restart::Permanent && !spec.is_on_demand() { PROVEN_AFTER } else { JOB_PROVEN_AFTER }
}

/// Whether a claim is of a run that has been up for this long, and has recovered from any earlier failure.
fn works(cx: &Context, claim: &Claim, up_min: Duration) -> bool {
    let up = Duration::from_millis(cx.wall_ms().saturating_sub(claim.since_ms));
    let up_min = if claim.remark().is_some() { RECOVERED_AFTER } else { up_min };
    claim.state == ClaimState::Running && !claim.is_stalled() && up >= up_min
}
