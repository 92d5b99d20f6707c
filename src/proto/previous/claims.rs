//! Writes and reads claims in the form of 0.2.0, in which a remark is one English text.
//!
//! 0.2.0 recognises a wait or an unreadable state by the words of that text, so these words must not change. An error that reads like one
//! of them is escaped.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::escaping::{escape, unescape};
use crate::proto::crdt::remarks::TEXT_BYTES_MAX;
use crate::proto::crdt::{Claim, ClaimDetails, ClaimState, ClaimWait, LoadFailure, Remark};
use crate::proto::wire::tagged::TaggedClaim;
use crate::proto::{Dot, Epoch};

const LOCK_HELD_BY: &str = "waiting for its lock, which is held by ";
const WAITING_FOR_ROOM: &str = "waiting for room";
const WAITING_FOR_SAVE: &str = "waiting for the store to commit its last save";
const WAITING_FOR_ATTEMPT: &str = "waiting for its first attempt on this node to end";
const NO_PROGRESS: &str = "making no progress: ";
/// Follows [`NO_PROGRESS`].
const RETRIED: &str = "waiting to try again, after: ";
/// How the errors of loads begin. These words count only in a decline, and those above only in other claims.
const UNREADABLE_STATE: [&str; 2] = ["cannot deserialize the saved state as ", "the migration from version "];
const NEWER_STATE: [&str; 1] = ["the saved state has version "];

/// A claim of 0.2.0 begins with its state. The tagged form takes the next number.
#[derive(Serialize, Deserialize)]
enum Form {
    Starting(Body),
    Running(Body),
    Stopping(Body),
    Backoff(Body),
    Declined(Body),
    Tagged(TaggedClaim),
}

#[derive(Serialize, Deserialize)]
struct Body {
    version: Dot,
    epoch: Epoch,
    since_ms: u64,
    restarts: u32,
    text: Option<String>,
}

impl Serialize for Claim {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Claim { state, version, epoch, since_ms, restarts, ref details } = *self;
        let text = match details.as_deref() {
            None => None,
            // Only the next release writes other fields, and that release does not work beside 0.2.0.
            Some(ClaimDetails { unknown, .. }) if !unknown.0.is_empty() => {
                return Form::Tagged(TaggedClaim::of(self)).serialize(serializer);
            }
            Some(ClaimDetails { remark, unknown: _ }) => remark.as_ref().map(|remark| text_of(state, remark)),
        };
        let body = Body { version, epoch, since_ms, restarts, text };
        let form = match state {
            ClaimState::Starting => Form::Starting(body),
            ClaimState::Running => Form::Running(body),
            ClaimState::Stopping => Form::Stopping(body),
            ClaimState::Backoff => Form::Backoff(body),
            ClaimState::Declined => Form::Declined(body),
        };
        form.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Claim {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (state, body) = match Form::deserialize(deserializer)? {
            Form::Starting(body) => (ClaimState::Starting, body),
            Form::Running(body) => (ClaimState::Running, body),
            Form::Stopping(body) => (ClaimState::Stopping, body),
            Form::Backoff(body) => (ClaimState::Backoff, body),
            Form::Declined(body) => (ClaimState::Declined, body),
            Form::Tagged(tagged) => return tagged.into_claim().ok_or_else(|| D::Error::custom("a field ends early")),
        };
        let Body { version, epoch, since_ms, restarts, text } = body;
        let details = text.map(|text| remark_of(state, &text).into_details());
        Ok(Claim { state, version, epoch, since_ms, restarts, details })
    }
}

fn text_of(state: ClaimState, remark: &Remark) -> String {
    let mut text = match remark {
        Remark::Error(error) => escape(error, |text| own_remark(state, text).is_some()),
        Remark::Load(LoadFailure::Unreadable(error)) => beginning_with(&UNREADABLE_STATE, error),
        Remark::Load(LoadFailure::Newer(error)) => beginning_with(&NEWER_STATE, error),
        Remark::Wait(ClaimWait::Lock(holder)) => format!("{LOCK_HELD_BY}{holder}"),
        Remark::Wait(ClaimWait::Room) => WAITING_FOR_ROOM.into(),
        Remark::Wait(ClaimWait::Save) => WAITING_FOR_SAVE.into(),
        Remark::Wait(ClaimWait::FirstAttempt) => WAITING_FOR_ATTEMPT.into(),
        Remark::Wait(ClaimWait::Progress(error)) => format!("{NO_PROGRESS}{}", escape(error, reads_like_retry)),
        Remark::Wait(ClaimWait::Retry(error)) => format!("{NO_PROGRESS}{RETRIED}{error}"),
    };
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}

/// Returns the error of a load, with the first of these beginnings in front of it if it has none of them.
fn beginning_with(beginnings: &[&str], error: &str) -> String {
    if begins_with(beginnings, error) { error.into() } else { format!("{}?: {error}", beginnings[0]) }
}

fn begins_with(beginnings: &[&str], text: &str) -> bool {
    beginnings.iter().any(|beginning| text.starts_with(beginning))
}

fn reads_like_retry(text: &str) -> bool {
    text.starts_with(RETRIED)
}

fn remark_of(state: ClaimState, text: &str) -> Remark {
    let error = || unescape(text, |text| own_remark(state, text).is_some());
    own_remark(state, text).unwrap_or_else(|| Remark::Error(error().into()))
}

