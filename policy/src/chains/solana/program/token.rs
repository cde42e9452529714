//! Instructions of the Token, Token-2022 and Associated Token Account programs.
//!
//! A *mint* identifies a token, and a *token account* holds one owner's balance of it. *Wrapped
//! SOL* is SOL that is held as a token.
//!
//! A `Context` holds one instruction's accounts and data, and its `read` refuses leftover bytes.
//! `check_authority` requires an address to be the wallet's.

use super::{AccountType, Action, Context, NewTokenAccount, Token, address, number};
use crate::base::amount::Amount;
use crate::chains::solana::derive::{TokenProgram, associated_token_account};
use crate::chains::solana::known::{NATIVE_MINTS, Program, RENT, SYSTEM};
use crate::chains::solana::{SolanaRefusal, rent};
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Kind};

/// The size of a token account.
pub(super) const TOKEN_ACCOUNT: u64 = 165;
/// An upper bound on the initial size of a Token-2022 account. With all extensions that a mint can
/// require, it has 195 bytes.
pub(in crate::chains::solana) const TOKEN_2022_ACCOUNT: u64 = 256;

pub(super) const TRANSFER_CHECKED: u8 = 12;
const CLOSE_ACCOUNT: u8 = 9;
const UNWRAP_LAMPORTS: u8 = 45;

pub(super) fn interpret(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
    const INITIALIZE_ACCOUNT: u8 = 1;
    const TRANSFER: u8 = 3;
    const INITIALIZE_ACCOUNT_2: u8 = 16;
    const SYNC_NATIVE: u8 = 17;
    const INITIALIZE_ACCOUNT_3: u8 = 18;
    const TRANSFER_FEE: u8 = 26;

    let is_2022 = context.program == Program::Token2022;
    let ([code], rest) = context.code()?;
    Ok(match code {
        TRANSFER_CHECKED => transfer(context, rest, None)?,
        TRANSFER => {
            return Err(SolanaRefusal::UncheckedTokenTransfer { instruction: context.instruction });
        }
        TRANSFER_FEE if is_2022 => transfer_with_fee(context, rest, code)?,
        CLOSE_ACCOUNT => close(context, rest)?,
        SYNC_NATIVE => sync(context, rest)?,
        UNWRAP_LAMPORTS => unwrap(context, rest)?,
        INITIALIZE_ACCOUNT if !is_2022 => {
            context.read(rest, |_| Ok(()))?;
            let [account, mint, owner, RENT] = context.accounts.as_slice() else {
                return Err(context.bad_accounts("token account, mint, owner, rent"));
            };
            initialize(context, *account, *mint, *owner)?
        }
        INITIALIZE_ACCOUNT_2 | INITIALIZE_ACCOUNT_3 if !is_2022 => {
            let owner = context.read(rest, address)?;
            let ([account, mint] | [account, mint, RENT]) = context.accounts.as_slice() else {
                return Err(context.bad_accounts("token account, mint, rent"));
            };
            initialize(context, *account, *mint, owner)?
        }
        code => return Err(context.unknown(u32::from(code))),
    })
}

/// Decodes the initialisation of a wrapped SOL account that is not an associated token account.
fn initialize(
    context: &Context<'_>,
    account: Address,
    mint: Address,
    owner: Address,
) -> Result<Action, SolanaRefusal> {
    let [native_mint, _] = NATIVE_MINTS;
    if mint != native_mint {
        return Err(SolanaRefusal::NewAccount { instruction: context.instruction });
    }
    context.check_authority(owner)?;
    Ok(Action::Initialize { account, purpose: AccountType::WrappedSol })
}

fn sync(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    context.read(rest, |_| Ok(()))?;
    match context.accounts.as_slice() {
        [account] | [account, RENT] => Ok(Action::Sync(*account)),
        _ => Err(context.bad_accounts("token account, rent")),
    }
}

/// Decodes `CloseAccount`, which may pay only the sender or the wallet's main address. Any token
/// account could hold wrapped SOL, which goes along with the rent.
fn close(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    context.read(rest, |_| Ok(()))?;
    let [account, to, authority] = context.accounts("token account, destination, authority")?;
    context.check_authority(authority)?;
    if to != *context.wallet && !(context.is_main_address)(&to) {
        return Err(balance_to_third_party(context, account, to));
    }
    Ok(Action::Close { account, to })
}

/// Decodes `UnwrapLamports`, which takes an amount or the whole balance out of wrapped SOL.
fn unwrap(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let lamports = match rest {
        [0] => None,
        [1, amount @ ..] => Some(context.read(amount, number)?),
        _ => return Err(context.bad_data()),
    };
    let [account, to, authority] = context.accounts("token account, destination, authority")?;
    context.check_authority(authority)?;

    match lamports {
        _ if to == *context.wallet => Ok(Action::Unwrap { account, lamports }),
        Some(lamports) => {
            Ok(Action::Withdraw { account, purpose: AccountType::WrappedSol, to, lamports })
        }
        None => Err(balance_to_third_party(context, account, to)),
    }
}

fn balance_to_third_party(context: &Context<'_>, account: Address, to: Address) -> SolanaRefusal {
    let instruction = context.instruction;
    let name = context.name();
    let account = Box::new(account);
    let to = Box::new(to);
    SolanaRefusal::BalanceToThirdParty { instruction, name, account, to }
}

/// Decodes `TransferCheckedWithFee`. The chain verifies the stated fee against the mint.
fn transfer_with_fee(
    context: &Context<'_>,
    rest: &[u8],
    code: u8,
) -> Result<Action, SolanaRefusal> {
    const TRANSFER_CHECKED_WITH_FEE: u8 = 1;
    match rest.split_first() {
        Some((&TRANSFER_CHECKED_WITH_FEE, rest)) => match rest.split_last_chunk() {
            Some((rest, fee)) => transfer(context, rest, Some(u64::from_le_bytes(*fee))),
            None => Err(context.bad_data()),
        },
        Some(_) => Err(context.unknown(code.into())),
        None => Err(context.bad_data()),
    }
}

/// Decodes `TransferChecked`. A transfer fee comes out of the amount, so no more than the amount
/// leaves the wallet. Requiring exactly four accounts for Token-2022 excludes transfer hooks, so no
/// other program is called.
fn transfer(
    context: &Context<'_>,
    rest: &[u8],
    withheld: Option<u64>,
) -> Result<Action, SolanaRefusal> {
    let (amount, [decimals]) =
        context.read(rest, |data| Ok((number(data)?, data.array::<1>("decimals")?)))?;
    let is_2022 = context.program == Program::Token2022;
    if is_2022 && context.accounts.len() > 4 {
        return Err(SolanaRefusal::Token2022 { instruction: context.instruction });
    }

    let [from, mint, to, authority] =
        context.accounts("source, mint, destination, authority, then only read-only references")?;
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
pub(super) fn open(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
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
