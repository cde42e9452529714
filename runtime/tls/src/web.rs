//! TLS for browsers and HTTP clients: a server certificate from any CA, and optional client
//! certificates from the cluster's CA.
//!
//! The [acceptor](super::acceptor) verifies client certificates, so that both ports use the same
//! revocation list.
use std::{io, sync::Arc};

use arc_swap::ArcSwap;
use rustls::{
    DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig, SignatureScheme,
    client::{danger::HandshakeSignatureValid, verify_server_name},
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::{
        NoClientAuth, NoServerSessionStorage, ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    version::TLS13,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use super::{
    acceptor::Monitor,
    config::{ConfigError, Contents, FileKind, Files, HostClock, certificates, now},
    event::HandshakeRefusal,
    identity::Leaf,
};

/// The TLS side of an HTTP listener.
#[derive(Debug)]
pub struct WebAcceptor {
    files: Files,
    members: Option<Monitor>,
    /// The configuration, with the digests of its files.
    live: ArcSwap<(Arc<ServerConfig>, Digests)>,
}

type Digests = [[u8; 32]; 2];

fn digests(contents: &Contents) -> Digests {
    [contents.trust_digest(), contents.credential_digest()]
}

impl WebAcceptor {
    /// Loads the files. Client certificates are requested only if `members` is given to verify
    /// them. This blocks.
    ///
    /// # Errors
    /// The files are unreadable or invalid.
    pub fn load(files: Files, members: Option<Monitor>) -> Result<Self, ConfigError> {
        let contents = Contents::read(&files)?;
        let config = server_config(&contents, members.as_ref())?;
        let live = ArcSwap::from_pointee((config, digests(&contents)));
        Ok(Self { files, members, live })
    }

    /// Reloads the files and returns whether they changed. This blocks.
    ///
    /// # Errors
    /// The files are unreadable or invalid. The previous ones stay in use.
    pub fn reload(&self) -> Result<bool, ConfigError> {
        let contents = Contents::read(&self.files)?;
        let found = digests(&contents);
        let has_changed = found != self.live.load().1;
        if has_changed {
            let config = server_config(&contents, self.members.as_ref())?;
            self.live.store(Arc::new((config, found)));
        }
        Ok(has_changed)
    }

    /// Performs the TLS handshake. The caller must apply a timeout.
    ///
    /// # Errors
    /// The handshake failed, for example because the client certificate was rejected.
    pub async fn accept(
        &self,
        tcp: TcpStream,
    ) -> io::Result<(TlsStream<TcpStream>, Option<Presented>)> {
        let config = Arc::clone(&self.live.load().0);
        let tls = TlsAcceptor::from(config).accept(tcp).await?;
        let chain = tls.get_ref().1.peer_certificates();
        let (Some((first, rest)), Some(members)) =
            (chain.and_then(<[_]>::split_first), &self.members)
        else {
            return Ok((tls, None));
        };
        let presented = Presented {
            leaf: Leaf::read(first, members.cluster()).map_err(io::Error::other)?,
            first: first.clone(),
            rest: rest.to_vec(),
            members: members.clone(),
            admitted_at: now().as_secs(),
        };
        Ok((tls, Some(presented)))
    }
}

/// The client certificate of a connection.
#[derive(Debug)]
pub struct Presented {
    leaf: Leaf,
    first: CertificateDer<'static>,
    rest: Vec<CertificateDer<'static>>,
    members: Monitor,
    /// The time of the last successful verification, in Unix seconds.
    admitted_at: u64,
}

impl Presented {
    /// Returns the parsed certificate if it is still valid. It is reverified at most once per
    /// second.
    ///
    /// # Errors
    /// It has been revoked, or it or the revocation list has expired.
    pub fn admitted(&mut self) -> Result<&Leaf, HandshakeRefusal> {
        let now = now();
        if now.as_secs() != self.admitted_at {
            let verified = self.members.verifier().verify_client_cert(&self.first, &self.rest, now);
            verified.map_err(|error| HandshakeRefusal::of_tls(&error))?;
            self.admitted_at = now.as_secs();
        }
        Ok(&self.leaf)
    }

    /// Returns the common name in the certificate, or `None` if it is unreadable.
    #[must_use]
    pub fn holder(&self) -> Option<String> {
        super::identity::common_name(&self.first)
    }
}

/// Checks that the certificate is currently valid for `host`. The listener does not check this,
/// because an expired web certificate must not stop the coordinator from starting. This blocks.
///
/// # Errors
/// `CertificateNotValidNow`, `Refused` for a name mismatch, or an error in the files.
pub fn check_certificate(files: &Files, host: &str, now: UnixTime) -> Result<(), ConfigError> {
    const MALFORMED: ConfigError = ConfigError::Malformed(FileKind::Certificate);
    let chain = certificates(FileKind::Certificate, &Contents::read(files)?.cert)?;
    let first = chain.first().ok_or(MALFORMED)?;
    let (_, parsed) = X509Certificate::from_der(first).map_err(|_| MALFORMED)?;
    let ends = [parsed.validity().not_before, parsed.validity().not_after];
    let [not_before, not_after] = ends.map(|end| u64::try_from(end.timestamp()).unwrap_or(0));
    if !(not_before..=not_after).contains(&now.as_secs()) {
        let serial = parsed.raw_serial_as_string();
        return Err(ConfigError::CertificateNotValidNow { serial, not_before, not_after });
    }
    let parsed = ParsedCertificate::try_from(first).map_err(|_| MALFORMED)?;
    let name = ServerName::try_from(host.trim_matches(['[', ']']));
    if name.is_ok_and(|name| verify_server_name(&parsed, &name).is_ok()) {
        return Ok(());
    }
    Err(ConfigError::Refused(format!("the certificate is not valid for {host}")))
}

fn server_config(
    contents: &Contents,
    members: Option<&Monitor>,
) -> Result<Arc<ServerConfig>, ConfigError> {
    let refused = |error: rustls::Error| match error {
        rustls::Error::InconsistentKeys(_) => ConfigError::KeyMismatch,
        other => ConfigError::Refused(other.to_string()),
    };

    let verifier: Arc<dyn ClientCertVerifier> = match members {
        None => Arc::new(NoClientAuth),
        Some(members) => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(certificates(FileKind::Ca, &contents.ca)?);
            Arc::new(OptionalClientVerifier {
                members: members.clone(),
                authorities: roots.subjects(),
            })
        }
    };

    let chain = certificates(FileKind::Certificate, &contents.cert)?;
    let key = PrivateKeyDer::from_pem_slice(&contents.key)
        .map_err(|_| ConfigError::Malformed(FileKind::Key))?;

    // The default provider includes the NIST curves, which some clients require.
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&TLS13])
        .map_err(refused)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(refused)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    config.time_provider = Arc::new(HostClock);
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(Arc::new(config))
}

/// Verifies optional client certificates with the acceptor's current verifier.
#[derive(Debug)]
struct OptionalClientVerifier {
    members: Monitor,
    /// CA name hints. Without them, a browser would offer unrelated certificates.
    authorities: Vec<DistinguishedName>,
}

impl ClientCertVerifier for OptionalClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.members.verifier().verify_client_cert(leaf, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.members.verifier().verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.members.verifier().verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.members.verifier().supported_verify_schemes()
    }
}
