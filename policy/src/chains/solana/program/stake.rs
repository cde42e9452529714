//! Stake instructions: initialise, delegate, deactivate, withdraw, split and merge.
//!
//! The program no longer needs sysvar accounts, so some tools list them and others do not. Both
//! forms are accepted, but not a mixture.
//!
//! A `Context` holds one instruction's accounts and data, and its `read` refuses leftover bytes.
//! `check_authority` requires an address to be the wallet's.

use super::{AccountType, Action, Context, address, number};
use crate::chains::solana::SolanaRefusal;
use crate::chains::solana::known::{CLOCK, RENT, STAKE_CONFIG, STAKE_HISTORY, SYSTEM};

pub(super) fn interpret(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
    const INITIALIZE: u32 = 0;
    const DELEGATE: u32 = 2;
    const SPLIT: u32 = 3;
    const WITHDRAW: u32 = 4;
    const DEACTIVATE: u32 = 5;
    const MERGE: u32 = 7;

    let (code, rest) = context.code()?;
    match u32::from_le_bytes(code) {
        INITIALIZE => initialize(context, rest),
        DELEGATE => delegate(context, rest),
        WITHDRAW => withdraw(context, rest),
        DEACTIVATE => deactivate(context, rest),
        SPLIT => split(context, rest),
        MERGE => merge(context, rest),
        code => Err(context.unknown(code)),
    }
}

fn initialize(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let (staker, withdrawer, until, epoch, custodian) = context.read(rest, |data| {
        Ok((address(data)?, address(data)?, number(data)?, number(data)?, address(data)?))
    })?;
    let ([account] | [account, RENT]) = context.accounts.as_slice() else {
        return Err(context.bad_accounts("stake account, rent"));
    };

    context.check_authority(staker)?;
    context.check_authority(withdrawer)?;
    // There must be no lockup, and no custodian but the wallet; `SYSTEM`, the zero address, means
    // none. A custodian can lock the funds, even if no lockup is set yet.
    if custodian != SYSTEM {
        context.check_authority(custodian)?;
    }
    if (until, epoch) != (0, 0) {
        return Err(context.bad_data());
    }
    Ok(Action::Initialize { account: *account, purpose: AccountType::Stake })
}

fn delegate(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    context.read(rest, |_| Ok(()))?;
    let ([stake, vote, authority] | [stake, vote, CLOCK, STAKE_HISTORY, STAKE_CONFIG, authority]) =
        context.accounts.as_slice()
    else {
        return Err(context.bad_accounts(
            "stake account, vote account, clock, stake history, stake config, authority",
        ));
    };
    context.check_authority(*authority)?;
    Ok(Action::Delegate { stake: *stake, vote: *vote })
}

fn deactivate(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    context.read(rest, |_| Ok(()))?;
    let ([stake, authority] | [stake, CLOCK, authority]) = context.accounts.as_slice() else {
        return Err(context.bad_accounts("stake account, clock, authority"));
    };
    context.check_authority(*authority)?;
    Ok(Action::Deactivate(*stake))
}

fn withdraw(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let lamports = context.read(rest, number)?;
    let ([stake, to, authority] | [stake, to, CLOCK, STAKE_HISTORY, authority]) =
        context.accounts.as_slice()
    else {
        return Err(
            context.bad_accounts("stake account, destination, clock, stake history, authority")
        );
    };
    context.check_authority(*authority)?;
    Ok(Action::Withdraw { account: *stake, purpose: AccountType::Stake, to: *to, lamports })
}

fn split(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    let lamports = context.read(rest, number)?;
    let [source, destination, authority] =
        context.accounts("stake account, new stake account, authority")?;
    context.check_authority(authority)?;
    Ok(Action::Split { source, destination, lamports })
}

fn merge(context: &Context<'_>, rest: &[u8]) -> Result<Action, SolanaRefusal> {
    context.read(rest, |_| Ok(()))?;
    let ([destination, source, authority] | [destination, source, CLOCK, STAKE_HISTORY, authority]) =
        context.accounts.as_slice()
    else {
        return Err(context.bad_accounts("destination, source, clock, stake history, authority"));
    };
    context.check_authority(*authority)?;
    Ok(Action::Merge { source: *source, destination: *destination })
}
