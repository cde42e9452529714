//! Instructions of the Token, Token-2022 and Associated Token Account programs.

use super::{Action, Context, NewTokenAccount, Token, number};
use crate::amount::Amount;
use crate::chain::{Asset, Kind};
use crate::chains::solana::derive::{TokenProgram, associated_token_account};
use crate::chains::solana::known::{Program, RENT, SYSTEM};
use crate::chains::solana::{Refusal, rent};
use crate::transaction::Transfer;

/// The size of a token account.
const TOKEN_ACCOUNT: u64 = 165;
/// An upper bound on the initial size of a Token-2022 account. With all extensions that a mint can
/// require, it has 195 bytes.
const TOKEN_2022_ACCOUNT: u64 = 256;

pub(super) fn interpret(context: &Context<'_>) -> Result<Action, Refusal> {
    const TRANSFER: u8 = 3;
    const TRANSFER_CHECKED: u8 = 12;
    const TRANSFER_FEE: u8 = 26;
    let is_2022 = context.program == Program::Token2022;
    let ([code], rest) = context.code()?;
    match code {
        TRANSFER_CHECKED => transfer(context, rest, None),
        TRANSFER => Err(Refusal::UncheckedTokenTransfer { instruction: context.instruction }),
        TRANSFER_FEE if is_2022 => transfer_with_fee(context, rest),
        code => Err(context.unknown(u32::from(code))),
    }
}

/// Decodes `TransferCheckedWithFee`. The chain verifies the stated fee against the mint.
fn transfer_with_fee(context: &Context<'_>, rest: &[u8]) -> Result<Action, Refusal> {
    const TRANSFER_CHECKED: u8 = 1;
    match rest.split_first() {
        Some((&TRANSFER_CHECKED, rest)) => match rest.split_last_chunk() {
            Some((rest, fee)) => transfer(context, rest, Some(u64::from_le_bytes(*fee))),
            None => Err(context.bad_data()),
        },
        _ => Err(context.bad_data()),
    }
}

/// Decodes `TransferChecked`. A transfer fee comes out of the amount, so no more than the amount
/// leaves the wallet. Requiring exactly four accounts excludes transfer hooks, so no other program
/// is called.
fn transfer(context: &Context<'_>, rest: &[u8], withheld: Option<u64>) -> Result<Action, Refusal> {
    let (amount, [decimals]) =
        context.read(rest, |data| Ok((number(data)?, data.array::<1>("decimals")?)))?;
    let is_2022 = context.program == Program::Token2022;
    if is_2022 && context.accounts.len() > 4 {
        return Err(Refusal::Token2022 { instruction: context.instruction });
    }
    let [from, mint, to, authority] = context.accounts("source, mint, destination, authority")?;
    let Some(mint) = mint.solana().copied() else {
        return Err(context.bad_data());
    };
    context.check_authority(authority)?;
    Ok(Action::Transfer {
        transfer: Transfer {
            kind: Kind::SplTransfer,
            asset: Asset::SplMint(mint),
            from,
            to,
            amount: Amount::from_u64(amount),
            instruction: context.instruction,
            selector: None,
        },
        token: Some(Token { decimals, is_2022, withheld }),
    })
}

/// Decodes the creation of an associated token account.
pub(super) fn open(context: &Context<'_>) -> Result<Action, Refusal> {
    // `Create` is 0 or empty data; `CreateIdempotent` is 1.
    let is_optional = match context.data {
        [] | [0] => false,
        [1] => true,
        [code] => return Err(context.unknown(u32::from(*code))),
        _ => return Err(context.bad_data()),
    };
    let ([payer, account, owner, mint, SYSTEM, program]
    | [payer, account, owner, mint, SYSTEM, program, RENT]) = context.accounts.as_slice()
    else {
        return Err(context
            .bad_accounts("payer, token account, owner, mint, system program, token program"));
    };
    let (program, space) = match Program::find(program) {
        Some(Program::Token) => (TokenProgram::Token, TOKEN_ACCOUNT),
        Some(Program::Token2022) => (TokenProgram::Token2022, TOKEN_2022_ACCOUNT),
        _ => {
            return Err(context
                .bad_accounts("payer, token account, owner, mint, system program, token program"));
        }
    };
    if associated_token_account(owner, mint, program) != Some(*account) {
        return Err(context.bad_accounts(
            "payer, the token account that follows from owner and mint, owner, mint, system program, token program",
        ));
    }
    Ok(Action::OpenTokenAccount(NewTokenAccount {
        account: *account,
        owner: *owner,
        mint: *mint,
        payer: *payer,
        is_optional,
        rent: rent(space),
    }))
}
