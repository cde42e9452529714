//! Headlines of `own_account` transfers whose kind alone would describe them wrongly. They are
//! templates of [`Wording`](crate::reading::Wording).

use super::SOL_DECIMALS;
use crate::amount::Amount;
use crate::chain::Address;
use crate::transaction::decimal;

fn sol(lamports: u64) -> String {
    format!("{} SOL", decimal(Amount::from_u64(lamports), SOL_DECIMALS))
}

pub(in crate::chains::solana) fn wrap(account: &Address) -> String {
    format!("{{amount}} wrapped in the wallet's own token account {account}")
}

pub(in crate::chains::solana) fn sync(account: &Address) -> String {
    format!("the SOL in the wallet's own token account {account} wrapped")
}

pub(in crate::chains::solana) fn unwrap(account: &Address, lamports: Option<u64>) -> String {
    let amount = lamports.map_or_else(|| "all SOL".to_owned(), sol);
    format!("{amount} in token account {account} unwrapped to the wallet")
}

pub(in crate::chains::solana) fn close(account: &Address) -> String {
    format!("token account {account} closed; its SOL returns to the wallet")
}

pub(in crate::chains::solana) fn split(from: &Address, to: &Address, lamports: u64) -> String {
    format!("{} of the stake in {from} split off into {to}", sol(lamports))
}

pub(in crate::chains::solana) fn merge(from: &Address, to: &Address) -> String {
    format!("all the stake in {from} merged into {to}")
}
