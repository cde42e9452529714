//! Arguments of `quorate backup recover`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use quorate_core::hd::DerivationPath;
use quorate_policy::{chain::Chain, child_range::ChildRange};

/// `quorate backup recover`.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("source").required(true).args(["files", "export", "secret_file", "exit_kit"])),
    group(ArgGroup::new("unlock").required(true).multiple(true).args(["recovery_keys", "parts", "secret_file", "exit_key"])),
)]
pub(crate) struct BackupRecoverArgs {
    /// Backup files, or directories of them, from a threshold of nodes
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Instead of backups: a file from `key export-fetch`
    #[arg(long, value_name = "FILE")]
    pub(crate) export: Option<PathBuf>,
    /// Instead of backups: the secret from `key export-open`
    #[arg(long, value_name = "FILE", requires = "package", conflicts_with_all = ["recovery_keys", "parts"])]
    pub(crate) secret_file: Option<PathBuf>,
    /// Instead of backups: the exit kit of a device wallet, in binary or base64url
    #[arg(long, value_name = "FILE")]
    pub(crate) exit_kit: Option<PathBuf>,
    /// File with the kit's secret exit key: in hexadecimal, or from `backup keygen`
    #[arg(long, value_name = "FILE", conflicts_with_all = ["files", "export", "secret_file"])]
    pub(crate) exit_key: Option<PathBuf>,
    /// Take --key, --chain, --path and --children from this wallet, in the .records files beside the backups
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key", "chain", "path", "export", "secret_file", "exit_kit"])]
    pub(crate) wallet: Option<String>,
    /// The key's name or id, if the backups are of several keys
    #[arg(long, value_name = "NAME", conflicts_with_all = ["export", "secret_file", "exit_kit"])]
    pub(crate) key: Option<String>,
    /// The recovery key file; repeatable, if the nodes used different keys
    #[arg(long = "recovery-key", value_name = "FILE")]
    pub(crate) recovery_keys: Vec<PathBuf>,
    /// File with the passphrase of a recovery key or an exit key; repeatable
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrases: Vec<PathBuf>,
    /// A printed part of a recovery key or an exit key; repeatable
    #[arg(long = "part", value_name = "FILE")]
    pub(crate) parts: Vec<PathBuf>,
    /// The wallet's chain, such as bitcoin:mainnet, ethereum:1, tron:mainnet or solana:mainnet
    #[arg(long, value_name = "CHAIN", value_parser = Chain::parse, required_unless_present = "wallet")]
    pub(crate) chain: Option<Chain>,
    /// The wallet's path, such as m/0; m if the policy states none
    #[arg(long, value_name = "PATH", required_unless_present = "wallet")]
    pub(crate) path: Option<DerivationPath>,
    /// Also these deposit addresses, such as m/0/0-99999; at most 100,000 in one run. With --wallet: the part of its range to recover
    #[arg(long, value_name = "RANGE", value_parser = ChildRange::parse)]
    pub(crate) children: Option<ChildRange>,
    /// Bitcoin: cover change up to this index, if it is above 49999 [default: the highest
    /// `max_change_index` that --wallet ever had]
    #[arg(long, value_name = "N", value_parser = super::change::change_bound)]
    pub(crate) max_change_index: Option<u32>,
    /// Write nothing unless this is the main address or one of the deposit addresses
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) expect_address: Option<String>,
    /// Write nothing unless the key is that of this public key package, of any epoch
    #[arg(long, value_name = "FILE")]
    pub(crate) package: Option<PathBuf>,
    /// Output directory; must not exist
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    pub(crate) out: Option<PathBuf>,
    /// Rebuild and check the key, but write nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) solana: SolanaSigningArgs,
}

/// The transactions to sign on Solana, whose wallets cannot import the key.
#[derive(Debug, Args)]
pub(crate) struct SolanaSigningArgs {
    /// Solana: sign one transaction for each row of this CSV file, which has the columns address,
    /// amount, mint, decimals and program
    #[arg(long, value_name = "FILE", requires_all = ["to", "blockhash"])]
    pub(crate) balances: Option<PathBuf>,
    /// Solana: the wallet that receives the balances
    #[arg(long, value_name = "ADDRESS", requires = "balances")]
    pub(crate) to: Option<String>,
    /// Solana: accept a --to for which no key can sign, such as the vault of a multisig
    #[arg(long, requires = "balances")]
    pub(crate) allow_program_address: bool,
    /// Solana: a recent blockhash, or the value of --nonce-account
    #[arg(long, value_name = "HASH", requires = "balances")]
    pub(crate) blockhash: Option<String>,
    /// Solana: a durable nonce account whose authority is the main address; for one row only
    #[arg(long, value_name = "ADDRESS", requires = "balances")]
    pub(crate) nonce_account: Option<String>,
    /// Solana: sign the base64 message in this file instead, unread; for stakes and other accounts
    #[arg(long, value_name = "FILE", conflicts_with_all = ["balances", "to", "blockhash", "nonce_account"])]
    pub(crate) message_file: Option<PathBuf>,
}
