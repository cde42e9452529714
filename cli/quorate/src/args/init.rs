//! Arguments of `quorate cluster init`.

use std::{fmt, path::PathBuf};

use clap::Args;
use quorate_founding::{HostPort, sample::LOOSEN_DELAY};
use quorate_policy::time::Period;

/// `quorate cluster init`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterInitArgs {
    /// Output directory; must be empty or absent
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Number of signer nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub(crate) nodes: u16,
    /// Number of nodes needed to sign
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub(crate) threshold: u16,
    /// Allow a threshold of half of the nodes or fewer
    #[arg(long)]
    pub(crate) minority_threshold: bool,
    /// The address that the first coordinator listens on and that nodes and clients connect to
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7443")]
    pub(crate) listen: HostPort,
    /// The address that nodes and clients connect to instead [default: --listen, or the loopback
    /// address if that is 0.0.0.0 or ::]
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse_dialable)]
    pub(crate) address: Option<HostPort>,
    /// An approver to generate a sample key for; repeatable [default: alice, bob, carol]
    #[arg(long = "person", value_name = "NAME")]
    pub(crate) people: Vec<String>,
    /// Number of approvers who must sign the first policy
    #[arg(long, value_name = "N", default_value_t = 2)]
    pub(crate) genesis_min: u16,
    /// Validity of the certificates, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
    /// The delay before a loosening takes effect, in the draft of the first policy
    #[arg(long, value_name = "DURATION", default_value = LOOSEN_DELAY, value_parser = duration)]
    pub(crate) loosen_delay: String,
    /// Serve the console and the HTTP API at `http://localhost:PORT`, to this machine only
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) console_port: Option<u16>,
    /// The coordinators.
    #[command(flatten)]
    pub(crate) coordinators: CoordinatorsArgs,
}

/// The number of coordinators of a new cluster, and their database.
#[derive(Clone, Args)]
pub(crate) struct CoordinatorsArgs {
    /// Number of coordinators; several listen on consecutive ports and share a database
    #[arg(long = "coordinators", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=8))]
    pub(crate) count: u16,
    /// The coordinators' PostgreSQL database, postgres://USER:PASSWORD@HOST/NAME [default: a local
    /// file, for a single coordinator]
    #[arg(long, value_name = "URL")]
    pub(crate) postgres: Option<String>,
}

/// Omits the URL, which contains a password.
impl fmt::Debug for CoordinatorsArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CoordinatorsArgs").field("count", &self.count).finish_non_exhaustive()
    }
}

/// Checks a duration, and keeps it as written.
fn duration(text: &str) -> Result<String, String> {
    Period::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}
