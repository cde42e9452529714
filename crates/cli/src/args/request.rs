//! Arguments of what wallet backends and approvers run.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::MessageArgs;

/// `quorate request`.
#[derive(Debug, Subcommand)]
pub enum RequestCommand {
    /// Sign an intent with the initiator's key and submit it
    #[command(
        after_help = "Examples:\n  quorate request submit --wallet hot --tx transfer.bin --idempotency-key payout-7 --initiator svc-payout --initiator-key client/initiator.key --wait 60\n  quorate request submit --wallet hot --to 9xQe… --lamports 5000000000 --nonce-account 7dHb… --nonce 74XT… --idempotency-key payout-8 --initiator svc-payout --initiator-key client/initiator.key\n  quorate request submit --intent payout-7.intent\n  quorate request submit --wallet eth --message-file challenge.txt --idempotency-key proof-1 --initiator svc-payout --initiator-key client/initiator.key"
    )]
    Submit(SubmitArgs),
    /// Show a request, or wait until it ends
    #[command(after_help = "Examples:\n  quorate request status 5f0c… --wait 60")]
    Status(RequestStatusArgs),
    /// Say what would happen to an intent now, without submitting it
    #[command(
        after_help = "Examples:\n  quorate request explain --wallet hot --tx transfer.bin --idempotency-key payout-7 --initiator svc-payout --initiator-key client/initiator.key"
    )]
    Explain(SubmitArgs),
    /// Cancel a request that no node has signed for yet
    #[command(
        after_help = "Examples:\n  quorate request cancel 5f0c… --person svc-payout --credential key --key client/initiator.key"
    )]
    Cancel(DecideArgs),
    /// Put a recent blockhash into a Solana payment that left it open, once nothing else is missing
    #[command(
        after_help = "Examples:\n  quorate request blockhash 5f0c… 9sHcv6xwn9YkB8nxTUGKDwPwNnmqVp5oAXxU8Fdkm4J6 --initiator svc-payout --initiator-key client/initiator.key"
    )]
    Blockhash(BlockhashArgs),
    /// List requests, newest first
    #[command(
        after_help = "Examples:\n  quorate request list --state announced --limit 20\n  quorate request list --wallet hot --since 2026-12-01 --until 2027-01-01 --all --json"
    )]
    List(RequestListArgs),
}

/// `quorate request submit`, `quorate request explain`.
#[derive(Debug, Default, Args)]
pub struct SubmitArgs {
    /// The wallet that signs
    #[arg(long, required_unless_present = "intent")]
    pub wallet: Option<String>,
    /// The unsigned transaction as your tools write it: raw bytes, hexadecimal or base64 of a PSBT, an Ethereum transaction, or a Solana
    /// message or transaction; or the JSON of typed data (EIP-712); - for standard input
    #[arg(long, value_name = "FILE", group = "what")]
    pub tx: Option<PathBuf>,
    /// A text instead.
    #[command(flatten)]
    pub text: MessageArgs,
    /// Build a Solana transfer to this address instead
    #[arg(long, value_name = "ADDRESS", group = "what", requires = "lamports")]
    pub to: Option<String>,
    /// How much that transfer moves, in lamports
    #[arg(long, requires = "to")]
    pub lamports: Option<u64>,
    /// The recent blockhash of that transfer (base58); left out, it is put in when everything else holds
    #[arg(long, value_name = "HASH", requires = "to")]
    pub blockhash: Option<String>,
    /// A nonce account of the wallet for that transfer, instead of a blockhash: it can wait for people as long as it has to
    #[arg(long, value_name = "ADDRESS", requires_all = ["to", "nonce"], conflicts_with = "blockhash")]
    pub nonce_account: Option<String>,
    /// The present value of the nonce account, as `quorate nonce-account show` prints it
    #[arg(long, value_name = "VALUE", requires = "nonce_account")]
    pub nonce: Option<String>,
    /// A message that another verb has built.
    #[arg(skip)]
    pub message: Option<Vec<u8>>,
    /// Your id for this payment: repeating the command follows the first request; another transaction under it is a conflict
    #[arg(long, value_name = "KEY", required_unless_present = "intent")]
    pub idempotency_key: Option<String>,
    /// Who asks
    #[command(flatten)]
    pub initiator: InitiatorArgs,
    /// What the approvers should know about it
    #[arg(long, default_value = "")]
    pub note: String,
    /// How long the request may wait for approvals, in seconds
    #[arg(long, default_value_t = 3600, value_name = "SECONDS")]
    pub valid_for: u64,
    /// Send these signed bytes again instead of making new ones
    #[arg(long, value_name = "FILE", conflicts_with_all = ["wallet", "what", "idempotency_key"])]
    pub intent: Option<PathBuf>,
    /// Save the signed intent here before it is sent; if the file holds an intent for the same payment, send that one
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// The request whose place this one takes, such as a payment that got stuck: refused here if both could be confirmed
    #[arg(long, value_name = "ID")]
    pub replace: Option<String>,
    /// Wait this many seconds for the request to end
    #[arg(long, value_name = "SECONDS")]
    pub wait: Option<u64>,
    /// The source of recent blockhashes
    #[command(flatten)]
    pub late: LateArgs,
}

