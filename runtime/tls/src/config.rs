//! The TLS configuration of the outer channels: TLS 1.3, mutual authentication, no resumption.
//!
//! The files form two parts that are reloaded independently: [`Trust`] (roots and revocation lists)
//! and [`Credential`] (the local certificate and key). Both are fully validated before rustls sees
//! them, because rustls skips revocation checks if it gets no lists, and ignores their expiry by
//! default.
//!
//! An outer channel connects a node, a client or an operator to the coordinator. Each certificate
//! names a cluster and a role. Its *pin* is the SHA-256 hash of its public key.
mod files;
mod key;
mod time;
mod trust;
mod verifier;

use std::{fmt, sync::Arc};

use quorate_policy::id::ClusterId;
use rustls::{
    ClientConfig, ServerConfig,
    client::{Resumption, danger::ServerCertVerifier},
    crypto::{CryptoProvider, aws_lc_rs},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{NoServerSessionStorage, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};
use thiserror::Error;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

pub(super) use self::{files::certificates, time::HostClock};
pub use self::{
    files::{Contents, FileKind, Files, MAX_FILE},
    key::{KeyLoader, set_key_loader},
    time::now,
    trust::Trust,
    verifier::identity_error,
};
use super::identity::{IdentityError, Leaf, RoleKind, SpkiPin};

/// The ALPN protocol of the outer channel.
pub const ALPN: &[u8] = b"h2";

/// Returns the TLS crypto provider: aws-lc-rs, preferring the hybrid post-quantum key exchange over
/// X25519.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups = vec![aws_lc_rs::kx_group::X25519MLKEM768, aws_lc_rs::kx_group::X25519];
    Arc::new(provider)
}

/// An error in the TLS files.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ConfigError {
    /// A certificate of the CA file is outside its validity.
    #[error("authority certificate number {0} of the ca file is not valid now; remove or renew it")]
    CaNotValidNow(usize),
    /// The local certificate is outside its validity period.
    #[error(
        "own certificate {serial} is valid from {not_before} to {not_after} (unix seconds), which does not include now; renew it"
    )]
    CertificateNotValidNow {
        /// Its serial number, hexadecimal.
        serial: String,
        /// First second of validity.
        not_before: u64,
        /// Last second of validity.
        not_after: u64,
    },
    /// The local certificate does not chain to the CA, is revoked, or has the wrong key usage.
    #[error(
        "own certificate failed verification against the CA and revocation list ({0}); issue it again"
    )]
    CertificateRefused(String),
    /// A revocation list is past its next update.
    #[error("revocation list expired at {next_update} (unix seconds); publish a new one")]
    CrlExpired {
        /// The list's next-update time, in Unix seconds.
        next_update: u64,
    },
    /// A revocation list has an unknown issuer or an invalid signature.
    #[error(
        "revocation list is not signed by an authority of the ca file; sign it with the authority's key"
    )]
    CrlForeign,
    /// A certificate in the CA file has no revocation list, so nothing it issued could be accepted.
    #[error("authority certificate number {0} of the ca file has no revocation list; add one")]
    CrlMissing(usize),
    /// A revocation list that is not in force yet.
    #[error(
        "revocation list is dated {this_update} (unix seconds), in the future; check the clocks"
    )]
    CrlNotYetValid {
        /// The list's start time, in Unix seconds.
        this_update: u64,
    },
    /// The revocation list is older than the one in use, or conflicts with another list of the same
    /// authority and number.
    #[error(
        "revocation list is older than, or conflicts with, another list of the same authority; publish a list with a higher number"
    )]
    CrlRolledBack,
    /// The file has no PEM item of the expected type.
    #[error("{0} has no PEM item of the expected type; write it again")]
    Empty(FileKind),
    /// The certificate names the wrong role or cluster.
    #[error("own certificate: {0}")]
    Identity(#[from] IdentityError),
    /// The key file's permissions are too open. The group may only read it, and others may have no
    /// access.
    #[error("key file has mode {mode:03o}; set it to 600")]
    KeyExposed {
        /// The permission bits.
        mode: u32,
    },
    /// The private key does not match the certificate.
    #[error("own key does not match own certificate; install a matching pair")]
    KeyMismatch,
    /// The file's content cannot be read.
    #[error("{0} is malformed; write it again")]
    Malformed(FileKind),
    /// rustls refused a configuration that passed every check above.
    #[error("tls configuration refused: {0}")]
    Refused(String),
    /// The file is larger than [`MAX_FILE`].
    #[error("{0} is larger than 4 MiB")]
    TooLarge(FileKind),
    /// The file cannot be opened or read.
    #[error("{file} {path}: {kind}; check the path and its permissions")]
    Unreadable {
        /// The kind of file.
        file: FileKind,
        /// The path.
        path: String,
        /// The I/O error.
        kind: std::io::ErrorKind,
    },
}

/// The local certificate and key.
pub struct Credential {
    certified: Arc<CertifiedKey>,
    leaf: Leaf,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("leaf", &self.leaf).finish_non_exhaustive()
    }
}

