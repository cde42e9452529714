//! The recovery key, split among the guardians.

use std::collections::BTreeMap;

use super::seal::{Contact, ExchangePoint, SealedSecret, exchange_key, point_bytes};
use super::wire::{Wire as _, wire_struct};
use super::{GuardianPart, Guardians, WalletCard, WalletError};
use crate::group::{Group, Ristretto255, Scalar};
use crate::id::PartyIndex;
use crate::identity::{ExchangeKey, IdentityKey};
use crate::keys::KeyShare;
use crate::party::rng;
use crate::polynomial::{Commitment, SecretPolynomial, lagrange_vartime};
use crate::secret::SecretScalar;

const IDENTITY_LABEL: &str = "identity";
const PART_LABEL: &str = "part";
const RELEASE_LABEL: &str = "release";

/// Everything that a recovery needs besides the backup. It survives refreshes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Escrow {
    pub(super) split_key: SplitRecoveryKey,
    /// Empty in a new escrow, and never opened. A stored one can hold the device's identity, sealed
    /// to the recovery key, so it is never shown to guardians: they could act as that device.
    identity: SealedSecret,
}

wire_struct!(Escrow { split_key, identity });

/// A recovery key in parts, each sealed to its guardian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SplitRecoveryKey {
    pub(super) guardians: Guardians,
    /// Feldman commitments. The first is the public recovery key.
    commitments: Vec<ExchangePoint>,
    /// One for each guardian.
    parts: Vec<SealedSecret>,
}

wire_struct!(SplitRecoveryKey { guardians, commitments, parts } if Self::is_valid);

impl Escrow {
    /// Draws a new recovery key, hedged with the device's new `share`, and keeps no copy of it.
    pub(super) fn new(card: &WalletCard, guardians: &Guardians, share: &KeyShare) -> Self {
        let rng = &mut share.hedge("wallet/escrow", &[&guardians.to_wire()], &mut rng());
        let polynomial = SecretPolynomial::<Ristretto255>::random(guardians.threshold(), rng);
        let commitment = polynomial.commit();
        let recovery_key = ExchangePoint::new(commitment.constant());
        let parts = guardians.indexed().map(|(index, guardian)| {
            let part = polynomial.evaluate(index).dangerous_to_bytes();
            SealedSecret::new(&part, PART_LABEL, card, &guardian.exchange)
        });
        let split_key = SplitRecoveryKey {
            guardians: guardians.clone(),
            commitments: commitment.points().to_vec(),
            parts: parts.collect(),
        };
        Self { split_key, identity: SealedSecret::empty(IDENTITY_LABEL, card, &recovery_key) }
    }

    /// The public key to which backups are encrypted.
    pub(super) fn recovery_key(&self) -> [u8; 32] {
        self.split_key.commitments.first().map(point_bytes).unwrap_or_default()
    }
}

impl SplitRecoveryKey {
    /// Decrypts and verifies a guardian's own part.
    pub(super) fn open_part(
        &self,
        card: &WalletCard,
        guardian: &IdentityKey,
    ) -> Result<(PartyIndex, SecretScalar<Ristretto255>), WalletError> {
        let mut parts = self.guardians.indexed().zip(&self.parts);
        let own = parts.find(|((_, contact), _)| contact.identity == guardian.public());
        let ((index, _), sealed) = own.ok_or(WalletError::NotAGuardian)?;
        let bytes = sealed.open(PART_LABEL, card, &exchange_key(guardian));
        bytes.and_then(|bytes| self.verify_part(index, &bytes)).ok_or(WalletError::InvalidBackup)
    }

    /// Encrypts a guardian's own part to a new device.
    pub(super) fn release_part(
        &self,
        card: &WalletCard,
        guardian: &IdentityKey,
        device: &Contact,
    ) -> Result<GuardianPart, WalletError> {
        let (index, part) = self.open_part(card, guardian)?;
        let part = part.dangerous_to_bytes();
        let sealed = SealedSecret::new(&part, RELEASE_LABEL, card, &device.exchange);
        Ok(GuardianPart { index: index.get(), sealed })
    }

    /// Returns the recovery key. Invalid parts are skipped, so one dishonest guardian cannot block
    /// the others.
    pub(super) fn open(
        &self,
        card: &WalletCard,
        device: &IdentityKey,
        parts: &[GuardianPart],
    ) -> Result<ExchangeKey, WalletError> {
        let device = exchange_key(device);
        let open = |part: &GuardianPart| {
            let bytes = part.sealed.open(RELEASE_LABEL, card, &device)?;
            self.verify_part(PartyIndex::new(part.index).ok()?, &bytes)
        };
        let parts: BTreeMap<_, _> = parts.iter().filter_map(open).collect();
        if parts.len() < usize::from(self.guardians.threshold()) {
            return Err(WalletError::TooFewGuardians);
        }
        let parts: Vec<_> = parts.iter().map(|(index, part)| (*index, part)).collect();
        Ok(ExchangeKey::from_secret(interpolate(&parts)))
    }

    fn verify_part(
        &self,
        index: PartyIndex,
        bytes: &[u8; 32],
    ) -> Option<(PartyIndex, SecretScalar<Ristretto255>)> {
        let part = SecretScalar::decode("part", bytes).ok()?;
        let expected = Commitment::new(self.commitments.clone()).evaluate_vartime(index);
        (part.mul_base() == expected).then_some((index, part))
    }

    fn is_valid(&self) -> bool {
        self.commitments.len() == usize::from(self.guardians.threshold())
            && self.parts.len() == self.guardians.members().len()
    }
}

/// Reconstructs a secret from Shamir shares with distinct indices. Constant time in the shares.
#[expect(clippy::arithmetic_side_effects, reason = "field operations wrap by definition")]
pub(super) fn interpolate<G: Group>(shares: &[(PartyIndex, &SecretScalar<G>)]) -> SecretScalar<G> {
    let indices = shares.iter().map(|(index, _)| *index);
    let terms = shares.iter().map(|(index, share)| {
        lagrange_vartime(*index, indices.clone(), Scalar::zero()) * *share.expose_secret()
    });
    SecretScalar::take(&mut terms.sum())
}
