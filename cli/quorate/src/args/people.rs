//! Arguments for enrolling approvers and machines: keys, certificates and policy edits.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use quorate_policy::id::{CredentialId, PrincipalId};

use super::Place;

/// `quorate approver code`.
#[derive(Debug, Args)]
pub(crate) struct PersonCodeArgs {
    /// A file from `approver keygen`, or the .pub file of an SSH key
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
}

/// `quorate approver keygen`.
#[derive(Debug, Args)]
pub(crate) struct PersonKeygenArgs {
    /// The holder's id in the policy
    #[arg(value_name = "NAME")]
    pub(crate) name: PrincipalId,
    /// The name of the key among the approver's credentials
    #[arg(long, value_name = "CREDENTIAL", default_value = quorate_policy::statement::MACHINE_CREDENTIAL)]
    pub(crate) credential: CredentialId,
    /// The holder is a backend or another service
    #[arg(long, conflicts_with = "credential")]
    pub(crate) machine: bool,
    /// Output file for the secret; must not exist [default: NAME.key]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// `quorate cert issue`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("holder").required(true))]
pub(crate) struct CertIssueArgs {
    /// The location of the cluster's directory.
    #[command(flatten)]
    pub(crate) place: Place,
    /// Issue it to the backend with this name
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) client: Option<String>,
    /// Issue it to the approver with this name
    #[arg(long, value_name = "NAME", group = "holder")]
    pub(crate) approver: Option<String>,
    /// Validity of the certificate, in days
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,
}

/// `quorate policy edit`.
#[derive(Debug, Args)]
pub(crate) struct PolicyEditArgs {
    /// The draft file; an existing one is opened unchanged [default: policy-VERSION.toml]
    #[arg(value_name = "FILE")]
    pub(crate) draft: Option<PathBuf>,
    /// Start from this document instead of fetching the active policy from the coordinator
    #[arg(long, value_name = "FILE")]
    pub(crate) previous: Option<PathBuf>,
    /// Do not open an editor: create the draft if it is missing, and show what it changes
    #[arg(long)]
    pub(crate) no_editor: bool,
}
