//! Stand-in for builds without the `ssh` feature. A policy that enrols an SSH key is rejected,
//! because its holder's rejections could not be verified and would be ignored.

use super::CredentialError;

pub(super) fn parse(_: &str) -> Result<String, CredentialError> {
    Err(CredentialError::NotSsh)
}

pub(super) fn material(line: &str) -> String {
    line.to_owned()
}
