//! Arguments of `quorate setup device`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_keystore::Curve;

/// `quorate setup device`.
#[derive(Debug, Subcommand)]
pub(crate) enum DeviceCommand {
    /// Generate a key in the device, or use the token's key with that label, and write a key
    /// reference file
    #[command(
        after_help = "Examples:\n  quorate setup device keygen --device hsm.toml --out initiator.key\n  quorate setup device keygen --device hsm.toml --curve p256 --out coordinator/tls.next.key"
    )]
    Keygen(DeviceKeygenArgs),
    /// Import a key file into the device and write a key reference file
    #[command(
        after_help = "Examples:\n  quorate setup device import coordinator/tls.key --device hsm.toml --out coordinator/tls.hsm"
    )]
    Import(DeviceImportArgs),
    /// Make a test signature with the key that a reference file names
    #[command(
        after_help = "Examples:\n  quorate setup device test coordinator/tls.key\n  quorate setup device test initiator.key --retry-pin"
    )]
    Test(DeviceTestArgs),
}

#[derive(Debug, Args)]
pub(crate) struct Pin {
    /// Retry the PIN even if it was rejected or one more wrong PIN locks the token
    #[arg(long)]
    pub(crate) retry_pin: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Destination {
    /// A file with a `[device]` table, which has the same settings as a seal
    #[arg(long, value_name = "FILE")]
    pub(crate) device: PathBuf,
    /// Output file for the key reference; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    #[command(flatten)]
    pub(crate) pin: Pin,
}

#[derive(Debug, Args)]
pub(crate) struct DeviceKeygenArgs {
    #[command(flatten)]
    pub(crate) to: Destination,
    /// ed25519, or p256 for a TLS key in a token without Ed25519
    #[arg(long, default_value = "ed25519", value_parser = curve)]
    pub(crate) curve: Curve,
}

fn curve(word: &str) -> Result<Curve, &'static str> {
    Curve::parse(word).ok_or("expected ed25519 or p256")
}

#[derive(Debug, Args)]
pub(crate) struct DeviceImportArgs {
    /// A tls.key written by quorate, or a seed file
    #[arg(value_name = "KEY")]
    pub(crate) key: PathBuf,
    #[command(flatten)]
    pub(crate) to: Destination,
}

#[derive(Debug, Args)]
pub(crate) struct DeviceTestArgs {
    /// A key reference file from `quorate setup device keygen` or `import`
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) pin: Pin,
}
