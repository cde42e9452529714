//! Errors of the Solana decoder.

use super::marker::SEED_PREFIX;
use super::names::InstructionName;
use crate::base::codec::CodecError;
use crate::chains::types::Address;

/// The reason for refusing a message. Instructions are counted from 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SolanaRefusal {
    /// An account is writable that no instruction changes, or read-only though one must change it.
    #[error("account {address} is writable without need, or read-only where it must be writable")]
    Access {
        /// The account.
        address: Address,
    },
    /// An instruction names an account that the message does not have.
    #[error("instruction {instruction} names account {index}, which the message does not have")]
    AccountIndex {
        /// The index of the instruction.
        instruction: usize,
        /// The index it names.
        index: u8,
    },
    /// The wallet is not the authority of a token account, stake, nonce or new account.
    #[error(
        "instruction {instruction} is under the authority {authority}, which is not the wallet"
    )]
    AuthorityNotWallet {
        /// The index of the instruction.
        instruction: usize,
        /// The authority it names.
        authority: Address,
    },
    /// The account list has the same account twice.
    #[error("account {address} is listed twice")]
    DuplicateAccount {
        /// The account.
        address: Address,
    },
    /// `AdvanceNonceAccount` is not the first instruction, so the chain would not treat it as the
    /// transaction's nonce.
    #[error(
        "instruction {instruction} advances a durable nonce; that must be the first instruction"
    )]
    DurableNonce {
        /// The index of the instruction.
        instruction: usize,
    },
    /// The fee does not fit 64 bits.
    #[error("the priority fee is larger than any balance")]
    FeeTooLarge,
    /// The counts in the header contradict each other.
    #[error("the header's counts do not fit the account list")]
    Header,
    /// An instruction's data is not of the exact length, or a value in it is out of range.
    #[error("instruction {instruction} of program {program} has data that is not valid for it")]
    InstructionData {
        /// The index of the instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
    },
    /// An instruction has more or fewer accounts than it needs, or others.
    #[error(
        "instruction {instruction} of program {program} must have exactly the accounts {expected}"
    )]
    InstructionAccounts {
        /// The index of the instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
        /// The expected accounts.
        expected: &'static str,
    },
    /// A length is not in its shortest form or above 65535.
    #[error("the length of {field} is not canonically encoded")]
    Length {
        /// The field that the length belongs to.
        field: &'static str,
    },
    /// The message uses address lookup tables, whose contents cannot be verified.
    #[error("{count} address lookup tables are used; list every account in the message itself")]
    LookupTables {
        /// The number of tables.
        count: usize,
    },
    /// The message is truncated or has trailing bytes.
    #[error("the message does not decode: {0}")]
    Malformed(#[from] CodecError),
    /// A memo that is not UTF-8.
    #[error("instruction {instruction} is a memo that is not utf-8")]
    MemoNotUtf8 {
        /// The index of the instruction.
        instruction: usize,
    },
    /// A new account that the wallet would not control, or of an unknown type.
    #[error(
        "instruction {instruction} is about a new account: it must be a nonce, stake or wrapped SOL account, and become the wallet's in the same transaction"
    )]
    NewAccount {
        /// The index of the instruction.
        instruction: usize,
    },
    /// The message moves nothing.
    #[error("the message has no transfer")]
    NoTransfer,
    /// The message does not re-encode to the same bytes.
    #[error("the message encodes to other bytes than it was decoded from")]
    NotCanonical,
    /// A transfer out of an account that is not the wallet.
    #[error("instruction {instruction} moves lamports out of {from}, which is not the wallet")]
    NotFromWallet {
        /// The index of the instruction.
        instruction: usize,
        /// The account it debits.
        from: Address,
    },
    /// An instruction that is allowed only once is repeated.
    #[error("instruction {instruction} repeats what an earlier one of program {program} set")]
    Repeated {
        /// The later instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
    },
    /// A durable nonce is used with a blockhash that is left to be filled in after approval,
    /// although its value is known in advance.
    #[error(
        "the message uses a durable nonce and leaves its value open; use the nonce account's value as the blockhash"
    )]
    OpenNonce,
    /// The fee payer is called as a program.
    #[error("instruction {instruction} calls the fee payer as a program")]
    ProgramIsPayer {
        /// The index of the instruction.
        instruction: usize,
    },
    /// A required signer is not the wallet, the fee payer or a new account.
    #[error(
        "the message needs {required} signatures; beside the wallet's only those of the fee payer and of new accounts may be missing"
    )]
    Signers {
        /// The number of required signatures.
        required: u8,
    },
    /// A Token-2022 transfer with a transfer hook or a multisig authority.
    #[error(
        "instruction {instruction} moves a Token-2022 token with further accounts, which could call a transfer hook; remove all references, hook accounts and further signers"
    )]
    Token2022 {
        /// The index of the instruction.
        instruction: usize,
    },
    /// The message does not fit a packet.
    #[error("the message has {len} bytes, at most {max} fit one transaction")]
    TooLong {
        /// Its length.
        len: usize,
        /// The bound.
        max: usize,
    },
    /// More transfers than an approver can be asked to read.
    #[error("the message has more than {max} transfers")]
    TooManyTransfers {
        /// The bound.
        max: usize,
    },
    /// SPL Token `Transfer`, which does not name the mint.
    #[error(
        "instruction {instruction} is a token transfer that does not name the mint; use TransferChecked"
    )]
    UncheckedTokenTransfer {
        /// The index of the instruction.
        instruction: usize,
    },
    /// An unsupported instruction of a known program.
    #[error(
        "instruction {instruction} is {}, which is not supported in this form",
        InstructionName::of_code(program, *code)
    )]
    UnknownInstruction {
        /// The index of the instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
        /// The instruction's discriminator.
        code: u32,
    },
    /// A program that this decoder does not know.
    #[error("instruction {instruction} calls the unknown program {program}")]
    UnknownProgram {
        /// The index of the instruction.
        instruction: usize,
        /// The program's address.
        program: Address,
    },
    /// An unsupported message version.
    #[error("the message has the unsupported version {version}")]
    UnknownVersion {
        /// The version.
        version: u8,
    },
    /// An account that no instruction uses.
    #[error("account {address} is listed but no instruction uses it")]
    UnusedAccount {
        /// The account.
        address: Address,
    },
    /// The wallet is not a signer.
    #[error("the fee payer and signer is {payer}, not the wallet")]
    WalletNotPayer {
        /// The fee payer.
        payer: Address,
    },
    /// A supported instruction with data or accounts that are not accepted.
    #[error("{name}: {refusal}")]
    InvalidInstruction {
        /// The name of the instruction.
        name: InstructionName,
        /// The fault.
        refusal: Box<Self>,
    },
    /// An unsupported instruction whose name is known.
    #[error(
        "instruction {instruction} is {name}, which is not supported; remove it from the transaction"
    )]
    UnsupportedInstruction {
        /// The index of the instruction.
        instruction: usize,
        /// The name of the instruction.
        name: InstructionName,
    },
    /// A call of an unsupported program whose name is known.
    #[error(
        "instruction {instruction} is {name}, a call to the unknown program {program}, whose effect cannot be verified; remove it from the transaction"
    )]
    UnsupportedProgram {
        /// The index of the instruction.
        instruction: usize,
        /// The name of the instruction.
        name: InstructionName,
        /// The program's address.
        program: Box<Address>,
    },
    /// A token account's whole balance would leave the wallet.
    #[error(
        "instruction {instruction} ({name}) sends the balance of token account {account} to {to}, and the message does not state that amount; close or unwrap towards the wallet, then pay with a transfer"
    )]
    BalanceToThirdParty {
        /// The index of the instruction.
        instruction: usize,
        /// The name of the instruction.
        name: InstructionName,
        /// The account.
        account: Box<Address>,
        /// The recipient.
        to: Box<Address>,
    },
    /// An account is prepared for a stake split that does not follow.
    #[error(
        "instruction {instruction} ({name}) prepares account {account}, but no stake is split into it; create other accounts with CreateAccount or CreateAccountWithSeed"
    )]
    AllocationWithoutSplit {
        /// The index of the instruction.
        instruction: usize,
        /// The name of the instruction.
        name: InstructionName,
        /// The account.
        account: Box<Address>,
    },
    /// The account for a stake split gets more than its rent.
    #[error(
        "instruction {instruction} creates {account} for a stake split, but not as a stake account with at most its rent of {max} lamports; the account gets the authorities of the split stake, which the message does not state, so fund it with the rent only"
    )]
    SplitFunding {
        /// The index of the instruction.
        instruction: usize,
        /// The account.
        account: Address,
        /// The bound.
        max: u64,
    },
    /// The wallet's own address is used as a new account.
    #[error(
        "instruction {instruction} would turn the wallet's own address into a stake or token account; use a new account"
    )]
    WalletAsNewAccount {
        /// The index of the instruction.
        instruction: usize,
    },
    /// A stake account is used in the transaction that creates it.
    #[error(
        "instruction {instruction} splits from or merges into stake account {account}, which the same transaction creates; use two transactions"
    )]
    NewStakeAccount {
        /// The index of the instruction.
        instruction: usize,
        /// The account.
        account: Address,
    },
    /// A version 1 message has an invalid configuration mask.
    #[error(
        "the version 1 message has the configuration mask {mask:#b}, with an unknown bit or half a priority fee; set only the priority fee, compute unit limit, loaded data limit and heap size"
    )]
    ConfigMask {
        /// The mask.
        mask: u32,
    },
    /// A version 1 message requests an invalid heap size.
    #[error(
        "the version 1 message requests a heap of {bytes} bytes; request a multiple of 1024 from 32768 to 262144"
    )]
    HeapSize {
        /// The requested size.
        bytes: u32,
    },
    /// A version 1 message has too many accounts, instructions or signers.
    #[error("the version 1 message has {count} {what}, and at most {max} are allowed; divide it")]
    TooMany {
        /// The things that are counted.
        what: &'static str,
        /// Their number.
        count: usize,
        /// The bound.
        max: usize,
    },
    /// The transaction summary is too long to show.
    #[error(
        "the transaction summary has {len} bytes, and at most {max} can be shown to approvers; shorten the memo or divide the transaction"
    )]
    SummaryTooLong {
        /// Its length.
        len: usize,
        /// The bound.
        max: usize,
    },
    /// Version 1 of the transaction summary cannot describe the message.
    #[error("the transaction needs version 2 of the transaction summary")]
    SummaryVersion,
    /// A seed is reserved for *markers*: the empty accounts that let only one attempt of a
    /// transfer succeed.
    #[error(
        "instruction {instruction} has a seed that starts with {SEED_PREFIX}, which is reserved for the markers of transfers; use another seed"
    )]
    ReservedSeed {
        /// The index of the instruction.
        instruction: usize,
    },
}

impl SolanaRefusal {
    /// Returns the fault inside an [`Self::InvalidInstruction`], or else the refusal itself.
    #[must_use]
    pub fn cause(&self) -> &Self {
        match self {
            Self::InvalidInstruction { refusal, .. } => refusal,
            other => other,
        }
    }

    /// Returns whether the decoder has stopped at accounts or instructions that it cannot
    /// interpret, in a message that may be valid.
    #[must_use]
    pub fn has_unknown_effect(&self) -> bool {
        matches!(
            self.cause(),
            Self::AllocationWithoutSplit { .. }
                | Self::BalanceToThirdParty { .. }
                | Self::LookupTables { .. }
                | Self::Token2022 { .. }
                | Self::UncheckedTokenTransfer { .. }
                | Self::UnknownInstruction { .. }
                | Self::UnknownProgram { .. }
                | Self::UnsupportedInstruction { .. }
                | Self::UnsupportedProgram { .. }
        )
    }
}
