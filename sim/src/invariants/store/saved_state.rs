//! Saved state. Ordered by token and then by time, the loads and saves of a child must be those of one register: a load returns the last
//! acknowledged save, or a later one that is in doubt. So no save with an older token takes effect after a newer load.

use std::collections::BTreeMap;

use haulout::ChildId;
use haulout::proto::{Command, Reply, Time};

use crate::checker::scope_view::View;
use crate::checker::store_log::{Access, AccessKind, AccessResult, NEVER};
use crate::checker::verdict::Violation;
use crate::invariants::{Cases, Checked, Evidence};

/// A load or save that may have had an effect.
struct Placed<'a> {
    /// The index of the issue of its token.
    issue: usize,
    /// Its own index.
    index: usize,
    access: &'a Access,
    /// Whether a restore may have undone it, or revived its token.
    is_excused: bool,
}

fn violation(view: &View<'_>, access: &Access, detail: String) -> Violation {
    let run = &view.cluster.journal().runs()[access.run];
    Violation::safety("saves-are-kept", access.answered.unwrap_or(access.asked), detail).of(&run.id).on(run.node)
}

/// Checks that no acknowledged save is lost. It orders the loads and saves of each child by the issue of their token, and replays them.
pub(in crate::invariants) fn saves_are_kept(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut by_child: BTreeMap<&ChildId, Vec<Placed<'_>>> = BTreeMap::new();
    for (index, access) in log.accesses.iter().enumerate().filter(|(_, access)| access.result != AccessResult::Failed) {
        let run = &view.cluster.journal().runs()[access.run];
        let is_ours = run.scope == view.scope && view.cluster.lease_of(run.instance).is_some();
        if !is_ours {
            continue;
        }
        let Some(token) = access.token else { continue };
        let Some(issue) = log.issue_of(&run.id, run.instance, token, access.answered.unwrap_or(access.asked)) else {
            return Err(violation(view, access, format!("the store never gave the token {token} to this node")));
        };

        let finished = if access.result == AccessResult::InDoubt { NEVER } else { access.answered.unwrap_or(NEVER) };
        // A restored store whose clock was set back may issue a token again that another run still holds.
        let first =
            log.issues.iter().find(|other| other.token == token && other.id == run.id).unwrap_or(&log.issues[issue]);
        let is_excused = log.may_be_lost(first.at, finished);
        by_child.entry(&run.id).or_default().push(Placed { issue, index, access, is_excused });
    }

    let mut cases = Cases::default();
    for accesses in by_child.values_mut() {
        accesses.sort_by_key(|placed| (placed.issue, placed.index));
        check_register(view, accesses, &mut cases)?;
    }
    Ok(cases)
}

/// Whether a user's delete may have erased the state between `since` and a load.
fn may_be_deleted(view: &View<'_>, load: &Access, since: Time) -> bool {
    let child = &view.cluster.journal().runs()[load.run].id;
    view.history.calls.iter().any(|call| {
        let is_over = matches!(call.answer, Some((at, Reply::Terminated(Ok(())))) if at < since);
        matches!(&call.command, Command::Delete { id, .. } if id == child)
            && Some(call.called) <= load.answered
            && !is_over
    })
}

/// Replays the ordered accesses of one child. Each load must return a state that is possible at that point, and no access may succeed
/// before one with an older token was asked for.
fn check_register(view: &View<'_>, accesses: &[Placed<'_>], cases: &mut Cases) -> Result<(), Violation> {
    // The states that the next load may return; `None` if a restore has made that unknown.
    let mut possible = Some(vec![None]);
    // The latest time at which an access was asked for that has succeeded and that no restore excuses.
    let mut last_asked = Time::ZERO;
    // When the last access with a certain result was asked for. A delete that was over by then can't explain an empty load.
    let mut last_known = Time::ZERO;
    for &Placed { index, access, is_excused, .. } in accesses {
        let written = (access.kind == AccessKind::Save).then_some(index);
        if !is_excused && access.result != AccessResult::InDoubt {
            if access.answered.is_some_and(|answered| answered < last_asked) {
                let detail = "a run with an older token has loaded or saved after this one";
                return Err(violation(view, access, detail.into()));
            }
            last_asked = last_asked.max(access.asked);
        }

        match access.result {
            AccessResult::Loaded(state) => {
                let is_deleted = state.is_none() && may_be_deleted(view, access, last_known);
                if cases.judges(is_excused || possible.is_none() || is_deleted)
                    && let Some(possible) = &possible
                    && !possible.contains(&state)
                {
                    let detail = format!("load {index} returned the state of save {state:?}, not one of {possible:?}");
                    return Err(violation(view, access, detail));
                }
                possible = Some(vec![state]);
            }
            AccessResult::Saved => possible = Some(vec![written]),
            AccessResult::InDoubt | AccessResult::Failed => {
                if let Some(possible) = &mut possible {
                    possible.push(written);
                }
            }
        }

        if is_excused {
            possible = None;
        }
        if access.result != AccessResult::InDoubt {
            last_known = access.asked;
        }
    }
    Ok(())
}
