//! Findings about smart accounts.

use std::collections::BTreeSet;

use super::Lint;
use crate::rules::document::Document;

pub(super) fn check(document: &Document, report: &mut impl FnMut(Lint, String)) {
    let wallets = document.wallets().values();
    let chains: BTreeSet<_> = wallets.clone().map(|wallet| wallet.chain).collect();
    let paying = wallets.filter(|wallet| !wallet.max_fee.is_zero());
    let paying: BTreeSet<_> = paying.map(|wallet| wallet.chain).collect();
    for account in document.smart_accounts().values() {
        let problem = if !chains.contains(&account.chain) {
            "no wallet is on its chain"
        } else if !paying.contains(&account.chain) {
            "every wallet on its chain has max_fee = \"0\", so only user operations with a paymaster can be signed"
        } else {
            continue;
        };
        report(Lint::WalletUnused, format!("smart account {}: {problem}", account.name()));
    }
}
