//! Encodes Ed25519 keys as DER (RFC 8410), for TLS to the coordinator and between nodes.
use rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};
use zeroize::Zeroizing;

/// The DER prefix of a PKCS#8 version 1 private key, before the seed. aws-lc-rs would write version
/// 2, which OpenSSL 3.0 cannot read.
const PKCS8_PREFIX: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// The DER prefix of a `SubjectPublicKeyInfo`, before the key.
#[cfg(feature = "server")]
const SPKI_PREFIX: [u8; 12] =
    [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// The PKCS#8 private key, 48 bytes, of a 32-byte seed.
pub(crate) fn pkcs8(seed: &Zeroizing<[u8; 32]>) -> Zeroizing<[u8; 48]> {
    let mut der = Zeroizing::new([0; 48]);
    let (prefix, rest) = der.split_at_mut(PKCS8_PREFIX.len());
    prefix.copy_from_slice(&PKCS8_PREFIX);
    rest.copy_from_slice(&**seed);
    der
}

/// Extracts the seed from a key file written by [`pki`](super::pki), for import into a device.
#[must_use]
pub fn seed_of_pem(pem: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
    let der = Zeroizing::new(PrivatePkcs8KeyDer::from_pem_slice(pem).ok()?);
    let bytes = der.secret_pkcs8_der().strip_prefix(&PKCS8_PREFIX)?;
    let mut seed = Zeroizing::new([0; 32]);
    if bytes.len() != seed.len() {
        return None;
    }

    seed.copy_from_slice(bytes);
    Some(seed)
}

/// The `SubjectPublicKeyInfo`, 44 bytes, of a 32-byte public key.
#[cfg(feature = "server")]
pub(crate) fn spki(public: &[u8; 32]) -> Vec<u8> {
    [&SPKI_PREFIX[..], public].concat()
}
