//! The guardian's side of a recovery. It needs no store and no connection to the server.

use zeroize::Zeroizing;

use super::{
    Approval, Guardian, GuardianPart, RecoveryRelease, RecoveryRequest, Rehearsal, WalletCard,
    WalletError,
};
use crate::identity::IdentityKey;
use crate::party::rng;

/// A guardian's secret key, or a plain recovery key. Wiped when dropped.
///
/// # Security
/// In every method, `card` is the guardian's own copy, received from the user when the wallet was
/// set up, and `code` comes directly from that same person. Never accept one card from two people.
#[derive(Debug)]
pub struct GuardianKey(IdentityKey);

impl GuardianKey {
    /// Draws a key from the operating system.
    #[must_use]
    pub fn generate() -> Self {
        Self(IdentityKey::generate(&mut rng()))
    }

    /// The key with this Ed25519 seed.
    #[must_use]
    pub fn from_seed(seed: Zeroizing<[u8; 32]>) -> Self {
        Self(IdentityKey::from_seed(seed))
    }

    /// The seed, to be stored or written down.
    #[must_use]
    pub fn dangerous_to_seed(&self) -> Zeroizing<[u8; 32]> {
        self.0.dangerous_to_seed()
    }

    /// The public keys.
    #[must_use]
    pub fn guardian(&self) -> Guardian {
        Guardian::of(&self.0)
    }

    /// Approves a request, so that its delay can start. In a change of guardians the new ones
    /// approve too, which shows that they have their keys and the card.
    ///
    /// # Errors
    /// [`WalletError::WrongWallet`] or [`WalletError::CodeMismatch`].
    pub fn approve(
        &self,
        card: &WalletCard,
        request: &RecoveryRequest,
        code: &str,
    ) -> Result<Approval, WalletError> {
        request.confirm(card, code)?;
        Ok(Approval::new(&self.0, &request.digest()))
    }

    /// Encrypts this guardian's part to the device of a request whose delay has passed.
    ///
    /// # Errors
    /// Those of [`Self::approve`] and [`Self::rehearse`].
    pub fn release(
        &self,
        card: &WalletCard,
        release: &RecoveryRelease,
        code: &str,
    ) -> Result<GuardianPart, WalletError> {
        release.request.confirm(card, code)?;
        release.split_key.release_part(card, &self.0, &release.request.device)
    }

    /// Confirms that this guardian can decrypt its part. The answer reveals nothing about the part,
    /// and approves no request.
    ///
    /// # Errors
    /// [`WalletError::WrongWallet`], [`WalletError::NotAGuardian`], or
    /// [`WalletError::InvalidBackup`] if the part is wrong.
    pub fn rehearse(
        &self,
        card: &WalletCard,
        rehearsal: &Rehearsal,
    ) -> Result<Approval, WalletError> {
        if rehearsal.card != *card {
            return Err(WalletError::WrongWallet);
        }
        rehearsal.split_key.open_part(card, &self.0)?;
        Ok(Approval::new(&self.0, &rehearsal.digest()))
    }
}
