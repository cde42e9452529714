//! Key files that may stand for a key in a device.

use std::path::Path;

use quorate_keystore::{Initiator, KeyFile};
use quorate_policy::{
    initiator::{InitiatorKey, SignError},
    statement::{SignedStatement, Statement},
};
use quorate_proto::channel::{
    identity::Role,
    pki::{Authority, Issued, Validity},
};

use crate::{
    fail::{Exit, Fail},
    people,
};

/// Before a PIN or a key is in this process beside a vendor's module, which may crash. Few users may lock memory, so that is not asked for.
pub(crate) fn forbid_core_files() -> Result<(), Fail> {
    quorate_node_cli::store::forbid_core_files().map_err(Fail::from_shared)
}

/// What a file stands for. Why a file cannot be read at all is left to whoever takes it for a seed.
pub(crate) fn read(path: &Path) -> Result<Option<KeyFile>, Fail> {
    if path.is_file() && std::fs::File::open(path).is_ok() {
        return Ok(KeyFile::read(path)?);
    }
    Ok(None)
}

/// The key of a seed file, or of the device that the file names.
pub(crate) fn initiator(path: &Path) -> Result<Box<dyn InitiatorKey>, Fail> {
    crate::interrupt::check()?;
    Ok(match read(path)? {
        Some(file) => {
            forbid_core_files()?;
            Box::new(Initiator::open(&file)?)
        }
        None => Box::new(people::read_key(path)?),
    })
}

/// Signs a statement with the same. Blocking.
pub(crate) fn sign(
    path: &Path,
    statement: impl FnOnce() -> Result<Statement, Fail>,
) -> Result<SignedStatement, Fail> {
    let (key, statement) = (initiator(path)?, statement()?);
    // On a thread of its own, because this one may belong to a runtime.
    let sign = || {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let signing = SignedStatement::sign_with(&statement, &*key);
        let signed = runtime.map_err(Fail::failed)?.block_on(signing);
        signed.map_err(|error| match error {
            SignError::Invalid(error) => Fail::invalid(error),
            other => Fail::new(Exit::Unavailable, other),
        })
    };
    let signed = std::thread::scope(|scope| scope.spawn(sign).join());
    signed.map_err(|_| Fail::failed("the signing ended without an answer"))?
}

/// A coordinator's certificate for the key that the text of a key file stands for; none if it is a key itself. Asks no device: that is on
/// the coordinator's host, and the authority is not.
pub(crate) fn certify(
    authority: &Authority,
    names: &[&str],
    validity: Validity,
    text: &str,
) -> Result<Option<Issued>, Fail> {
    let Some(file) = KeyFile::parse(text.as_bytes())? else {
        return Ok(None);
    };
    let spki = file.public().spki();
    let issued = authority.issue_for(Role::Coordinator, names, validity, (&spki, text));
    issued.map(Some).map_err(Fail::failed)
}
