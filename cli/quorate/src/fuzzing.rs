//! Private decoders, for the fuzz targets. They may change in any release.

mod files;
mod sshsig;

use clap::{Args, Command};

pub use self::{files::*, sshsig::*};
pub use crate::verbs::fuzzing::*;

/// Parses the words that follow a subcommand's name.
pub(crate) fn parse_args<A: Args>(words: &[&str]) -> Result<A, clap::Error> {
    let command = A::augment_args(Command::new("quorate").no_binary_name(true));
    A::from_arg_matches(&command.try_get_matches_from(words)?)
}