impl Credential {
    /// Checks the certificate and key files against each other and against `now`.
    ///
    /// # Errors
    /// `CertificateNotValidNow`, `Identity`, `KeyMismatch`, `Refused` if the hardware that holds
    /// the key fails, and `Empty` or `Malformed` for either file.
    pub fn parse(
        cert_pem: &[u8],
        key_pem: &[u8],
        cluster: &ClusterId,
        now: UnixTime,
    ) -> Result<Self, ConfigError> {
        let chain = certificates(FileKind::Certificate, cert_pem)?;
        let first = chain.first().ok_or(ConfigError::Empty(FileKind::Certificate))?;
        let leaf = Leaf::read(first, cluster)?;
        if !leaf.is_valid_at(now) {
            return Err(ConfigError::CertificateNotValidNow {
                serial: leaf.serial.to_string(),
                not_before: leaf.not_before,
                not_after: leaf.not_after,
            });
        }

        let signer = key::load(key_pem, leaf.pin)?;
        let spki = signer.public_key().ok_or(ConfigError::Malformed(FileKind::Key))?;
        if SpkiPin::of_spki(&spki) != leaf.pin {
            return Err(ConfigError::KeyMismatch);
        }

        let certified = Arc::new(CertifiedKey::new(chain, signer));
        Ok(Self { certified, leaf })
    }

    /// Checks that the certificate has one of these roles.
    ///
    /// # Errors
    /// [`ConfigError::Identity`] with the role that was found.
    pub fn plays(&self, roles: &[RoleKind]) -> Result<(), ConfigError> {
        let found = self.leaf.role;
        if roles.contains(&found.kind()) {
            Ok(())
        } else {
            Err(IdentityError::Role { found }.into())
        }
    }

    fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.certified).into())
    }

    /// The parsed certificate.
    #[must_use]
    pub const fn leaf(&self) -> &Leaf {
        &self.leaf
    }

    /// Checks that a peer with the same files would accept this certificate.
    ///
    /// # Errors
    /// [`ConfigError::CertificateRefused`] with the reason.
    pub fn accepted_by(
        &self,
        trust: &Trust,
        cluster: &ClusterId,
        now: UnixTime,
    ) -> Result<(), ConfigError> {
        let refused = |e: rustls::Error| ConfigError::CertificateRefused(e.to_string());
        let (first, rest) =
            self.certified.cert.split_first().ok_or(ConfigError::Empty(FileKind::Certificate))?;
        match self.leaf.role.kind() {
            RoleKind::Coordinator => {
                let name =
                    own_server_name(first).ok_or(ConfigError::Malformed(FileKind::Certificate))?;
                trust
                    .web_pki()?
                    .verify_server_cert(first, rest, &name, &[], now)
                    .map_err(refused)?;
            }
            kind @ (RoleKind::Client | RoleKind::Node | RoleKind::Operator) => {
                trust
                    .client_verifier(cluster, &[kind])?
                    .verify_client_cert(first, rest, now)
                    .map_err(refused)?;
            }
        }
        Ok(())
    }
}

/// Parses the first certificate of a file without verifying it, to report its expiry.
///
/// # Errors
/// `Unreadable`, `Empty`, `Malformed` and `Identity`.
pub fn read_leaf(path: &std::path::Path, cluster: &ClusterId) -> Result<Leaf, ConfigError> {
    let pem = quorate_io::bounded::read(path, MAX_FILE).map(quorate_io::text::to_utf8);
    let pem = pem.map_err(|error| ConfigError::Unreadable {
        file: FileKind::Certificate,
        path: path.display().to_string(),
        kind: error.kind(),
    })?;
    let chain = certificates(FileKind::Certificate, &pem)?;
    let first = chain.first().ok_or(ConfigError::Empty(FileKind::Certificate))?;
    Ok(Leaf::read(first, cluster)?)
}

/// The first DNS or IP name of a server certificate.
fn own_server_name(der: &CertificateDer<'_>) -> Option<ServerName<'static>> {
    use x509_parser::extensions::GeneralName;
    let (_, parsed) = X509Certificate::from_der(der).ok()?;
    let names = parsed.subject_alternative_name().ok()??;
    names.value.general_names.iter().find_map(|name| match name {
        GeneralName::DNSName(dns) => ServerName::try_from((*dns).to_owned()).ok(),
        GeneralName::IPAddress(raw) => {
            let v4 = <[u8; 4]>::try_from(*raw).map(std::net::IpAddr::from).ok();
            let v6 = <[u8; 16]>::try_from(*raw).map(std::net::IpAddr::from).ok();
            v4.or(v6).map(ServerName::from)
        }
        _ => None,
    })
}

/// Builds the server configuration of an outer channel.
///
/// # Errors
/// [`ConfigError::Refused`] if rustls rejects the configuration.
pub fn server_config(
    credential: &Credential,
    verifier: Arc<dyn ClientCertVerifier>,
) -> Result<Arc<ServerConfig>, ConfigError> {
    let refused = |e: rustls::Error| ConfigError::Refused(e.to_string());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(refused)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(credential.resolver());

    config.alpn_protocols = vec![ALPN.to_vec()];
    config.time_provider = Arc::new(HostClock);
    config.max_early_data_size = 0;
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(Arc::new(config))
}

/// Builds the client configuration of an outer channel.
///
/// # Errors
/// [`ConfigError::Refused`] if rustls rejects the configuration.
pub fn client_config(
    credential: &Credential,
    verifier: Arc<dyn ServerCertVerifier>,
) -> Result<Arc<ClientConfig>, ConfigError> {
    let refused = |e: rustls::Error| ConfigError::Refused(e.to_string());
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(refused)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(credential.resolver());

    config.alpn_protocols = vec![ALPN.to_vec()];
    config.time_provider = Arc::new(HostClock);
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    Ok(Arc::new(config))
}
