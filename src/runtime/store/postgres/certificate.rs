//! Reads what rustls does not expose of an X.509 certificate, and certificates of version 1, which it rejects (RFC 5280, section 4.1).
//!
//! OpenSSL before 3.2 makes version 1 from the recipe in PostgreSQL's manual.

use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::{ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use sha2::{Digest, Sha256, Sha384, Sha512};
use x509_cert::certificate::{CertificateInner, Raw, Version};
use x509_cert::der::oid::db::{rfc4519, rfc5912};
use x509_cert::der::{Any, AnyRef, Decode, Encode, EncodeValue, Tag, Tagged};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

type Algorithms = [&'static dyn SignatureVerificationAlgorithm];

/// The default profile would refuse long serial numbers, which libpq accepts. It would also change the form of some dates when it encodes
/// them, and so invalidate the signature.
type Certificate = CertificateInner<Raw>;

/// Returns the hash for channel binding (RFC 5929, section 4.1), or `None` if the signature algorithm does not name one.
pub(super) fn end_point_hash(der: &[u8]) -> Option<Vec<u8>> {
    let certificate = Certificate::from_der(der).ok()?;
    match certificate.signature_algorithm().oid {
        // SHA-256 also stands in for MD5 and SHA-1.
        rfc5912::MD_5_WITH_RSA_ENCRYPTION
        | rfc5912::SHA_1_WITH_RSA_ENCRYPTION
        | rfc5912::SHA_256_WITH_RSA_ENCRYPTION
        | rfc5912::ECDSA_WITH_SHA_256 => Some(Sha256::digest(der).to_vec()),
        rfc5912::SHA_384_WITH_RSA_ENCRYPTION | rfc5912::ECDSA_WITH_SHA_384 => Some(Sha384::digest(der).to_vec()),
        rfc5912::SHA_512_WITH_RSA_ENCRYPTION | rfc5912::ECDSA_WITH_SHA_512 => Some(Sha512::digest(der).to_vec()),
        _ => None,
    }
}

/// Returns the encoded SubjectPublicKeyInfo.
pub(super) fn public_key(der: &[u8]) -> Option<Vec<u8>> {
    let certificate = Certificate::from_der(der).ok()?;
    certificate.tbs_certificate().subject_public_key_info().to_der().ok()
}

/// A certificate of version 1. It has no extensions, so it names its host only in the common name.
pub(super) struct Version1(Certificate);

impl Version1 {
    /// Returns `None` for any other version.
    pub(super) fn parse(der: &[u8]) -> Option<Version1> {
        let certificate = Certificate::from_der(der).ok()?;
        let signed = certificate.tbs_certificate();
        let is_version_1 = signed.version() == Version::V1 && signed.extensions().is_none();
        let names_one_algorithm = signed.signature() == certificate.signature_algorithm();
        (is_version_1 && names_one_algorithm).then_some(Version1(certificate))
    }

    /// Whether the certificate's key has signed the message with one of these algorithms.
    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8], algorithms: &Algorithms) -> bool {
        let key = self.0.tbs_certificate().subject_public_key_info();
        algorithms.iter().any(|algorithm| verifies(*algorithm, key, message, signature))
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

        let validity = self.0.tbs_certificate().validity();
        let now = Duration::from_secs(now.as_secs());
        if now < validity.not_before.to_unix_duration() {
            Err(CertificateError::NotValidYet)
        } else if now > validity.not_after.to_unix_duration() {
            Err(CertificateError::Expired)
        } else {
            Ok(())
        }
    }

    fn is_issued_by(&self, root: &TrustAnchor<'_>, algorithms: &Algorithms) -> bool {
        let signed = self.0.tbs_certificate();
        // Nothing here checks name constraints, so a root that has them can't vouch for this certificate.
        if root.name_constraints.is_some() || !has_contents(signed.issuer(), &root.subject) {
            return false;
        }

        let root_key = AnyRef::new(Tag::Sequence, &root.subject_public_key_info).and_then(AnyRef::decode_as);
        let Ok(root_key) = root_key else { return false };
        let Ok(message) = signed.to_der() else { return false };
        let Some(signature) = self.0.signature().as_bytes() else { return false };
        algorithms.iter().any(|algorithm| {
            has_contents(signed.signature(), &algorithm.signature_alg_id())
                && verifies(*algorithm, &root_key, &message, signature)
        })
    }

    /// Compares the host with the first common name. As in libpq, `*.` stands for one label.
    pub(super) fn check_name(&self, host: &ServerName<'_>) -> Result<(), CertificateError> {
        let subject = self.0.tbs_certificate().subject();
        // `Name::common_name` would refuse some types of string that libpq accepts, such as IA5String.
        let common_name = subject.iter().find(|attribute| attribute.oid == rfc4519::COMMON_NAME);
        let name = common_name.ok_or(CertificateError::NotValidForName)?.value.value();
        let text = host.to_str();
        let (name, text) = match (name.strip_prefix(b"*."), text.split_once('.')) {
            (Some(domain), Some((_, own))) if matches!(host, ServerName::DnsName(_)) => (domain, own),
            _ => (name, &*text),
        };
        if name.eq_ignore_ascii_case(text.as_bytes()) { Ok(()) } else { Err(CertificateError::NotValidForName) }
    }
}

fn verifies(
    algorithm: &dyn SignatureVerificationAlgorithm,
    key: &SubjectPublicKeyInfoOwned,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some(key_bytes) = key.subject_public_key.as_bytes() else { return false };
    has_contents(&key.algorithm, &algorithm.public_key_alg_id())
        && algorithm.verify_signature(key_bytes, message, signature).is_ok()
}

/// Compares an element with bytes from rustls, which keeps names and algorithms in DER without their tag and length.
fn has_contents(element: &(impl Tagged + EncodeValue), contents: &[u8]) -> bool {
    Any::encode_from(element).is_ok_and(|encoded| encoded.value() == contents)
}
