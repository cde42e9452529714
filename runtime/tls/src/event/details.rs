//! The details in a TLS channel's events: which files were reloaded, and why a handshake failed.

use crate::{
    config::identity_error,
    identity::{IdentityError, SpkiPin},
};

/// The two parts of a configuration that are replaced independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSection {
    /// Own certificate and key.
    Credential,
    /// The authority's certificates and revocation lists.
    Trust,
}

/// The reason that a handshake failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandshakeRefusal {
    /// The peer's certificate was rejected. The text comes from rustls.
    Certificate(String),
    /// The handshake timed out.
    Deadline,
    /// Too many handshakes were pending, and this address had the most.
    Evicted,
    /// The certificate is valid, but its cluster, role or key is not accepted here.
    Identity(IdentityError),
    /// The connection broke or was closed by the peer.
    Io(std::io::ErrorKind),
    /// The peer did not ask for HTTP/2.
    NoHttp2,
    /// The peer did not send a valid TLS 1.3 handshake. The text comes from rustls.
    Tls(String),
    /// This key has reached its connection limit.
    TooManyOfIdentity(SpkiPin),
    /// The total connection limit is reached.
    TooManyInTotal,
}

impl HandshakeRefusal {
    pub(crate) fn of_io(error: &std::io::Error) -> Self {
        let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>())
        else {
            return Self::Io(error.kind());
        };
        Self::of_tls(tls)
    }

    pub(crate) fn of_tls(error: &rustls::Error) -> Self {
        match (identity_error(error), error) {
            (Some(identity), _) => Self::Identity(identity.clone()),
            (
                None,
                rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented,
            ) => Self::Certificate(error.to_string()),
            (None, rustls::Error::NoApplicationProtocol) => Self::NoHttp2,
            (None, _) => Self::Tls(error.to_string()),
        }
    }
}
