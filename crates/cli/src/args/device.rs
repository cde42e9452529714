//! Arguments of `quorate device`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_keystore::Curve;

/// `quorate device`.
#[derive(Debug, Subcommand)]
pub(crate) enum DeviceCommand {
    /// Make a key in the device, or take the token's key of that label, and write the file that stands for it
    #[command(
        after_help = "Examples:\n  quorate device keygen --device hsm.toml --out initiator.key\n  quorate device keygen --device hsm.toml --curve p256 --out coordinator/tls.next.key"
    )]
    Keygen(DeviceKeygenArgs),
    /// Put the key of a file into the device, and write the file that stands for it
    #[command(
        after_help = "Examples:\n  quorate device import coordinator/tls.key --device hsm.toml --out coordinator/tls.hsm"
    )]
    Import(DeviceImportArgs),
    /// Have the key that a file stands for sign once
    #[command(
        after_help = "Examples:\n  quorate device test coordinator/tls.key\n  quorate device test initiator.key --retry-pin"
    )]
    Test(DeviceTestArgs),
}

#[derive(Debug, Args)]
pub(crate) struct Pin {
    /// Try the PIN once more, though it was refused or the token locks at the next wrong one
    #[arg(long)]
    pub(crate) retry_pin: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Destination {
    /// A file with a table [device], which has the keys of a seal
    #[arg(long, value_name = "FILE")]
    pub(crate) device: PathBuf,
    /// Where to write the file that stands for the key; must be new
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    #[command(flatten)]
    pub(crate) pin: Pin,
}

#[derive(Debug, Args)]
pub(crate) struct DeviceKeygenArgs {
    #[command(flatten)]
    pub(crate) to: Destination,
    /// ed25519, or p256 for a TLS key in a token that has no Ed25519
    #[arg(long, default_value = "ed25519", value_parser = curve)]
    pub(crate) curve: Curve,
}

fn curve(word: &str) -> Result<Curve, &'static str> {
    Curve::parse(word).ok_or("it is ed25519 or p256")
}

#[derive(Debug, Args)]
pub(crate) struct DeviceImportArgs {
    /// A tls.key that this program has written, or a seed file
    #[arg(value_name = "KEY")]
    pub(crate) key: PathBuf,
    #[command(flatten)]
    pub(crate) to: Destination,
}

#[derive(Debug, Args)]
pub(crate) struct DeviceTestArgs {
    /// A file that `quorate device keygen` or `import` has written
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) pin: Pin,
}
