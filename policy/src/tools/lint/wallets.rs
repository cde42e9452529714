//! Findings about the keys and paths of wallets.

use super::{Advice, Level};
use crate::base::path::path_text;
use crate::rules::document::{Document, Wallet};

/// Returns a warning for each wallet with deposit addresses on its change branch.
#[must_use]
pub fn lint_change_branches(document: &Document) -> Vec<Advice> {
    document.wallets().values().filter_map(|wallet| change_branch(document, wallet)).collect()
}

fn change_branch(document: &Document, wallet: &Wallet) -> Option<Advice> {
    let range = document.children_of(&wallet.id)?;
    let branch = range.parent().strip_prefix(wallet.path.as_slice())?;
    if branch != [1] || !wallet.chain.implementation().info().owns_child_keys {
        return None;
    }

    let message = format!("the children {range} of wallet {} are on its change branch", wallet.id);
    let effect = "change to them counts against limits as a payment to a deposit address";
    let remedy = format!(
        "send change to the main address, or use {}/0/* if no deposit address is in use yet",
        path_text(&wallet.path)
    );
    Some(Advice::new(Level::Warning, message, &[effect, &remedy]))
}
