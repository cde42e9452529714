//! Mutual TLS 1.3 with the members' identities as raw public keys (RFC 7250), without resumption.
//!
//! An identity otherwise signs exactly 32 bytes, and TLS signs 130 or 146, so neither kind of
//! signature can serve as the other.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorate_core::Zeroizing;
use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_core::roster::Member;
use quorate_io::tcp::connect_any;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName,
    ServerConfig, SignatureScheme,
};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// The ALPN name, which has the version of the messages.
const PROTOCOL: &[u8] = b"quorate-committee/3";
// The DER before the 32 bytes of an Ed25519 key (RFC 8410).
const SPKI_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

pub(crate) type Stream = TlsStream<TcpStream>;

/// A host's identity as a TLS key. The members are an argument, because they can change.
pub(crate) struct TlsIdentity {
    key: Arc<CertifiedKey>,
    provider: Arc<CryptoProvider>,
}

impl TlsIdentity {
    pub(crate) fn new(identity: &IdentityKey) -> Result<Self, rustls::Error> {
        let pkcs8 =
            Zeroizing::new([PKCS8_PREFIX, identity.dangerous_to_seed().as_slice()].concat());
        let signer = aws_lc_rs::sign::any_eddsa_type(&pkcs8.as_slice().into())?;
        Ok(Self {
            key: Arc::new(CertifiedKey::new(vec![spki(&identity.public()).into()], signer)),
            provider: Arc::new(aws_lc_rs::default_provider()),
        })
    }

    /// Accepts one of `members`. Another protocol is [`io::ErrorKind::Unsupported`].
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        members: &[Member],
    ) -> io::Result<(Member, Stream)> {
        let accepted = self.pin(members);
        let resolver = AlwaysResolvesServerRawPublicKeys::new(Arc::clone(&self.key));
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(io::Error::other)?
            .with_client_cert_verifier(accepted.clone())
            .with_cert_resolver(Arc::new(resolver));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;

        socket.set_nodelay(true)?;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let stream = acceptor.accept(socket).await.map_err(explain_handshake_error)?;
        let Some([key]) = stream.get_ref().1.peer_certificates() else {
            return Err(io::Error::other("the peer presented no single key"));
        };
        let member = accepted.member(key).map_err(io::Error::other)?;
        Ok((member, require_protocol(stream.into())?))
    }

    /// The settings that reach only `member`.
    pub(crate) fn client(&self, member: &Member) -> io::Result<ClientConfig> {
        let resolver = AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&self.key));
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(self.pin(&[*member]))
            .with_client_cert_resolver(Arc::new(resolver));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn pin(&self, members: &[Member]) -> Arc<PinnedKeys> {
        let keys = members.iter().map(|member| (spki(&member.identity), *member)).collect();
        Arc::new(PinnedKeys { keys, algorithms: self.provider.signature_verification_algorithms })
    }
}

pub(crate) async fn connect(config: ClientConfig, address: &str) -> io::Result<Stream> {
    let socket = connect_any(lookup_host(address).await?.collect()).await?;
    let name = ServerName::from(socket.peer_addr()?.ip());
    let connector = TlsConnector::from(Arc::new(config));
    let stream = connector.connect(name, socket).await.map_err(explain_handshake_error)?;
    require_protocol(stream.into())
}

/// rustls refuses another protocol, but accepts a peer that names none.
fn require_protocol(stream: Stream) -> io::Result<Stream> {
    match stream.get_ref().1.alpn_protocol() {
        Some(PROTOCOL) => Ok(stream),
        _ => Err(unsupported_protocol()),
    }
}

fn explain_handshake_error(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(
            rustls::Error::NoApplicationProtocol
            | rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol),
        ) => unsupported_protocol(),
        _ => error,
    }
}

fn unsupported_protocol() -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        "the peer speaks another protocol; if it is a member older than 0.2.0, upgrade the committee through 0.2.0, or with all members stopped",
    )
}

fn spki(identity: &IdentityPublic) -> Vec<u8> {
    [SPKI_PREFIX, identity.as_bytes()].concat()
}

/// Accepts exactly the listed members' keys.
#[derive(Debug)]
struct PinnedKeys {
    keys: BTreeMap<Vec<u8>, Member>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PinnedKeys {
    fn member(&self, key: &[u8]) -> Result<Member, rustls::Error> {
        Ok(*self.keys.get(key).ok_or(CertificateError::ApplicationVerificationFailure)?)
    }
}

/// The methods that both verifier traits have.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            Err(rustls::PeerIncompatible::Tls12NotOffered.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            let key = key.as_ref().into();
            verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for PinnedKeys {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.member(key).map(|_| ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for PinnedKeys {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.member(key).map(|_| ClientCertVerified::assertion())
    }

    signature_methods!();
}
