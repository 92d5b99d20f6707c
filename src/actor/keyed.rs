//! Calls with an idempotency key: a repeat gets the recorded reply, and no handler runs for it (O4).

use bytes::Bytes;

use super::commits::Commits;
use super::effects::Effects;
use super::state::Write;
use super::tables::Tables;
use crate::for_actors::request_keys::{Digest, REPLY_BYTES_MAX, RecordedCall, RequestKey};
use crate::{BoxError, Received};

/// The key of a call that has not come before, and the digest of its request.
pub(super) struct NewCall(RequestKey, Digest);

/// Answers a repeat. Returns any other call, which the handler has to [record](NewCall::record). An error ends the run.
pub(super) async fn look_up(
    (commits, tables): (&mut Commits, &Tables),
    received: Received,
    (key, digest): (RequestKey, Digest),
) -> Result<Option<(Received, NewCall)>, BoxError> {
    let recorded = match commits.during(tables.recorded(&key)).await {
        Ok(Ok(None)) => return Ok(Some((received, NewCall(key, digest)))),
        Ok(Ok(Some(call))) if call.digest == digest => Ok(call.reply),
        Ok(Ok(Some(_))) => {
            Err("haulout: its key was used for another request: give each request a key of its own".to_owned())
        }
        Ok(Err(error)) => Err(format!("haulout: cannot look up its key: {error}")),
        Err(error) => {
            // The caller sends it again.
            drop(received.into_raw());
            return Err(error);
        }
    };
    // The first call may not be committed yet.
    let mut effects = Effects::default();
    if let Some((_, to)) = received.into_raw() {
        effects.after_commit.push(Box::new(|_, _| match recorded {
            Ok(reply) => to.send_raw(reply),
            Err(why) => to.refuse(why),
        }));
    }
    commits.push(Write::Keep, effects);
    Ok(None)
}

impl NewCall {
    /// Adds the call to what its handler commits, or returns why that fails.
    pub(super) fn record(self, tables: &Tables, reply: Result<Bytes, String>) -> Result<(), String> {
        let reply = reply.map_err(|why| format!("the reply can't be serialized: {why}"))?;
        if reply.len() > REPLY_BYTES_MAX {
            return Err(format!("the reply has {} bytes, and with a key the limit is {REPLY_BYTES_MAX}", reply.len()));
        }
        tables.record(self.0, RecordedCall { digest: self.1, reply });
        Ok(())
    }
}
