//! Arguments of `quorate wallet nonce-account`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{InitiatorArgs, LateArgs, SubmitArgs, offline::WithState};

/// `quorate wallet nonce-account`.
#[derive(Debug, Subcommand)]
pub(crate) enum NonceAccountCommand {
    /// Create and fund a nonce account whose address is derived from the wallet
    #[command(
        after_help = "Examples:\n  quorate wallet nonce-account create --wallet hot --blockhash 4uhc… --idempotency-key nonce-1 --initiator backend --initiator-key client/initiator.key --wait 60\n  quorate wallet nonce-account create --wallet hot --out create.bin"
    )]
    Create(WithState<NonceAccountCreateArgs>),
    /// Show the account's address and, with --data, its current nonce and whether the wallet
    /// controls it
    #[command(
        after_help = "Examples:\n  quorate wallet nonce-account show --wallet hot\n  solana account 7dHb… --output json > nonce.json\n  quorate wallet nonce-account show --wallet hot --data nonce.json"
    )]
    Show(NonceAccountShowArgs),
    /// Advance the nonce, which permanently invalidates anything signed with the current one
    #[command(
        after_help = "Examples:\n  quorate wallet nonce-account advance --wallet hot --blockhash 4uhc… --idempotency-key void-7 --initiator backend --initiator-key client/initiator.key --wait 60"
    )]
    Advance(WithState<NonceAccountAdvanceArgs>),
    /// Close the account and return its balance to the wallet
    #[command(
        after_help = "Examples:\n  quorate wallet nonce-account close --wallet hot --blockhash 4uhc… --idempotency-key close-1 --initiator backend --initiator-key client/initiator.key --wait 60"
    )]
    Close(WithState<NonceAccountCloseArgs>),
}

/// A wallet and the seed from which its nonce account is derived.
#[derive(Clone, Debug, Args)]
pub(crate) struct NonceSeedArgs {
    /// The Solana wallet, by its id in the policy
    #[arg(long, value_name = "ID")]
    pub(crate) wallet: String,
    /// The seed that selects one of the wallet's accounts, up to 32 bytes. Each waiting payment
    /// needs its own account
    #[arg(long, value_name = "TEXT", default_value = "quorate")]
    pub(crate) seed: String,
}

/// A nonce account of a wallet.
#[derive(Clone, Debug, Args)]
pub(crate) struct NonceAccountArgs {
    /// The account derived from the wallet
    #[command(flatten)]
    pub(crate) seed: NonceSeedArgs,
    /// Use this existing account instead; the wallet must be its authority
    #[arg(long = "nonce-account", value_name = "ADDRESS", conflicts_with = "seed")]
    pub(crate) account: Option<String>,
}

/// The handling of a built message: it is written to a file or submitted as by
/// `quorate request submit`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BuiltArgs {
    /// A recent blockhash (base58) [default: left open and supplied once the request is otherwise
    /// ready]
    #[arg(long, value_name = "HASH")]
    pub(crate) blockhash: Option<String>,
    /// Write the unsigned message to this file for `quorate request submit --tx` instead of
    /// submitting it
    #[arg(long, value_name = "FILE", conflicts_with_all = ["idempotency_key", "initiator", "initiator_key", "save", "wait"])]
    pub(crate) out: Option<PathBuf>,
    /// Your id for this request; one key never creates two requests
    #[arg(long, value_name = "KEY", required_unless_present = "out")]
    pub(crate) idempotency_key: Option<String>,
    /// The initiator's id in the policy
    #[arg(long, value_name = "ID", required_unless_present = "out")]
    pub(crate) initiator: Option<String>,
    /// The initiator's Ed25519 seed file
    #[arg(long, value_name = "FILE", required_unless_present = "out")]
    pub(crate) initiator_key: Option<PathBuf>,
    /// A note for the approvers
    #[arg(long, default_value = "")]
    pub(crate) note: String,
    /// Time in which the request must be approved and signed, in seconds; `auto` is an hour plus
    /// the policy's delay
    #[arg(long, default_value = crate::lifetime::AUTO, value_name = "SECONDS", value_parser = crate::lifetime::parse)]
    pub(crate) valid_for: u64,
    /// Save the signed intent to this file before sending it
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
    /// Wait up to this many seconds for the request to finish
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait: Option<u64>,
    /// The source of recent blockhashes
    #[command(flatten)]
    pub(crate) late: LateArgs,
}

impl BuiltArgs {
    /// Converts to the arguments of `quorate request submit` for a wallet's message.
    #[must_use]
    pub(crate) fn submit(&self, wallet: &str, message: Vec<u8>) -> SubmitArgs {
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

/// `quorate wallet nonce-account create`.
#[derive(Debug, Args)]
pub(crate) struct NonceAccountCreateArgs {
    /// The account
    #[command(flatten)]
    pub(crate) account: NonceSeedArgs,
    /// The initial balance in lamports; at least the rent exemption for 80 bytes
    #[arg(long, default_value_t = quorate_policy::solana::build::NONCE_ACCOUNT_LAMPORTS)]
    pub(crate) lamports: u64,
    /// The handling of the built message
    #[command(flatten)]
    pub(crate) built: BuiltArgs,
}

/// `quorate wallet nonce-account show`.
#[derive(Debug, Args)]
pub(crate) struct NonceAccountShowArgs {
    /// The account
    #[command(flatten)]
    pub(crate) account: NonceAccountArgs,
    /// The on-chain account data: the output of `getAccountInfo` or `solana account --output json`,
    /// or the bare data in base64; - for standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) data: Option<PathBuf>,
}

/// `quorate wallet nonce-account advance`.
#[derive(Debug, Args)]
pub(crate) struct NonceAccountAdvanceArgs {
    /// The account
    #[command(flatten)]
    pub(crate) account: NonceAccountArgs,
    /// The handling of the built message
    #[command(flatten)]
    pub(crate) built: BuiltArgs,
}

/// `quorate wallet nonce-account close`.
#[derive(Debug, Args)]
pub(crate) struct NonceAccountCloseArgs {
    /// The account
    #[command(flatten)]
    pub(crate) account: NonceAccountArgs,
    /// The account's balance in lamports, from `quorate wallet nonce-account show`; only withdrawing all
    /// of it closes the account
    #[arg(long, default_value_t = quorate_policy::solana::build::NONCE_ACCOUNT_LAMPORTS)]
    pub(crate) lamports: u64,
    /// The handling of the built message
    #[command(flatten)]
    pub(crate) built: BuiltArgs,
}
