//! Arguments of `quorate-node backup`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `quorate-node backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Encrypt this node's shares to recovery keys; the node may keep running
    #[command(
        after_help = "Examples:\n  quorate-node backup create --config node-1/node.toml --recipient 8a1f… --out backups\n  quorate-node backup create --config node-1/node.toml --recipient 8a1f… --recipient 03c4… --key hot --out backups"
    )]
    Create(BackupCreateArgs),
    /// Verify backups without decrypting them: author, key, epoch, and that each recovery key can
    /// decrypt the share
    #[command(
        after_help = "Examples:\n  quorate-node backup verify backups --offline\n  quorate-node backup verify backups/hot-e0.0-node1-20261222T020000Z.backup --package hot.package"
    )]
    Verify(BackupVerifyArgs),
    /// Restore a node from backups into a new store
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
    /// Public recovery key as 64 hexadecimal digits, or a file that contains them; repeatable
    #[arg(long = "recipient", value_name = "HEX|FILE", required = true)]
    pub recipients: Vec<String>,
    /// Only this key; repeatable [default: every key of the node]
    #[arg(long = "key", value_name = "NAME")]
    pub keys: Vec<String>,
    /// Output directory, one file per key. File names include the date, so a nightly job can reuse
    /// the directory
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
}

/// The reference that backups are checked against.
#[derive(Debug, Args)]
pub struct Against {
    /// The expected public key package, from `key show --package` [default: the one that the
    /// cluster reports]
    #[arg(long, value_name = "FILE")]
    pub package: Option<PathBuf>,
    /// Do not contact the cluster; check the files only against each other and the cluster file
    #[arg(long, conflicts_with = "package")]
    pub offline: bool,
}

/// `quorate-node backup verify`.
#[derive(Debug, Args)]
pub struct BackupVerifyArgs {
    /// The backup files; a directory selects the newest backup of each key and node in it
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// The reference that they are checked against.
    #[command(flatten)]
    pub against: Against,
}

/// `quorate-node backup restore`.
#[derive(Debug, Args)]
pub struct BackupRestoreArgs {
    /// This node's backups, one per key; a directory selects its newest ones
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// The node's configuration; its store must not exist yet
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// The recovery key file
    #[arg(long, value_name = "FILE", required_unless_present = "parts")]
    pub recovery_key: Option<PathBuf>,
    /// File with the recovery key's passphrase
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub passphrase: Option<PathBuf>,
    /// A printed part to use instead of --recovery-key; repeatable. The key is then never written
    /// to disk
    #[arg(
        long = "part",
        value_name = "FILE",
        conflicts_with_all = ["recovery_key", "passphrase"]
    )]
    pub parts: Vec<PathBuf>,
    /// The reference that they are checked against.
    #[command(flatten)]
    pub against: Against,
    /// The index of another node that is permanently lost and has no backup, so that this node does
    /// not wait for it; repeatable
    #[arg(long, value_name = "NODE")]
    pub lost: Vec<u16>,
    /// Decrypt and check everything, but write nothing
    #[arg(long)]
    pub dry_run: bool,
}
