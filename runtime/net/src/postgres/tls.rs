//! Verifies the database server's certificate.
//!
//! Besides what rustls accepts, it accepts what libpq does and PostgreSQL's manual produces: a
//! certificate that is itself in the trusted file, an X.509 version 1 certificate, and a host name
//! in the common name.

use std::{path::Path, sync::Arc};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, KeyUsage},
    prelude::FromDer as _,
    x509::X509Version,
};

use super::PemReader;

/// The checks of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification<'a> {
    /// None: the server is on this machine.
    None,
    /// It must be in this file, or be issued by a CA in it.
    File {
        /// The PEM file.
        path: &'a Path,
        /// The certificate must also name the host.
        checks_host: bool,
    },
    /// It must be issued for the host by a CA in this file, under rustls's own rules.
    WebPki(&'a Path),
    /// It must be issued for the host by one of the system's CAs.
    System,
}

/// Loads the files. `identity` is a client certificate and its key.
///
/// # Errors
/// A message with the file and the problem.
pub fn client_config(
    verification: Verification<'_>,
    identity: Option<(&Path, &Path)>,
    PemReader { certificates, private_key }: PemReader,
) -> Result<ClientConfig, String> {
    let provider = Arc::new(crypto::aws_lc_rs::default_provider());
    let algorithms = provider.signature_verification_algorithms;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;

    let custom = |trusted, checks_host| {
        let verifier = Arc::new(Verifier { trusted, checks_host, algorithms });
        builder.clone().dangerous().with_custom_certificate_verifier(verifier)
    };
    let builder = match verification {
        Verification::None => custom(None, false),
        Verification::File { path, checks_host } => {
            let trusted = certificates(path)?;
            if trusted.iter().any(|der| parse(der).is_err()) {
                return Err(format!("{} holds a malformed certificate", path.display()));
            }
            custom(Some(trusted), checks_host)
        }
        Verification::WebPki(path) => {
            let mut roots = RootCertStore::empty();
            for certificate in certificates(path)? {
                roots.add(certificate).map_err(|error| format!("{}: {error}", path.display()))?;
            }
            builder.with_root_certificates(roots)
        }
        Verification::System => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            if roots.is_empty() {
                return Err("the system has no CA certificates; set sslrootcert=FILE".to_owned());
            }
            builder.with_root_certificates(roots)
        }
    };

    let Some((cert, key)) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    builder
        .with_client_auth_cert(certificates(cert)?, private_key(key)?)
        .map_err(|error| format!("{} and {}: {error}", cert.display(), key.display()))
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    trusted: Option<Vec<CertificateDer<'static>>>,
    checks_host: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    X509Certificate::from_der(der).map(|(_, it)| it).map_err(|_| CertificateError::BadEncoding)
}

fn check_validity(
    certificate: &X509Certificate<'_>,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let (validity, now) = (certificate.validity(), now.as_secs().cast_signed());
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    Ok(())
}

/// Returns whether a certificate may be part of a TLS server's chain: its extended key usage allows
/// that, and it has no unknown critical extension.
fn allows_servers(certificate: &X509Certificate<'_>) -> bool {
    let mut critical = certificate.extensions().iter().filter(|it| it.critical);
    critical.all(|it| !it.parsed_extension().unsupported())
        && certificate.extended_key_usage().is_ok_and(|it| it.is_none_or(|it| it.value.server_auth))
}

/// Returns whether a TLS server may use this certificate as its own. rustls ignores the key usage,
/// and does not see a pinned certificate at all.
fn may_serve(certificate: &X509Certificate<'_>) -> bool {
    let is_for_tls =
        |it: &KeyUsage| it.digital_signature() || it.key_encipherment() || it.key_agreement();
    allows_servers(certificate)
        && certificate.key_usage().is_ok_and(|it| it.is_none_or(|it| is_for_tls(it.value)))
}

/// Returns the number of intermediate CAs that a CA allows below itself.
fn max_intermediates(certificate: &X509Certificate<'_>) -> usize {
    let constraints = certificate.basic_constraints().ok().flatten();
    let length = constraints.and_then(|it| it.value.path_len_constraint);
    length.and_then(|it| usize::try_from(it).ok()).unwrap_or(usize::MAX)
}

