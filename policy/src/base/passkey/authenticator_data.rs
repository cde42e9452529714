//! WebAuthn authenticator data (Web Authentication, section 6.1).
//!
//! The authenticator signs the hash of the relying party id (the site's domain), its flags and a
//! counter.

#![cfg_attr(
    not(feature = "passkey"),
    expect(dead_code, reason = "without passkey support the data is parsed but never verified")
)]

use super::AssertionError;
use crate::base::digest::sha256;

pub(crate) const USER_PRESENT: u8 = 1;
pub(crate) const USER_VERIFIED: u8 = 1 << 2;
const BACKUP_ELIGIBLE: u8 = 1 << 3;
const BACKED_UP: u8 = 1 << 4;
const ATTESTED_CREDENTIAL: u8 = 1 << 6;
const EXTENSIONS: u8 = 1 << 7;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AuthenticatorData {
    pub(super) bytes: Vec<u8>,
    rp_id_hash: [u8; 32],
    flags: u8,
    pub(super) sign_count: u32,
}

impl AuthenticatorData {
    /// Parses the data. Extensions are signed but not interpreted, because none is requested.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let (rp_id_hash, rest) = bytes.split_first_chunk()?;
        let (flags, rest) = rest.split_first()?;
        let (sign_count, extensions) = rest.split_first_chunk()?;
        let data = Self {
            bytes: bytes.to_vec(),
            rp_id_hash: *rp_id_hash,
            flags: *flags,
            sign_count: u32::from_be_bytes(*sign_count),
        };

        // Only a registration has attested credential data. Extensions follow exactly if their flag
        // is set.
        let fits = !data.has(ATTESTED_CREDENTIAL) && data.has(EXTENSIONS) != extensions.is_empty();
        fits.then_some(data)
    }

    const fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    pub(super) const fn is_backup_eligible(&self) -> bool {
        self.has(BACKUP_ELIGIBLE)
    }

    /// Checks that the data is for this relying party, that the user was present and verified, and
    /// that the backup flags are consistent. The caller verifies the signature.
    pub(super) fn check(&self, rp_id: &str) -> Result<(), AssertionError> {
        if self.rp_id_hash != sha256(rp_id.as_bytes()) {
            Err(AssertionError::RpId)
        } else if !self.has(USER_PRESENT) {
            Err(AssertionError::NotPresent)
        } else if !self.has(USER_VERIFIED) {
            Err(AssertionError::NotVerified)
        } else if self.has(BACKED_UP) && !self.has(BACKUP_ELIGIBLE) {
            Err(AssertionError::BackupState)
        } else {
            Ok(())
        }
    }
}

/// The message that an authenticator signs.
pub(super) fn signed_with(authenticator_data: &[u8], client_data_json: &[u8]) -> Vec<u8> {
    [authenticator_data, &sha256(client_data_json)].concat()
}
