//! How a call carries its idempotency key: the request is wrapped in another, which only an actor of 0.1.4 or later unwraps (O6).
//!
//! The body is the length of the name, the name, the length of the key, the key, and the body of the request.

use bytes::Bytes;

use crate::error::{CallError, OWN_REFUSAL, Undelivered};
use crate::proto::rpc::{Request, RequestName};
use crate::runtime::store::outside::checked_key;

const NAME: &str = "haulout:keyed";

pub(in crate::runtime) fn is_keyed(request: &Request) -> bool {
    request.name.as_bytes() == NAME.as_bytes()
}

pub(super) fn wrap(request: Request, key: &str) -> Result<Request, Undelivered> {
    let (name, key) =
        (request.name.as_bytes(), checked_key(key).map_err(|why| Undelivered::Unwritable(why.to_string().into()))?);
    let body = [&[name.len() as u8], name, &[key.len() as u8], &key, &request.body].concat().into();
    Ok(Request { name: RequestName::new(NAME).ok_or(Undelivered::Name { bytes: NAME.len() })?, body, ..request })
}

/// Restores a wrapped request, and returns its key. Any other stays as it is, and so does one that is damaged.
pub(in crate::runtime) fn unwrap(request: &mut Request) -> Option<Bytes> {
    let mut rest = is_keyed(request).then_some(&request.body[..])?;
    let mut take =
        || rest.split_off_first().filter(|len| **len > 0).and_then(|len| rest.split_off(..usize::from(*len)));
    let (name, key) = (RequestName::new(std::str::from_utf8(take()?).ok()?)?, Bytes::copy_from_slice(take()?));
    (request.name, request.body) = (name, request.body.slice_ref(rest));
    Some(key)
}

/// Names the causes that only a call with a key has.
pub(super) fn explain(error: CallError) -> CallError {
    let causes = "it does not handle this request with a key: it lacks the request, is not an actor, or its node is older than 0.1.4";
    match error {
        CallError::Undelivered(Undelivered::UnknownRequest) => {
            Undelivered::Refused(format!("{OWN_REFUSAL}{causes}").into()).into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_comes_back_whole_and_a_damaged_one_stays_wrapped() {
        let plain = Request { name: RequestName::new("pay").unwrap(), body: "\x07".into(), ..Request::wake_call(None) };
        let mut keyed = wrap(plain.clone(), "k1").unwrap();
        assert_eq!(keyed.body, "\x03pay\x02k1\x07");
        for len in 0..7 {
            let mut cut = Request { body: keyed.body.slice(..len), ..keyed.clone() };
            assert!(unwrap(&mut cut).is_none() && is_keyed(&cut));
        }
        assert_eq!((unwrap(&mut keyed), keyed), (Some("k1".into()), plain.clone()));
        assert!(wrap(plain.clone(), "").is_err() && wrap(plain, &"k".repeat(256)).is_err());
    }
}
