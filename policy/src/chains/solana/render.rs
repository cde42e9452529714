//! Renders the transaction summary. Every party renders it and compares the result, so the wording
//! must not change.
//!
//! The summary is the text that approvers read and sign. Each function returns one line about a
//! Solana instruction, the fee or the message.

pub(super) mod headline;

use super::OPEN;
use super::program::{AccountType, NewTokenAccount, Token};
use super::wire::Format;
use crate::base::amount::{Amount, decimal};
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset};

/// Decimals of the native coin.
const SOL_DECIMALS: u8 = 9;
/// The most decimals that are written out; no real mint has more.
const MAX_DECIMALS: u8 = 19;

fn lamports(amount: Amount) -> String {
    format!("{amount} lamports ({} SOL)", decimal(amount, SOL_DECIMALS))
}

pub(super) fn transfer(transfer: &Transfer, token: Option<Token>) -> String {
    let Transfer { asset, from, to, amount, .. } = transfer;
    let Asset::SplMint(mint) = asset else {
        return format!("transfer {} from {from} to {to}", lamports(*amount));
    };

    let places = token.map_or(0, |token| token.decimals);
    let readable = if places > MAX_DECIMALS {
        format!("{places} decimals")
    } else {
        format!("{} with {places} decimals", decimal(*amount, places))
    };
    let mint = Address::from_bytes(*mint);
    let (program, less) = match token {
        Some(Token { withheld: Some(fee), .. }) => {
            ("Token-2022 ", format!(", of which the mint keeps {fee}"))
        }
        Some(Token { is_2022: true, .. }) => {
            ("Token-2022 ", ", less any fee of the mint".to_owned())
        }
        _ => ("", String::new()),
    };

    format!(
        "transfer {amount} base units ({readable}) of {program}token {mint} from token account {from} to token account {to}{less}"
    )
}

pub(super) fn memo(text: &str) -> String {
    format!("memo \"{}\"", text.escape_default())
}

pub(super) fn nonce(account: &Address) -> String {
    format!("uses the nonce of account {account}: can be sent until that nonce changes")
}

pub(super) fn create(
    purpose: AccountType,
    account: &Address,
    amount: u64,
    wallet: &Address,
) -> String {
    format!(
        "put {} from {wallet} into its new {} {account}",
        lamports(Amount::from_u64(amount)),
        purpose.name()
    )
}

pub(super) fn withdraw(
    purpose: AccountType,
    account: &Address,
    amount: u64,
    to: &Address,
) -> String {
    format!(
        "take {} out of {} {account} to {to}",
        lamports(Amount::from_u64(amount)),
        purpose.name()
    )
}

pub(super) fn delegate(stake: &Address, vote: &Address) -> String {
    format!("delegate stake account {stake} to the validator with vote account {vote}")
}

pub(super) fn deactivate(stake: &Address) -> String {
    format!("deactivate stake account {stake}")
}

pub(super) fn open(opening: &NewTokenAccount) -> String {
    let NewTokenAccount { account, owner, mint, payer, is_optional, rent } = opening;
    let condition = if *is_optional { ", if there is none" } else { "" };
    format!(
        "open token account {account} of token {mint} for {owner}{condition}: at most {} stay in it, paid by {payer}",
        lamports(Amount::from_u64(*rent))
    )
}

pub(super) fn reference(account: &Address) -> String {
    format!("with the read-only reference account {account}")
}

pub(super) fn wrap(account: &Address, amount: u64, wallet: &Address) -> String {
    let amount = lamports(Amount::from_u64(amount));
    format!("wrap {amount} from {wallet} into its token account {account}")
}

pub(super) fn sync(account: &Address) -> String {
    format!("update the wrapped SOL balance of token account {account}")
}

pub(super) fn unwrap(account: &Address, amount: Option<u64>, wallet: &Address) -> String {
    let amount =
        amount.map_or_else(|| "all SOL".to_owned(), |amount| lamports(Amount::from_u64(amount)));
    format!("unwrap {amount} from token account {account} to {wallet}")
}

pub(super) fn close(account: &Address, to: &Address) -> String {
    format!("close token account {account}: its rent and any wrapped SOL go to {to}")
}

pub(super) fn split_rent(account: &Address, amount: u64, wallet: &Address) -> String {
    let amount = lamports(Amount::from_u64(amount));
    format!("put {amount} from {wallet} as rent into the new stake account {account}")
}

pub(super) fn split(source: &Address, destination: &Address, amount: u64) -> String {
    let amount = lamports(Amount::from_u64(amount));
    format!(
        "split {amount} off stake account {source} into {destination}, which gets the same authorities and lockup"
    )
}

pub(super) fn merge(source: &Address, destination: &Address) -> String {
    format!(
        "merge stake account {source} into {destination}, which has the same authorities; an inactive stake may thereby be delegated to that account's validator, which no rule has checked"
    )
}

pub(super) fn unit_limit(units: u32) -> String {
    format!("use at most {units} compute units")
}

pub(super) fn data_limit(bytes: u32) -> String {
    format!("load at most {bytes} bytes of account data")
}

pub(super) fn heap_size(bytes: u32) -> String {
    format!("use a heap of {bytes} bytes")
}

pub(super) fn ignored_budget(instruction: usize) -> String {
    format!("ComputeBudget instruction {instruction} has no effect in a version 1 message")
}

pub(super) fn fee(amount: u64, payer: &Address) -> String {
    let amount = lamports(Amount::from_u64(amount));
    format!("fee at most {amount} paid by {payer}")
}

pub(super) fn envelope(format: &Format, len: usize, blockhash: &[u8; 32]) -> String {
    let version = match format {
        Format::Legacy => "legacy",
        Format::V0 => "version 0",
        Format::V1(_) => "version 1",
    };
    if *blockhash == OPEN {
        return format!(
            "{version} message of {len} bytes, a recent blockhash is put in when everything else holds"
        );
    }
    format!("{version} message of {len} bytes, blockhash {}", Address::from_bytes(*blockhash))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a104_decimals_are_exact() {
        for (amount, places, text) in [
            (0, 9, "0"),
            (1, 9, "0.000000001"),
            (1_500_000_000, 9, "1.5"),
            (1_000_000_000, 9, "1"),
            (u64::MAX, 9, "18446744073.709551615"),
            (u64::MAX, 0, "18446744073709551615"),
            (u64::MAX, 19, "1.8446744073709551615"),
            (10, 0, "10"),
            (100, 1, "10"),
        ] {
            assert_eq!(decimal(Amount::from_u64(amount), places), text);
        }
    }

    #[test]
    fn a104_a_memo_cannot_forge_a_line() {
        assert_eq!(memo("a\"\nline: b\u{202e}\u{7f}"), "memo \"a\\\"\\nline: b\\u{202e}\\u{7f}\"");
    }
}
