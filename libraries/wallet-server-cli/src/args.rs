//! The command line.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

/// Wrapped by hand, because clap does not wrap a usage line.
const INIT_USAGE: &str = "quorate-wallet-server init [OPTIONS] --issuer <URL>
           --audience <TEXT> --events-url <URL>
           --limit <CHAIN,ASSET,AMOUNT,WINDOW>";

/// Returns the terminal's width. For a file or a pipe it returns 0, which turns wrapping off.
fn help_width() -> usize {
    rustix::termios::tcgetwinsize(std::io::stdout()).map_or(0, |size| size.ws_col.into())
}

/// Holds the server's half of 2-of-2 wallets, and signs only what it has decoded and charged.
#[derive(Debug, Parser)]
#[command(name = "quorate-wallet-server", version, term_width = help_width())]
pub(crate) struct Args {
    /// The configuration file.
    #[arg(long, global = true, value_name = "FILE", env = "QUORATE_WALLET_CONFIG")]
    #[arg(default_value = crate::config::DEFAULT_FILE)]
    pub(crate) config: PathBuf,
    /// Print the result as one JSON object.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write the configuration, create the keys and databases, and print the server's key.
    #[command(override_usage = INIT_USAGE)]
    Init(InitArgs),
    /// Serve devices until SIGTERM or SIGINT.
    Run,
    /// Check the configuration, keys and databases, update the backup folder, and print the public keys.
    Check,
    /// List wallets by name.
    List {
        /// Start after this wallet.
        #[arg(long, value_name = "WALLET")]
        after: Option<String>,
        /// The most wallets to list.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
        count: u16,
    },
    /// Show one wallet, or those of one account.
    Show {
        /// The wallet's name.
        #[arg(required_unless_present = "subject", conflicts_with = "subject")]
        wallet: Option<String>,
        /// The `sub` of the account's tokens.
        #[arg(long)]
        subject: Option<String>,
    },
    #[command(flatten)]
    Wallet(WalletCommand),
    /// Free a wallet's name for a new wallet. First identify the owner without the login.
    Retire(RetireArgs),
    /// Restore every wallet from the backup folder, and cancel every recovery. Stop all replicas first.
    Restore,
    /// Accept a new backup folder, and copy every wallet to it. Check first that its volume is mounted.
    AdoptBackupFolder,
    /// Copy the keys and the configuration to another file system. A restore needs them.
    CopyKeys {
        /// The folder for the copy, which must not exist yet.
        folder: PathBuf,
    },
    /// Thaw the frozen wallets that lost only charges, and list the others.
    Thaw,
    /// Bind an empty vault in place of a lost one, and cancel every recovery. Stop all replicas first.
    ReplaceVault,
    /// Write a consistent copy of the SQLite database, also while the server runs.
    Backup {
        /// The copy, which must not exist yet.
        file: PathBuf,
    },
    /// Decrypt every share and count the wallets, for example in a restored backup.
    Verify,
    /// Rotate the master key.
    #[command(subcommand)]
    Rotate(RotateCommand),
    /// Encrypt a key's file under seals, in place of any earlier ones.
    Seal {
        /// `secret` or `master-NUMBER`.
        key: String,
        /// The NAME of a table `[seal.NAME]`. Any one of the seals opens the key.
        #[arg(long = "seal", value_name = "NAME", required = true)]
        seals: Vec<String>,
    },
}

/// The subcommands that change one wallet.
#[derive(Debug, Subcommand)]
pub(crate) enum WalletCommand {
    /// Refuse a device everything, including its veto. First identify the owner without the login.
    Revoke {
        /// The wallet's name.
        wallet: String,
        /// The device's key, as `show` prints it.
        #[arg(long, value_name = "KEY")]
        device: String,
    },
    /// Withdraw a wallet's revocations, for the device and all its copies.
    Reinstate {
        /// The wallet's name.
        wallet: String,
        /// Withdraw only the revocation that `accept-rollback` made.
        #[arg(long)]
        rollback_only: bool,
    },
    /// Allow signing again after three failed checks.
    Unblock {
        /// The wallet's name.
        wallet: String,
    },
    /// Cancel a pending recovery for the owner.
    CancelRecovery {
        /// The wallet's name.
        wallet: String,
    },
    /// Thaw one wallet, and revoke its device if it lost more than charges. First reach the owner,
    /// and repeat any retirement or erasure since the backup.
    AcceptRollback {
        /// The wallet's name.
        wallet: String,
    },
    /// Freeze a wallet whose loss a new vault cannot detect.
    Freeze {
        /// The wallet's name.
        wallet: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct RetireArgs {
    /// The wallet's name.
    pub(crate) wallet: String,
    /// Bring a retired wallet back, while its name is unused.
    #[arg(long, conflicts_with = "erase")]
    pub(crate) undo: bool,
    /// Delete the records for good, after naming the addresses and asking.
    #[arg(long)]
    pub(crate) erase: bool,
    /// Erase without asking.
    #[arg(long, requires = "erase")]
    pub(crate) yes: bool,
    /// Act only on the wallet with this public key, as `show --json` prints it.
    #[arg(long, value_name = "KEY")]
    pub(crate) public_key: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum RotateCommand {
    /// Write the next master key to the key folder.
    Add {
        /// Seal the key under the table `[seal.NAME]`.
        #[arg(long = "seal", value_name = "NAME")]
        seals: Vec<String>,
    },
    /// Make a master key current, and rewrap every share. First restart every replica with the key.
    Activate {
        /// The key's number.
        number: u32,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// The issuer of your OpenID Connect provider, exactly as in its tokens.
    #[arg(long, value_name = "URL")]
    pub(crate) issuer: String,
    /// The `aud` of its tokens, usually your client ID. Repeat it for each client.
    #[arg(long = "audience", value_name = "TEXT", required = true)]
    pub(crate) audiences: Vec<String>,
    /// Your receiver of events. It must tell owners about recoveries.
    #[arg(long, value_name = "URL")]
    pub(crate) events_url: String,
    /// A limit per wallet, such as "ethereum:1,native,0.5 ETH,1d". An integer is in base units.
    #[arg(long = "limit", value_name = "CHAIN,ASSET,AMOUNT,WINDOW", required = true)]
    pub(crate) limits: Vec<String>,
    /// The symbol and decimals of a token or a test chain's coin, such as "ethereum:31337,native,ETH,18".
    #[arg(long = "asset", value_name = "CHAIN,ASSET,SYMBOL,DECIMALS")]
    pub(crate) assets: Vec<String>,
    /// The origin of a web page that may call the server.
    #[arg(long = "origin", value_name = "URL")]
    pub(crate) origins: Vec<String>,
    /// The address and port for devices.
    #[arg(long, value_name = "ADDRESS", default_value_t = crate::config::DEFAULT_LISTEN.to_string())]
    pub(crate) listen: String,
    /// An existing folder on another file system, which gets an encrypted copy of every wallet.
    #[arg(long, value_name = "FOLDER")]
    pub(crate) backup_folder: Option<PathBuf>,
    /// Keep an encrypted copy of a device's share on request, for a second device.
    #[arg(long)]
    pub(crate) allow_copies: bool,
}
