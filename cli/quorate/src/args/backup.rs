//! Arguments of `quorate backup`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_node_cli::args::backup::{BackupCreateArgs, BackupRestoreArgs, BackupVerifyArgs};

use super::recover::BackupRecoverArgs;

/// `quorate backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Generate a recovery key; run this on an offline machine
    #[command(
        after_help = "Examples:\n  quorate backup keygen --out recovery.key\n  quorate backup keygen --out recovery.key --passphrase-file passphrase.txt\n  quorate backup keygen --parts 3 --needed 2 --out parts"
    )]
    Keygen(BackupKeygenArgs),
    /// Split a recovery key into M-of-N shares (printable parts)
    #[command(
        after_help = "Examples:\n  quorate backup split --recovery-key recovery.key --parts 5 --needed 3 --out parts"
    )]
    Split(BackupSplitArgs),
    /// Reconstruct a recovery key from printed parts
    #[command(
        after_help = "Examples:\n  quorate backup join parts/part-1.txt parts/part-3.txt parts/part-4.txt --out recovery.key\n  quorate backup join parts/part-1.txt parts/part-3.txt --check"
    )]
    Join(BackupJoinArgs),
    /// Encrypt this node's shares to recovery keys; the node may keep running
    #[command(
        after_help = "Examples:\n  quorate backup create --config node-1/node.toml --recipient 8a1f… --out backups\n  quorate backup create --config node-1/node.toml --recipient 8a1f… --recipient 03c4… --key hot --out backups"
    )]
    Create(BackupCreateArgs),
    /// Verify backups without decrypting them: author, key, epoch, and that each recovery key can
    /// decrypt the share
    #[command(
        after_help = "Examples:\n  quorate backup verify backups\n  quorate backup verify backups/hot-e0.0-node1-20261222T020000Z.backup --package hot.package"
    )]
    Verify(BackupVerifyArgs),
    /// Restore a node from backups into a new store
    #[command(
        after_help = "Examples:\n  quorate backup restore backups --recovery-key recovery.key --config node-1/node.toml\n  quorate backup restore backups/hot-e0.0-node1-20261222T020000Z.backup --part part-1.txt --part part-4.txt --config node-1/node.toml --offline"
    )]
    Restore(BackupRestoreArgs),
    /// Rebuild a whole key offline, and write files with which other wallets move its funds
    #[command(
        after_help = "Examples:\n  quorate backup recover backups --recovery-key recovery.key --wallet btc --out btc\n  quorate backup recover backups --part part-1.txt --part part-3.txt --wallet eth --children m/0/0-99999 --out eth\n  quorate backup recover backups --recovery-key recovery.key --key hot --chain solana:mainnet --path m --balances balances.csv --to ADDRESS --blockhash HASH --out sweep\n  quorate backup recover --export eth.export --recovery-key recovery.key --chain ethereum:1 --path m/0 --expect-address ADDRESS --out eth\n  quorate backup recover --exit-kit alice.kit --exit-key exit.key --chain ethereum:1 --path m/0/0 --expect-address ADDRESS --out eth\nIt needs no cluster file, certificate or network. Without --wallet, copy the chain, path and children from the policy; for an exit kit, from the wallet's application."
    )]
    Recover(Box<BackupRecoverArgs>),
}

/// `quorate backup keygen`.
#[derive(Debug, Args)]
pub(crate) struct BackupKeygenArgs {
    /// Output file for the secret recovery key; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Encrypt it with the passphrase in this file
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase: Option<PathBuf>,
    /// Write this many printable parts and the public key instead of the whole key; --out is then
    /// an empty or absent directory
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=32), requires = "needed", conflicts_with = "passphrase")]
    pub(crate) parts: Option<u16>,
    /// Number of parts needed to reconstruct the key
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=32), requires = "parts", conflicts_with = "passphrase")]
    pub(crate) needed: Option<u16>,
}

/// `quorate backup split`.
#[derive(Debug, Args)]
pub(crate) struct BackupSplitArgs {
    /// The recovery key file
    #[arg(long, value_name = "FILE")]
    pub(crate) recovery_key: PathBuf,
    /// File with the recovery key's passphrase
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase: Option<PathBuf>,
    /// Number of parts
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub(crate) parts: u16,
    /// Number of parts needed to reconstruct the key
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub(crate) needed: u16,
    /// Output directory, one page per part; must be empty or absent
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
}

/// `quorate backup join`.
#[derive(Debug, Args)]
pub(crate) struct BackupJoinArgs {
    /// The parts: the printed pages, or their words retyped
    #[arg(value_name = "FILE", required = true)]
    pub(crate) parts: Vec<PathBuf>,
    /// Output file for the recovery key; must not exist
    #[arg(long, value_name = "FILE", required_unless_present = "check")]
    pub(crate) out: Option<PathBuf>,
    /// Encrypt it with the passphrase in this file
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase: Option<PathBuf>,
    /// Only test the parts: print the public key, and write nothing
    #[arg(long, conflicts_with_all = ["out", "passphrase"])]
    pub(crate) check: bool,
}
