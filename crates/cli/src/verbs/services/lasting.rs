//! Which failures of a service another start would only repeat.
//!
//! What is not named here may pass: a database or a device that is away, an address that is not there yet, a full disk.

use std::io::ErrorKind;

use quorate_keystore::Cause;
use quorate_proto::clock::ClockFault;
use quorate_service::record;
use quorate_signer_node::{OpenError, seal::SealError};

pub(super) fn of_node(error: &quorate_signer_node::RunError) -> bool {
    use quorate_signer_node::{RunError, store::StoreError};
    match error {
        RunError::Open(OpenError::Clock(fault)) => of_clock(fault),
        RunError::Open(OpenError::Cluster { .. }) | RunError::Link(_) => true,
        RunError::Open(OpenError::Record(error)) => of_log(error),
        RunError::Open(OpenError::Store(StoreError::Seal(error))) => of_seal(error),
        RunError::Open(OpenError::Store(error)) => matches!(
            error,
            StoreError::Damaged { .. } | StoreError::Missing { .. } | StoreError::Newer { .. }
        ),
        _ => false,
    }
}

pub(super) fn of_coordinator(error: &quorate_coordinator::RunError) -> bool {
    use quorate_coordinator::{RunError, store::StoreError};
    match error {
        RunError::Clock(fault) => of_clock(fault),
        RunError::Record(error) => of_log(error),
        RunError::Listen { source, .. } => source.kind() == ErrorKind::PermissionDenied,
        RunError::Cluster { .. }
        | RunError::Mismatch(_)
        | RunError::Tls(_)
        | RunError::Store(StoreError::Damaged(_) | StoreError::Newer { .. }) => true,
        _ => false,
    }
}

fn of_seal(error: &SealError) -> bool {
    match error {
        // A locked server is unsealed, and an agent renews a token, without a word to the node.
        SealError::Device(error) => matches!(
            error.cause,
            Cause::NoKey | Cause::NotAdded | Cause::WrongKey | Cause::WrongPin
        ),
        SealError::Seal(_, error) => of_seal(error),
        SealError::Closed(all) => all.iter().all(of_seal),
        SealError::Damaged(_)
        | SealError::File(_)
        | SealError::Malformed(_)
        | SealError::Swapped { .. }
        | SealError::WrongSecret(_) => true,
        _ => false,
    }
}

const fn of_log(error: &record::OpenError) -> bool {
    use quorate_audit::Error::{Damaged, OtherKey};
    matches!(error, record::OpenError::Log { error: Damaged { .. } | OtherKey(_), .. })
}

fn of_clock(fault: &ClockFault) -> bool {
    match fault {
        ClockFault::Moved => true,
        // A device may appear after the service was started.
        ClockFault::Vmclock(kind) | ClockFault::KernelLog(kind) => *kind != ErrorKind::NotFound,
        _ => false,
    }
}
