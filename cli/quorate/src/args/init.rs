//! Arguments of `quorate cluster init`.

use std::{fmt, net::SocketAddr, path::PathBuf};

use clap::Args;
use quorate_policy::time::Period;

use crate::host_port::HostPort;

const LOOSEN_DELAY: &str = "24h";

/// `quorate cluster init`.
#[derive(Clone, Debug, Args)]
pub struct ClusterInitArgs {
    /// Output directory; must be empty or absent
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Number of signer nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub nodes: u16,
    /// Number of nodes needed to sign
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(2..=32))]
    pub threshold: u16,
    /// Allow a threshold of half of the nodes or fewer
    #[arg(long)]
    pub minority_threshold: bool,
    /// The address that the first coordinator listens on and that nodes and clients connect to
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7443")]
    pub listen: HostPort,
    /// The address that nodes and clients connect to instead [default: --listen, or the loopback
    /// address if that is 0.0.0.0 or ::]
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse_dialable)]
    pub address: Option<HostPort>,
    /// An approver to generate a sample key for; repeatable [default: alice, bob, carol]
    #[arg(long = "person", value_name = "NAME")]
    pub people: Vec<String>,
    /// Number of approvers who must sign the first policy
    #[arg(long, value_name = "N", default_value_t = 2)]
    pub genesis_min: u16,
    /// Validity of the certificates, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub days: u16,
    /// The delay before a loosening takes effect, in the draft of the first policy
    #[arg(long, value_name = "DURATION", default_value = LOOSEN_DELAY, value_parser = duration)]
    pub loosen_delay: String,
    /// Serve the console and the HTTP API at `http://localhost:PORT`, to this machine only
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub console_port: Option<u16>,
    /// The coordinators.
    #[command(flatten)]
    pub coordinators: CoordinatorsArgs,
}

impl ClusterInitArgs {
    /// A 2-of-3 cluster with one coordinator, whose certificates last a week.
    #[must_use]
    pub fn local(dir: PathBuf, listen: SocketAddr) -> Self {
        Self {
            dir,
            nodes: 3,
            threshold: 2,
            minority_threshold: false,
            listen: listen.into(),
            address: None,
            people: Vec::new(),
            genesis_min: 2,
            days: 7,
            loosen_delay: LOOSEN_DELAY.to_owned(),
            console_port: None,
            coordinators: CoordinatorsArgs { count: 1, postgres: None },
        }
    }
}

/// The number of coordinators of a new cluster, and their database.
#[derive(Clone, Args)]
pub struct CoordinatorsArgs {
    /// Number of coordinators; several listen on consecutive ports and share a database
    #[arg(long = "coordinators", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=8))]
    pub count: u16,
    /// The coordinators' PostgreSQL database, postgres://USER:PASSWORD@HOST/NAME [default: a local
    /// file, for a single coordinator]
    #[arg(long, value_name = "URL")]
    pub postgres: Option<String>,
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
