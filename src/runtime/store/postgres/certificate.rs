//! Reads what rustls does not expose of an X.509 certificate, and certificates of version 1, which it rejects (RFC 5280, section 4.1).
//!
//! OpenSSL before 3.2 makes version 1 from the recipe in PostgreSQL's manual.
//!
//! Only the fields that are needed are decoded. A parser of whole certificates refuses some that libpq accepts, such as one with an
//! extension that is named by a UUID.

use std::time::Duration;

use der::asn1::{AnyRef, BitStringRef, GeneralizedTime, ObjectIdentifier, UtcTime};
use der::{Decode, Encode, Reader, SliceReader, Tag, Tagged};
use rustls::CertificateError;
use rustls::pki_types::{ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use sha2::{Digest, Sha256, Sha384, Sha512};

type Algorithms = [&'static dyn SignatureVerificationAlgorithm];

const MD5_WITH_RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.4");
const SHA1_WITH_RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.5");
const SHA256_WITH_RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.11");
const SHA384_WITH_RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.12");
const SHA512_WITH_RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.13");
const ECDSA_WITH_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2");
const ECDSA_WITH_SHA384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.3");
const ECDSA_WITH_SHA512: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.4");
const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// The fields of a certificate, which are still encoded.
struct Certificate<'a> {
    /// The whole element that the issuer has signed.
    signed: AnyRef<'a>,
    algorithm: AnyRef<'a>,
    signature: AnyRef<'a>,
    issuer: AnyRef<'a>,
    validity: AnyRef<'a>,
    subject: AnyRef<'a>,
    key: AnyRef<'a>,
    is_version_1: bool,
}

impl<'a> Certificate<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let [signed, algorithm, signature] = elements(AnyRef::from_der(der).ok()?.value())?[..] else { return None };
        let fields = elements(signed.value())?;
        // Version 1 leaves the version out, and begins with the serial number.
        let has_version = fields.first()?.tag() != Tag::Integer;
        let [_, signed_algorithm, issuer, validity, subject, key, ref extensions @ ..] =
            fields[usize::from(has_version)..]
        else {
            return None;
        };
        let is_version_1 = !has_version && extensions.is_empty() && signed_algorithm == algorithm;
        Some(Certificate { signed, algorithm, signature, issuer, validity, subject, key, is_version_1 })
    }
}

/// Returns the hash for channel binding (RFC 5929, section 4.1), or `None` if the signature algorithm does not name one.
pub(super) fn end_point_hash(der: &[u8]) -> Option<Vec<u8>> {
    let algorithm = elements(Certificate::parse(der)?.algorithm.value())?;
    match algorithm.first()?.decode_as().ok()? {
        // SHA-256 also stands in for MD5 and SHA-1.
        MD5_WITH_RSA | SHA1_WITH_RSA | SHA256_WITH_RSA | ECDSA_WITH_SHA256 => Some(Sha256::digest(der).to_vec()),
        SHA384_WITH_RSA | ECDSA_WITH_SHA384 => Some(Sha384::digest(der).to_vec()),
        SHA512_WITH_RSA | ECDSA_WITH_SHA512 => Some(Sha512::digest(der).to_vec()),
        _ => None,
    }
}

/// Returns the encoded SubjectPublicKeyInfo.
pub(super) fn public_key(der: &[u8]) -> Option<Vec<u8>> {
    Certificate::parse(der)?.key.to_der().ok()
}

/// A certificate of version 1. It has no extensions, so it names its host only in the common name.
pub(super) struct Version1<'a>(Certificate<'a>);

