//! An approver who signs with `ssh-keygen`, as the owner of a hardware key would.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use quorate_founding::ssh_key;
use quorate_node_cli::disk::write_new;
use quorate_policy::{
    credential::CredentialKey,
    statement::{SignedStatement, Statement},
};

use crate::Result;

/// A key pair made by `ssh-keygen`.
#[derive(Clone, Debug)]
pub(super) struct SshKey {
    path: PathBuf,
    /// The public key.
    pub(super) public: CredentialKey,
}

impl SshKey {
    /// Generates a key pair. Returns `None` if `ssh-keygen` is unavailable or fails.
    pub(super) fn generate(path: &Path) -> Result<Option<Self>> {
        let made = Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-C", "demo", "-f"])
            .arg(path)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        if !made.is_ok_and(|status| status.success()) {
            return Ok(None);
        }

        let public = ssh_key::public_key(&path.with_extension("pub"))?;
        Ok(Some(Self { path: path.to_owned(), public }))
    }

    /// Writes the statement's body to a file and has `ssh-keygen` sign it.
    pub(super) fn sign(&self, statement: &Statement, file: &Path) -> Result<SignedStatement> {
        write_new(file, &statement.render())?;
        Ok(ssh_key::sign(&self.path, statement)?)
    }
}
