//! A copy of the device's identity and share, which the server stores and cannot open.

use core::fmt;

use chacha20poly1305::aead::{Aead as _, KeyInit as _};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use rand_core::Rng as _;
use subtle::ConstantTimeEq as _;
use zeroize::{ZeroizeOnDrop, Zeroizing};

use super::message::{EncryptedCopy, MAX_COPY, WalletStatus};
use super::record::{decode_copy, encode_share};
use super::rules::ensure;
use super::wire::{Opaque, Wire as _};
use super::{PendingRecovery, Wallet, WalletCard, WalletError};
use crate::id::SharingId;
use crate::identity::{IdentityKey, IdentityPublic};
use crate::keys::KeyShare;
use crate::party::rng;
use crate::transcript::{self, Tag};

const NONCE_BYTES: usize = 24;
const ENCRYPTION_KEY: u8 = 0;
const CHECK_VALUE: u8 = 1;

/// The secret that opens a wallet's copies; wiped when dropped. **With the server, it gives the
/// whole key.**
#[derive(ZeroizeOnDrop)]
pub struct CopySecret(Zeroizing<[u8; 32]>);

impl fmt::Debug for CopySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CopySecret(..)")
    }
}

impl CopySecret {
    /// Takes 32 random bytes, or an output of a passkey's PRF that has no other use. Never derive
    /// them from a password: the server could guess it offline.
    #[must_use]
    pub const fn from_bytes(bytes: Zeroizing<[u8; 32]>) -> Self {
        Self(bytes)
    }

    /// Each sharing has its own key, so a repeating generator cannot encrypt two shares with one pad.
    fn derive(&self, card: &WalletCard, sharing: SharingId, purpose: u8) -> Zeroizing<[u8; 32]> {
        let hash = transcript::hash(Tag::WALLET_COPY).field(self.0.as_slice());
        let hash = hash.field(card.name()).field(card.server().as_bytes());
        Zeroizing::new(hash.field(sharing.as_bytes()).u8(purpose).digest())
    }

    fn cipher(&self, card: &WalletCard, sharing: SharingId) -> XChaCha20Poly1305 {
        let key = self.derive(card, sharing, ENCRYPTION_KEY);
        XChaCha20Poly1305::new((&*key).into())
    }

    /// Lets a device recognise the secret of its sharing without storing it.
    pub(super) fn check_value(&self, wallet: &Wallet) -> [u8; 32] {
        *self.derive(&wallet.card(), wallet.public.sharing(), CHECK_VALUE)
    }

    pub(super) fn matches(&self, wallet: &Wallet, check_value: &[u8]) -> bool {
        self.check_value(wallet).as_slice().ct_eq(check_value).into()
    }

    pub(super) fn encrypt(
        &self,
        identity: &IdentityKey,
        note: &[u8],
        wallet: &Wallet,
        share: &KeyShare,
    ) -> Result<EncryptedCopy, WalletError> {
        let (seed, note) = (identity.dangerous_to_seed(), Opaque(note.to_vec()).to_wire());
        let plaintext = Zeroizing::new([&seed[..], &note, &encode_share(wallet, share)].concat());

        let mut nonce = [0; NONCE_BYTES];
        rng().fill_bytes(&mut nonce);
        let cipher = self.cipher(&wallet.card(), wallet.public.sharing());
        let ciphertext = cipher.encrypt(&XNonce::from(nonce), plaintext.as_slice());
        let copy = [&nonce[..], &ciphertext.map_err(|_| WalletError::InvalidCopy)?].concat();

        ensure(copy.len() <= MAX_COPY, WalletError::InvalidCopy)?;
        Ok(EncryptedCopy(copy))
    }

    /// Returns `None` unless this secret made `copy` for the wallet and sharing of `status`.
    pub(super) fn decrypt(
        &self,
        copy: &EncryptedCopy,
        status: &WalletStatus,
    ) -> Option<WalletCopy> {
        let (nonce, ciphertext) = copy.0.split_first_chunk::<NONCE_BYTES>()?;
        let cipher = self.cipher(&status.card, status.sharing);
        let plaintext = Zeroizing::new(cipher.decrypt(&XNonce::from(*nonce), ciphertext).ok()?);
        let (identity, note, wallet, share) = decode_copy(&plaintext).ok()?;

        let is_announced = wallet.card() == status.card && wallet.device() == status.device;
        is_announced.then(|| WalletCopy {
            check_value: self.check_value(&wallet),
            next_device: status.recovery.pending.as_ref().map(PendingRecovery::device),
            has_new_guardians: false,
            identity,
            note: note.0,
            wallet,
            share,
        })
    }
}

/// The inputs of the copies that a party makes and opens.
#[derive(Debug, Default)]
pub(in crate::party) struct CopySettings {
    pub(super) secret: Option<CopySecret>,
    pub(super) note: Vec<u8>,
}

impl CopySettings {
    pub(super) fn secret(&self) -> Result<&CopySecret, WalletError> {
        self.secret.as_ref().ok_or(WalletError::CopySecretRequired)
    }
}

/// A decrypted copy, for [`Party::store_copy`](crate::party::Party::store_copy). Secret; wiped when
/// dropped.
pub struct WalletCopy {
    pub(super) identity: IdentityKey,
    /// Without its certificate.
    pub(super) wallet: Wallet,
    pub(super) share: KeyShare,
    pub(super) check_value: [u8; 32],
    /// The device of the pending recovery.
    pub(super) next_device: Option<IdentityPublic>,
    pub(super) has_new_guardians: bool,
    note: Vec<u8>,
}

impl fmt::Debug for WalletCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalletCopy").field("name", &self.wallet.name).finish_non_exhaustive()
    }
}

impl WalletCopy {
    /// The wallet's card.
    #[must_use]
    pub fn card(&self) -> WalletCard {
        self.wallet.card()
    }

    /// The [note](crate::party::Party::with_copy_note) of the device that made the copy.
    #[must_use]
    pub fn note(&self) -> &[u8] {
        &self.note
    }

    /// Whether the guardians or their parts differ from those in the store that fetched the copy.
    /// **Ask the user before you store such a copy, and then rehearse:** a thief with the secret can
    /// finish the owner's pending change of guardians, and keep or destroy the new recovery key.
    #[must_use]
    pub const fn has_new_guardians(&self) -> bool {
        self.has_new_guardians
    }
}
