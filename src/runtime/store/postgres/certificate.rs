//! Reads what rustls does not expose of an X.509 certificate, and certificates of version 1, which it rejects (RFC 5280, section 4.1).
//!
//! OpenSSL before 3.2 makes version 1 from the recipe in PostgreSQL's manual.

use std::time::{Duration, UNIX_EPOCH};

use rustls::CertificateError;
use rustls::pki_types::{ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use sha2::{Digest, Sha256, Sha384, Sha512};

type Algorithms = [&'static dyn SignatureVerificationAlgorithm];

/// The prefixes of the object identifiers of signatures with RSA and with ECDSA.
const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01";
const ECDSA: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03";

/// The object identifier of a common name.
const COMMON_NAME: &[u8] = b"\x55\x04\x03";

/// The tag of the version, which version 1 leaves out.
const VERSION_TAG: u8 = 0xa0;

/// Returns the hash for channel binding (RFC 5929, section 4.1), or `None` if the signature algorithm does not name one.
pub(super) fn end_point_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let (fields, _) = split(certificate)?;
    let (_, after_signed) = split(fields)?;
    let (algorithm, _) = split(after_signed)?;
    let (identifier, _) = split(algorithm)?;
    match (identifier.strip_prefix(RSA), identifier.strip_prefix(ECDSA)) {
        // SHA-256 also stands in for MD5 and SHA-1.
        (Some([4 | 5 | 11]), _) | (_, Some([2])) => Some(Sha256::digest(certificate).to_vec()),
        (Some([12]), _) | (_, Some([3])) => Some(Sha384::digest(certificate).to_vec()),
        (Some([13]), _) | (_, Some([4])) => Some(Sha512::digest(certificate).to_vec()),
        _ => None,
    }
}

/// Returns the encoded SubjectPublicKeyInfo.
pub(super) fn public_key(certificate: &[u8]) -> Option<&[u8]> {
    let (parts, _) = split(certificate)?;
    let (mut fields, _) = split(parts)?;
    // The serial number, the signature algorithm, the issuer, the validity and the subject come before it.
    let skipped = if fields.first() == Some(&VERSION_TAG) { 6 } else { 5 };
    for _ in 0..skipped {
        let (_, rest) = split(fields)?;
        fields = rest;
    }
    let (_, after_key) = split(fields)?;
    fields.get(..fields.len() - after_key.len())
}

/// A certificate of version 1. It has no extensions, so it names its host only in the common name. Fields are the contents of their DER
/// elements.
pub(super) struct Version1<'a> {
    /// The whole element that the issuer has signed.
    signed: &'a [u8],
    algorithm: &'a [u8],
    signature: &'a [u8],
    issuer: &'a [u8],
    validity: &'a [u8],
    subject: &'a [u8],
    key: &'a [u8],
}

