//! Guardians' public keys, and the recovery settings of a new wallet.

use super::seal::Contact;
use super::wire::{MAX_ITEMS, Wire as _, public_encoding, wire_struct};
use super::{Approval, WalletError};
use crate::id::PartyIndex;
use crate::identity::{IdentityKey, IdentityPublic};
use crate::transcript::{self, Tag};

/// The multicodec `ed25519-pub`, as a varint.
const ED25519_MULTICODEC: [u8; 2] = [0xed, 0x01];

/// A guardian's Ed25519 identity, and an exchange key that it has signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guardian {
    pub(super) contact: Contact,
    signature: [u8; 64],
}

wire_struct!(Guardian { contact, signature } if Self::is_valid);

impl Guardian {
    pub(super) fn of(identity: &IdentityKey) -> Self {
        let contact = Contact::of(identity);
        Self { signature: identity.sign(&Self::statement(&contact)), contact }
    }

    /// Decodes the guardian named `did`. The name must come directly from the guardian; `encoded`,
    /// the output of [`Self::encode`], may come from anyone.
    ///
    /// # Errors
    /// [`WalletError::InvalidGuardian`].
    pub fn from_did(did: &str, encoded: &[u8]) -> Result<Self, WalletError> {
        let guardian = Self::from_versioned(encoded).ok();
        guardian.filter(|guardian| guardian.did() == did).ok_or(WalletError::InvalidGuardian)
    }

    /// The guardian's name, `did:key:z6Mk...`.
    #[must_use]
    pub fn did(&self) -> String {
        let key = [&ED25519_MULTICODEC[..], self.contact.identity.as_bytes()].concat();
        format!("did:key:z{}", bs58::encode(key).into_string())
    }

    /// Returns the canonical encoding, for [`Self::from_did`].
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.to_versioned()
    }

    fn statement(contact: &Contact) -> [u8; 32] {
        transcript::hash(Tag::WALLET_GUARDIAN).field(contact.to_wire()).digest()
    }

    fn is_valid(&self) -> bool {
        self.contact.identity.verify(&Self::statement(&self.contact), &self.signature)
    }
}

/// Up to 16 guardians, of which a threshold can recover a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guardians {
    threshold: u16,
    members: Vec<Guardian>,
}

wire_struct!(Guardians { threshold, members } if Self::is_valid);
public_encoding!(Guardians);

impl Guardians {
    /// Any `threshold` of `members`, in any order.
    ///
    /// # Errors
    /// [`WalletError::InvalidGuardianSet`].
    pub fn new(
        threshold: u16,
        members: impl IntoIterator<Item = Guardian>,
    ) -> Result<Self, WalletError> {
        let mut members: Vec<_> = members.into_iter().collect();
        members.sort_by_key(|member| *member.contact.identity.as_bytes());
        Some(Self { threshold, members })
            .filter(Self::is_valid)
            .ok_or(WalletError::InvalidGuardianSet)
    }

    /// One guardian, such as a plain recovery key that the user keeps.
    #[must_use]
    pub fn single(guardian: Guardian) -> Self {
        Self { threshold: 1, members: vec![guardian] }
    }

    /// The number of guardians that a recovery needs.
    #[must_use]
    pub const fn threshold(&self) -> u16 {
        self.threshold
    }

    /// The guardians, in ascending order of their identity keys.
    #[must_use]
    pub fn members(&self) -> &[Guardian] {
        &self.members
    }

    /// Each guardian's keys, with the index of its part.
    pub(super) fn indexed(&self) -> impl Iterator<Item = (PartyIndex, &Contact)> {
        let indices = (1..).map_while(|index| PartyIndex::new(index).ok());
        indices.zip(self.members.iter().map(|member| &member.contact))
    }

    /// The guardians that have signed `digest`, each once.
    pub(super) fn signers(&self, digest: &[u8; 32], approvals: &[Approval]) -> Vec<&Guardian> {
        let has_signed = |member: &&Guardian| {
            let mut own = approvals.iter().filter(|it| it.guardian == member.contact.identity);
            own.any(|approval| approval.is_for(digest))
        };
        self.members.iter().filter(has_signed).collect()
    }

    /// Whether a threshold of the guardians has signed `digest`.
    pub(super) fn has_approved(&self, digest: &[u8; 32], approvals: &[Approval]) -> bool {
        self.signers(digest, approvals).len() >= usize::from(self.threshold)
    }

    pub(super) fn contains(&self, identity: IdentityPublic) -> bool {
        self.members.iter().any(|member| member.contact.identity == identity)
    }

    /// Refuses `next` as the guardians after a recovery if it could undo a change of guardians.
    ///
    /// A new device takes its list from guardians, who may have missed a change. Such a list has
    /// the current guardians who supplied it, and the server cannot tell a removed guardian in it
    /// from a new one. So a recovery either replaces all guardians, or gives nobody more power.
    pub(super) fn check_after_recovery(&self, next: &Self) -> Result<(), WalletError> {
        let is_current = |member: &Guardian| self.contains(member.contact.identity);
        let replaces_all = !next.members.iter().any(is_current);
        let adds_no_power = next.members.iter().all(is_current) && next.threshold >= self.threshold;
        (replaces_all || adds_no_power).then_some(()).ok_or(WalletError::OutdatedGuardians)
    }

    /// Refuses a guardian that holds a share: the server could open the backup, and the device
    /// would be lost together with its guardian.
    pub(super) fn check_excludes(&self, holders: [IdentityPublic; 2]) -> Result<(), WalletError> {
        match holders.into_iter().any(|holder| self.contains(holder)) {
            true => Err(WalletError::InvalidGuardianSet),
            false => Ok(()),
        }
    }

    fn is_valid(&self) -> bool {
        let identities = self.members.iter().map(|member| member.contact.identity.as_bytes());
        self.members.len() <= MAX_ITEMS
            && (1..=self.members.len()).contains(&usize::from(self.threshold))
            && identities.is_sorted_by(|lower, higher| lower < higher)
    }
}

/// The recovery settings of a new wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoverySetup {
    pub(super) guardians: Guardians,
    pub(super) exit_key: Option<[u8; 32]>,
}

wire_struct!(RecoverySetup { guardians, exit_key });

impl RecoverySetup {
    /// Recovery by `guardians`, without an exit kit.
    #[must_use]
    pub const fn new(guardians: Guardians) -> Self {
        Self { guardians, exit_key: None }
    }

    /// Adds an [`ExitKit`](super::ExitKit) for the public half of an
    /// [`ExchangeKey`](crate::identity::ExchangeKey). Generate that key off the device. The server
    /// must have [confirmed](super::WalletPolicy::exit_key) it.
    #[must_use]
    pub const fn with_exit_key(mut self, exit_key: [u8; 32]) -> Self {
        self.exit_key = Some(exit_key);
        self
    }
}
