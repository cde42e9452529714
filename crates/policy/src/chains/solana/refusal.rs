//! Why a message is not signed.

use crate::chain::Address;
use crate::codec::CodecError;

/// Why a message is not signed. Instructions are counted from 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// An account is writable that no instruction changes, or read-only though one must change it.
    #[error("account {address} is writable without need, or read-only where it must be writable")]
    Access {
        /// The account.
        address: Address,
    },
    /// An instruction names an account that the message does not have.
    #[error("instruction {instruction} names account {index}, which the message does not have")]
    AccountIndex {
        /// Which instruction.
        instruction: usize,
        /// The index it names.
        index: u8,
    },
    /// Another authority than the wallet: over tokens or a stake that it moves, a nonce that it uses, an account that it makes.
    #[error(
        "instruction {instruction} is under the authority {authority}, which is not the wallet"
    )]
    AuthorityNotWallet {
        /// Which instruction.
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
    /// A durable nonce is advanced too late for the chain to take it for the transaction's own.
    #[error(
        "instruction {instruction} advances a durable nonce; the chain wants that as the first instruction"
    )]
    DurableNonce {
        /// Which instruction.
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
        /// Which instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
    },
    /// An instruction has more or fewer accounts than it needs, or others.
    #[error(
        "instruction {instruction} of program {program} must have exactly the accounts {expected}"
    )]
    InstructionAccounts {
        /// Which instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
        /// What is due.
        expected: &'static str,
    },
    /// A length is not in its shortest form or above 65535.
    #[error("the length of {field} is not in its one canonical form")]
    Length {
        /// Whose length.
        field: &'static str,
    },
    /// Accounts from lookup tables, whose contents nobody here can see.
    #[error("{count} address lookup tables are used; list every account in the message itself")]
    LookupTables {
        /// How many.
        count: usize,
    },
    /// The bytes end early or go on after the end.
    #[error("the message does not decode: {0}")]
    Malformed(#[from] CodecError),
    /// A memo that is not UTF-8.
    #[error("instruction {instruction} is a memo that is not utf-8")]
    MemoNotUtf8 {
        /// Which instruction.
        instruction: usize,
    },
    /// A new account that the wallet would not own, or whose purpose is not known.
    #[error(
        "instruction {instruction} is about a new account: it must be a nonce or stake account, and become the wallet's in the same transaction"
    )]
    NewAccount {
        /// Which instruction.
        instruction: usize,
    },
    /// The message moves nothing.
    #[error("the message has no transfer")]
    NoTransfer,
    /// What was decoded encodes to other bytes.
    #[error("the message encodes to other bytes than it was decoded from")]
    NotCanonical,
    /// A transfer out of an account that is not the wallet.
    #[error("instruction {instruction} moves lamports out of {from}, which is not the wallet")]
    NotFromWallet {
        /// Which instruction.
        instruction: usize,
        /// The account it debits.
        from: Address,
    },
    /// An instruction that may stand only once stands twice.
    #[error("instruction {instruction} repeats what an earlier one of program {program} set")]
    Repeated {
        /// The later instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
    },
    /// A durable nonce whose value is left open: it is known when the request is made.
    #[error(
        "the message uses a durable nonce and leaves its value open; put the nonce account's value where a blockhash stands"
    )]
    OpenNonce,
    /// The fee payer is called as a program.
    #[error("instruction {instruction} calls the fee payer as a program")]
    ProgramIsPayer {
        /// Which instruction.
        instruction: usize,
    },
    /// Somebody must sign who neither pays the fee nor is an account that the message makes.
    #[error(
        "the message needs {required} signatures; beside the wallet's only those of the fee payer and of new accounts may be missing"
    )]
    Signers {
        /// How many it needs.
        required: u8,
    },
    /// A Token-2022 transfer that is not plain: its mint calls another program, or several sign for it.
    #[error(
        "instruction {instruction} moves a Token-2022 token with further accounts, for a transfer hook or several signers; only plain transfers are signed"
    )]
    Token2022 {
        /// Which instruction.
        instruction: usize,
    },
    /// The message does not fit a packet.
    #[error("the message has {len} bytes, at most {max} fit one packet")]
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
        /// Which instruction.
        instruction: usize,
    },
    /// A known program is asked for something else than a transfer.
    #[error(
        "instruction {instruction} asks program {program} for operation {code}, which is not supported"
    )]
    UnknownInstruction {
        /// Which instruction.
        instruction: usize,
        /// The program's name.
        program: &'static str,
        /// The program's own number for the operation.
        code: u32,
    },
    /// A program that this decoder does not know.
    #[error("instruction {instruction} calls the unknown program {program}")]
    UnknownProgram {
        /// Which instruction.
        instruction: usize,
        /// The program's address.
        program: Address,
    },
    /// Neither a legacy message nor version 0.
    #[error("the message has version {version}; only legacy and version 0 are known")]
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
    /// The wallet is not among those who sign.
    #[error("the fee payer and signer is {payer}, not the wallet")]
    WalletNotPayer {
        /// Who pays.
        payer: Address,
    },
}
