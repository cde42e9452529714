//! Finds the conflict key of an attempt, for the retry that names it.

use hex::FromHex as _;

use crate::chains::conflict::ConflictKey;
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::payload::Attempt;
use crate::chains::payload::round_key::RoundKey;
use crate::chains::transaction::WalletKeys;
use crate::chains::types::Chain;
use crate::rules::document::Document;
use crate::rules::reading::summary::decode_intent;

impl RoundKey {
    /// Returns the key that an attempt claims for one of its transfers, or `None` if the policy
    /// cannot decode the attempt.
    #[must_use]
    pub fn of_attempt(
        document: &Document,
        keys: &dyn WalletKeys,
        intent: &Intent,
        transfer: &SignedIntent,
    ) -> Option<Self> {
        let attempt = Attempt::decode(&intent.raw_tx).ok()?;
        let claim =
            attempt.claims.iter().find(|claim| claim.transfer.digest() == transfer.digest())?;
        let hook = Chain::parse(&intent.chain).ok()?.implementation().transfers()?;
        let sender = decode_intent(document, transfer.intent(), keys).ok()?.transfers.first()?.from;
        let consumed = decode_intent(document, intent, keys).ok()?.conflicts;
        let consumed = consumed.into_iter().filter_map(|key| match key {
            ConflictKey::Nonce { account, nonce, .. } => {
                Some(Self::Nonce { sender: account, nonce })
            }
            ConflictKey::Outpoint { txid, vout, .. } => {
                Some(Self::Coin { txid: <[u8; 32]>::from_hex(txid).ok()?, vout })
            }
            ConflictKey::DurableNonce { .. } => None,
        });
        consumed
            .chain(hook.round_key(transfer, sender, &attempt.transaction))
            .find(|key| key.digest(transfer, claim.round()) == Some(claim.conflict_key))
    }
}
