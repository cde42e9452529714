//! The end-to-end encrypted session between two nodes: TLS 1.3 inside the frames that the
//! coordinator relays.
//!
//! Each side presents a self-signed certificate for its identity key, and accepts only the peer's
//! key from the *roster*, the agreed list of nodes. CAs, names and dates play no part. [`Tunnel`]
//! does no I/O and reads no clock: [`Tunnel::feed`] takes the peer's bytes, and every call returns
//! the bytes to send. The caller sets deadlines and, after an error, starts a new tunnel with a new
//! connection id.
//!
//! # Security
//! The relay sees sizes, order and timing. If it changes, drops, repeats or reorders data, the
//! session ends with a typed error before any byte of the affected record is delivered. Messages
//! are wiped on drop; buffers inside rustls are outside our control.
mod framing;
mod pinned;
#[cfg(test)]
mod tests;

use std::{
    collections::VecDeque,
    fmt,
    io::{BufRead as _, IoSlice, Write as _},
    sync::Arc,
};

use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ED25519};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection,
    client::Resumption,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName},
    server::NoServerSessionStorage,
    version::TLS13,
};
use thiserror::Error;
use zeroize::{Zeroize as _, Zeroizing};

pub use self::framing::discard;
use self::framing::{PREFIX, PartialMessage};
use self::pinned::{FixedCertificate, PinnedVerifier};
use super::{config::provider, key};

/// The ALPN protocol of the session. It is never offered or accepted outside a tunnel.
pub const ALPN: &[u8] = b"quorate-peer/1";

/// The longest message, in bytes.
pub const MAX_MESSAGE: usize = 1 << 20;

/// The maximum input per call, which is one frame's payload. Longer output is split across frames.
pub const MAX_CHUNK: usize = 256 << 10;

/// The maximum number of bytes queued while the handshake runs.
pub const MAX_WAITING: usize = 4 << 20;

/// An error that ended a tunnel or failed one call.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum TunnelError {
    /// The session was closed by this side or ended by an earlier error.
    #[error("the tunnel has ended; start another")]
    Ended,
    /// The peer's key is not the one in the roster.
    #[error(
        "the peer's key is not the one in the roster; the relay may be connecting the wrong nodes"
    )]
    WrongPeer,
    /// The peer did not agree to the protocol of this tunnel.
    #[error("the peer does not speak quorate-peer/1; check the versions of both nodes")]
    WrongProtocol,
    /// The own identity key cannot be used.
    #[error("own identity key cannot be used: {0}")]
    Identity(String),
    /// A message or chunk is too long. This ends the session only if the peer sent it.
    #[error("{what} of {size} bytes; at most {most} are allowed")]
    TooLarge {
        /// The kind of item.
        what: &'static str,
        /// Its size in bytes.
        size: usize,
        /// The limit.
        most: usize,
    },
    /// TLS failed, because data was changed, dropped, repeated, reordered or not TLS 1.3. The text
    /// comes from rustls.
    #[error("nested tls failed: {0}")]
    Tls(String),
    /// The session ended inside a message.
    #[error("the session ended inside a message")]
    Truncated,
}

impl TunnelError {
    fn of(error: &rustls::Error) -> Self {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure) => {
                Self::WrongPeer
            }
            rustls::Error::NoApplicationProtocol => Self::WrongProtocol,
            _ => Self::Tls(error.to_string()),
        }
    }
}

/// A node's identity key, ready for tunnels: a self-signed certificate and a signing key that
/// rustls holds.
#[derive(Clone)]
pub struct TunnelIdentity {
    key: Arc<rustls::sign::CertifiedKey>,
    public: [u8; 32],
}

impl fmt::Debug for TunnelIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TunnelIdentity").finish_non_exhaustive()
    }
}

impl TunnelIdentity {
    /// Creates an identity from the 32-byte seed of an Ed25519 key.
    ///
    /// # Errors
    /// [`TunnelError::Identity`] if the certificate cannot be made.
    pub fn from_seed(seed: &Zeroizing<[u8; 32]>) -> Result<Self, TunnelError> {
        Self::from_pkcs8(&key::pkcs8(seed)[..])
    }

    /// Creates an identity from an Ed25519 private key in PKCS#8 DER.
    ///
    /// # Errors
    /// [`TunnelError::Identity`] if the key is invalid.
    pub fn from_pkcs8(der: &[u8]) -> Result<Self, TunnelError> {
        let bad = |error: String| TunnelError::Identity(error);
        let der = PrivatePkcs8KeyDer::from(der);
        let mut pair = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519)
            .map_err(|e| bad(e.to_string()))?;

        // Errors are returned only after the key pair has been wiped.
        let cert = self_signed(&pair);
        let public = pair.public_key_raw().try_into().map_err(|_| bad("not ed25519".to_owned()));
        pair.zeroize();

        let key = provider()
            .key_provider
            .load_private_key(PrivateKeyDer::Pkcs8(der.clone_key()))
            .map_err(|e| bad(e.to_string()))?;
        let cert = cert.map_err(|e| bad(e.to_string()))?;
        Ok(Self {
            key: Arc::new(rustls::sign::CertifiedKey::new(vec![cert], key)),
            public: public?,
        })
    }

    /// The public key that peers pin: 32 bytes, Ed25519.
    #[must_use]
    pub const fn public(&self) -> &[u8; 32] {
        &self.public
    }
}

