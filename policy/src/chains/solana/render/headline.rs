//! Headlines of `own_account` transfers whose kind alone would describe them wrongly.
//!
//! A *headline* (`Wording`) describes one transfer to approvers in a line. In its text, `{amount}`
//! is filled in later. The kind `own_account` covers operations that leave funds under the wallet's
//! control.

use super::SOL_DECIMALS;
use crate::base::amount::{Amount, decimal};
use crate::chains::transaction::wording::Wording;
use crate::chains::types::Address;

fn sol(lamports: u64) -> String {
    format!("{} SOL", decimal(Amount::from_u64(lamports), SOL_DECIMALS))
}

pub(in crate::chains::solana) fn wrap(account: &Address) -> Wording {
    Wording::new(format!("{{amount}} wrapped in the wallet's own token account {account}"))
}

pub(in crate::chains::solana) fn sync(account: &Address) -> Wording {
    Wording::new(format!("the SOL in the wallet's own token account {account} wrapped"))
}

pub(in crate::chains::solana) fn unwrap(account: &Address, lamports: Option<u64>) -> Wording {
    let amount = lamports.map_or_else(|| "all SOL".to_owned(), sol);
    Wording::new(format!("{amount} in token account {account} unwrapped to the wallet"))
}

pub(in crate::chains::solana) fn close(account: &Address) -> Wording {
    Wording::new(format!("token account {account} closed; its SOL returns to the wallet"))
}

pub(in crate::chains::solana) fn close_to_main_address(account: &Address) -> Wording {
    Wording::new(format!(
        "token account {account} closed; its SOL goes to the wallet's own address"
    ))
}

pub(in crate::chains::solana) fn split(from: &Address, to: &Address, lamports: u64) -> Wording {
    Wording::new(format!("{} of the stake in {from} split off into {to}", sol(lamports)))
}

pub(in crate::chains::solana) fn merge(from: &Address, to: &Address) -> Wording {
    Wording::new(format!(
        "all the stake in {from} merged into {to}, whose validator no rule has checked"
    ))
    .counted_as("merged into a stake whose validator no rule has checked")
}
