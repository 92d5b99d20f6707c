//! TLS with libpq's meaning of `sslmode` and `sslrootcert`, and the adapter between rustls and tokio-postgres.
//!
//! A URL that works with `psql` should work here. But rustls always checks both the chain and the name, which libpq does only for
//! `verify-full`, and it rejects self-signed authorities and version 1 certificates as a server's own. So this module has its own verifier,
//! which makes the checks that the mode asks for.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use zeroize::Zeroizing;

use super::certificate::{self, Version1};
use super::connect::Traffic;
use super::settings::{Roots, Settings, SslMode};
use crate::error::StoreError;
use crate::runtime::store::invalid;
use crate::text_file;

/// A bundle of all public authorities has about a quarter of a MiB.
const PEM_MIB_MAX: u64 = 16;

/// Reads the certificates that the settings name. Each login calls this, so that it uses the files as they are then.
pub(super) fn configure(settings: &Settings) -> Result<ClientConfig, StoreError> {
    let provider = provider()?;
    let trusted = match &settings.roots {
        Roots::None => Vec::new(),
        Roots::System => rustls_native_certs::load_native_certs().certs,
        Roots::File(file) => read_certificates(file, "sslrootcert")?,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    if roots.is_empty() && settings.roots != Roots::None {
        return Err(invalid(
            "sslrootcert has no valid certificate: name a PEM file, or for system install ca-certificates",
        ));
    }

    let verifier = Verifier {
        roots: (settings.roots != Roots::None).then_some(roots),
        trusted,
        checks_name: settings.ssl_mode == SslMode::VerifyFull,
        algorithms: provider.signature_verification_algorithms,
    };

    let versions = [(2, &TLS12), (3, &TLS13)].into_iter().filter(|(minor, _)| settings.tls_versions.contains(minor));
    let versions = Vec::from_iter(versions.map(|(_, version)| version));
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions);
    let builder = builder.map_err(|error| StoreError::Tls(error.to_string().into()))?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &settings.identity {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => builder.with_client_cert_resolver(Arc::new(read_identity(chain, key, &provider)?)),
    };
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

#[cfg(feature = "postgres")]
#[allow(deprecated, reason = "the alternative with post-quantum key exchange, aws-lc, takes far longer to build")]
fn provider() -> Result<Arc<CryptoProvider>, StoreError> {
    Ok(Arc::new(crypto::ring::default_provider()))
}

/// Doesn't let rustls choose by its features. That can panic, and it installs the choice, so the program's own `install_default` would fail.
#[cfg(not(feature = "postgres"))]
fn provider() -> Result<Arc<CryptoProvider>, StoreError> {
    const MISSING: &str = "the feature `postgres-no-provider` needs a provider of rustls: call \
        `rustls::crypto::aws_lc_rs::default_provider().install_default()` first, or use the feature `postgres`";
    CryptoProvider::get_default().cloned().ok_or_else(|| invalid(MISSING))
}

/// Compares the keys itself, because rustls would reject a certificate of version 1 when it does.
fn read_identity(chain: &Path, key: &Path, provider: &CryptoProvider) -> Result<SingleCertAndKey, StoreError> {
    let key = PrivateKeyDer::from_pem_slice(&read_pem(key, "sslkey")?)
        .map_err(|_| invalid("sslkey must be a PEM file with an unencrypted key"))?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|error| invalid(format!("sslkey cannot be used ({error})")))?;
    let chain = read_certificates(chain, "sslcert")?;
    let certified = chain.first().and_then(|own| certificate::public_key(own));
    if certified.is_none_or(|certified| key.public_key().is_some_and(|own| *own != *certified)) {
        return Err(invalid("sslcert must begin with the certificate of the key in sslkey"));
    }
    Ok(CertifiedKey::new(chain, key).into())
}

fn read_certificates(file: &Path, parameter: &str) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let pem = read_pem(file, parameter)?;
    let certificates: Result<_, _> = CertificateDer::pem_slice_iter(&pem).collect();
    certificates.map_err(|_| invalid(format!("{parameter} must be a file with certificates in PEM format")))
}

/// Returns bytes and not text, because the remarks between the sections of a PEM file may be in any encoding.
fn read_pem(file: &Path, parameter: &str) -> Result<Zeroizing<Vec<u8>>, StoreError> {
    let pem = text_file::read_bytes(file, PEM_MIB_MAX).and_then(|bytes| text_file::to_utf8(&bytes));
    pem.map_err(|error| invalid(format!("the file in {parameter} {error}")))
}

#[derive(Debug)]
struct Verifier {
    /// Without roots, any certificate is accepted.
    roots: Option<RootCertStore>,
    /// The certificates of the roots. A server may present one of them itself.
    trusted: Vec<CertificateDer<'static>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // A self-signed certificate is usually marked as an authority, which rustls does not accept from a server.
        let roots = if self.trusted.contains(own) { None } else { self.roots.as_ref() };
        if let Some(own) = Version1::parse(own) {
            if let Some(roots) = roots {
                own.check_issuer(&roots.roots, self.algorithms.all, now)?;
            }
            if self.checks_name {
                own.check_name(name)?;
            }
            return Ok(ServerCertVerified::assertion());
        }
        if let Some(roots) = roots {
            let own = ParsedCertificate::try_from(own)?;
            verify_server_cert_signed_by_trust_anchor(&own, roots, intermediates, now, self.algorithms.all)?;
        }
        if self.checks_name {
            verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let Some(own) = Version1::parse(own) else {
            return crypto::verify_tls12_signature(message, own, signature, &self.algorithms);
        };
        let mut schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
        if schemes.any(|(_, algorithms)| own.has_signed(message, signature.signature(), algorithms)) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    /// Takes the key out itself, because rustls cannot parse the version 1 certificates that `openssl x509 -req` makes.
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if ParsedCertificate::try_from(own).is_ok() {
            return crypto::verify_tls13_signature(message, own, signature, &self.algorithms);
        }
        let key = certificate::public_key(own).ok_or(CertificateError::BadEncoding)?;
        crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The TLS handshake with one host.
pub(super) struct Handshake {
    pub(super) config: Arc<ClientConfig>,
    pub(super) host: String,
    pub(super) traffic: Arc<Traffic>,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnect<S> for Handshake {
    type Stream = Encrypted<S>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Encrypted<S>>> + Send>>;

    fn connect(self, socket: S) -> Self::Future {
        Box::pin(async move {
            let unnamed = |_| io::Error::other(rustls::Error::General("the host's name is not valid in TLS".into()));
            let name = ServerName::try_from(self.host).map_err(unnamed)?;
            self.traffic.note_encryption();
            let stream = tokio_rustls::TlsConnector::from(self.config).connect(name, socket).await?;
            Ok(Encrypted { stream, traffic: self.traffic })
        })
    }
}

pub(super) struct Encrypted<S> {
    stream: tokio_rustls::client::TlsStream<S>,
    traffic: Arc<Traffic>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream for Encrypted<S> {
    fn channel_binding(&self) -> ChannelBinding {
        let (_, session) = self.stream.get_ref();
        let own = session.peer_certificates().and_then(<[_]>::first);
        let hash = own.and_then(|own| certificate::end_point_hash(own));
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Encrypted<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let poll = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.traffic.note_decrypted(&buf.filled()[before..]);
        poll
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Encrypted<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
