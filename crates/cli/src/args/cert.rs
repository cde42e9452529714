//! Arguments of `quorate cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `quorate cert`.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// List certificates with their holders and expiry, and the expiry of the revocation list
    #[command(
        after_help = "Examples:\n  quorate cert status\n  quorate cert status --warn-days 30 --json"
    )]
    Status(CertStatusArgs),
    /// Issue replacement certificates; running services reload them
    #[command(
        after_help = "Examples:\n  quorate cert rotate node-1 node-2 node-3 client operator\n  quorate cert rotate all --days 90\n  quorate cert rotate node-1 --revoke-old\n  quorate cert rotate coordinator\n  quorate cert rotate coordinator --new-key prepare"
    )]
    Rotate(CertRotateArgs),
    /// Revoke a certificate and close its connections
    #[command(
        after_help = "Examples:\n  quorate cert revoke --serial 5c0a81…\n  quorate cert revoke client\n  quorate cert revoke alice"
    )]
    Revoke(CertRevokeArgs),
    /// Re-sign the revocation list with a later expiry
    #[command(after_help = "Examples:\n  quorate cert crl --days 30")]
    Crl(CertCrlArgs),
}

/// The location of the cluster's directory.
#[derive(Debug, Args)]
pub struct Place {
    /// The cluster's directory, as created by `cluster init` [default: the directory of the cluster
    /// file]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
}

/// `quorate cert status`.
#[derive(Debug, Args)]
pub struct CertStatusArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub place: Place,
    /// Exit with `check-failed` if anything expires within this many days
    #[arg(long, default_value_t = 14)]
    pub warn_days: u16,
}

/// A step in replacing a coordinator's TLS key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum NewKey {
    /// Generate the key and pin it alongside the old one in the cluster file
    Prepare,
    /// Switch to the new key, once every host has the new cluster file
    Activate,
    /// Remove the old pin from the cluster file
    Finish,
}

/// `quorate cert rotate`.
#[derive(Debug, Args)]
pub struct CertRotateArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub place: Place,
    /// The holders: node-1, node-2, …, coordinator, coordinator-2, …, client, operator, a name
    /// given to `cert issue`, or all
    #[arg(value_name = "WHO", required = true)]
    pub who: Vec<String>,
    /// Validity of the new certificates, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub days: u16,
    /// Revoke the replaced certificates; otherwise they stay valid until they expire
    #[arg(long)]
    pub revoke_old: bool,
    /// Replace a coordinator's pinned key, in three steps
    #[arg(long, value_name = "STEP", value_enum)]
    pub new_key: Option<NewKey>,
    /// Show what would be issued, but write nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// `quorate cert revoke`.
#[derive(Debug, Args)]
pub struct CertRevokeArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub place: Place,
    /// The holders whose current certificate to revoke; for a name given to `cert issue`, all of
    /// its certificates
    #[arg(value_name = "WHO", required_unless_present = "serials")]
    pub who: Vec<String>,
    /// A serial number in hexadecimal; repeatable
    #[arg(long = "serial", value_name = "HEX")]
    pub serials: Vec<String>,
    /// Validity of the new revocation list, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub days: u16,
}

/// `quorate cert crl`.
#[derive(Debug, Args)]
pub struct CertCrlArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub place: Place,
    /// Validity of the new revocation list, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub days: u16,
}
