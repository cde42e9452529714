//! Chooses the `max_change_index` of a new wallet.

use quorate_policy::{chain::implementation, document::change_bound::DEFAULT_CHANGE_BOUND};

use crate::{
    args::change::WalletAddArgs,
    fail::{Exit, Fail},
};

/// Returns the bound of a Bitcoin wallet, with a note for its author.
pub(super) fn choose(args: &WalletAddArgs) -> Result<Option<(u32, String)>, Fail> {
    if !implementation(args.chain.family()).info().owns_child_keys {
        return match args.max_change_index {
            Some(_) => {
                Err(Fail::new(Exit::Usage, "--max-change-index is only for Bitcoin wallets")
                    .hint("omit it"))
            }
            None => Ok(None),
        };
    }

    let bound = args.max_change_index.unwrap_or(DEFAULT_CHANGE_BOUND);
    let note = format!(
        "wallet {} may send change up to index {bound}; raise its max_change_index before your wallet software gets there",
        args.name
    );
    Ok(Some((bound, note)))
}
