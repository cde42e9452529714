//! Gives decoders the parts of a policy that they may know.

#[cfg(feature = "ethereum")]
pub(crate) mod queries;

use crate::chains::context::{DecodeContext, SummaryVersion, WalletPolicy};
use crate::rules::document::{Document, Wallet};
use crate::rules::transfers::terms::default_fee_cap;

/// Returns the context in which the requests of a wallet are evaluated.
#[must_use]
pub fn decode_context<'a>(document: &'a Document, wallet: &'a Wallet) -> DecodeContext<'a> {
    let policy = WalletPolicy {
        id: &wallet.id,
        path: &wallet.path,
        key_id: &wallet.key_id,
        kinds: &wallet.kinds,
        children: wallet.children.as_ref(),
        max_change_index: wallet.max_change_index,
        fee_allowance: wallet.fee_allowance,
        default_fee_cap: default_fee_cap(wallet),
        assets: document.assets(),
        smart_accounts: document.smart_accounts(),
        #[cfg(feature = "ethereum")]
        queries: document,
    };
    // Version 2 of the text that approvers sign is the one that depends on the policy.
    DecodeContext { version: SummaryVersion::V2, policy: Some(policy) }
}
