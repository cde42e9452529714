//! Arguments for signing files, and for checking opaque messages before an approval.

use std::path::PathBuf;

use clap::Args;

use super::{DecideArgs, InitiatorArgs, transfer::PayoutArgs};

/// The namespace that OpenSSH recommends for files.
const FILE_NAMESPACE: &str = "file";
const MAX_NAMESPACE: usize = 64;
const ID_OR_FILE_HELP: &str =
    "The request's id or, with --initiator, a payout file; - for standard input";

/// `quorate request sign-file`.
#[derive(Debug, Args)]
pub(crate) struct SignFileArgs {
    /// The file to sign, of any size; only its hash leaves this machine
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// The wallet that signs, on the chain opaque:ed25519
    #[arg(long)]
    pub(crate) wallet: String,
    /// The purpose of the signature, which a verifier passes to `ssh-keygen -n`
    #[arg(long, value_name = "NAME", default_value = FILE_NAMESPACE, value_parser = namespace)]
    pub(crate) namespace: String,
    /// Write the signature to this file [default: FILE.sig]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Your id for this signature: repeating the command follows the first request; a different
    /// file with the same key is a conflict
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: String,
    #[command(flatten)]
    pub(crate) initiator: InitiatorArgs,
    /// A description for the approvers
    #[arg(long, default_value = "")]
    pub(crate) note: String,
    /// Time in which the request must be approved and signed, in seconds; `auto` is an hour plus
    /// the policy's delay
    #[arg(long, default_value = crate::lifetime::AUTO, value_name = "SECONDS", value_parser = crate::lifetime::parse)]
    pub(crate) valid_for: u64,
    /// Wait up to this many seconds for the request to finish
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait: Option<u64>,
}

/// `quorate approve`.
#[derive(Debug, Args)]
#[command(mut_arg("id", |id| id.value_name("ID|FILE").help(ID_OR_FILE_HELP)))]
#[command(mut_group("PayoutArgs", |group| group.requires("initiator")))]
pub(crate) struct ApproveArgs {
    #[command(flatten)]
    pub(crate) decision: DecideArgs,
    /// Approve an opaque message only if it is this file, or an SSH signature of this file
    #[arg(long, value_name = "FILE", conflicts_with = "statement")]
    pub(crate) compare: Option<PathBuf>,
    /// With --compare: the namespace that an SSH signature must have
    #[arg(long, value_name = "NAME", default_value = FILE_NAMESPACE, requires = "compare")]
    pub(crate) namespace: String,
    /// Approve the rows of a payout file that this initiator has sent with `transfer import`
    #[arg(long, value_name = "ID", conflicts_with_all = ["compare", "out", "ssh_body", "ssh_signature", "state", "statement"])]
    pub(crate) initiator: Option<String>,
    #[command(flatten)]
    pub(crate) reading: PayoutArgs,
    /// The highest fee per transfer with which the payout was sent [default: the wallet's]
    #[arg(long, value_name = "AMOUNT", value_parser = super::amount::typed, requires = "initiator")]
    pub(crate) fee_cap: Option<String>,
}

/// Accepts only names that are no patterns in an `allowed_signers` file.
fn namespace(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._@".contains(&byte);
    if (1..=MAX_NAMESPACE).contains(&text.len()) && text.bytes().all(is_allowed) {
        return Ok(text.to_owned());
    }
    Err(format!("use 1 to {MAX_NAMESPACE} letters, digits or characters of -._@"))
}