fn self_signed(pair: &KeyPair) -> Result<CertificateDer<'static>, rcgen::Error> {
    // Only the key is checked. All other fields are constant.
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "quorate node");
    params.self_signed(pair).map(|cert| cert.der().clone())
}

/// The output of [`Tunnel::feed`].
#[derive(Default)]
pub struct Fed {
    /// Whole messages of the peer, in order.
    pub messages: Vec<Zeroizing<Vec<u8>>>,
    /// Bytes for the peer; empty if there are none.
    pub send: Vec<u8>,
    /// The peer closed the session cleanly. No more data follows.
    pub closed: bool,
}

impl fmt::Debug for Fed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fed")
            .field("messages", &self.messages.len())
            .field("send", &self.send.len())
            .field("closed", &self.closed)
            .finish()
    }
}

/// A tunnel error, with the TLS alert to send to the peer, if any.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{error}")]
pub struct Failed {
    /// The error.
    #[source]
    pub error: TunnelError,
    /// Bytes that may still be passed to the peer.
    pub send: Vec<u8>,
}

enum State {
    Handshaking { waiting: VecDeque<Zeroizing<Vec<u8>>>, bytes: usize },
    Open,
    Ended,
}

/// One session with one peer, from one side.
pub struct Tunnel {
    tls: Connection,
    state: State,
    partial: PartialMessage,
}

impl fmt::Debug for Tunnel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tunnel")
            .field("established", &self.is_established())
            .finish_non_exhaustive()
    }
}

impl Tunnel {
    /// Opens a session as the dialling side. The bytes are the first flight for the peer.
    ///
    /// # Errors
    /// [`TunnelError::Tls`] if rustls refuses to start.
    pub fn dial(own: &TunnelIdentity, peer: &[u8; 32]) -> Result<(Self, Vec<u8>), TunnelError> {
        let config = client_config(own, peer).map_err(|e| TunnelError::of(&e))?;
        // rustls requires a server name. It is neither sent nor checked.
        let name = ServerName::try_from("peer").map_err(|e| TunnelError::Tls(e.to_string()))?;
        let tls = ClientConnection::new(config, name).map_err(|e| TunnelError::of(&e))?;
        let mut tunnel = Self::new(tls.into());
        let first = tunnel.drain()?;
        Ok((tunnel, first))
    }

    /// Waits for a session as the accepting side.
    ///
    /// # Errors
    /// [`TunnelError::Tls`] if rustls refuses to start.
    pub fn accept(own: &TunnelIdentity, peer: &[u8; 32]) -> Result<Self, TunnelError> {
        let config = server_config(own, peer).map_err(|e| TunnelError::of(&e))?;
        let tls = ServerConnection::new(config).map_err(|e| TunnelError::of(&e))?;
        Ok(Self::new(tls.into()))
    }

    fn new(mut tls: Connection) -> Self {
        // Each call drains everything it wrote, so rustls needs no buffer limit. A limit would
        // cause a short write in the middle of a message.
        tls.set_buffer_limit(None);
        Self {
            tls,
            state: State::Handshaking { waiting: VecDeque::new(), bytes: 0 },
            partial: PartialMessage::default(),
        }
    }

    /// Returns whether both sides are authenticated.
    #[must_use]
    pub const fn is_established(&self) -> bool {
        matches!(self.state, State::Open)
    }

    /// Returns whether the session has ended, cleanly or not.
    #[must_use]
    pub const fn is_ended(&self) -> bool {
        matches!(self.state, State::Ended)
    }

    /// Processes the next bytes from the peer.
    ///
    /// # Errors
    /// [`Failed`], which ends the session unless the caller passed more than [`MAX_CHUNK`] bytes.
    /// No message from the same call is delivered.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<Fed, Failed> {
        let silent = |error| Failed { error, send: Vec::new() };
        if self.is_ended() {
            return Err(silent(TunnelError::Ended));
        }
        if bytes.len() > MAX_CHUNK {
            let error = TunnelError::TooLarge { what: "chunk", size: bytes.len(), most: MAX_CHUNK };
            return Err(silent(error));
        }

