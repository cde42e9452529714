//! Arguments of the subcommands for wallet backends and approvers.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use super::{
    MessageArgs, amount,
    deposit::ChildArgs,
    offline::{SignOrSend, WithState},
    opaque::SignFileArgs,
    qr::{QrCommand, RequestExportArgs},
};

/// `quorate request`.
#[derive(Debug, Subcommand)]
pub(crate) enum RequestCommand {
    /// Submit a payment request, signed with the initiator's key (an intent)
    #[command(
        after_help = "Examples:\n  quorate request submit --wallet hot --tx transfer.bin --idempotency-key payout-7 --initiator backend --initiator-key client/initiator.key --wait 60\n  quorate request submit --wallet hot --to 9xQe… --lamports 5000000000 --nonce-account 7dHb… --nonce 74XT… --idempotency-key payout-8 --initiator backend --initiator-key client/initiator.key\n  quorate request submit --intent payout-7.intent\n  quorate request submit --wallet eth --message-file challenge.txt --idempotency-key proof-1 --initiator backend --initiator-key client/initiator.key"
    )]
    Submit(WithState<RequestSubmitArgs>),
    /// Show a request, or wait until it finishes
    #[command(after_help = "Examples:\n  quorate request status 5f0c… --wait 60")]
    Status(RequestStatusArgs),
    /// Show what would happen to a payment request now, without submitting it
    #[command(
        after_help = "Examples:\n  quorate request explain --wallet hot --tx transfer.bin --idempotency-key payout-7 --initiator backend --initiator-key client/initiator.key"
    )]
    Explain(SubmitArgs),
    /// Cancel a request that no node has signed for yet
    #[command(
        after_help = "Examples:\n  quorate request cancel 5f0c… --person backend --credential key --signing-key client/initiator.key"
    )]
    Cancel(SignOrSend<DecideArgs>),
    /// Supply a recent blockhash for a Solana payment that left it open, once the payment is
    /// otherwise ready
    #[command(
        after_help = "Examples:\n  quorate request blockhash 5f0c… 9sHcv6xwn9YkB8nxTUGKDwPwNnmqVp5oAXxU8Fdkm4J6 --initiator backend --initiator-key client/initiator.key"
    )]
    Blockhash(BlockhashArgs),
    /// List requests, newest first
    #[command(
        after_help = "Examples:\n  quorate request list --state announced --limit 20\n  quorate request list --wallet hot --since 2026-12-01 --until 2027-01-01 --all --json"
    )]
    List(RequestListArgs),
    /// Write a request to a file, for an approver on a machine without a network
    #[command(after_help = "Examples:\n  quorate request export 5f0c… --out request.state")]
    Export(RequestExportArgs),
    /// Sign a file with an opaque wallet, in the format that `ssh-keygen -Y verify` checks
    #[command(
        after_help = "Examples:\n  quorate request sign-file app-1.4.tar.gz --wallet release --idempotency-key app-1.4 --initiator backend --initiator-key client/initiator.key --wait 3600"
    )]
    SignFile(SignFileArgs),
    /// Carry a request or an approval to or from an offline machine as QR codes
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate request qr show request.state\n  quorate request qr scan frames.txt --out request.state"
    )]
    Qr(QrCommand),
}

/// `quorate request submit`.
#[derive(Debug, Args)]
pub(crate) struct RequestSubmitArgs {
    #[command(flatten)]
    pub(crate) request: SubmitArgs,
    /// Write the signed intent to this file instead of sending it; send it later with --intent
    #[arg(long, value_name = "FILE", conflicts_with_all = ["intent", "save", "replace", "wait"])]
    pub(crate) out: Option<PathBuf>,
}

