//! Arguments of `quorate nonce-account`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{InitiatorArgs, LateArgs, SubmitArgs};

/// `quorate nonce-account`.
#[derive(Debug, Subcommand)]
pub enum NonceAccountCommand {
    /// Make an account whose address follows from the wallet, and put its rent in
    #[command(
        after_help = "Examples:\n  quorate nonce-account create --wallet hot --blockhash 4uhc… --idempotency-key nonce-1 --initiator svc-payout --initiator-key client/initiator.key --wait 60\n  quorate nonce-account create --wallet hot --out create.bin"
    )]
    Create(NonceAccountCreateArgs),
    /// Say where the account is; with what the chain has there, its present value and whether it is the wallet's
    #[command(
        after_help = "Examples:\n  quorate nonce-account show --wallet hot\n  solana account 7dHb… --output json > nonce.json\n  quorate nonce-account show --wallet hot --data nonce.json"
    )]
    Show(NonceAccountShowArgs),
    /// Give the account its next value: whatever was signed for the present one can never be executed
    #[command(
        after_help = "Examples:\n  quorate nonce-account advance --wallet hot --blockhash 4uhc… --idempotency-key void-7 --initiator svc-payout --initiator-key client/initiator.key --wait 60"
    )]
    Advance(NonceAccountAdvanceArgs),
    /// Take all coins back into the wallet, which ends the account
    #[command(
        after_help = "Examples:\n  quorate nonce-account close --wallet hot --blockhash 4uhc… --idempotency-key close-1 --initiator svc-payout --initiator-key client/initiator.key --wait 60"
    )]
    Close(NonceAccountCloseArgs),
}

/// A wallet, and the text from which its nonce account follows.
#[derive(Clone, Debug, Args)]
pub struct NonceSeedArgs {
    /// The Solana wallet, by its id in the policy
    #[arg(long, value_name = "ID")]
    pub wallet: String,
    /// Which of the wallet's accounts: each text of up to 32 bytes stands for one. A payment that waits takes one for itself
    #[arg(long, value_name = "TEXT", default_value = "quorate")]
    pub seed: String,
}

/// A nonce account of a wallet.
#[derive(Clone, Debug, Args)]
pub struct NonceAccountArgs {
    /// The one that follows from the wallet
    #[command(flatten)]
    pub seed: NonceSeedArgs,
    /// An account that was made elsewhere, with the wallet as its authority, instead
    #[arg(long, value_name = "ADDRESS", conflicts_with = "seed")]
    pub account: Option<String>,
}

/// What becomes of a message that was built: it is written to a file, or submitted as by `quorate request submit`.
#[derive(Clone, Debug, Args)]
pub struct BuiltArgs {
    /// A recent blockhash (base58) [default: the place stays open, and is filled when everything else holds]
    #[arg(long, value_name = "HASH")]
    pub blockhash: Option<String>,
    /// Write the unsigned message here for `quorate request submit --tx`, and submit nothing
    #[arg(long, value_name = "FILE", conflicts_with_all = ["idempotency_key", "initiator", "initiator_key", "save", "wait"])]
    pub out: Option<PathBuf>,
    /// Your own name for this request: the same name never means two
    #[arg(long, value_name = "KEY", required_unless_present = "out")]
    pub idempotency_key: Option<String>,
    /// The initiator's id in the policy
    #[arg(long, value_name = "ID", required_unless_present = "out")]
    pub initiator: Option<String>,
    /// The initiator's Ed25519 seed file
    #[arg(long, value_name = "FILE", required_unless_present = "out")]
    pub initiator_key: Option<PathBuf>,
    /// What the approvers should know about it
    #[arg(long, default_value = "")]
    pub note: String,
    /// How long the request may wait for approvals, in seconds
    #[arg(long, default_value_t = 3600, value_name = "SECONDS")]
    pub valid_for: u64,
    /// Keep the signed bytes here before they are sent
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// Wait this many seconds for the request to end
    #[arg(long, value_name = "SECONDS")]
    pub wait: Option<u64>,
    /// The source of recent blockhashes
    #[command(flatten)]
    pub late: LateArgs,
}

impl BuiltArgs {
    /// The same as `quorate request submit` takes it, for a message of a wallet.
    #[must_use]
    pub fn submit(&self, wallet: &str, message: Vec<u8>) -> SubmitArgs {
        SubmitArgs {
            wallet: Some(wallet.to_owned()),
            message: Some(message),
            idempotency_key: self.idempotency_key.clone(),
            initiator: InitiatorArgs {
                initiator: self.initiator.clone(),
                initiator_key: self.initiator_key.clone(),
            },
            note: self.note.clone(),
            valid_for: self.valid_for,
            save: self.save.clone(),
            wait: self.wait,
            late: self.late.clone(),
            ..SubmitArgs::default()
        }
    }
}

/// `quorate nonce-account create`.
#[derive(Debug, Args)]
pub struct NonceAccountCreateArgs {
    /// Which account
    #[command(flatten)]
    pub account: NonceSeedArgs,
    /// What to put in, in lamports: at least the rent of 80 bytes
    #[arg(long, default_value_t = quorate_policy::solana::build::NONCE_ACCOUNT_LAMPORTS)]
    pub lamports: u64,
    /// What becomes of the message
    #[command(flatten)]
    pub built: BuiltArgs,
}

/// `quorate nonce-account show`.
#[derive(Debug, Args)]
pub struct NonceAccountShowArgs {
    /// Which account
    #[command(flatten)]
    pub account: NonceAccountArgs,
    /// What the chain has there: the answer of `getAccountInfo` or `solana account --output json`, or the data alone in base64; - for
    /// standard input
    #[arg(long, value_name = "FILE")]
    pub data: Option<PathBuf>,
}

/// `quorate nonce-account advance`.
#[derive(Debug, Args)]
pub struct NonceAccountAdvanceArgs {
    /// Which account
    #[command(flatten)]
    pub account: NonceAccountArgs,
    /// What becomes of the message
    #[command(flatten)]
    pub built: BuiltArgs,
}

/// `quorate nonce-account close`.
#[derive(Debug, Args)]
pub struct NonceAccountCloseArgs {
    /// Which account
    #[command(flatten)]
    pub account: NonceAccountArgs,
    /// What it holds, in lamports, as `quorate nonce-account show` prints it: only all of it ends the account
    #[arg(long, default_value_t = quorate_policy::solana::build::NONCE_ACCOUNT_LAMPORTS)]
    pub lamports: u64,
    /// What becomes of the message
    #[command(flatten)]
    pub built: BuiltArgs,
}