/// Who asked for a request, and with which key.
#[derive(Clone, Debug, Default, Args)]
pub struct InitiatorArgs {
    /// The initiator's id in the policy
    #[arg(long, value_name = "ID")]
    pub initiator: Option<String>,
    /// The initiator's Ed25519 seed file, or a file of `quorate device keygen`
    #[arg(long, value_name = "FILE")]
    pub initiator_key: Option<PathBuf>,
}

/// Where a Solana payment that left its blockhash open gets one.
#[derive(Clone, Debug, Default, Args)]
pub struct LateArgs {
    /// With --wait: run this program when only a recent blockhash is missing, and put in the one that it prints (base58)
    #[arg(long, value_name = "PROGRAM", requires = "wait")]
    pub blockhash_from: Option<PathBuf>,
}

/// `quorate request blockhash`.
#[derive(Debug, Args)]
pub struct BlockhashArgs {
    /// Which request
    #[command(flatten)]
    pub request: RequestIdArgs,
    /// A recent blockhash (base58)
    #[arg(value_name = "HASH")]
    pub blockhash: String,
    /// Who asked for it
    #[command(flatten)]
    pub initiator: InitiatorArgs,
}

impl SubmitArgs {
    /// Whether the message is one of those that `quorate nonce-account` builds, or uses such an account.
    #[must_use]
    pub const fn is_built(&self) -> bool {
        self.message.is_some() || self.nonce_account.is_some()
    }
}

/// A request's id.
#[derive(Debug, Args)]
pub struct RequestIdArgs {
    /// The request's id: the intent's digest in hex
    #[arg(value_name = "ID")]
    pub id: String,
}

/// `quorate request status`.
#[derive(Debug, Args)]
pub struct RequestStatusArgs {
    /// Which request
    #[command(flatten)]
    pub request: RequestIdArgs,
    /// Wait this many seconds for the request to end
    #[arg(long, value_name = "SECONDS")]
    pub wait: Option<u64>,
    /// The source of recent blockhashes
    #[command(flatten)]
    pub late: LateArgs,
    /// Who asked for it, for --blockhash-from
    #[command(flatten)]
    pub initiator: InitiatorArgs,
}

/// `quorate request list`.
#[derive(Debug, Args)]
pub struct RequestListArgs {
    /// Only requests in this state
    #[arg(long, value_parser = ["announced", "approved", "reserved", "signing", "released", "denied", "expired", "cancelled", "failed"])]
    pub state: Option<String>,
    /// Only requests of this wallet
    #[arg(long)]
    pub wallet: Option<String>,
    /// Only requests submitted at this time or later: 2026-12-01, 2026-12-01T08:00:00Z, or 7d for seven days ago
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Only requests submitted before this time
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// At most this many
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub limit: u32,
    /// All of them; after 20000 the list ends with the next page
    #[arg(long, conflicts_with = "limit")]
    pub all: bool,
    /// Go on where an earlier list ended, with the page that it named
    #[arg(long, value_name = "PAGE")]
    pub page: Option<String>,
}