/// The request of `quorate request submit` and `explain`.
#[derive(Debug, Default, Args)]
#[command(group = ArgGroup::new("quantity").args(["amount", "lamports"]))]
pub(crate) struct SubmitArgs {
    /// The wallet that signs
    #[arg(long, required_unless_present = "intent")]
    pub(crate) wallet: Option<String>,
    /// The unsigned transaction as raw bytes, hexadecimal or base64: a PSBT, an Ethereum
    /// transaction, or a Solana message or transaction. Also EIP-712 typed data as JSON, or the
    /// exact bytes of an opaque wallet's message; - for standard input
    #[arg(long, value_name = "FILE", group = "what")]
    pub(crate) tx: Option<PathBuf>,
    /// A text message instead of a transaction.
    #[command(flatten)]
    pub(crate) text: MessageArgs,
    /// Build a Solana transfer to this address instead
    #[arg(long, value_name = "ADDRESS", group = "what", requires = "quantity")]
    pub(crate) to: Option<String>,
    /// The amount of that transfer, in lamports
    #[arg(long, requires = "to")]
    pub(crate) lamports: Option<u64>,
    /// The recent blockhash for that transfer (base58); if omitted, it is supplied once the request
    /// is otherwise ready
    #[arg(long, value_name = "HASH", requires = "to")]
    pub(crate) blockhash: Option<String>,
    /// Use this nonce account of the wallet instead of a blockhash, so that the transfer does not
    /// expire while it waits for approval
    #[arg(long, value_name = "ADDRESS", requires_all = ["to", "nonce"], conflicts_with = "blockhash")]
    pub(crate) nonce_account: Option<String>,
    /// The nonce account's current value, from `quorate wallet nonce-account show`
    #[arg(long, value_name = "VALUE", requires = "nonce_account")]
    pub(crate) nonce: Option<String>,
    /// A message that another subcommand built.
    #[arg(skip)]
    pub(crate) message: Option<Vec<u8>>,
    /// Your id for this payment: repeating the command follows the first request; a different
    /// transaction with the same key is a conflict
    #[arg(long, value_name = "KEY", required_unless_present = "intent")]
    pub(crate) idempotency_key: Option<String>,
    /// The initiator
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
    /// A note for the approvers
    #[arg(long, default_value = "")]
    pub(crate) note: String,
    /// Time in which the request must be approved and signed, in seconds; `auto` is an hour plus
    /// the policy's delay
    #[arg(long, default_value = crate::lifetime::AUTO, value_name = "SECONDS", value_parser = crate::lifetime::parse)]
    pub(crate) valid_for: u64,
    /// Resend this signed intent instead of creating a new one
    #[arg(long, value_name = "FILE", conflicts_with_all = ["wallet", "what", "idempotency_key"])]
    pub(crate) intent: Option<PathBuf>,
    /// Save the signed intent to this file before sending it; if the file already holds an intent
    /// for the same payment, send that one
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
    /// The request that this one replaces, such as a stuck payment; refused if both could be
    /// confirmed
    #[arg(long, value_name = "ID")]
    pub(crate) replace: Option<String>,
    /// Wait up to this many seconds for the request to finish
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait: Option<u64>,
    /// The source of recent blockhashes
    #[command(flatten)]
    pub(crate) late: LateArgs,
    #[command(flatten)]
    pub(crate) children: ChildArgs,
    /// The amount of the transfer to --to, such as "6 SOL"
    #[arg(long, value_name = "AMOUNT", value_parser = amount::lamports, requires = "to")]
    pub(crate) amount: Option<u64>,
}

/// The initiator of a request and its key.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct InitiatorArgs {
    /// The initiator's id in the policy
    #[arg(long, value_name = "ID")]
    pub(crate) initiator: Option<String>,
    /// The initiator's Ed25519 seed file, or a key reference file from `quorate setup device keygen`
    #[arg(long, value_name = "FILE")]
    pub(crate) initiator_key: Option<PathBuf>,
}

/// The source of a blockhash for a Solana payment that left it open.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct LateArgs {
    /// With --wait: run this program when only a recent blockhash is missing, and use the one that
    /// it prints (base58)
    #[arg(long, value_name = "PROGRAM", requires = "wait")]
    pub(crate) blockhash_from: Option<PathBuf>,
}

/// `quorate request blockhash`.
#[derive(Debug, Args)]
pub(crate) struct BlockhashArgs {
    /// The request
    #[command(flatten)]
    pub(crate) request: RequestIdArgs,
    /// A recent blockhash (base58)
    #[arg(value_name = "HASH")]
    pub(crate) blockhash: String,
    /// The request's initiator
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}

impl SubmitArgs {
    /// Returns whether `quorate wallet nonce-account` built the message, or the message uses a nonce
    /// account.
    #[must_use]
    pub(crate) const fn is_built(&self) -> bool {
        self.message.is_some() || self.nonce_account.is_some()
    }

    /// Returns the amount of --amount or --lamports.
    pub(crate) fn lamports(&self) -> Option<u64> {
        self.lamports.or(self.amount)
    }
}

/// A request's id.
#[derive(Debug, Args)]
pub(crate) struct RequestIdArgs {
    /// The request's id: the intent's digest in hex
    #[arg(value_name = "ID")]
    pub(crate) id: String,
}

/// `quorate request status`.
#[derive(Debug, Args)]
pub(crate) struct RequestStatusArgs {
    /// The request
    #[command(flatten)]
    pub(crate) request: RequestIdArgs,
    /// Wait up to this many seconds for the request to finish
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait: Option<u64>,
    /// The source of recent blockhashes
    #[command(flatten)]
    pub(crate) late: LateArgs,
    /// The request's initiator, for --blockhash-from
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
}

/// `quorate request list`.
#[derive(Debug, Args)]
pub(crate) struct RequestListArgs {
    /// Only requests in this state
    #[arg(long, value_parser = ["announced", "approved", "reserved", "signing", "released", "denied", "expired", "cancelled", "failed"])]
    pub(crate) state: Option<String>,
    /// Only requests of this wallet
    #[arg(long)]
    pub(crate) wallet: Option<String>,
    /// Only requests submitted at or after this time: 2026-12-01, 2026-12-01T08:00:00Z, or 7d for
    /// seven days ago
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Only requests submitted before this time
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// Maximum number of results
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) limit: u32,
    /// List all requests; after 20000 the list ends with a token for --page
    #[arg(long, conflicts_with = "limit")]
    pub(crate) all: bool,
    /// Continue an earlier list from the page token that it printed
    #[arg(long, value_name = "PAGE")]
    pub(crate) page: Option<String>,
}

