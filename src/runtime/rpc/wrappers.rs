//! How a call carries what only an actor understands: the request is wrapped in another, which any other child refuses (O6).
//!
//! The body of a wrapper is the length of the name, the name, for a key its length and the key, and the body of the request. A call with
//! both has the key outside.

use std::time::Duration;

use bytes::Bytes;

use crate::error::causes::Refusal;
use crate::error::{CallError, Undelivered};
use crate::proto::rpc::{Metadata, Request, RequestName};
use crate::runtime::store::messages_and_keys::checked_key;

const KEYED: &str = "haulout:keyed";
const IF_EXISTS: &str = "haulout:if-exists";
/// The name in the metadata that marks haulout's own retry of a call with a key. Its value is how old the call will be when this
/// attempt times out, in milliseconds. The attempt may wait on its way, and only the time that it has left shows for how long.
pub(in crate::runtime) const RETRY: &str = "haulout-retry";

fn is_named(request: &Request, name: &str) -> bool {
    request.name.as_bytes() == name.as_bytes()
}

pub(in crate::runtime) fn is_keyed(request: &Request) -> bool {
    is_named(request, KEYED)
}

pub(in crate::runtime) fn is_wrapped(request: &Request) -> bool {
    is_keyed(request) || is_named(request, IF_EXISTS)
}

/// Takes a length and that many bytes from the front.
fn take_part<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = from.split_off_first().filter(|len| **len > 0)?;
    from.split_off(..usize::from(*len))
}

fn take_name(from: &mut &[u8]) -> Option<RequestName> {
    let name = std::str::from_utf8(take_part(from)?).ok()?;
    RequestName::new(name)
}

/// `extra` goes between the name and the body.
fn wrap(request: Request, wrapper: &str, extra: &[u8]) -> Result<Request, Undelivered> {
    let name = request.name.as_bytes();
    let body = [&[name.len() as u8], name, extra, &request.body].concat().into();
    let name = RequestName::new(wrapper).ok_or(Undelivered::Name { bytes: wrapper.len() })?;
    Ok(Request { name, body, ..request })
}

pub(super) fn add_key(request: Request, key: &str) -> Result<Request, Undelivered> {
    let key = checked_key(key).map_err(|why| Undelivered::Unwritable(why.to_string().into()))?;
    wrap(request, KEYED, &[&[key.len() as u8], &key[..]].concat())
}

pub(super) fn add_if_exists(request: Request) -> Result<Request, Undelivered> {
    wrap(request, IF_EXISTS, &[])
}

/// Returns the key of a request, and leaves that as it is.
pub(in crate::runtime) fn key_of(request: &Request) -> Option<Bytes> {
    if !is_keyed(request) {
        return None;
    }
    let mut rest = &request.body[..];
    take_part(&mut rest)?;
    take_part(&mut rest).map(|key| request.body.slice_ref(key))
}

/// Restores a request that has a key, and returns the key. Any other stays as it is, and so does one that is damaged.
pub(in crate::runtime) fn take_key(request: &mut Request) -> Option<Bytes> {
    if !is_keyed(request) {
        return None;
    }
    let mut rest = &request.body[..];
    let name = take_name(&mut rest)?;
    let key = Bytes::copy_from_slice(take_part(&mut rest)?);
    request.body = request.body.slice_ref(rest);
    request.name = name;
    Some(key)
}

/// Restores a request that is only for an existing actor, and returns whether it was one.
pub(in crate::runtime) fn take_if_exists(request: &mut Request) -> bool {
    if !is_named(request, IF_EXISTS) {
        return false;
    }
    let mut rest = &request.body[..];
    let Some(name) = take_name(&mut rest) else { return false };
    request.body = request.body.slice_ref(rest);
    request.name = name;
    true
}

/// Marks a request as a retry. Returns whether its metadata had room for that.
pub(super) fn mark_retry(request: &mut Request, age_at_timeout: Duration) -> bool {
    request.options.metadata.push(RETRY, &age_at_timeout.as_millis().to_string()).is_ok()
}

/// Returns how long ago the call began, if this is such a retry, and has this much time left.
pub(in crate::runtime) fn age_of_retry(metadata: &Metadata, left: Duration) -> Option<Duration> {
    let (_, millis) = metadata.iter().find(|(name, _)| *name == RETRY)?;
    // An unknown age must count as a high one.
    let age_at_timeout = Duration::from_millis(millis.parse().unwrap_or(u64::MAX));
    Some(age_at_timeout.saturating_sub(left))
}

/// Names the causes that only a call with a key has.
pub(super) fn explain_keyed(error: CallError) -> CallError {
    explain_unknown(error, "with a key")
}

/// Does the same for a call that is only for an existing actor, and restores the error for one that does not exist.
pub(super) fn explain_if_exists(error: CallError) -> CallError {
    if error.refusal() == Some(Refusal::NoSuchActor) {
        return Undelivered::NotFound.into();
    }
    explain_unknown(error, "with if_exists")
}

fn explain_unknown(error: CallError, how: &str) -> CallError {
    if error != Undelivered::UnknownRequest.into() {
        return error;
    }
    let causes = "it lacks the request, or is not an actor";
    Refusal::Other(format!("it does not handle this request {how}: {causes}")).into_error()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain() -> Request {
        Request { name: RequestName::new("pay").unwrap(), body: "\x07".into(), ..Request::wake_call(None) }
    }

    #[test]
    fn a_request_comes_back_whole_and_a_damaged_one_stays_wrapped() {
        let mut keyed = add_key(plain(), "k1").unwrap();
        assert_eq!(keyed.body, "\x03pay\x02k1\x07");
        for len in 0..7 {
            let mut cut = Request { body: keyed.body.slice(..len), ..keyed.clone() };
            assert_eq!((key_of(&cut), take_key(&mut cut)), (None, None));
            assert!(is_keyed(&cut));
        }
        assert_eq!(key_of(&keyed), Some("k1".into()));
        assert_eq!((take_key(&mut keyed), keyed), (Some("k1".into()), plain()));
        assert!(add_key(plain(), "").is_err() && add_key(plain(), &"k".repeat(256)).is_err());
    }

    #[test]
    fn a_request_for_an_existing_actor_can_have_a_key() {
        let mut request = add_key(add_if_exists(plain()).unwrap(), "k1").unwrap();
        assert!(!take_if_exists(&mut request));
        assert_eq!(take_key(&mut request), Some("k1".into()));
        assert_eq!(request.body, "\x03pay\x07");
        assert!(is_wrapped(&request) && take_if_exists(&mut request));
        assert_eq!(request, plain());
    }
}
