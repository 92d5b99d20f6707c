//! Calls with an idempotency key.
//!
//! A caller that got no reply can't know whether its handler has run. So the key and the reply are committed with the handler, and each
//! call with a key is looked up first. A repeat gets the recorded reply, and no handler runs for it (O4). To save a statement for each
//! call, a lookup also asks for the keys of the calls that wait in the inbox.
//!
//! - **O4** The key of a call, its reply and the outline of its request are committed with the handler, even if that has changed nothing. A
//!   lookup follows W2, W4 and W5, and also asks for up to 128 keys of queued calls. Those answers are used once, for a second at most.
//! - **O7** After an attempt of a call with a key has ended in doubt, only a reply ends the doubt. After a refusal, the caller would pay
//!   again under a new key.
//! - **O10** A delete with keys leaves a *mark*: a key in the form of a generated one, whose digest is the store's time. The mark expires
//!   after an hour, and stays for 10 more minutes like any expired key (O3). haulout's own retry has the age of its call in its metadata,
//!   which takes up to 40 bytes. If its key is unknown and it began before the mark, the retry is refused, and the caller keeps its doubt
//!   (O7). Otherwise the retry of a sign-up would bring the erased customer back.
//!
//! There is one exception. If the actor was erased from outside its handlers, and had not recorded the key of any call, the first attempt
//! can't have taken effect. The retry is then handled.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::commits::Commits;
use super::effects::{Effects, Release};
use super::panics::{catch, guarded};
use super::state::Write;
use crate::actor::tables::Tables;
use crate::for_actors::outline::{HashRequest, KeyedRequest, RequestRecord};
use crate::for_actors::request_keys::{ERASURE_RETENTION, REPLY_BYTES_MAX, RecordedCall, RequestKey};
use crate::for_actors::{Refusal, Time, to_system_time};
use crate::{BoxError, ChildContext, Received, StoreError};

/// The most keys of queued calls that are looked up together. With the largest replies, that is 8 MiB.
const SHARED_MAX: usize = 128;
/// How long the answer for a queued call is used. That call may have been withdrawn, and the key may expire or be deleted before it comes
/// again.
const SHARED_FOR: Duration = Duration::from_secs(1);
/// A retry also ends in doubt if its call seems to have begun this soon after an erasure. The age that it carries lacks the time that it
/// has taken to get here, so the call may be older than it seems.
const ERASURE_MARGIN: Duration = Duration::from_secs(5);

/// A call whose key is not looked up yet.
pub(super) struct KeyedCall {
    key: RequestKey,
    request: KeyedRequest,
    /// If the call is haulout's own retry, when its first attempt was sent, by the store's clock.
    first_sent: Option<SystemTime>,
}

/// A call whose key has not come before.
pub(super) struct NewCall {
    key: RequestKey,
    record: RequestRecord,
}

/// What is known of the earlier calls with a key.
enum History {
    Unused,
    Used(RecordedCall),
    /// The first attempt of this very call may have run, and an erasure of the actor may have deleted its key since. Running it again could
    /// bring the erased actor back (O10).
    MaybeErased,
}

/// What the store has said about the keys of the calls that are still in the inbox.
///
/// An answer must not outlast a change of its key by this run. So recording a key drops its answer, and deleting the keys drops them all.
#[derive(Default)]
pub(super) struct Lookups {
    answers: BTreeMap<RequestKey, Option<RecordedCall>>,
    /// When the answers become too old to use.
    until: Option<SystemTime>,
}

impl Lookups {
    /// Finds out what has become of a key. `first_sent` is that of [`KeyedCall`].
    async fn history(
        &mut self,
        child: &ChildContext,
        tables: &Tables,
        key: &RequestKey,
        first_sent: Option<SystemTime>,
    ) -> Result<History, StoreError> {
        if let Some(first) = self.find(child, tables, key).await? {
            return Ok(History::Used(first));
        }
        // The key is unknown. If this is haulout's own retry, that proves nothing unless the call has begun after the last erasure.
        let Some(first_sent) = first_sent else { return Ok(History::Unused) };

        let last_erasure = match self.find(child, tables, &RequestKey::erasure_mark()).await? {
            Some(mark) => to_system_time(mark.digest.0),
            // An erasure leaves a mark with its time, which expires. Without one, assume the latest erasure whose mark would be gone.
            None => child.now() - ERASURE_RETENTION,
        };
        Ok(if first_sent <= last_erasure + ERASURE_MARGIN { History::MaybeErased } else { History::Unused })
    }

