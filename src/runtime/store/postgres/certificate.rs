//! Reads the two fields of an X.509 certificate that rustls does not expose (RFC 5280, section 4.1).

use ring::digest::{self, SHA256, SHA384, SHA512};

/// The prefixes of the object identifiers of signatures with RSA and with ECDSA.
const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01";
const ECDSA: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03";

/// The tag of the version, which version 1 leaves out.
const VERSION_TAG: u8 = 0xa0;

/// Returns the hash for channel binding (RFC 5929, section 4.1), or `None` if the signature algorithm does not name one.
pub(super) fn end_point_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let (fields, _) = split(certificate)?;
    let (algorithm, _) = split(split(fields)?.1)?;
    let (identifier, _) = split(algorithm)?;
    let hash = match (identifier.strip_prefix(RSA), identifier.strip_prefix(ECDSA)) {
        // SHA-256 also stands in for MD5 and SHA-1.
        (Some([4 | 5 | 11]), _) | (_, Some([2])) => &SHA256,
        (Some([12]), _) | (_, Some([3])) => &SHA384,
        (Some([13]), _) | (_, Some([4])) => &SHA512,
        _ => return None,
    };
    Some(digest::digest(hash, certificate).as_ref().to_vec())
}

/// Returns the encoded SubjectPublicKeyInfo.
pub(super) fn public_key(certificate: &[u8]) -> Option<&[u8]> {
    let (mut fields, _) = split(split(certificate)?.0)?;
    // The serial number, the signature algorithm, the issuer, the validity and the subject come before it.
    for _ in 0..5 + usize::from(fields.first() == Some(&VERSION_TAG)) {
        fields = split(fields)?.1;
    }
    fields.get(..fields.len() - split(fields)?.1.len())
}

/// Returns the contents of the first DER element, and what follows it.
fn split(der: &[u8]) -> Option<(&[u8], &[u8])> {
    match der {
        [_, len @ 0..=0x7f, rest @ ..] => rest.split_at_checked(usize::from(*len)),
        [_, digits @ 0x81..=0x83, rest @ ..] => {
            let (len, rest) = rest.split_at_checked(usize::from(digits - 0x80))?;
            rest.split_at_checked(len.iter().fold(0, |len, digit| len << 8 | usize::from(*digit)))
        }
        _ => None,
    }
}
