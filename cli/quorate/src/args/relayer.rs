//! Arguments of `quorate relayer` and `quorate watcher`.

use std::{fmt, path::PathBuf};

use clap::{Args, Subcommand};
use quorate_founding::enrollment::ServiceRole;
use quorate_node_cli::args::RunArgs;
use quorate_policy::{
    document::units::written::WrittenAmount,
    id::{ClusterId, PrincipalId, WalletId},
    time::Period,
};

use super::change::ChangeArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum RelayerCommand {
    /// Create the keys, certificate request, configuration and policy fragment of a relayer,
    /// observer, watcher or sweeper, on its own host
    #[command(
        after_help = "Examples:\n  quorate relayer init --role relayer --cluster-id c-5f0c81d2e4 --dir relayer --endpoint ethereum:1=http://127.0.0.1:8545 --endpoint ethereum:1=@a.url --endpoint ethereum:1=@b.url\n  quorate relayer init --role observer --cluster-id c-5f0c81d2e4 --endpoint ethereum:1=@c.url --endpoint ethereum:1=@d.url\n  quorate relayer init --role watcher --ca custody --endpoint ethereum:31337=http://127.0.0.1:8545 --webhook https://shop.example/hooks/quorate\n  quorate relayer init --role sweeper --ca custody --over \"0.1 ETH\" --over \"100 USDC\""
    )]
    Init(Box<RelayerInitArgs>),
    /// Propose the services of policy fragments, with the rules for their gas and sweeps
    #[command(
        after_help = "Examples:\n  quorate relayer add relayer/policy-fragment.toml\n  quorate relayer add sweeper/policy-fragment.toml --wallet deposits --draft next.toml\nRun it again to extend a service to new wallets and tokens."
    )]
    Add(Box<RelayerAddArgs>),
    /// Build, broadcast and track the transactions of approved transfers, until SIGINT or SIGTERM
    #[command(after_help = "Examples:\n  quorate relayer run --config relayer.toml")]
    Run(RunArgs),
    /// Run an observer, which confirms from its own RPC endpoints that a transfer is unpaid
    #[command(after_help = "Examples:\n  quorate relayer observe --config observer.toml")]
    Observe(RunArgs),
    /// Run a sweeper: `transfer sweep` as a service, with the settings of a file
    #[command(after_help = "Examples:\n  quorate relayer sweep --config sweeper.toml")]
    Sweep(RunArgs),
    /// Check the configuration, endpoints, key and wallets of any of these; changes nothing
    #[command(after_help = "Examples:\n  quorate relayer check --config relayer.toml")]
    Check {
        /// The configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum WatcherCommand {
    /// Create a watcher's keys, certificate request, configuration and policy fragment, on its own
    /// host
    #[command(
        mut_arg("role", |role| role.required(false).default_value("watcher").hide(true)),
        after_help = "Examples:\n  quorate watcher init --ca custody --endpoint ethereum:31337=http://127.0.0.1:8545"
    )]
    Init(Box<RelayerInitArgs>),
    /// Report deposits, and alert or freeze on an outflow that the cluster did not sign, until SIGINT
    /// or SIGTERM
    #[command(after_help = "Examples:\n  quorate watcher run --config watcher.toml")]
    Run(RunArgs),
    /// Check the configuration, endpoints, key and wallets; changes nothing
    #[command(after_help = "Examples:\n  quorate watcher check --config watcher.toml")]
    Check {
        /// The configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

/// An argument that may hold a secret. It is validated later, because clap's errors would quote it.
#[derive(Clone)]
pub(crate) struct SecretArg(String);

impl SecretArg {
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for SecretArg {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for SecretArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretArg")
    }
}

/// `quorate relayer init`.
#[derive(Debug, Default, Args)]
pub(crate) struct RelayerInitArgs {
    /// The service to set up
    #[arg(long, value_name = "ROLE")]
    pub(crate) role: ServiceRole,
    /// Its id in the policy [default: the role]
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<PrincipalId>,
    /// The cluster's id, as in its cluster file
    #[arg(long, value_name = "ID", value_parser = ClusterId::parse, required_unless_present = "ca")]
    pub(crate) cluster_id: Option<ClusterId>,
    /// The service's directory; must be empty or absent [default: NAME]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// The public request file [default: NAME.request]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Issue the certificate at once, with the CA of this directory from `cluster init`; the
    /// service's directory is then DIR/clients/NAME
    #[arg(long, value_name = "DIR", conflicts_with_all = ["cluster_id", "dir", "out"])]
    pub(crate) ca: Option<PathBuf>,
    /// Relayer, observer, watcher: a chain and one of its RPC endpoints; repeatable. Pass a URL with
    /// an API key or password as CHAIN=@FILE, to keep it out of the shell's history
    #[arg(long = "endpoint", value_name = "CHAIN=URL")]
    pub(crate) endpoints: Vec<SecretArg>,
    /// Relayer, watcher: the journal [default: journal.db in the service's directory]
    #[arg(long, value_name = "FILE")]
    pub(crate) journal: Option<PathBuf>,
    /// Watcher of one chain: the first block to read, from before its first deposit [default on a
    /// test network: the newest at its first start]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1 << 53))]
    pub(crate) start_block: Option<u64>,
    /// Watcher: the number of deposit addresses to watch beyond the last one with a deposit
    /// [default: 100000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=2_000_000))]
    pub(crate) lookahead: Option<u32>,
    /// Watcher: freeze signing on an outflow that the cluster did not sign
    #[arg(long)]
    pub(crate) freeze: bool,
    /// Watcher: send deposits and alerts to this URL, signed with a new key
    #[arg(long, value_name = "URL")]
    pub(crate) webhook: Option<SecretArg>,
    /// Sweeper: sweep an address that holds more than this, such as "0.1 ETH"; one for each asset
    #[arg(long = "over", value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) thresholds: Vec<WrittenAmount>,
    /// Sweeper: move funds to the wallet's vault if its main address holds more than this; one for
    /// each asset
    #[arg(long = "ceiling", value_name = "AMOUNT", value_parser = super::amount::for_policy)]
    pub(crate) ceilings: Vec<WrittenAmount>,
    /// Sweeper: the time between passes [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = super::transfer::positive_period)]
    pub(crate) every: Option<Period>,
    /// Sweeper: a wallet to sweep; repeatable [default: all with deposit addresses]
    #[arg(long = "wallet", value_name = "WALLET")]
    pub(crate) wallets: Vec<WalletId>,
}

/// `quorate relayer add`.
#[derive(Debug, Args)]
pub(crate) struct RelayerAddArgs {
    /// The policy-fragment.toml files that `relayer init` wrote
    #[arg(value_name = "FRAGMENT", required = true)]
    pub(crate) fragments: Vec<PathBuf>,
    /// A wallet to serve; repeatable [default: for a relayer, all on its chains that have none; for
    /// a sweeper, all with deposit addresses]
    #[arg(long = "wallet", value_name = "WALLET")]
    pub(crate) wallets: Vec<WalletId>,
    /// Top-ups and sweeps stop while their wallet has made this many transactions of any kind in 24
    /// hours; ignored on Bitcoin [default: only the wallet's limits on its coin stop them]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) daily_count: Option<u32>,
    /// With an observer's fragment: the number of observers who together end a round [default: a
    /// majority of all, and never fewer than before]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) observers: Option<u32>,
    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}
