//! The size of a transaction once it is signed.
//!
//! Sizes are in weight units (BIP 141), of which four make a virtual byte. An *anchor* (P2A) is a
//! small output that anybody can spend without a signature to add a fee.

use bitcoin::TxIn;

use super::MAX_WEIGHT;
use super::psbt::Psbt;
use crate::chains::transaction::Scheme;

/// The weight of a signed transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct SignedWeight {
    /// With 71-byte ECDSA signatures, as wallets estimate it. Summaries use this one.
    pub(super) usual: u64,
    /// An upper bound: with 72-byte ECDSA signatures, as half of them are, and with the sighash
    /// bytes of Taproot signatures.
    pub(super) highest: u64,
    signed_inputs: u64,
    /// The least that one signed input adds to `highest`.
    per_input: u64,
}

impl SignedWeight {
    /// Computes the weight of a transaction in which all inputs but `anchors` get a signature.
    pub(super) fn of(parsed: &Psbt, scheme: Scheme, anchors: usize) -> Self {
        // The size of one witness: an item count, then each item with its length.
        let (usual, highest): (u64, u64) = match scheme {
            Scheme::Bip340 => (66, 66),
            Scheme::Ecdsa | Scheme::Ed25519 => (107, 108),
        };

        // An explicit `SIGHASH_ALL` (1) adds a byte to a Taproot signature (BIP 341). `usual` omits
        // it, because signed summaries must not change.
        let sighash_bytes = if scheme == Scheme::Bip340 {
            parsed.inputs.iter().filter(|claims| claims.sighash == Some(1)).count()
        } else {
            0
        };

        let tx = &parsed.tx;
        let number = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let signed_inputs = number(tx.input.len().saturating_sub(anchors));
        // The segwit marker and flag add two units, and an anchor's empty witness one.
        let base = tx.weight().to_wu().saturating_add(2).saturating_add(number(anchors));
        let with = |witness: u64| base.saturating_add(witness.saturating_mul(signed_inputs));

        Self {
            usual: with(usual),
            highest: with(highest).saturating_add(number(sighash_bytes)),
            signed_inputs,
            per_input: TxIn::default().legacy_weight().to_wu().saturating_add(highest),
        }
    }

    /// Returns how many of the signed inputs can stay if the weight must be at most `limit`.
    pub(super) fn inputs_within(self, limit: u64) -> u64 {
        let excess = self.highest.saturating_sub(limit);
        self.signed_inputs.saturating_sub(excess.div_ceil(self.per_input))
    }

    /// Returns how many of the signed inputs fit in a transaction that Bitcoin nodes relay.
    pub(super) fn relayable_inputs(self) -> u64 {
        self.inputs_within(MAX_WEIGHT.into())
    }
}