/// Who signs a statement, and with what.
#[derive(Clone, Debug, Args)]
pub struct PersonArgs {
    /// The person's id in the policy
    #[arg(long, value_name = "ID")]
    pub person: String,
    /// Which of the person's credentials signs
    #[arg(long, value_name = "ID")]
    pub credential: String,
    /// The person's Ed25519 seed file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["ssh_body", "ssh_signature"])]
    pub key: Option<PathBuf>,
    /// Write the statement here for `ssh-keygen -Y sign -n quorate`; with --ssh-signature, read it from here
    #[arg(long, value_name = "FILE")]
    pub ssh_body: Option<PathBuf>,
    /// The signature that ssh-keygen wrote
    #[arg(long, value_name = "FILE", requires = "ssh_body")]
    pub ssh_signature: Option<PathBuf>,
}

/// `quorate approve`, `quorate reject`, `quorate request cancel`.
#[derive(Debug, Args)]
pub struct DecideArgs {
    /// Which request
    #[command(flatten)]
    pub request: RequestIdArgs,
    /// Who decides, and with what
    #[command(flatten)]
    pub person: PersonArgs,
    /// Do not ask whether what is shown is right
    #[arg(long)]
    pub yes: bool,
    /// Write the signed statement here instead of submitting it
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

/// `quorate freeze`.
#[derive(Debug, Args)]
pub struct FreezeArgs {
    /// Who freezes, and with what
    #[command(flatten)]
    pub person: PersonArgs,
}

/// `quorate suspend`.
#[derive(Debug, Args)]
pub struct SuspendArgs {
    /// Whose credential it is: a person's or a machine's id in the policy
    pub holder: String,
    /// Which one; a machine's is called key
    pub suspended: String,
    /// Who orders it.
    #[command(flatten)]
    pub person: PersonArgs,
}

/// `quorate unfreeze`.
#[derive(Debug, Args)]
pub struct UnfreezeArgs {
    /// The person's id in the policy
    #[arg(
        long,
        value_name = "ID",
        requires = "credential",
        required_unless_present = "statements"
    )]
    pub person: Option<String>,
    /// Which of the person's credentials signs
    #[arg(long, value_name = "ID", requires = "person")]
    pub credential: Option<String>,
    /// The person's Ed25519 seed file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["ssh_body", "ssh_signature"])]
    pub key: Option<PathBuf>,
    /// Write the statement here for `ssh-keygen -Y sign -n quorate`; with --ssh-signature, read it from here
    #[arg(long, value_name = "FILE")]
    pub ssh_body: Option<PathBuf>,
    /// The signature that ssh-keygen wrote
    #[arg(long, value_name = "FILE", requires = "ssh_body")]
    pub ssh_signature: Option<PathBuf>,
    /// Write the signed statement here instead of sending it
    #[arg(long, value_name = "FILE", conflicts_with = "statements")]
    pub out: Option<PathBuf>,
    /// A signed statement of one of the quorum; repeat to send them together
    #[arg(long = "statement", value_name = "FILE")]
    pub statements: Vec<PathBuf>,
}

impl UnfreezeArgs {
    /// Who signs here, unless only statements of others are sent.
    #[must_use]
    pub fn person(&self) -> Option<PersonArgs> {
        Some(PersonArgs {
            person: self.person.clone()?,
            credential: self.credential.clone()?,
            key: self.key.clone(),
            ssh_body: self.ssh_body.clone(),
            ssh_signature: self.ssh_signature.clone(),
        })
    }
}
