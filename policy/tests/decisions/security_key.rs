//! An emulated SSH security key.

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_policy::credential::CredentialKey;
use quorate_policy::sshsig::NAMESPACE;
use sha2::{Digest as _, Sha256};
use ssh_key::public::{Ed25519PublicKey, KeyData, SkEd25519};
use ssh_key::{Algorithm, HashAlg, LineEnding, PublicKey, SshSig};

/// Signs like a security key: over the application's hash, the flags, a counter and the data's
/// hash.
pub(crate) fn security_key_signature(
    key: &SigningKey,
    application: &str,
    flags: u8,
    body: &[u8],
) -> (String, String) {
    let data = KeyData::SkEd25519(SkEd25519::new(
        Ed25519PublicKey(key.verifying_key().to_bytes()),
        application,
    ));
    let line = PublicKey::new(data.clone(), "").to_openssh().unwrap();
    let trailer = [&[flags], 7_u32.to_be_bytes().as_slice()].concat();
    let enveloped = SshSig::signed_data(NAMESPACE, HashAlg::Sha512, body).unwrap();
    let message = [
        Sha256::digest(application).as_slice(),
        trailer.as_slice(),
        Sha256::digest(enveloped).as_slice(),
    ]
    .concat();
    let raw = [key.sign(&message).to_bytes().as_slice(), trailer.as_slice()].concat();
    let signature = ssh_key::Signature::new(Algorithm::SkEd25519, raw).unwrap();
    let pem = SshSig::new(data, NAMESPACE, HashAlg::Sha512, signature)
        .unwrap()
        .to_pem(LineEnding::LF)
        .unwrap();
    (CredentialKey::parse("ssh", line.trim_end()).unwrap().to_string(), pem)
}
