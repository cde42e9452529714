//! Key files that may be seeds, SSH keys or references to a key in a device.

use std::path::{Path, PathBuf};

use quorate_founding::ssh_key;
use quorate_keystore::{Initiator, KeyFile};
use quorate_node_cli::interrupt;
use quorate_policy::{
    credential::CredentialKey,
    initiator::{InitiatorKey, SignError},
    statement::{SignedStatement, Statement},
};

use crate::{
    context::Context,
    fail::{Exit, Fail},
    people,
};

/// Disables core dumps. Call it before a PIN or key shares this process with a vendor module, which
/// may crash. Memory locking is not required, because few users are allowed it.
pub(crate) fn forbid_core_files() -> Result<(), Fail> {
    Ok(quorate_node_cli::store::forbid_core_files()?)
}

/// Reads a key reference file. Returns `None` for any other file, including an unreadable one,
/// which the caller reports when it reads it as a seed.
pub(crate) fn read(path: &Path) -> Result<Option<KeyFile>, Fail> {
    Ok(quorate_founding::disk::read_device_key(path)?)
}

/// Opens the key in a seed file, or in the device that the file references.
pub(crate) fn initiator(path: &Path) -> Result<Box<dyn InitiatorKey>, Fail> {
    interrupt::check()?;
    Ok(match read(path)? {
        Some(file) => {
            forbid_core_files()?;
            Box::new(Initiator::open(&file)?)
        }
        None => Box::new(people::read_key(path)?),
    })
}

/// Returns the public key of any file that [`StatementKey::open`] accepts.
pub(crate) fn public_key(path: &Path) -> Result<CredentialKey, Fail> {
    if ssh_key::is_ssh_key(path) {
        return Ok(ssh_key::public_key(path)?);
    }
    Ok(CredentialKey::Ed25519(initiator(path)?.public_key()))
}

/// A key that signs statements.
pub(crate) enum StatementKey {
    Ssh(PathBuf),
    Ed25519(Box<dyn InitiatorKey>),
}

impl StatementKey {
    /// Opens an SSH key, or any key that [`initiator`] opens.
    pub(crate) fn open(context: &Context, path: &Path) -> Result<Self, Fail> {
        context.announce_signer();
        if ssh_key::is_ssh_key(path) {
            return Ok(Self::Ssh(path.to_owned()));
        }
        initiator(path).map(Self::Ed25519)
    }

    /// Signs a statement. Blocks.
    pub(crate) fn sign(
        &self,
        context: &Context,
        statement: &Statement,
    ) -> Result<SignedStatement, Fail> {
        interrupt::check()?;
        if let Some(signer) = &context.profile_signer {
            signer.check_cluster(&statement.common().cluster)?;
        }
        match self {
            Self::Ssh(path) => Ok(ssh_key::sign(path, statement)?),
            Self::Ed25519(key) => sign_blocking(&**key, statement),
        }
    }
}

fn sign_blocking(key: &dyn InitiatorKey, statement: &Statement) -> Result<SignedStatement, Fail> {
    // On a separate thread, because this one may belong to a runtime.
    let sign = || {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let signing = SignedStatement::sign_with(statement, key);
        let signed = runtime.map_err(Fail::failed)?.block_on(signing);
        signed.map_err(|error| match error {
            SignError::Invalid(error) => Fail::invalid(error),
            other => Fail::new(Exit::Unavailable, other),
        })
    };
    let signed = std::thread::scope(|scope| scope.spawn(sign).join());
    signed.map_err(|_| Fail::failed("the signing thread panicked"))?
}
