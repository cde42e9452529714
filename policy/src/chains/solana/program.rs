//! Decodes the supported instructions, checking every data byte and account.
//!
//! Each Solana instruction becomes one [`Action`]. Rules that span instructions are checked later.
//! *Rent* is the deposit that a Solana account must hold to exist. A *marker* is an empty account
//! that each of a relayer's transactions for one transfer creates, so that only one can succeed.

mod budget;
mod marker;
mod stake;
mod system;
mod token;

pub(super) use self::budget::{BudgetRequest, is_heap_size};
pub(super) use self::marker::seed_of;
pub(super) use self::token::TOKEN_2022_ACCOUNT;
use super::known::Program;
use super::names::InstructionName;
use super::wire::{Compiled, Message};
use super::{MainAddressCheck, SolanaRefusal};
use crate::base::codec::{CodecError, Reader};
use crate::chains::transaction::Transfer;
use crate::chains::types::Address;

/// The effect of one instruction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Consumes the current value of a nonce account.
    AdvanceNonce(Address),
    /// Gives an account the size or the owner of a stake account, without funding it.
    AllocateStake {
        account: Address,
        /// Whether the account has a key, which signs too.
        signs: bool,
        /// The name, for a refusal.
        name: InstructionName,
    },
    Budget(BudgetRequest),
    /// Closes a token account and sends its lamports to the sending or the main address.
    Close {
        account: Address,
        to: Address,
    },
    /// Funds a new, uninitialised account from the wallet.
    Create {
        account: Address,
        purpose: AccountType,
        lamports: u64,
        /// Whether the account has a key, which signs too.
        signs: bool,
    },
    /// Creates the marker of a transfer.
    CreateMarker(Address),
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
    /// Moves the whole balance of one stake account into another.
    Merge {
        source: Address,
        destination: Address,
    },
    OpenTokenAccount(NewTokenAccount),
    /// Returns a marker's balance to the wallet.
    ReclaimMarker(Address),
    /// Moves a part of a stake into an uninitialised stake account.
    Split {
        source: Address,
        destination: Address,
        lamports: u64,
    },
    /// Sets the token balance of a wrapped SOL account to its lamports above the rent.
    Sync(Address),
    Transfer {
        transfer: Transfer,
        token: Option<Token>,
    },
    /// Moves an amount of wrapped SOL, or all of it, to the wallet.
    Unwrap {
        account: Address,
        lamports: Option<u64>,
    },
    /// Withdraws from one of the wallet's nonce, stake or wrapped SOL accounts.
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
            | Self::AllocateStake { account, .. }
            | Self::Deactivate(account)
            | Self::Delegate { stake: account, .. }
            | Self::Initialize { account, .. }
            | Self::Sync(account) => [Some(*account), None],
            Self::Create { account, .. }
            | Self::CreateMarker(account)
            | Self::ReclaimMarker(account)
            | Self::Unwrap { account, .. } => [Some(*wallet), Some(*account)],
            Self::Budget(_) | Self::Memo(_) => [None, None],
            Self::Merge { source, destination } | Self::Split { source, destination, .. } => {
                [Some(*source), Some(*destination)]
            }
            Self::OpenTokenAccount(opening) => [Some(opening.payer), Some(opening.account)],
            Self::Transfer { transfer, .. } => [Some(transfer.from), Some(transfer.to)],
            Self::Close { account, to } | Self::Withdraw { account, to, .. } => {
                [Some(*account), Some(*to)]
            }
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
    WrappedSol,
}

impl AccountType {
    const ALL: [Self; 3] = [Self::Nonce, Self::Stake, Self::WrappedSol];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Nonce => "nonce account",
            Self::Stake => "stake account",
            Self::WrappedSol => "wrapped SOL account",
        }
    }

    /// The program that owns such accounts.
    pub(super) const fn program(self) -> Program {
        match self {
            Self::Nonce => Program::System,
            Self::Stake => Program::Stake,
            Self::WrappedSol => Program::Token,
        }
    }

    /// The size of such an account in bytes.
    pub(super) const fn space(self) -> u64 {
        match self {
            Self::Nonce => 80,
            Self::Stake => 200,
            Self::WrappedSol => token::TOKEN_ACCOUNT,
        }
    }
}

/// A decoded instruction.
#[derive(Debug)]
pub(super) struct DecodedInstruction {
    pub(super) action: Action,
    /// Read-only accounts that the program ignores. Destinations use them to find a payment.
    pub(super) references: Vec<Address>,
}

