//! Arguments of `quorate-node backup`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `quorate-node backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Encrypt the shares of this machine's node to recovery keys; the node may keep running
    #[command(
        after_help = "Examples:\n  quorate-node backup create --config node-1/node.toml --recipient 8a1f… --out backups\n  quorate-node backup create --config node-1/node.toml --recipient 8a1f… --recipient 03c4… --key hot --out backups"
    )]
    Create(BackupCreateArgs),
    /// Check backups without opening them: who wrote them, of which key and epoch, and that the recovery keys open the shares
    #[command(
        after_help = "Examples:\n  quorate-node backup verify backups --offline\n  quorate-node backup verify backups/hot-e0.0-node1-20261222T020000Z.backup --package hot.package"
    )]
    Verify(BackupVerifyArgs),
    /// Bring a node back on an empty machine, in a new store
    #[command(
        after_help = "Examples:\n  quorate-node backup restore backups --recovery-key recovery.key --config node-1/node.toml --package hot.package\n  quorate-node backup restore backups/hot-e0.0-node1-20261222T020000Z.backup --part part-1.txt --part part-4.txt --config node-1/node.toml --offline"
    )]
    Restore(BackupRestoreArgs),
}

/// `quorate-node backup create`.
#[derive(Debug, Args)]
pub struct BackupCreateArgs {
    /// The node's configuration
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Public recovery key, 64 hexadecimal digits, or a file that holds them; repeat
    #[arg(long = "recipient", value_name = "HEX|FILE", required = true)]
    pub recipients: Vec<String>,
    /// Only this key; repeat [default: every key of the node]
    #[arg(long = "key", value_name = "NAME")]
    pub keys: Vec<String>,
    /// Directory for one file per key. Each has the date in its name, so that a nightly job may always name the same directory
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
}

/// What a backup is held against.
#[derive(Debug, Args)]
pub struct Against {
    /// The public key package to expect, as `key show --package` writes it [default: what the cluster reports]
    #[arg(long, value_name = "FILE")]
    pub package: Option<PathBuf>,
    /// Ask nobody: the files are only held against each other and the cluster file
    #[arg(long, conflicts_with = "package")]
    pub offline: bool,
}

/// `quorate-node backup verify`.
#[derive(Debug, Args)]
pub struct BackupVerifyArgs {
    /// The backups; a directory stands for the newest of each key and node in it
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// What they are held against.
    #[command(flatten)]
    pub against: Against,
}

/// `quorate-node backup restore`.
#[derive(Debug, Args)]
pub struct BackupRestoreArgs {
    /// The backups of this node, one per key; a directory stands for its newest ones
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// The node's configuration; its store must not exist yet
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// The recovery key
    #[arg(long, value_name = "FILE", required_unless_present = "parts")]
    pub recovery_key: Option<PathBuf>,
    /// The file with its passphrase
    #[arg(long, value_name = "FILE")]
    pub passphrase: Option<PathBuf>,
    /// A printed part of the recovery key, instead; repeat. The key is never written then
    #[arg(
        long = "part",
        value_name = "FILE",
        conflicts_with_all = ["recovery_key", "passphrase"]
    )]
    pub parts: Vec<PathBuf>,
    /// What they are held against.
    #[command(flatten)]
    pub against: Against,
    /// Another node that is lost for good and has no backup, by number; repeat. This one does not wait for it
    #[arg(long, value_name = "NODE")]
    pub lost: Vec<u16>,
    /// Open and check everything, write nothing
    #[arg(long)]
    pub dry_run: bool,
}