impl<'a> Version1<'a> {
    /// Returns `None` for any other version.
    pub(super) fn parse(certificate: &'a [u8]) -> Option<Version1<'a>> {
        let (parts, _) = split(certificate)?;
        let [fields, algorithm, signature] = elements(parts)?;
        let [_, signed_algorithm, issuer, validity, subject, key] = elements(fields)?;
        let (_, after_signed) = split(parts)?;
        let signed = &parts[..parts.len() - after_signed.len()];
        // A BIT STRING begins with the number of its unused bits.
        let signature = signature.strip_prefix(&[0])?;
        let is_version_1 = fields.first() != Some(&VERSION_TAG) && algorithm == signed_algorithm;
        is_version_1.then_some(Version1 { signed, algorithm, signature, issuer, validity, subject, key })
    }

    /// Whether the certificate's key has signed the message with one of these algorithms.
    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8], algorithms: &Algorithms) -> bool {
        algorithms.iter().any(|algorithm| verifies(*algorithm, self.key, message, signature))
    }

    /// Checks that one of the roots has signed the certificate itself, and that it is valid now.
    pub(super) fn check_issuer(
        &self,
        roots: &[TrustAnchor<'_>],
        algorithms: &Algorithms,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let algorithms = algorithms.iter().filter(|algorithm| *algorithm.signature_alg_id() == *self.algorithm);
        let is_issuer = |root: &TrustAnchor<'_>| {
            *root.subject == *self.issuer
                && root.name_constraints.is_none()
                && algorithms
                    .clone()
                    .any(|algorithm| verifies(*algorithm, &root.subject_public_key_info, self.signed, self.signature))
        };
        if !roots.iter().any(is_issuer) {
            return Err(CertificateError::UnknownIssuer);
        }

        let times = elements(self.validity).and_then(|[from, until]| Some((time(from)?, time(until)?)));
        let (from, until) = times.ok_or(CertificateError::BadEncoding)?;
        let now = Duration::from_secs(now.as_secs());
        if now < from {
            Err(CertificateError::NotValidYet)
        } else if now > until {
            Err(CertificateError::Expired)
        } else {
            Ok(())
        }
    }

    /// Compares the host with the first common name. As in libpq, `*.` stands for one label.
    pub(super) fn check_name(&self, host: &ServerName<'_>) -> Result<(), CertificateError> {
        let name = self.common_name().ok_or(CertificateError::NotValidForName)?;
        let text = host.to_str();
        let (name, text) = match (name.strip_prefix(b"*."), text.split_once('.')) {
            (Some(domain), Some((_, own))) if matches!(host, ServerName::DnsName(_)) => (domain, own),
            _ => (name, &*text),
        };
        if name.eq_ignore_ascii_case(text.as_bytes()) { Ok(()) } else { Err(CertificateError::NotValidForName) }
    }

    fn common_name(&self) -> Option<&'a [u8]> {
        let mut names = self.subject;
        loop {
            let (set, rest) = split(names)?;
            let (attribute, _) = split(set)?;
            if let [COMMON_NAME, name] = elements(attribute)? {
                return Some(name);
            }
            names = rest;
        }
    }
}

/// `key` is the contents of a SubjectPublicKeyInfo.
fn verifies(algorithm: &dyn SignatureVerificationAlgorithm, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let Some([kind, [0, key @ ..]]) = elements(key) else { return false };
    *algorithm.public_key_alg_id() == *kind && algorithm.verify_signature(key, message, signature).is_ok()
}

/// Reads `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`, as the time since 1970.
fn time(text: &[u8]) -> Option<Duration> {
    let century = match text {
        [b'5'..=b'9', ..] if text.len() == 13 => "19",
        _ if text.len() == 13 => "20",
        _ => "",
    };
    let text = century.to_owned() + str::from_utf8(text).ok()?;
    let [year, month, day, hour, minute, rest] =
        [0..4, 4..6, 6..8, 8..10, 10..12, 12..text.len()].map(|at| text.get(at));
    let time = humantime::parse_rfc3339(&format!("{}-{}-{}T{}:{}:{}", year?, month?, day?, hour?, minute?, rest?));
    time.ok()?.duration_since(UNIX_EPOCH).ok()
}

/// Returns the contents of exactly `N` DER elements.
fn elements<const N: usize>(mut der: &[u8]) -> Option<[&[u8]; N]> {
    let mut contents = [&[][..]; N];
    for content in &mut contents {
        (*content, der) = split(der)?;
    }
    der.is_empty().then_some(contents)
}

/// Returns the contents of the first DER element, and what follows it.
fn split(der: &[u8]) -> Option<(&[u8], &[u8])> {
    // After the tag comes a length below 128, or 128 plus the number of the bytes that hold the length.
    match der {
        [_, len @ 0..=0x7f, rest @ ..] => rest.split_at_checked(usize::from(*len)),
        [_, digits @ 0x81..=0x83, rest @ ..] => {
            let (len, rest) = rest.split_at_checked(usize::from(digits - 0x80))?;
            rest.split_at_checked(len.iter().fold(0, |len, digit| len << 8 | usize::from(*digit)))
        }
        _ => None,
    }
}
