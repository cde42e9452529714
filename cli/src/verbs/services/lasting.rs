//! Which failures of a service another start would only repeat.
//!
//! What is not named here may pass: a database or a device that is away, an address that is not there yet, a full disk.

use std::io::ErrorKind;

use proto::clock::ClockFault;
use signer_node::{OpenError, seal::SealError};

pub(super) fn of_node(error: &signer_node::RunError) -> bool {
    use signer_node::{RunError, store::StoreError};
    match error {
        RunError::Open(OpenError::Clock(fault)) => of_clock(fault),
        RunError::Open(OpenError::Cluster { .. }) | RunError::Link(_) => true,
        RunError::Open(OpenError::Store(error)) => matches!(
            error,
            StoreError::Damaged { .. }
                | StoreError::Missing { .. }
                | StoreError::Newer { .. }
                | StoreError::Seal(
                    SealError::Damaged(_)
                        | SealError::File(_)
                        | SealError::Malformed(_)
                        | SealError::Swapped { .. }
                        | SealError::WrongSecret(_)
                )
        ),
        _ => false,
    }
}

pub(super) fn of_coordinator(error: &coordinator::RunError) -> bool {
    use coordinator::{RunError, store::StoreError};
    match error {
        RunError::Clock(fault) => of_clock(fault),
        RunError::Listen { source, .. } => source.kind() == ErrorKind::PermissionDenied,
        RunError::Cluster { .. }
        | RunError::Mismatch(_)
        | RunError::Tls(_)
        | RunError::Store(StoreError::Damaged(_) | StoreError::Newer { .. }) => true,
        _ => false,
    }
}

fn of_clock(fault: &ClockFault) -> bool {
    match fault {
        ClockFault::Moved => true,
        // A device may appear after the service was started.
        ClockFault::Vmclock(kind) | ClockFault::KernelLog(kind) => *kind != ErrorKind::NotFound,
        _ => false,
    }
}
