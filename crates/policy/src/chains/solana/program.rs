//! Decodes the supported instructions, checking every data byte and account.

mod budget;
mod stake;
mod system;
mod token;

use super::Refusal;
use super::known::Program;
use super::wire::{Compiled, Message};
use crate::chain::Address;
use crate::codec::{CodecError, Reader};
use crate::transaction::Transfer;

/// The effect of one instruction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Consumes the current value of a nonce account.
    AdvanceNonce(Address),
    /// Funds a new, uninitialised account from the wallet.
    Create {
        account: Address,
        purpose: AccountType,
        lamports: u64,
        /// Whether the account has a key, which signs too.
        signs: bool,
    },
    /// Deactivates a stake from the next epoch on.
    Deactivate(Address),
    /// Delegates the whole balance of a stake account to a validator.
    Delegate {
        stake: Address,
        vote: Address,
    },
    /// Makes the wallet the authority of a new account.
    Initialize {
        account: Address,
        purpose: AccountType,
    },
    Memo(String),
    OpenTokenAccount(NewTokenAccount),
    Transfer {
        transfer: Transfer,
        token: Option<Token>,
    },
    UnitLimit(u32),
    UnitPrice(u64),
    /// Withdraws from one of the wallet's nonce or stake accounts.
    Withdraw {
        account: Address,
        purpose: AccountType,
        to: Address,
        lamports: u64,
    },
}

impl Action {
    /// Returns the accounts that the action needs to be writable.
    pub(super) fn changes(&self, wallet: &Address) -> [Option<Address>; 2] {
        match self {
            Self::AdvanceNonce(account)
            | Self::Deactivate(account)
            | Self::Delegate { stake: account, .. }
            | Self::Initialize { account, .. } => [Some(*account), None],
            Self::Create { account, .. } => [Some(*wallet), Some(*account)],
            Self::Memo(_) | Self::UnitLimit(_) | Self::UnitPrice(_) => [None, None],
            Self::OpenTokenAccount(opening) => [Some(opening.payer), Some(opening.account)],
            Self::Transfer { transfer, .. } => [Some(transfer.from), Some(transfer.to)],
            Self::Withdraw { account, to, .. } => [Some(*account), Some(*to)],
        }
    }
}

/// The details of a token transfer that approvers are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) decimals: u8,
    /// Whether it is a Token-2022 mint, which may charge a transfer fee.
    pub(super) is_2022: bool,
    /// The transfer fee, if the instruction states it.
    pub(super) withheld: Option<u64>,
}

/// The creation of an associated token account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NewTokenAccount {
    pub(super) account: Address,
    pub(super) owner: Address,
    pub(super) mint: Address,
    pub(super) payer: Address,
    /// Whether the instruction also succeeds if the account exists.
    pub(super) is_optional: bool,
    /// The most rent that is deposited.
    pub(super) rent: u64,
}

/// The type of a wallet-owned account that holds only SOL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AccountType {
    Nonce,
    Stake,
}

impl AccountType {
    const ALL: [Self; 2] = [Self::Nonce, Self::Stake];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Nonce => "nonce account",
            Self::Stake => "stake account",
        }
    }

    /// The program that owns such accounts.
    pub(super) const fn program(self) -> Program {
        match self {
            Self::Nonce => Program::System,
            Self::Stake => Program::Stake,
        }
    }

    /// The size of such an account in bytes.
    pub(super) const fn space(self) -> u64 {
        match self {
            Self::Nonce => 80,
            Self::Stake => 200,
        }
    }
}

/// One instruction with its indices resolved.
#[derive(Debug)]
pub(super) struct Context<'a> {
    instruction: usize,
    program: Program,
    accounts: Vec<Address>,
    data: &'a [u8],
    wallet: &'a Address,
}

impl<'a> Context<'a> {
    pub(super) fn new(
        instruction: usize,
        message: &Message,
        compiled: &'a Compiled,
        wallet: &'a Address,
    ) -> Result<Self, Refusal> {
        let resolve = |index: u8| {
            message
                .accounts
                .get(usize::from(index))
                .copied()
                .ok_or(Refusal::AccountIndex { instruction, index })
        };
        let program = resolve(compiled.program)?;
        Ok(Self {
            instruction,
            program: Program::find(&program)
                .ok_or(Refusal::UnknownProgram { instruction, program })?,
            accounts: compiled
                .accounts
                .iter()
                .map(|index| resolve(*index))
                .collect::<Result<_, _>>()?,
            data: &compiled.data,
            wallet,
        })
    }

    fn accounts<const N: usize>(&self, expected: &'static str) -> Result<[Address; N], Refusal> {
        <[Address; N]>::try_from(self.accounts.as_slice()).map_err(|_| self.bad_accounts(expected))
    }

    /// Splits the instruction data into its discriminator and the rest.
    fn code<const N: usize>(&self) -> Result<([u8; N], &'a [u8]), Refusal> {
        let (code, rest) = self.data.split_first_chunk().ok_or_else(|| self.bad_data())?;
        Ok((*code, rest))
    }

    /// Reads all of `data`.
    fn read<'d, T>(
        &self,
        data: &'d [u8],
        parse: impl FnOnce(&mut Reader<'d>) -> Result<T, CodecError>,
    ) -> Result<T, Refusal> {
        let mut reader = Reader::new(data);
        parse(&mut reader)
            .and_then(|value| reader.finish().map(|()| value))
            .map_err(|_| self.bad_data())
    }

    /// Checks that the wallet is the authority, so that no other signature is needed.
    fn check_authority(&self, authority: Address) -> Result<(), Refusal> {
        if authority == *self.wallet {
            Ok(())
        } else {
            Err(Refusal::AuthorityNotWallet { instruction: self.instruction, authority })
        }
    }

    const fn bad_accounts(&self, expected: &'static str) -> Refusal {
        Refusal::InstructionAccounts {
            instruction: self.instruction,
            program: self.program.name(),
            expected,
        }
    }

    const fn bad_data(&self) -> Refusal {
        Refusal::InstructionData { instruction: self.instruction, program: self.program.name() }
    }

    const fn unknown(&self, code: u32) -> Refusal {
        Refusal::UnknownInstruction {
            instruction: self.instruction,
            program: self.program.name(),
            code,
        }
    }
}

/// Reads a little-endian `u64`.
fn number(reader: &mut Reader<'_>) -> Result<u64, CodecError> {
    reader.array("number").map(u64::from_le_bytes)
}

fn address(reader: &mut Reader<'_>) -> Result<Address, CodecError> {
    reader.array("address").map(Address::from_bytes)
}

/// Decodes one instruction or refuses it.
pub(super) fn interpret(context: &Context<'_>) -> Result<Action, Refusal> {
    match context.program {
        Program::AssociatedToken => token::open(context),
        Program::ComputeBudget => budget::interpret(context),
        Program::MemoV1 | Program::MemoV2 => memo(context),
        Program::Stake => stake::interpret(context),
        Program::System => system::interpret(context),
        Program::Token | Program::Token2022 => token::interpret(context),
    }
}

fn memo(context: &Context<'_>) -> Result<Action, Refusal> {
    match context.accounts.as_slice() {
        [] => {}
        [signer] if signer == context.wallet => {}
        _ => return Err(context.bad_accounts("none, or the wallet")),
    }
    core::str::from_utf8(context.data)
        .map(|text| Action::Memo(text.to_owned()))
        .map_err(|_| Refusal::MemoNotUtf8 { instruction: context.instruction })
}
