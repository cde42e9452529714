//! An approver who signs with `ssh-keygen`, as the owner of a hardware key would.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use quorate_io::bounded::{KEY_FILE, read_text};
use quorate_node_cli::disk::write_new;
use quorate_policy::{
    credential::CredentialKey,
    statement::{Signature, SignedStatement, Statement},
};

use crate::{DemoError, Result};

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

        let public = read_text(&path.with_extension("pub"), KEY_FILE).map_err(DemoError::failed)?;
        let public = CredentialKey::parse("ssh", public.trim()).map_err(DemoError::invalid)?;
        Ok(Some(Self { path: path.to_owned(), public }))
    }

    /// Writes the statement's body to a file and has `ssh-keygen` sign it.
    pub(super) fn sign(&self, statement: &Statement, file: &Path) -> Result<SignedStatement> {
        let body = statement.render();
        write_new(file, &body)?;

        let output = Command::new("ssh-keygen")
            .args(["-q", "-Y", "sign", "-n", "quorate", "-f"])
            .arg(&self.path)
            .stdin(File::open(file).map_err(DemoError::failed)?)
            .stderr(Stdio::inherit())
            .output()
            .map_err(|error| DemoError::failed(format_args!("cannot run ssh-keygen: {error}")))?;
        if !output.status.success() {
            return Err(DemoError::invalid(format_args!("ssh-keygen failed ({})", output.status)));
        }
        let signature = Signature::Ssh(String::from_utf8_lossy(&output.stdout).into_owned());
        SignedStatement::new(body, signature).map_err(DemoError::invalid)
    }
}
