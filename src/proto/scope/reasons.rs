//! Why a child does not run, in the words of the listing, and who is told of it unasked.

use super::listing::best;
use super::{Command, Scope};
use crate::config::suggest::nearest;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::{RequestId, Time};
use crate::spec::ChildId;
use crate::status::{Event, NotRunning, Outcome, Standing, Unplaced};

/// Kinds that are remembered as told to be unknown. Whoever makes up more of them is told of no further ones.
const UNKNOWN_KINDS_MAX: usize = 256;

/// How often in a row a Permanent child returns `Ok` before its user is told: once may be a wish to begin anew.
const RETURNS_TOLD: u32 = 2;

impl Scope {
    /// Why a child does not run; `None` if it does, in the life that is held, or is not known here.
    pub(crate) fn why_not_running(&self, now: Time, standing: &Standing, key: &ChildKey) -> Option<NotRunning> {
        if !self.is_settled() {
            return Some(NotRunning::NotSettled(standing.clone()));
        }
        let record = self.children.live(key)?;
        let Some((instance, claim)) = best(self.claims(key)) else {
            if let Some((node, until)) = self.awaited_by(now, key) {
                return Some(NotRunning::WaitingForNode { node, left: until.since(now) });
            }
            return Some(match self.owner(key) {
                Some(owner) => NotRunning::Pending { node: self.shown_name(owner) },
                None => NotRunning::Unplaced(self.unplaced_reason(key, &record.value.spec, record.dot)),
            });
        };
        let node = self.shown_name(instance);
        let last_error = claim.last_error.as_ref().map(|error| error.as_str().into());
        let is_of_this_life = claim.life == record.dot;
        match claim.state {
            ClaimState::Running if is_of_this_life => None,
            ClaimState::Starting if is_of_this_life => Some(NotRunning::Starting { node, last_error }),
            ClaimState::Backoff if is_of_this_life => {
                Some(NotRunning::Backoff { node, restarts: claim.restarts, last_error })
            }
            ClaimState::Declined => Some(NotRunning::Pending { node }),
            ClaimState::Running | ClaimState::Starting | ClaimState::Backoff | ClaimState::Stopping => {
                Some(NotRunning::Stopping { node })
            }
        }
    }

    /// The child that a call is about which has not been answered.
    pub(crate) fn asked_for(&self, request: RequestId) -> Option<ChildId> {
        if let Some(key) = self.waits.get(&request) {
            return Some(key.id().clone());
        }
        match self.queued.get(&request)? {
            Command::Start { spec, .. } | Command::Update { spec, .. } => Some(spec.id().clone()),
            Command::WaitUntilRunning { id, .. } => Some(id.clone()),
            _ => None,
        }
    }

    /// A run of a Permanent child has ended. If it returns `Ok` again and again, it probably is done each time.
    pub(super) fn note_return(&mut self, cx: &mut Context, key: &ChildKey, outcome: &Outcome) {
        let Some(run) = self.children.run_mut(key) else { return };
        if *outcome != Outcome::Success {
            if let Some(troubles) = &mut run.troubles {
                troubles.successes = 0;
            }
            return;
        }
        let troubles = run.troubles();
        troubles.successes = troubles.successes.saturating_add(1);
        if troubles.successes >= RETURNS_TOLD && !std::mem::replace(&mut troubles.is_return_told, true) {
            cx.event(self.id, Event::PermanentReturned { id: key.id().clone() });
        }
    }

    /// Tells whoever asked for a child that nobody can run it for want of its kind: once for each kind.
    pub(super) fn warn_of_unknown_kind(&mut self, key: &ChildKey) {
        let Some(record) = self.children.record(key).filter(|_| self.owner(key).is_none()) else { return };
        let kind = record.value.spec.kind.clone();
        if self.unknown_kinds.len() < UNKNOWN_KINDS_MAX
            && !self.unknown_kinds.contains(&kind)
            && self.unplaced_reason(key, &record.value.spec, record.dot) == Unplaced::UnknownKind
        {
            let known = self.members.values().flat_map(|member| &member.record.kinds);
            let nearest = nearest(kind.as_str(), known.map(|kind| kind.as_str())).map(str::to_owned);
            line!(
                SCOPE,
                [scope = self.name.clone(), id = key.id().clone(), kind = kind.clone(), nearest],
                warn!(
                    scope = &*scope, child = %id, %kind, nearest,
                    "no live member knows the kind of a child, so it waits; register the kind where it is to run"
                )
            );
            self.unknown_kinds.insert(kind);
        }
    }
}
