//! Chooses the `max_change_index` of a new wallet.

use quorate_policy::{
    document::Document,
    internal::{implementation, spending_control_in},
};

use crate::{
    args::change::WalletAddArgs,
    fail::{Exit, Fail},
};

/// The watcher derives and stores three times as many addresses for each wallet.
const DEFAULT_MAX_CHANGE_INDEX: u32 = 19_999;

/// Returns the bound, if the wallet gets one, and a note for the author of a Bitcoin wallet.
///
/// Older backends cannot parse a policy with the key. Without the flag, it is therefore written
/// only where it breaks none: in a first policy, or in one that they cannot parse anyway.
pub(super) fn choose(
    document: &Document,
    args: &WalletAddArgs,
) -> Result<(Option<u32>, Option<String>), Fail> {
    if !implementation(args.chain.family()).info().owns_child_keys {
        return match args.max_change_index {
            Some(_) => {
                Err(Fail::new(Exit::Usage, "--max-change-index is only for Bitcoin wallets")
                    .hint("omit it"))
            }
            None => Ok((None, None)),
        };
    }

    let is_compatible = document.prev_hash().is_none() || spending_control_in(document).is_some();
    let default = is_compatible.then_some(DEFAULT_MAX_CHANGE_INDEX);
    let bound = args.max_change_index.or(default);

    let name = &args.name;
    let note = match bound {
        Some(bound) => format!(
            "wallet {name} may send change up to index {bound}; raise its max_change_index before your wallet software gets there"
        ),
        None => format!(
            "wallet {name} may send change to addresses that the watcher and recovery do not cover; once every program that parses the policy is upgraded, set max_change_index = {DEFAULT_MAX_CHANGE_INDEX} in it, or pass --max-change-index"
        ),
    };
    Ok((bound, Some(note)))
}
