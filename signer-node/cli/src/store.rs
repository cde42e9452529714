//! Support for subcommands that open a node's store or a key device: hardening and error mapping.

use quorate_keystore::{Cause, DeviceError};
use quorate_signer_node::{
    OpenError,
    harden::{Missing, harden},
    seal::SealError,
    store::StoreError,
};

use crate::fail::{Exit, Fail};

/// Disables core dumps. Call it before a PIN or key shares this process with a vendor module, which
/// may crash. Memory locking is not required, because few users are allowed it.
pub fn forbid_core_files() -> Result<(), Fail> {
    // RLIMIT_CORE is not enough on Linux, which ignores it when it pipes core dumps to a program.
    let needed = if cfg!(target_os = "linux") { Missing::NotDumpable } else { Missing::CoreLimit };
    if harden().contains(&needed) {
        return Err(Fail::failed(needed)
            .hint("a crash would write secrets to a core file; allow this process to call prctl"));
    }
    Ok(())
}

/// The exit code for a device error.
pub(crate) const fn device_exit(cause: Cause) -> Exit {
    match cause {
        _ if cause.may_pass() => Exit::Unavailable,
        Cause::Denied | Cause::Locked | Cause::WrongKey | Cause::WrongPin => Exit::NotAuthorised,
        Cause::File | Cause::NoKey | Cause::NotAdded => Exit::Invalid,
        _ => Exit::Failed,
    }
}

impl From<DeviceError> for Fail {
    fn from(error: DeviceError) -> Self {
        Self::new(device_exit(error.cause), error)
    }
}

/// Converts an error from opening the store.
pub(crate) fn open_failure(error: OpenError) -> Fail {
    match &error {
        OpenError::Store(StoreError::Seal(SealError::WrongSecret(_))) => {
            Fail::new(Exit::NotAuthorised, error)
                .hint("[unlock] in node.toml must name the secret that the store was created with")
        }
        OpenError::Store(StoreError::Seal(seal @ (SealError::Closed(_) | SealError::Seal(..)))) => {
            Fail::new(device_exit(seal.cause()), seal)
        }
        _ => Fail::invalid(error).hint("`quorate check-config FILE` checks the configuration"),
    }
}
