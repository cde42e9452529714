//! The arguments of `quorate demo`, `quorate cluster bench` and `quorate cluster drill`.

mod bench;
mod drill;

use std::path::PathBuf;

use clap::Args;

pub(crate) use self::drill::Loss;
pub use self::{
    bench::BenchArgs,
    drill::{DrillCommand, DrillRunArgs},
};

/// `quorate demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Demonstrate the key lifecycle instead: refresh, reshare, node loss, and restore after total
    /// loss
    #[arg(long)]
    pub(crate) lifecycle: bool,
    /// Keep the cluster running afterwards and print its details
    #[arg(long)]
    pub(crate) keep_running: bool,
    /// The file to which --keep-running writes the connection details, for the examples
    #[arg(long, value_name = "FILE", default_value = "quorate-demo.toml")]
    pub(crate) connection: PathBuf,
    /// Use and keep this directory instead of a temporary one; must be empty or absent
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Demonstrate failover instead: run this many coordinators on one database and kill each in
    /// turn while payments are signed
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(2..=8), conflicts_with_all = ["lifecycle", "keep_running"])]
    pub(crate) coordinators: Option<u16>,
    /// The coordinators' PostgreSQL database; must be empty [default: a temporary server, if
    /// PostgreSQL is installed]
    #[arg(long, value_name = "URL", requires = "coordinators")]
    pub(crate) postgres: Option<String>,
    /// Demonstrate the web console instead: prints a URL at which you approve a payment with a
    /// passkey
    #[arg(long, conflicts_with_all = ["lifecycle", "coordinators"])]
    pub(crate) console: bool,
    /// Demonstrate transfers instead, with a relayer on a local Ethereum chain; needs anvil. With
    /// --keep-running or --console, only adds the chain and the relayer
    #[arg(long, conflicts_with_all = ["lifecycle", "coordinators"])]
    pub(crate) chain: bool,
    /// Show every check with its duration, and the keys, transaction summaries and reasons for
    /// denials
    #[arg(long)]
    pub(crate) verbose: bool,
}