/// The signer of a statement and their credential.
#[derive(Clone, Debug, Args)]
pub(crate) struct PersonArgs {
    /// The approver's id in the policy
    #[arg(long, value_name = "PERSON")]
    pub(crate) person: String,
    /// The approver's credential to sign with
    #[arg(long, value_name = "CREDENTIAL")]
    pub(crate) credential: String,
    /// The approver's key: a seed file, an SSH key or a device key reference
    #[arg(long = "signing-key", value_name = "FILE", conflicts_with_all = ["ssh_body", "ssh_signature"])]
    pub(crate) key: Option<PathBuf>,
    /// Write the statement to this file for `ssh-keygen -Y sign -n quorate`; with --ssh-signature,
    /// read it from this file
    #[arg(long, value_name = "FILE")]
    pub(crate) ssh_body: Option<PathBuf>,
    /// The signature file from ssh-keygen
    #[arg(long, value_name = "FILE", requires = "ssh_body")]
    pub(crate) ssh_signature: Option<PathBuf>,
}

/// `quorate approve`, `quorate reject`, `quorate request cancel`.
#[derive(Debug, Args)]
pub(crate) struct DecideArgs {
    /// The request
    #[command(flatten)]
    pub(crate) request: RequestIdArgs,
    /// The approver and their credential
    #[command(flatten)]
    pub(crate) person: PersonArgs,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// Write the signed statement to this file instead of submitting it
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate freeze`.
#[derive(Debug, Args)]
pub(crate) struct FreezeArgs {
    /// The approver and their credential
    #[command(flatten)]
    pub(crate) person: PersonArgs,
    /// Write the signed statement to this file instead of sending it; needs no coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate suspend`.
#[derive(Debug, Args)]
pub(crate) struct SuspendArgs {
    /// The credential's holder: an approver's or a machine's id in the policy
    pub(crate) holder: String,
    /// The credential to suspend; a machine's credential is named `key`
    #[arg(required_unless_present_any = ["all", "statement"])]
    pub(crate) suspended: Option<String>,
    /// Suspend all of the holder's credentials, with one signature for each
    #[arg(long, conflicts_with_all = ["suspended", "out", "ssh_body", "statement"])]
    pub(crate) all: bool,
    /// The approver who suspends it.
    #[command(flatten)]
    pub(crate) person: PersonArgs,
    /// Write the signed statement to this file instead of sending it; needs no coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate unfreeze`.
#[derive(Debug, Args)]
pub(crate) struct UnfreezeArgs {
    /// The approver's id in the policy
    #[arg(
        long,
        value_name = "PERSON",
        requires = "credential",
        required_unless_present = "statements"
    )]
    pub(crate) person: Option<String>,
    /// The approver's credential to sign with
    #[arg(long, value_name = "CREDENTIAL", requires = "person")]
    pub(crate) credential: Option<String>,
    /// The approver's key: a seed file, an SSH key or a device key reference
    #[arg(long = "signing-key", value_name = "FILE", conflicts_with_all = ["ssh_body", "ssh_signature"])]
    pub(crate) key: Option<PathBuf>,
    /// Write the statement to this file for `ssh-keygen -Y sign -n quorate`; with --ssh-signature,
    /// read it from this file
    #[arg(long, value_name = "FILE")]
    pub(crate) ssh_body: Option<PathBuf>,
    /// The signature file from ssh-keygen
    #[arg(long, value_name = "FILE", requires = "ssh_body")]
    pub(crate) ssh_signature: Option<PathBuf>,
    /// Write the signed statement to this file instead of sending it
    #[arg(long, value_name = "FILE", conflicts_with = "statements")]
    pub(crate) out: Option<PathBuf>,
    /// A signed statement of one member of the quorum; repeat it to send them together
    #[arg(long = "statement", value_name = "FILE")]
    pub(crate) statements: Vec<PathBuf>,
    /// A freeze to lift: its record id (64 hexadecimal digits) or the file from `freeze --out`;
    /// repeatable [default: all that the coordinator or --state lists]
    #[arg(long = "freeze", value_name = "RECORD|FILE", requires = "person")]
    pub(crate) freezes: Vec<String>,
}

impl UnfreezeArgs {
    /// Returns the signer, or `None` if only existing statements are sent.
    #[must_use]
    pub(crate) fn person(&self) -> Option<PersonArgs> {
        Some(PersonArgs {
            person: self.person.clone()?,
            credential: self.credential.clone()?,
            key: self.key.clone(),
            ssh_body: self.ssh_body.clone(),
            ssh_signature: self.ssh_signature.clone(),
        })
    }
}
