//! The metadata of a durable message follows its encoded request, where the decoder of the request ignores it.
//!
//! It is a list of names and values, each followed by a NUL, and then [`END`]. That only spares other messages the search for the end of
//! their request. A request may end with the same bytes.

use bytes::Bytes;

use crate::base::message_pack::{EXTENDED, take_value};
use crate::proto::rpc::Metadata;

const END: &[u8] = b"\xc1md";

pub(super) fn append(request: &[u8], metadata: &Metadata) -> Bytes {
    let mut body = request.to_vec();
    for (name, value) in metadata.iter() {
        body.extend([name, "\0", value, "\0"].into_iter().flat_map(str::bytes));
    }
    body.extend(END);
    body.into()
}

pub(super) fn read(body: &[u8]) -> Metadata {
    let mut metadata = Metadata::default();
    let mut parts = text_of(body).unwrap_or_default().split_terminator('\0');
    while let Some(name) = parts.next()
        && let Some(value) = parts.next()
    {
        if metadata.push(name, value).is_err() {
            break;
        }
    }
    metadata
}

/// Returns what is between the request and [`END`], or `None` if the body has no metadata.
fn text_of(body: &[u8]) -> Option<&str> {
    if !body.ends_with(END) {
        return None;
    }
    let mut rest = body.trim_prefix(&EXTENDED);
    take_value(&mut rest)?;
    std::str::from_utf8(rest.strip_suffix(END)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::codec::values;

    #[test]
    fn metadata_changes_no_request_and_no_request_looks_like_it() {
        let mut metadata = Metadata::default();
        metadata.push("a", "b").unwrap();
        let forged = Bytes::from(append(b"", &metadata).to_vec());
        let plain = values::write(&forged).unwrap();
        let extended = values::write(&Some(None::<u8>)).unwrap();
        assert!(plain.ends_with(END) && extended.starts_with(&EXTENDED));
        assert_eq!(read(&plain), Metadata::default());
        let [plain, extended] = [plain, extended].map(|request| append(&request, &metadata));
        assert_eq!((values::read(&plain), values::read(&extended)), (Ok(forged), Ok(Some(None::<u8>))));
        assert_eq!([read(&plain), read(&extended)], [metadata.clone(), metadata]);
    }
}
