//! A software stand-in for browser and authenticator, for demos and tests.

use base64::Engine as _;
use p256::ecdsa::signature::Signer as _;
use p256::ecdsa::{Signature, SigningKey};

use super::authenticator_data::{USER_PRESENT, USER_VERIFIED, signed_with};
use super::{Assertion, AssertionError, BASE64URL, Passkey, PasskeyError, PublicKey, client_data};
use crate::base::digest::sha256;

/// An in-memory ES256 passkey, zeroised on drop. It claims user verification without performing
/// any, so never enrol one for a real person.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct SoftwareAuthenticator {
    key: SigningKey,
    passkey: Passkey,
}

impl SoftwareAuthenticator {
    /// The passkey with this secret scalar, used at one origin.
    ///
    /// # Errors
    /// [`PasskeyError`]; `Point` if the secret is zero or not below the order of the curve.
    pub fn new(secret: &[u8; 32], rp_id: &str, origin: &str) -> Result<Self, PasskeyError> {
        let key = SigningKey::from_slice(secret).map_err(|_| PasskeyError::Point)?;
        let point = key.verifying_key().to_sec1_point(false);
        let point = point.as_bytes().try_into().map_err(|_| PasskeyError::Point)?;
        let passkey = Passkey::new(&PublicKey::P256(point).to_spki(), rp_id, &[origin])?;
        Ok(Self { key, passkey })
    }

    /// The passkey to enrol in a policy.
    #[must_use]
    pub const fn passkey(&self) -> &Passkey {
        &self.passkey
    }

    /// Signs a challenge as a device-bound passkey.
    ///
    /// # Errors
    /// As [`Assertion::new`].
    pub fn assert(
        &self,
        challenge: &[u8; 32],
        sign_count: u32,
    ) -> Result<Assertion, AssertionError> {
        let mut data = sha256(self.passkey.rp_id.as_bytes()).to_vec();
        data.push(USER_PRESENT | USER_VERIFIED);
        data.extend(sign_count.to_be_bytes());
        let client_data = serde_json::json!({
            "type": client_data::TYPE,
            "challenge": BASE64URL.encode(challenge),
            "origin": self.passkey.origins.first(),
        });
        self.sign(&data, client_data.to_string().as_bytes())
    }

    /// Signs arbitrary authenticator data and client data.
    ///
    /// # Errors
    /// As [`Assertion::new`].
    pub fn sign(
        &self,
        authenticator_data: &[u8],
        client_data_json: &[u8],
    ) -> Result<Assertion, AssertionError> {
        let signature: Signature =
            self.key.sign(&signed_with(authenticator_data, client_data_json));
        Assertion::new(authenticator_data, client_data_json, signature.to_der().as_bytes())
    }
}