impl DecodedInstruction {
    /// Decodes one instruction, or refuses it by its name.
    pub(super) fn decode(
        instruction: usize,
        message: &Message,
        compiled: &Compiled,
        wallet: &Address,
        is_main_address: MainAddressCheck<'_>,
    ) -> Result<Self, SolanaRefusal> {
        let resolve = |index: &u8| {
            let address = message.accounts.get(usize::from(*index)).copied();
            address.ok_or(SolanaRefusal::AccountIndex { instruction, index: *index })
        };
        let address = resolve(&compiled.program)?;
        let data = compiled.data.as_slice();
        let Some(program) = Program::find(&address) else {
            return Err(match InstructionName::of_unsupported(address, data) {
                Some(name) => {
                    SolanaRefusal::UnsupportedProgram { instruction, name, program: address.into() }
                }
                None => SolanaRefusal::UnknownProgram { instruction, program: address },
            });
        };

        // Surplus accounts are references only if they are read-only and do not sign. Otherwise
        // they stay in the list, where the program's decoder refuses them.
        let (accounts, references) = references_start(program, data)
            .and_then(|start| compiled.accounts.split_at_checked(start))
            .filter(|(_, rest)| rest.iter().all(|index| message.is_unprivileged(*index)))
            .unwrap_or((&compiled.accounts, &[]));
        let accounts = accounts.iter().map(resolve).collect::<Result<_, _>>()?;
        let context = Context { instruction, program, accounts, data, wallet, is_main_address };
        Ok(Self {
            action: interpret(&context).map_err(|error| context.with_name(error))?,
            references: references.iter().map(resolve).collect::<Result<_, _>>()?,
        })
    }
}

/// Returns the number of accounts that an instruction uses, if references may follow them.
/// Token-2022 takes none: a reference cannot be told from the program of a transfer hook.
fn references_start(program: Program, data: &[u8]) -> Option<usize> {
    match program {
        Program::ComputeBudget => Some(0),
        Program::System if data.starts_with(&system::TRANSFER.to_le_bytes()) => Some(2),
        Program::Token if data.starts_with(&[token::TRANSFER_CHECKED]) => Some(4),
        _ => None,
    }
}

/// One instruction with its indices resolved, without its references.
struct Context<'a> {
    instruction: usize,
    program: Program,
    accounts: Vec<Address>,
    data: &'a [u8],
    wallet: &'a Address,
    is_main_address: MainAddressCheck<'a>,
}

impl<'a> Context<'a> {
    fn name(&self) -> InstructionName {
        InstructionName::of(self.program, self.data)
    }

    /// Adds the instruction's name to a refusal that lacks it.
    fn with_name(&self, error: SolanaRefusal) -> SolanaRefusal {
        let name = self.name();
        match error {
            SolanaRefusal::UnknownInstruction { instruction, .. } => {
                SolanaRefusal::UnsupportedInstruction { instruction, name }
            }
            // These are complete.
            SolanaRefusal::BalanceToThirdParty { .. } | SolanaRefusal::ReservedSeed { .. } => error,
            refusal if name.instruction.is_some() => {
                SolanaRefusal::InvalidInstruction { name, refusal: Box::new(refusal) }
            }
            other => other,
        }
    }

    fn accounts<const N: usize>(
        &self,
        expected: &'static str,
    ) -> Result<[Address; N], SolanaRefusal> {
        <[Address; N]>::try_from(self.accounts.as_slice()).map_err(|_| self.bad_accounts(expected))
    }

    /// Splits the instruction data into its discriminator and the rest.
    fn code<const N: usize>(&self) -> Result<([u8; N], &'a [u8]), SolanaRefusal> {
        let (code, rest) = self.data.split_first_chunk().ok_or_else(|| self.bad_data())?;
        Ok((*code, rest))
    }

    /// Reads all of `data`.
    fn read<'d, T>(
        &self,
        data: &'d [u8],
        parse: impl FnOnce(&mut Reader<'d>) -> Result<T, CodecError>,
    ) -> Result<T, SolanaRefusal> {
        let mut reader = Reader::new(data);
        parse(&mut reader)
            .and_then(|value| reader.finish().map(|()| value))
            .map_err(|_| self.bad_data())
    }

    /// Checks that the wallet is the authority, so that no other signature is needed.
    fn check_authority(&self, authority: Address) -> Result<(), SolanaRefusal> {
        if authority == *self.wallet {
            Ok(())
        } else {
            Err(SolanaRefusal::AuthorityNotWallet { instruction: self.instruction, authority })
        }
    }

    const fn bad_accounts(&self, expected: &'static str) -> SolanaRefusal {
        SolanaRefusal::InstructionAccounts {
            instruction: self.instruction,
            program: self.program.name(),
            expected,
        }
    }

    const fn bad_data(&self) -> SolanaRefusal {
        SolanaRefusal::InstructionData {
            instruction: self.instruction,
            program: self.program.name(),
        }
    }

    const fn unknown(&self, code: u32) -> SolanaRefusal {
        SolanaRefusal::UnknownInstruction {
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

fn interpret(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
    Ok(match context.program {
        Program::AssociatedToken => token::open(context)?,
        Program::ComputeBudget => budget::interpret(context)?,
        Program::MemoV1 | Program::MemoV2 | Program::MemoV4 => memo(context)?,
        Program::Stake => stake::interpret(context)?,
        Program::System => match marker::interpret(context)? {
            Some(action) => action,
            None => system::interpret(context)?,
        },
        Program::Token | Program::Token2022 => token::interpret(context)?,
    })
}

fn memo(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
    match context.accounts.as_slice() {
        [] => {}
        [signer] if signer == context.wallet => {}
        _ => return Err(context.bad_accounts("none, or the wallet")),
    }
    core::str::from_utf8(context.data)
        .map(|text| Action::Memo(text.to_owned()))
        .map_err(|_| SolanaRefusal::MemoNotUtf8 { instruction: context.instruction })
}