/// Returns whether a certificate may issue a server's certificate now. Unlike libpq, rustls checks
/// neither the dates and extensions of a trust anchor nor the key usage of an intermediate CA.
fn may_issue(certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    let Ok(usage) = certificate.key_usage() else {
        return false;
    };
    let is_ca = match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca,
        // A root from before extensions existed, or one that states its use instead.
        Ok(None) => {
            certificate.subject() == certificate.issuer()
                && (certificate.version() == X509Version::V1 || usage.is_some())
        }
        Err(_) => false,
    };
    is_ca
        && allows_servers(certificate)
        && usage.is_none_or(|usage| usage.value.key_cert_sign())
        && check_validity(certificate, now).is_ok()
}

fn has_name_constraints(certificate: &X509Certificate<'_>) -> bool {
    !matches!(certificate.name_constraints(), Ok(None))
}

fn is_signed_by(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Compares the host with the common name, unless the certificate has alternative host names. A
/// leading `*` stands for one label of a DNS name.
fn matches_common_name(certificate: &X509Certificate<'_>, host: &ServerName<'_>) -> bool {
    let is_host = |name: &GeneralName<'_>| {
        matches!(
            name,
            GeneralName::DNSName(_) | GeneralName::IPAddress(_) | GeneralName::Invalid(..)
        )
    };
    let lacks_alternatives = certificate
        .subject_alternative_name()
        .is_ok_and(|names| names.is_none_or(|it| !it.value.general_names.iter().any(is_host)));
    let name = certificate.subject().iter_common_name().next().and_then(|it| it.as_str().ok());
    let Some(name) = name.filter(|_| lacks_alternatives) else {
        return false;
    };
    match (name.strip_prefix("*."), host) {
        (Some(domain), ServerName::DnsName(host)) => {
            host.as_ref().split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        _ => name.eq_ignore_ascii_case(&host.to_str()),
    }
}

impl Verifier {
    fn check_issuer(
        &self,
        trusted: &[CertificateDer<'_>],
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = parse(der)?;
        check_validity(&leaf, now)?;
        if !may_serve(&leaf) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        if trusted.contains(der) {
            return Ok(());
        }

        let is_issuer = |it: &&CertificateDer<'_>| parse(it).is_ok_and(|it| may_issue(&it, now));
        let issuers = trusted.iter().filter(is_issuer);
        if leaf.version() != X509Version::V1 {
            let intermediates: Vec<_> = intermediates.iter().filter(is_issuer).cloned().collect();
            let (leaf, all) = (ParsedCertificate::try_from(der)?, self.algorithms.all);
            let mut error = CertificateError::UnknownIssuer.into();
            // rustls ignores an anchor's path length, so it gets no more intermediates than that.
            for issuer in issuers {
                let mut root = RootCertStore::empty();
                root.add_parsable_certificates([issuer.clone()]);
                let path = intermediates.get(..max_intermediates(&parse(issuer)?));
                let path = path.unwrap_or(&intermediates);
                match verify_server_cert_signed_by_trust_anchor(&leaf, &root, path, now, all) {
                    Ok(()) => return Ok(()),
                    Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {}
                    Err(other) => error = other,
                }
            }
            return Err(error);
        }

        // rustls cannot parse version 1. No path is built for it: its issuer must be in the file.
        let (message, signature) = (leaf.tbs_certificate.as_ref(), &leaf.signature_value.data);
        let is_issued = issuers.filter_map(|it| parse(it).ok()).any(|issuer| {
            issuer.subject() == leaf.issuer()
                && !has_name_constraints(&issuer)
                && is_signed_by(&issuer, self.algorithms.all, message, signature)
        });
        if is_issued { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else {
            return Ok(ServerCertVerified::assertion());
        };
        self.check_issuer(trusted, der, intermediates, now)?;
        if !self.checks_host {
            return Ok(ServerCertVerified::assertion());
        }
        // rustls applies a CA's name constraints only to alternative names.
        let mut issuers = intermediates.iter().chain(trusted);
        let is_unconstrained =
            issuers.all(|it| parse(it).is_ok_and(|it| !has_name_constraints(&it)));
        if !(is_unconstrained && matches_common_name(&parse(der)?, host)) {
            let leaf = ParsedCertificate::try_from(der);
            verify_server_name(&leaf.map_err(|_| CertificateError::NotValidForName)?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = parse(der)?;
        if leaf.version() != X509Version::V1 {
            return crypto::verify_tls12_signature(message, der, signed, &self.algorithms);
        }
        let is_valid = self.algorithms.mapping.iter().any(|(scheme, algorithms)| {
            *scheme == signed.scheme && is_signed_by(&leaf, algorithms, message, signed.signature())
        });
        let valid = is_valid.then(HandshakeSignatureValid::assertion);
        valid.ok_or_else(|| CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = parse(der)?.tbs_certificate.subject_pki.raw.into();
        crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
