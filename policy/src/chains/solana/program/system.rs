//! System instructions: transfers, account creation and durable nonces.
//!
//! A durable nonce is a value in an account that replaces the recent blockhash, so that a
//! transaction does not expire. A new account either has its own key, which signs, or is derived
//! from the wallet's address (the *base*) and a *seed*.
//!
//! A `Context` holds one instruction's accounts and data, and its `read` refuses leftover bytes.
//! `check_authority` requires an address to be the wallet's.

use super::{AccountType, Action, Context, address, number};
use crate::base::amount::Amount;
use crate::base::codec::{CodecError, Reader};
use crate::chains::solana::SolanaRefusal;
use crate::chains::solana::derive::{MAX_SEED, with_seed};
use crate::chains::solana::known::{Program, RECENT_BLOCKHASHES, RENT};
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Kind};

pub(super) const TRANSFER: u32 = 2;
const ASSIGN: u32 = 1;
const ALLOCATE: u32 = 8;
const ALLOCATE_WITH_SEED: u32 = 9;

pub(super) fn interpret(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
    const CREATE: u32 = 0;
    const CREATE_WITH_SEED: u32 = 3;
    const ADVANCE_NONCE: u32 = 4;
    const WITHDRAW_NONCE: u32 = 5;
    const INITIALIZE_NONCE: u32 = 6;

    let (code, rest) = context.code()?;
    match u32::from_le_bytes(code) {
        CREATE => create(context, rest),
        TRANSFER => transfer(context, rest),
        CREATE_WITH_SEED => create_with_seed(context, rest),
        ADVANCE_NONCE => advance_nonce(context, rest),
        WITHDRAW_NONCE => withdraw_nonce(context, rest),
        INITIALIZE_NONCE => initialize_nonce(context, rest),
        ASSIGN if context.read(rest, address) == Ok(Program::Stake.address()) => allocate(context),
        ALLOCATE if context.read(rest, number) == Ok(AccountType::Stake.space()) => {
            allocate(context)
        }
        ALLOCATE_WITH_SEED => allocate_with_seed(context, rest),
        code => Err(context.unknown(code)),
    }
}

fn check_source(context: &Context<'_>, from: Address) -> Result<(), SolanaRefusal> {
    if from == *context.wallet {
        Ok(())
    } else {
        Err(SolanaRefusal::NotFromWallet { instruction: context.instruction, from })
    }
}

fn transfer(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let lamports = context.read(rest, number)?;
    let [from, to] = context.accounts("source, destination, then only read-only references")?;
    check_source(context, from)?;
    Ok(Action::Transfer {
        transfer: Transfer {
            kind: Kind::Transfer,
            asset: Asset::Native,
            from,
            to,
            amount: Amount::from_u64(lamports),
            instruction: context.instruction,
            selector: None,
        },
        token: None,
    })
}

/// Identifies a new account by its size and owning program.
fn purpose(
    context: &Context<'_>,
    space: u64,
    owner: Address,
) -> Result<AccountType, SolanaRefusal> {
    AccountType::ALL
        .into_iter()
        .find(|kind| kind.space() == space && kind.program().address() == owner)
        .ok_or(SolanaRefusal::NewAccount { instruction: context.instruction })
}

fn create(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let (lamports, space, owner) =
        context.read(rest, |data| Ok((number(data)?, number(data)?, address(data)?)))?;
    let [from, account] = context.accounts("source, new account")?;
    check_source(context, from)?;
    Ok(Action::Create { account, purpose: purpose(context, space, owner)?, lamports, signs: true })
}

pub(super) fn read_seed<'d>(data: &mut Reader<'d>) -> Result<&'d [u8], CodecError> {
    let len = usize::try_from(number(data)?).unwrap_or(usize::MAX);
    if len > MAX_SEED {
        return Err(CodecError::TooLong { field: "seed", len, max: MAX_SEED });
    }
    data.take("seed", len)
}

/// Checks that the account is the wallet's for this seed.
fn check_seed(
    context: &Context<'_>,
    account: Address,
    seed: &[u8],
    purpose: AccountType,
) -> Result<(), SolanaRefusal> {
    if core::str::from_utf8(seed).is_err()
        || with_seed(context.wallet, seed, purpose.program()) != Some(account)
    {
        return Err(context.bad_data());
    }
    Ok(())
}

/// Decodes `Allocate` or `Assign` of a stake account with its own key.
fn allocate(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
    let [account] = context.accounts("new stake account")?;
    Ok(Action::AllocateStake { account, signs: true, name: context.name() })
}

fn allocate_with_seed(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let (base, seed, space, owner) = context
        .read(rest, |data| Ok((address(data)?, read_seed(data)?, number(data)?, address(data)?)))?;
    if purpose(context, space, owner) != Ok(AccountType::Stake) {
        return Err(context.unknown(ALLOCATE_WITH_SEED));
    }

    let [account, signer] = context.accounts("new stake account, base")?;
    context.check_authority(base)?;
    context.check_authority(signer)?;
    check_seed(context, account, seed, AccountType::Stake)?;
    let name = context.name();
    Ok(Action::AllocateStake { account, signs: false, name })
}

fn create_with_seed(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let (base, seed, lamports, space, owner) = context.read(rest, |data| {
        Ok((address(data)?, read_seed(data)?, number(data)?, number(data)?, address(data)?))
    })?;
    // The base must sign. If it is also the source, most tools do not list it twice.
    let (from, account) = match context.accounts.as_slice() {
        [from, account] => (*from, *account),
        [from, account, third] if *third == base => (*from, *account),
        _ => return Err(context.bad_accounts("source, new account, base")),
    };

    check_source(context, from)?;
    context.check_authority(base)?;
    let purpose = purpose(context, space, owner)?;
    check_seed(context, account, seed, purpose)?;
    Ok(Action::Create { account, purpose, lamports, signs: false })
}

fn advance_nonce(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    // The chain treats it as the transaction's nonce only in the first position.
    if context.instruction != 0 {
        return Err(SolanaRefusal::DurableNonce { instruction: context.instruction });
    }
    context.read(rest, |_| Ok(()))?;
    match context.accounts.as_slice() {
        [account, RECENT_BLOCKHASHES, authority] => {
            context.check_authority(*authority)?;
            Ok(Action::AdvanceNonce(*account))
        }
        _ => Err(context.bad_accounts("nonce account, recent blockhashes, authority")),
    }
}

fn initialize_nonce(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let authority = context.read(rest, address)?;
    match context.accounts.as_slice() {
        [account, RECENT_BLOCKHASHES, RENT] => {
            context.check_authority(authority)?;
            Ok(Action::Initialize { account: *account, purpose: AccountType::Nonce })
        }
        _ => Err(context.bad_accounts("nonce account, recent blockhashes, rent")),
    }
}

fn withdraw_nonce(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let lamports = context.read(rest, number)?;
    match context.accounts.as_slice() {
        [account, to, RECENT_BLOCKHASHES, RENT, authority] => {
            context.check_authority(*authority)?;
            Ok(Action::Withdraw {
                account: *account,
                purpose: AccountType::Nonce,
                to: *to,
                lamports,
            })
        }
        _ => {
            Err(context
                .bad_accounts("nonce account, destination, recent blockhashes, rent, authority"))
        }
    }
}
