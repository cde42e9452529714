//! The questions that decoders of contract calls ask about the policy.
//!
//! Decoders never see the policy document, so the layer of rules implements this trait for them. A
//! *restriction* adds conditions on top of the policy, and can only deny more. The *summary* is the
//! text that approvers read and sign.

use core::fmt;

use crate::base::id::{RuleId, WalletId};
use crate::chains::calls::definition::FunctionDefinition;
use crate::chains::types::{Address, Asset, Selector};

/// The questions that need a search of the policy. Few payloads raise them, so they are answered on
/// demand.
pub(crate) trait PolicyQueries: fmt::Debug + Sync {
    /// Returns the paths of all wallets of a key.
    fn paths_of_key(&self, key_id: &[u8; 32]) -> Vec<&[u32]>;

    /// Returns the definition that a wallet's rules give to a function of a contract.
    fn function(
        &self,
        wallet: &WalletId,
        contract: &Address,
        selector: Selector,
    ) -> Option<FunctionDefinition<'_>>;

    /// Returns whether a rule of a wallet matches or limits the native coin by name. Restrictions
    /// are ignored: a true result can allow a payment, which a restriction must never do.
    fn names_coin(&self, wallet: &WalletId) -> bool;

    /// Finds a rule or restriction of a wallet that restricts a token, but not the native coin.
    fn restricts_token_only(&self, wallet: &WalletId, token: Asset) -> Option<&RuleId>;

    /// Returns whether a rule of a wallet depends on the amount of an asset. The answer changes the
    /// summary, which approvers and receipt verifiers render without restrictions, so restrictions
    /// are ignored.
    fn bounds_amount(&self, wallet: &WalletId, asset: Asset) -> bool;

    /// Returns whether a restriction of a wallet depends on the amount of an asset. The answer must
    /// not change the decoded transaction.
    fn restricts_amount(&self, wallet: &WalletId, asset: Asset) -> bool;
}
