//! Without the feature `ssh` a policy that enrols such a key is refused: its holder's rejections could not be verified, and would not count.

use super::CredentialError;

pub(super) fn parse(_: &str) -> Result<String, CredentialError> {
    Err(CredentialError::NotSsh)
}

pub(super) fn material(line: &str) -> String {
    line.to_owned()
}
