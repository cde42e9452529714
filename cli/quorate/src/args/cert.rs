//! Arguments of `quorate cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_founding::enrollment::parse_grouped;

use super::{
    people::CertIssueArgs,
    setup::{CertRenewArgs, CertRequestArgs, CertSignArgs},
};

/// `quorate cert`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Issue a certificate to a backend or an approver, in a directory with everything needed to
    /// connect
    #[command(
        after_help = "Examples:\n  quorate cert issue --client payroll\n  quorate cert issue --approver alice --days 30"
    )]
    Issue(CertIssueArgs),
    /// Renew this host's certificates and revocation list through the coordinator
    ///
    /// Installs what the CA's operator has published, and requests a new certificate if the
    /// present one or the revocation list is in the last third of its lifetime. It can be repeated
    /// at any time, also from a timer.
    #[command(
        after_help = "Examples:\n  quorate cert renew /etc/quorate/node-1 /etc/quorate/coordinator-1\n  quorate cert renew alice --force --wait 3600"
    )]
    Renew(CertRenewArgs),
    /// Save the waiting renewal requests in one file, for `cert sign` at the offline CA
    #[command(
        after_help = "Examples:\n  quorate cert fetch\n  quorate cert fetch --out /media/usb/renewals.json"
    )]
    Fetch {
        /// The public file to write
        #[arg(long, value_name = "FILE", default_value = "renewals.json")]
        out: PathBuf,
    },
    /// Give renewed certificates or a revocation list to the coordinator, for `cert renew`
    #[command(
        after_help = "Examples:\n  quorate cert publish renewals.certificates\n  quorate cert publish crl.pem"
    )]
    Publish {
        /// The .certificates file from `cert sign`, or the CA's crl.pem
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Write a request to renew this host's certificate; the private key stays here
    #[command(
        after_help = "Examples:\n  quorate cert request --dir /etc/quorate/node-1\n  quorate cert request --dir /etc/quorate/coordinator-1 --new-key"
    )]
    Request(CertRequestArgs),
    /// Sign request files with the CA key
    #[command(
        after_help = "Examples:\n  quorate cert sign *.request --dir authority\n  quorate cert sign renewals.json --dir authority\n  quorate cert sign north.request --service node-1 --dir authority\n  quorate cert sign alice.request --approver alice --code 5f0c-81d2-e4a7-0b1c-2d3e-4f50-6172-8394\n  quorate cert sign coordinator.request --service coordinator --pin"
    )]
    Sign(CertSignArgs),
    /// Install a renewed certificate and the newest revocation list on this host
    #[command(
        after_help = "Examples:\n  quorate cert accept node-1.certificate --dir /etc/quorate/node-1"
    )]
    Accept {
        /// The certificate file from the CA
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// The directory in which `cert request` ran
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Remove a coordinator's old key from the cluster file, once it uses its new one
    #[command(
        after_help = "Examples:\n  quorate cert unpin --dir authority 0b1c2d3e4f5061728394a5b6c7d8e9fa0b1c2d3e4f5061728394a5b6c7d8e9fa"
    )]
    Unpin {
        /// The pin of the old key, as `cert accept` printed it
        #[arg(value_name = "PIN", value_parser = parse_grouped::<32>)]
        pin: [u8; 32],
        #[command(flatten)]
        place: Place,
    },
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
pub(crate) struct Place {
    /// The cluster's directory, as created by `cluster init` [default: the directory of the cluster
    /// file]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

/// `quorate cert status`.
#[derive(Debug, Args)]
pub(crate) struct CertStatusArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub(crate) place: Place,
    /// Exit with `check-failed` if anything expires within this many days
    #[arg(long, default_value_t = 14)]
    pub(crate) warn_days: u16,
}

/// A step in replacing a coordinator's TLS key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum NewKey {
    /// Generate the key and pin it alongside the old one in the cluster file
    Prepare,
    /// Switch to the new key, once every host has the new cluster file
    Activate,
    /// Remove the old pin from the cluster file
    Finish,
}

/// `quorate cert rotate`.
#[derive(Debug, Args)]
pub(crate) struct CertRotateArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub(crate) place: Place,
    /// The holders: node-1, node-2, …, coordinator, coordinator-2, …, client, operator, a name
    /// given to `cert issue`, or all
    #[arg(value_name = "WHO", required = true)]
    pub(crate) who: Vec<String>,
    /// Validity of the new certificates, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
    /// Revoke the replaced certificates; otherwise they stay valid until they expire
    #[arg(long)]
    pub(crate) revoke_old: bool,
    /// Replace a coordinator's pinned key, in three steps
    #[arg(long, value_name = "STEP", value_enum)]
    pub(crate) new_key: Option<NewKey>,
    /// Show what would be issued, but write nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// `quorate cert revoke`.
#[derive(Debug, Args)]
pub(crate) struct CertRevokeArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub(crate) place: Place,
    /// The holders whose current certificate to revoke; for a name given to `cert issue`, all of
    /// its certificates
    #[arg(value_name = "WHO", required_unless_present = "serials")]
    pub(crate) who: Vec<String>,
    /// A serial number in hexadecimal; repeatable
    #[arg(long = "serial", value_name = "HEX")]
    pub(crate) serials: Vec<String>,
    /// Validity of the new revocation list, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
}

/// `quorate cert crl`.
#[derive(Debug, Args)]
pub(crate) struct CertCrlArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub(crate) place: Place,
    /// Validity of the new revocation list, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
}