    /// Returns the call that has had this key. A statement for it also asks for the keys of the queued calls.
    async fn find(
        &mut self,
        child: &ChildContext,
        tables: &Tables,
        key: &RequestKey,
    ) -> Result<Option<RecordedCall>, StoreError> {
        if let Some(answer) = self.answers.remove(key)
            && Some(child.now()) < self.until
        {
            return Ok(answer);
        }
        if let Some(answer) = tables.uncommitted_call(key) {
            return Ok(answer);
        }

        let mut keys = child.queued_keys(SHARED_MAX);
        // The store's answer would be out of date for a key that an uncommitted handler has recorded or deleted.
        keys.retain(|queued| tables.uncommitted_call(queued).is_none());
        keys.push(key.clone());
        let calls = tables.stored_calls(&keys).await?;
        self.answers = keys.into_iter().zip(calls).collect();
        self.until = Some(child.now() + SHARED_FOR);
        Ok(self.answers.remove(key).flatten())
    }
}

impl KeyedCall {
    pub(super) fn new(
        key: RequestKey,
        name: &'static str,
        body: Bytes,
        hash: HashRequest,
        first_sent: Option<SystemTime>,
    ) -> Self {
        KeyedCall { key, request: KeyedRequest { name, body, hash }, first_sent }
    }

    /// Answers a repeat. Returns any other call, which the handler has to [record](NewCall::record). An error ends the run.
    pub(super) async fn look_up(
        self,
        received: Received,
        child: &ChildContext,
        tables: &Tables,
        lookups: &mut Lookups,
        commits: &mut Commits,
    ) -> Result<Option<(Received, NewCall)>, BoxError> {
        let KeyedCall { key, request, first_sent } = self;
        let reply = match commits.during(lookups.history(child, tables, &key, first_sent)).await {
            Ok(Ok(History::Unused)) => match catch(|| request.record()) {
                Ok(record) => return Ok(Some((received, NewCall { key, record }))),
                Err(panic) => Err(Refusal::Panic(panic)),
            },
            Ok(Ok(History::Used(first))) => match guarded(|| request.reply_from(&first)) {
                Ok(Some(reply)) => Ok(reply),
                _ => Err(why_not_repeated(&request)),
            },
            // The caller keeps the doubt of its first attempt.
            Ok(Ok(History::MaybeErased)) => {
                Err(Refusal::Other("its key may have been erased since its first attempt".into()))
            }
            Ok(Err(error)) => Err(Refusal::Other(format!("cannot look up its key: {error}"))),
            Err(error) => {
                // The run ends. The call is dropped without an answer, so that the caller sends it again.
                drop(received.into_raw());
                return Err(error);
            }
        };
        commits.push(Write::Keep, answer_without_handler(received, None, reply));
        Ok(None)
    }
}

/// Returns the refusal of a request whose key is recorded, and which is not known to be a repeat.
fn why_not_repeated(request: &KeyedRequest) -> Refusal {
    match guarded(|| request.check()).unwrap_or_else(Err) {
        Ok(()) => Refusal::KeyConflict,
        // The unreadable request may be a repeat from a newer version of the service.
        Err(why) => Refusal::Other(format!(
            "a request with this key was processed, and this node can't read this one to compare them: repeat it with the \
             same key when the nodes can ({why})"
        )),
    }
}

/// Returns the effect that answers a call. It waits for earlier commits, because the answer may depend on one of them.
/// `acknowledges_until` is that of [`Effects::reply`].
pub(super) fn answer_without_handler(
    received: Received,
    acknowledges_until: Option<Time>,
    reply: Result<Bytes, Refusal>,
) -> Effects {
    let mut effects = Effects::default();
    if let Some((_, to)) = received.into_raw() {
        effects.reply(
            acknowledges_until,
            Box::new(|_, release| match reply {
                _ if release == Release::Unconfirmed => to.withhold(),
                Ok(reply) => to.send_raw(reply),
                Err(why) => to.refuse_for(&why),
            }),
        );
    }
    effects
}

impl NewCall {
    /// Adds the call to what its handler commits, or returns why that fails.
    pub(super) fn record(
        self,
        tables: &Tables,
        lookups: &mut Lookups,
        reply: Result<Bytes, String>,
    ) -> Result<(), String> {
        let reply = reply.map_err(|why| format!("the reply can't be serialized: {why}"))?;
        if reply.len() > REPLY_BYTES_MAX {
            return Err(format!("the reply has {} bytes, and with a key the limit is {REPLY_BYTES_MAX}", reply.len()));
        }
        // A repeat of this call may be waiting in the inbox, with the answer that the key is unused.
        lookups.answers.remove(&self.key);
        tables.record(self.key, self.record.with_reply(reply));
        Ok(())
    }
}