impl<'a> Version1<'a> {
    /// Returns `None` for any other version.
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        Certificate::parse(der).filter(|certificate| certificate.is_version_1).map(Version1)
    }

    /// Whether the certificate's key has signed the message with one of these algorithms.
    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8], algorithms: &Algorithms) -> bool {
        algorithms.iter().any(|algorithm| verifies(*algorithm, self.0.key.value(), message, signature))
    }

    /// Checks that one of the roots has signed the certificate itself, and that it is valid now.
    pub(super) fn check_issuer(
        &self,
        roots: &[TrustAnchor<'_>],
        algorithms: &Algorithms,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        if !roots.iter().any(|root| self.is_issued_by(root, algorithms)) {
            return Err(CertificateError::UnknownIssuer);
        }

        let (from, until) = self.validity().ok_or(CertificateError::BadEncoding)?;
        let now = Duration::from_secs(now.as_secs());
        if now < from {
            Err(CertificateError::NotValidYet)
        } else if now > until {
            Err(CertificateError::Expired)
        } else {
            Ok(())
        }
    }

    /// Returns the first and the last moment, as times since 1970.
    fn validity(&self) -> Option<(Duration, Duration)> {
        let [from, until] = elements(self.0.validity.value())?[..] else { return None };
        Some((time(from).ok()?, time(until).ok()?))
    }

    /// rustls keeps names, keys and algorithms in DER without their tag and length, so they are compared with the values of the fields.
    fn is_issued_by(&self, root: &TrustAnchor<'_>, algorithms: &Algorithms) -> bool {
        // Nothing here checks name constraints, so a root that has them can't vouch for this certificate.
        if root.name_constraints.is_some() || *root.subject != *self.0.issuer.value() {
            return false;
        }

        let Ok(message) = self.0.signed.to_der() else { return false };
        let Some(signature) = bits(self.0.signature) else { return false };
        algorithms.iter().any(|algorithm| {
            *algorithm.signature_alg_id() == *self.0.algorithm.value()
                && verifies(*algorithm, &root.subject_public_key_info, &message, signature)
        })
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

    /// Returns the bytes of the name, whichever type of string it has.
    fn common_name(&self) -> Option<&'a [u8]> {
        for set in elements(self.0.subject.value())? {
            for attribute in elements(set.value())? {
                if let [kind, name] = elements(attribute.value())?[..]
                    && kind.value() == COMMON_NAME.as_bytes()
                {
                    return Some(name.value());
                }
            }
        }
        None
    }
}

/// `key` is the value of a SubjectPublicKeyInfo.
fn verifies(algorithm: &dyn SignatureVerificationAlgorithm, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let Some(&[kind, key]) = elements(key).as_deref() else { return false };
    let Some(key) = bits(key) else { return false };
    *algorithm.public_key_alg_id() == *kind.value() && algorithm.verify_signature(key, message, signature).is_ok()
}

/// Splits the value of a SEQUENCE or a SET.
fn elements(value: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(value).ok()?;
    let mut elements = Vec::new();
    while !reader.is_finished() {
        elements.push(reader.decode().ok()?);
    }
    Some(elements)
}

fn bits(element: AnyRef<'_>) -> Option<&[u8]> {
    element.decode_as::<BitStringRef<'_>>().ok()?.as_bytes()
}

fn time(element: AnyRef<'_>) -> der::Result<Duration> {
    match element.tag() {
        Tag::UtcTime => Ok(element.decode_as::<UtcTime>()?.to_unix_duration()),
        _ => Ok(element.decode_as::<GeneralizedTime>()?.to_unix_duration()),
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};

    use super::*;

    /// Made by `openssl req -x509` with `-addext 2.25.329800735698586629295641978511506172918=ASN1:UTF8String:x`.
    const CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----
MIIBXDCCAQKgAwIBAgIUFKRhn3jC9YEZaO3ETEEBHRzDjnAwCgYIKoZIzj0EAwIw
DjEMMAoGA1UEAwwDYXBwMB4XDTI3MDEwODE4NTU0MFoXDTI3MDExMDE4NTU0MFow
DjEMMAoGA1UEAwwDYXBwMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEB6+mo+YE
6JV+WduYmP1UVzhX9LVQtWkiS32sFgR+axoFqfHUgbd04eKZF7n8nPON6wSXQqXG
V/2Gy8l1sarv56M+MDwwGwYUaYPwnafrz97gx6GnssCUjMj513YEAwwBeDAdBgNV
HQ4EFgQUHD5jSO8yDKZlSMQS0m1tlsPxGkUwCgYIKoZIzj0EAwIDSAAwRQIhAM3B
NjNsqBoJncc1BIsSKWX4l6po2kOjqID6gScGc/YmAiBwc94XhktN3vzKe7+Cq3dh
MzXHFXngxdIVr3Cfgfow1g==
-----END CERTIFICATE-----
";
    const KEY: &str = "\
-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEB6+mo+YE6JV+WduYmP1UVzhX9LVQ
tWkiS32sFgR+axoFqfHUgbd04eKZF7n8nPON6wSXQqXGV/2Gy8l1sarv5w==
-----END PUBLIC KEY-----
";

    /// Goal: a field that is not needed can't prevent a login or its channel binding. Method: an extension whose name has 128 bits.
    #[test]
    fn an_unusual_extension_is_ignored() {
        let certificate = CertificateDer::from_pem_slice(CERTIFICATE.as_bytes()).unwrap();
        let key = SubjectPublicKeyInfoDer::from_pem_slice(KEY.as_bytes()).unwrap();
        assert_eq!(public_key(&certificate).as_deref(), Some(&*key));
        assert_eq!(end_point_hash(&certificate), Some(Sha256::digest(&certificate).to_vec()));
        assert!(Version1::parse(&certificate).is_none());
        assert_eq!(public_key(&certificate[..certificate.len() - 1]), None);
    }
}