/// Returns what a text says, unless it is an ordinary error.
fn own_remark(state: ClaimState, text: &str) -> Option<Remark> {
    match state {
        ClaimState::Declined if begins_with(&UNREADABLE_STATE, text) => {
            Some(Remark::Load(LoadFailure::Unreadable(text.into())))
        }
        ClaimState::Declined if begins_with(&NEWER_STATE, text) => Some(Remark::Load(LoadFailure::Newer(text.into()))),
        ClaimState::Declined => None,
        _ => wait_of(text).map(Remark::Wait),
    }
}

fn wait_of(text: &str) -> Option<ClaimWait> {
    if let Some(error) = text.strip_prefix(NO_PROGRESS) {
        return Some(match error.strip_prefix(RETRIED) {
            Some(error) => ClaimWait::Retry(error.into()),
            None => ClaimWait::Progress(unescape(error, reads_like_retry).into()),
        });
    }
    match text {
        WAITING_FOR_ROOM => Some(ClaimWait::Room),
        WAITING_FOR_SAVE => Some(ClaimWait::Save),
        WAITING_FOR_ATTEMPT => Some(ClaimWait::FirstAttempt),
        _ => text.strip_prefix(LOCK_HELD_BY).map(|holder| ClaimWait::Lock(holder.into())),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::error::LoadError;
    use crate::proto::InstanceId;
    use crate::proto::crdt::UnknownFields;

    /// The claim of 0.2.0.
    type Previous = (ClaimState, Dot, Epoch, u64, u32, Option<String>);

    fn claim(state: ClaimState, remark: Remark) -> Claim {
        let version = Dot { writer: InstanceId::new(1), n: 1 };
        let details = Some(remark.into_details());
        Claim { state, version, epoch: Epoch::default(), since_ms: 5, restarts: 2, details }
    }

    fn sent<T: serde::de::DeserializeOwned>(claim: &Claim) -> Option<T> {
        postcard::from_bytes(&postcard::to_vec(claim).unwrap()).ok()
    }

    fn own_remarks() -> Vec<(ClaimState, Remark)> {
        let text = |error: LoadError| Arc::from(error.to_string());
        let loads = [
            LoadFailure::Unreadable(text(LoadError::Deserialize { type_name: "Tenant", reason: "no field".into() })),
            LoadFailure::Unreadable(text(LoadError::Migration { found: 1, reason: "no name".into() })),
            LoadFailure::Newer(text(LoadError::NewerVersion { found: 1, supported: 0 })),
        ];
        let waits = [
            ClaimWait::Lock("b".into()),
            ClaimWait::Room,
            ClaimWait::Save,
            ClaimWait::FirstAttempt,
            ClaimWait::Progress("refused".into()),
            ClaimWait::Retry("refused".into()),
        ];
        let declines = loads.map(|failure| (ClaimState::Declined, Remark::Load(failure)));
        declines.into_iter().chain(waits.map(|wait| (ClaimState::Running, Remark::Wait(wait)))).collect()
    }

    #[test]
    fn each_remark_reaches_both_releases() {
        for (state, remark) in own_remarks() {
            let claim = claim(state, remark.clone());
            assert_eq!(sent::<Claim>(&claim).unwrap(), claim);
            let text = Some(remark.text().to_string());
            assert_eq!(sent::<Previous>(&claim).unwrap(), (state, claim.version, claim.epoch, 5, 2, text));
        }
    }

    #[test]
    fn an_error_stays_an_error_whatever_it_says() {
        for (state, remark) in own_remarks() {
            for error in [remark.text(), format!(" {}", remark.text()).into(), " refused".into()] {
                let claim = claim(state, Remark::Error(error));
                assert_eq!(sent::<Claim>(&claim).unwrap(), claim);
            }
        }
        let stalled = claim(ClaimState::Running, Remark::Wait(ClaimWait::Progress(RETRIED.into())));
        assert_eq!(sent::<Claim>(&stalled).unwrap(), stalled);
    }

    #[test]
    fn the_failure_of_a_load_is_recognised_whatever_it_says() {
        for failure in [LoadFailure::Unreadable("reworded".into()), LoadFailure::Newer("reworded".into())] {
            let arrived = sent::<Claim>(&claim(ClaimState::Declined, Remark::Load(failure.clone()))).unwrap();
            let is_newer = |failure: &LoadFailure| matches!(failure, LoadFailure::Newer(_));
            assert_eq!(arrived.load_failure().map(is_newer), Some(is_newer(&failure)));
        }
    }

    #[test]
    fn an_escaped_error_keeps_to_the_limit() {
        let longest = Remark::Wait(ClaimWait::Lock("x".repeat(300).into())).text();
        let claim = claim(ClaimState::Starting, Remark::Error(longest));
        let (.., text) = sent::<Previous>(&claim).unwrap();
        assert_eq!(text.unwrap().len(), TEXT_BYTES_MAX);
        assert_eq!(sent::<Claim>(&claim).unwrap().wait(), None);
    }

    /// Goal: this release reads the claims of the next one, and passes them on whole.
    #[test]
    fn a_claim_with_unknown_fields_is_tagged() {
        for (state, remark) in own_remarks() {
            let details = ClaimDetails { remark: Some(remark.clone()), unknown: UnknownFields(vec![99, 1, 7]) };
            let claim = Claim { details: Some(Arc::new(details)), ..claim(state, remark) };
            assert_eq!(sent::<Claim>(&claim).unwrap(), claim);
        }
    }
}
