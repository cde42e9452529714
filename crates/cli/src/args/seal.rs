//! Arguments of `quorate node seal` and `quorate device`.

use std::path::PathBuf;

use clap::{ArgMatches, Args, FromArgMatches as _, Subcommand};
use quorate_keystore::Curve;

/// Further verbs of `quorate node`.
#[derive(Debug, Subcommand)]
pub(super) enum NodeVerbs {
    /// What opens this node's store: tokens, a TPM, transit engines, files, printed parts
    #[command(
        subcommand,
        after_help = "Examples:\n  quorate node seal add hsm --config node.toml\n  quorate node seal test --config node.toml\n  quorate node seal remove unlock --config node.toml"
    )]
    Seal(SealVerb),
}

/// `quorate node seal`.
#[derive(Debug, Subcommand)]
pub(crate) enum SealVerb {
    /// Wrap the store's key under a table [seal.NAME] of the configuration, or under printed parts; stop the node first
    #[command(
        after_help = "Examples:\n  quorate node seal add hsm --config node.toml\n  quorate node seal add paper --config node.toml --parts 5 --needed 3 --out parts\n  quorate node seal add new-hsm --config node.toml --part part-1.txt --part part-4.txt --part part-5.txt"
    )]
    Add(SealAddArgs),
    /// Erase a seal from the store, once another one has opened it; stop the node first
    #[command(after_help = "Examples:\n  quorate node seal remove unlock --config node.toml")]
    Remove(SealRemoveArgs),
    /// The seals of the store and of the configuration; asks no device
    #[command(after_help = "Examples:\n  quorate node seal list --config node.toml")]
    List(NodeConfig),
    /// Open the store with every seal, also while the node runs; leaves with `check-failed` if one fails
    #[command(
        after_help = "Examples:\n  quorate node seal test --config node.toml\n  quorate node seal test hsm --config node.toml --retry-pin\n  quorate node seal test --config node.toml --part part-1.txt --part part-2.txt"
    )]
    Test(SealTestArgs),
}

impl SealVerb {
    /// Of the whole command line.
    pub(super) fn of(all: &ArgMatches) -> Result<Self, clap::Error> {
        let node = all.subcommand_matches("node").unwrap_or(all);
        NodeVerbs::from_arg_matches(node).map(|NodeVerbs::Seal(verb)| verb)
    }
}

#[derive(Debug, Args)]
pub(crate) struct NodeConfig {
    /// The node's configuration
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct SealAddArgs {
    /// The NAME of its table, `unlock` for [unlock], or a new name for printed parts
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Make so many parts to print
    #[arg(long, value_name = "N", requires_all = ["needed", "out"])]
    pub(crate) parts: Option<u16>,
    /// How many of them open the store
    #[arg(long, value_name = "K", requires = "parts")]
    pub(crate) needed: Option<u16>,
    /// The folder for them; must be empty
    #[arg(long, value_name = "DIR", requires = "parts")]
    pub(crate) out: Option<PathBuf>,
    /// Open the store with printed parts instead of another seal; repeat
    #[arg(long, value_name = "FILE")]
    pub(crate) part: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct SealRemoveArgs {
    /// Its name, as `quorate node seal list` shows it
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Do not ask
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct SealTestArgs {
    /// Only this seal of the configuration
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) node: NodeConfig,
    /// Test printed parts instead; repeat
    #[arg(long, value_name = "FILE", conflicts_with = "name")]
    pub(crate) part: Vec<PathBuf>,
    /// Try that seal's PIN once more, though it was refused or the token locks at the next wrong one
    #[arg(long, requires = "name")]
    pub(crate) retry_pin: bool,
}

/// A further verb of `quorate`.
#[derive(Debug, Subcommand)]
pub(super) enum DeviceVerbs {
    /// Keep a coordinator's TLS key or an initiator's key in a token, or under another device
    #[command(
        subcommand,
        display_order = 8,
        after_help = "Examples:\n  quorate device keygen --device hsm.toml --out initiator.key"
    )]
    Device(DeviceVerb),
}

/// `quorate device`.
#[derive(Debug, Subcommand)]
pub(crate) enum DeviceVerb {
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

impl DeviceVerb {
    /// Of the whole command line.
    pub(super) fn of(all: &ArgMatches) -> Result<Self, clap::Error> {
        DeviceVerbs::from_arg_matches(all).map(|DeviceVerbs::Device(verb)| verb)
    }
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
