//! TLS keys and their PKCS#10 certificate signing requests.

use std::{path::Path, sync::Arc};

use ed25519_dalek::VerifyingKey;
use quorate_io::{bounded::KEY_FILE, text::to_utf8};
use quorate_keystore::Signer;
use quorate_node_cli::store::forbid_core_files;
use quorate_tls::{config::provider, identity::SpkiPin, pki};
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType, DnValue,
    PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PublicKeyData, SignatureAlgorithm,
};
use rustls::{
    SignatureScheme,
    pki_types::{PrivateKeyDer, pem::PemObject as _},
    sign::SigningKey,
};
use zeroize::Zeroizing;

use crate::{Error, Result, disk};

/// The private key of a TLS certificate, in a file or in a device.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct TlsKey {
    public: rcgen::SubjectPublicKeyInfo,
    secret: Secret,
}

enum Secret {
    File(Arc<dyn SigningKey>),
    Device(Box<Signer>),
}

impl TlsKey {
    /// Generates an Ed25519 key, as the text of its file.
    pub(crate) fn generate() -> Result<Zeroizing<String>> {
        pki::generate_key_pem().map_err(Error::failed)
    }

    /// Opens a key file, or the device that it references.
    pub fn open(path: &Path) -> Result<Self> {
        let (spki, secret) = match disk::read_device_key(path)? {
            Some(reference) => {
                forbid_core_files()?;
                (reference.public().spki().to_vec(), Secret::Device(Box::new(reference.open()?)))
            }
            None => {
                let (spki, key) = load(path)?;
                (spki, Secret::File(key))
            }
        };
        let public = rcgen::SubjectPublicKeyInfo::from_der(&spki).map_err(|_| unusable(path))?;
        Ok(Self { public, secret })
    }

    /// Returns the pin of the key in a file, without contacting a device.
    pub(crate) fn pin_of(path: &Path) -> Result<SpkiPin> {
        Ok(match disk::read_device_key(path)? {
            Some(reference) => SpkiPin::of_spki(&reference.public().spki()),
            None => SpkiPin::of_spki(&load(path)?.0),
        })
    }

    pub(super) fn pin(&self) -> SpkiPin {
        SpkiPin::of_spki(&self.subject_public_key_info())
    }

    /// Signs a request whose only content is this common name, and returns it as PEM.
    pub(super) fn request(&self, common_name: &str) -> Result<String> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        let request = params.serialize_request(self).and_then(|request| request.pem());
        request.map_err(|error| {
            Error::failed(format_args!("cannot sign the certificate request: {error}"))
        })
    }
}

/// Loads a PEM key file, and returns its `SubjectPublicKeyInfo` and the key.
fn load(path: &Path) -> Result<(Vec<u8>, Arc<dyn SigningKey>)> {
    let text = Zeroizing::new(to_utf8(disk::read(path, KEY_FILE)?));
    let der = PrivateKeyDer::from_pem_slice(&text).map_err(|_| unusable(path))?;
    // The provider wipes it.
    let key = provider().key_provider.load_private_key(der).map_err(|_| unusable(path))?;
    let spki = key.public_key().ok_or_else(|| unusable(path))?.to_vec();
    Ok((spki, key))
}

fn unusable(path: &Path) -> Error {
    Error::invalid(format_args!("{} is not an Ed25519 or P-256 private key", path.display()))
}

impl PublicKeyData for TlsKey {
    fn der_bytes(&self) -> &[u8] {
        self.public.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.public.algorithm()
    }
}

impl rcgen::SigningKey for TlsKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        const SCHEMES: [SignatureScheme; 2] =
            [SignatureScheme::ED25519, SignatureScheme::ECDSA_NISTP256_SHA256];
        let signature = match &self.secret {
            Secret::Device(signer) => signer.sign(message).ok(),
            Secret::File(key) => {
                key.choose_scheme(&SCHEMES).and_then(|signer| signer.sign(message).ok())
            }
        };
        signature.ok_or(rcgen::Error::RemoteKeyError)
    }
}

/// Verifies a request's proof of possession and its common name, and returns its
/// `SubjectPublicKeyInfo`. Nothing else in a request is ever used.
pub(super) fn verify(pem: &str, common_name: &str) -> Result<Vec<u8>, &'static str> {
    let CertificateSigningRequestParams { params, public_key } =
        CertificateSigningRequestParams::from_pem(pem).map_err(|error| match error {
            rcgen::Error::InvalidCertificationRequestSignature => {
                "the signature of its certificate signing request is invalid"
            }
            _ => "its certificate signing request cannot be read",
        })?;

    let algorithm = PublicKeyData::algorithm(&public_key);
    let point = public_key.der_bytes();
    let is_supported = if algorithm == &PKCS_ED25519 {
        // Anyone can sign for a point of small order.
        VerifyingKey::try_from(point).is_ok_and(|key| !key.is_weak())
    } else {
        algorithm == &PKCS_ECDSA_P256_SHA256 && point.len() == 65
    };
    if !is_supported {
        return Err("its TLS key is not a usable Ed25519 or P-256 key");
    }

    match params.distinguished_name.get(&DnType::CommonName) {
        Some(DnValue::Utf8String(name)) if name == common_name => {
            Ok(public_key.subject_public_key_info())
        }
        _ => Err("its fields are not the ones that its TLS key signed"),
    }
}
