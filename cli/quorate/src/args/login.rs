//! Arguments of `quorate login`.

use std::path::PathBuf;

use clap::Args;
use quorate_policy::id::{CredentialId, PrincipalId};

/// `quorate login`.
#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// Your id in the policy [default: the holder of the key]
    #[arg(value_name = "PERSON", requires = "signing_key")]
    pub(crate) name: Option<PrincipalId>,
    /// The same as the argument PERSON
    #[arg(long, value_name = "PERSON", requires = "signing_key", conflicts_with = "name")]
    pub(crate) person: Option<PrincipalId>,
    /// The name of your credential [default: the one with this key]
    #[arg(long, value_name = "CREDENTIAL", requires = "signing_key")]
    pub(crate) credential: Option<CredentialId>,
    /// Your key: a seed file, an SSH key or a device key reference; only its path is saved
    #[arg(long, value_name = "FILE")]
    pub(crate) signing_key: Option<PathBuf>,
    /// The initiator's id in the policy [default: the holder of the initiator key]
    #[arg(long, value_name = "ID", requires = "initiator_key")]
    pub(crate) initiator: Option<PrincipalId>,
    /// The key that signs payment requests: a seed file or a device key reference
    #[arg(long, value_name = "FILE")]
    pub(crate) initiator_key: Option<PathBuf>,
}
