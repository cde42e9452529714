//! Arguments of the verbs that give people and machines a certificate, a key and a place in the policy.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use quorate_policy::id::{CredentialId, PrincipalId};

use super::Place;

/// `quorate person`.
#[derive(Debug, Subcommand)]
pub(crate) enum PersonCommand {
    /// Make a key on this machine, and print the lines that put it into the policy
    #[command(
        after_help = "Examples:\n  quorate person keygen alice\n  quorate person keygen alice --credential laptop --out laptop.key\n  quorate person keygen payroll --machine"
    )]
    Keygen(PersonKeygenArgs),
    /// Print the check code of your key, by which those who sign it into the policy know that it is yours
    #[command(
        after_help = "Examples:\n  quorate person code alice.key\n  quorate person code id_ed25519.pub"
    )]
    Code(PersonCodeArgs),
}

/// `quorate person code`.
#[derive(Debug, Args)]
pub(crate) struct PersonCodeArgs {
    /// A file that `person keygen` wrote, or the .pub file of an SSH key
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
}

/// `quorate person keygen`.
#[derive(Debug, Args)]
pub(crate) struct PersonKeygenArgs {
    /// The id that the policy has, or will have, for its holder
    #[arg(value_name = "NAME")]
    pub(crate) name: PrincipalId,
    /// What the key is called among the person's credentials
    #[arg(long, value_name = "ID", default_value = quorate_policy::statement::MACHINE_CREDENTIAL)]
    pub(crate) credential: CredentialId,
    /// The holder is a backend or another service
    #[arg(long, conflicts_with = "credential")]
    pub(crate) machine: bool,
    /// Where to write the secret; must be new [default: NAME.key]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate cert issue`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("holder").required(true))]
pub(crate) struct CertIssueArgs {
    /// Where the files are.
    #[command(flatten)]
    pub(crate) place: Place,
    /// For the backend of this name
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) client: Option<String>,
    /// For the person of this name
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) approver: Option<String>,
    /// How many days the certificate is valid
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
}

/// `quorate policy edit`.
#[derive(Debug, Args)]
pub(crate) struct PolicyEditArgs {
    /// The draft; one that is there already is opened as it is [default: policy-VERSION.toml]
    #[arg(value_name = "FILE")]
    pub(crate) draft: Option<PathBuf>,
    /// Begin with this document, without asking the coordinator for the active one
    #[arg(long, value_name = "FILE")]
    pub(crate) previous: Option<PathBuf>,
    /// Only write the draft if it is not there, and say what it changes
    #[arg(long)]
    pub(crate) no_editor: bool,
}

/// Further flags of `quorate policy sign`.
#[derive(Debug, Args)]
pub(crate) struct PolicySignFlags {
    /// The version before, to compare with [default: as the coordinator has it]
    #[arg(long, value_name = "FILE")]
    pub(crate) previous: Option<PathBuf>,
    /// Show what it changes, but do not ask; without a terminal nobody is asked
    #[arg(long)]
    pub(crate) yes: bool,
}