        self.process_records(bytes).map_err(|error| {
            self.state = State::Ended;
            self.partial = PartialMessage::default();
            Failed { error, send: self.drain().unwrap_or_default() }
        })
    }

    /// Passes the peer's bytes through TLS, and collects the messages and the bytes to send back.
    fn process_records(&mut self, mut bytes: &[u8]) -> Result<Fed, TunnelError> {
        let mut fed = Fed::default();
        while !bytes.is_empty() && !fed.closed {
            let taken =
                self.tls.read_tls(&mut bytes).map_err(|e| TunnelError::Tls(e.to_string()))?;
            let state = self.tls.process_new_packets().map_err(|e| TunnelError::of(&e))?;
            if self.tls.is_handshaking() && state.plaintext_bytes_to_read() > 0 {
                return Err(TunnelError::Tls("data before the end of the handshake".to_owned()));
            }
            self.read(state.plaintext_bytes_to_read(), &mut fed.messages)?;
            fed.closed = state.peer_has_closed();
            if taken == 0 && !fed.closed {
                return Err(TunnelError::Tls("no progress".to_owned()));
            }
        }

        if !self.tls.is_handshaking() {
            self.establish()?;
        }
        if fed.closed {
            self.state = State::Ended;
            if !self.partial.is_empty() {
                return Err(TunnelError::Truncated);
            }
            self.tls.send_close_notify();
        }

        fed.send = self.drain()?;
        Ok(fed)
    }

    /// Moves `count` bytes of plaintext out of rustls and cuts them into messages.
    fn read(
        &mut self,
        mut count: usize,
        messages: &mut Vec<Zeroizing<Vec<u8>>>,
    ) -> Result<(), TunnelError> {
        let mut reader = self.tls.reader();
        while count > 0 {
            let plain = reader.fill_buf();
            let plain = plain.map_err(|e| TunnelError::Tls(e.to_string()))?;
            let taken = plain.len();
            if taken == 0 {
                return Err(TunnelError::Truncated);
            }
            self.partial.take(plain, messages)?;
            reader.consume(taken);
            count = count.saturating_sub(taken);
        }
        Ok(())
    }

    /// Checks the ALPN protocol after the handshake and sends the queued messages.
    fn establish(&mut self) -> Result<(), TunnelError> {
        let State::Handshaking { waiting, .. } = &mut self.state else {
            return Ok(());
        };
        let waiting = std::mem::take(waiting);
        if self.tls.alpn_protocol() != Some(ALPN) {
            return Err(TunnelError::WrongProtocol);
        }

        self.state = State::Open;
        waiting.iter().try_for_each(|message| self.write(message))
    }

    /// Encrypts a message and returns the bytes to send. During the handshake it queues the
    /// message, up to [`MAX_WAITING`] bytes in total, and returns no bytes.
    ///
    /// # Errors
    /// [`TunnelError::TooLarge`], which leaves the session usable, or [`TunnelError::Ended`].
    pub fn send(&mut self, message: &[u8]) -> Result<Vec<u8>, TunnelError> {
        if message.len() > MAX_MESSAGE {
            return Err(TunnelError::TooLarge {
                what: "message",
                size: message.len(),
                most: MAX_MESSAGE,
            });
        }

        match &mut self.state {
            State::Ended => Err(TunnelError::Ended),
            State::Open => {
                self.write(message)?;
                self.drain()
            }
            State::Handshaking { waiting, bytes } => {
                let size = bytes.saturating_add(message.len()).saturating_add(PREFIX);
                if size > MAX_WAITING {
                    return Err(TunnelError::TooLarge {
                        what: "waiting messages",
                        size,
                        most: MAX_WAITING,
                    });
                }
                *bytes = size;
                waiting.push_back(Zeroizing::new(message.to_vec()));
                Ok(Vec::new())
            }
        }
    }

    fn write(&mut self, message: &[u8]) -> Result<(), TunnelError> {
        let too_large =
            TunnelError::TooLarge { what: "message", size: message.len(), most: MAX_MESSAGE };
        let length = u32::try_from(message.len()).map_err(|_| too_large)?;
        // Both parts are written at once, so that a short message is one TLS record.
        let prefix = length.to_be_bytes();
        let framed = [IoSlice::new(&prefix), IoSlice::new(message)];
        match self.tls.writer().write_vectored(&framed) {
            Ok(written) if written == PREFIX.saturating_add(message.len()) => Ok(()),
            Ok(_) => Err(TunnelError::Tls("a short write".to_owned())),
            Err(e) => Err(TunnelError::Tls(e.to_string())),
        }
    }

    /// Closes the session cleanly and returns the close notification to send.
    #[must_use]
    pub fn close(&mut self) -> Vec<u8> {
        if self.is_ended() {
            return Vec::new();
        }
        self.state = State::Ended;
        self.tls.send_close_notify();
        self.drain().unwrap_or_default()
    }

    /// Takes all bytes that rustls has ready for the peer.
    fn drain(&mut self) -> Result<Vec<u8>, TunnelError> {
        let mut out = Vec::new();
        while self.tls.wants_write() {
            let written =
                self.tls.write_tls(&mut out).map_err(|e| TunnelError::Tls(e.to_string()))?;
            if written == 0 {
                break;
            }
        }
        Ok(out)
    }
}

fn client_config(
    own: &TunnelIdentity,
    peer: &[u8; 32],
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedVerifier::new(peer)))
        .with_client_cert_resolver(Arc::new(FixedCertificate(own.key.clone())));
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    config.enable_sni = false;
    Ok(Arc::new(config))
}

fn server_config(
    own: &TunnelIdentity,
    peer: &[u8; 32],
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(PinnedVerifier::new(peer)))
        .with_cert_resolver(Arc::new(FixedCertificate(own.key.clone())));
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.max_early_data_size = 0;
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(Arc::new(config))
}
