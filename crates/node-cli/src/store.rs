//! Support for subcommands that open a node's store or a key device: hardening and error mapping.

use quorate_keystore::{Cause, DeviceError};
use quorate_signer_node::{
    OpenError,
    harden::{Missing, harden},
    seal::SealError,
    store::StoreError,
};

use crate::fail::{Exit, Fail};

/// Before a PIN or a key is in this process beside a vendor's module, which may crash. Few users may lock memory, so that is not asked for.
pub fn forbid_core_files() -> Result<(), Fail> {
    // The limit alone would not do: the kernel overlooks it where it pipes cores to a program.
    if harden().contains(&Missing::NotDumpable) {
        return Err(Fail::failed(Missing::NotDumpable).hint(
            "a crash would write secrets to a core file; allow this process the system call prctl",
        ));
    }
    Ok(())
}

/// The exit code for a device that fails.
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

/// Why the store could not be read.
pub(crate) fn open_failure(error: OpenError) -> Fail {
    match &error {
        OpenError::Store(StoreError::Seal(SealError::WrongSecret(_))) => {
            Fail::new(Exit::NotAuthorised, error)
                .hint("the [unlock] of node.toml must name what the store was made with")
        }
        OpenError::Store(StoreError::Seal(seal @ (SealError::Closed(_) | SealError::Seal(..)))) => {
            Fail::new(device_exit(seal.cause()), seal)
        }
        _ => Fail::invalid(error).hint("`quorate check-config FILE` checks the configuration"),
    }
}
