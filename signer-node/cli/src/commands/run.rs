//! `quorate-node run`: the signer node service.

use quorate_keystore::Cause;
use quorate_service::systemd::Supervision;
use quorate_signer_node::{
    OpenError, RunError, run_with_backups, seal::SealError, store::StoreError,
};

use crate::{Outcome, args::RunArgs, backup::automatic, config::ConfigFile, service};

pub(super) async fn run(args: &RunArgs) -> Outcome {
    let config = ConfigFile::trusted(&args.config)?.node()?;
    service::start_logging(&config.log)?;
    let stop = service::shutdown_signal(args.stop_on_eof, service::SHUTDOWN_TIMEOUT)?;
    let supervision = Supervision::begin();
    let ended = run_with_backups(config, stop, automatic::start).await;
    ended.map_err(|error| {
        service::stopped_by(&error, supervision.is_some() && is_permanent(&error))
    })?;
    Ok(service::stopped())
}

/// Returns whether a restart would fail in the same way. Errors not listed here may be transient:
/// an unreachable device, a full disk.
fn is_permanent(error: &RunError) -> bool {
    match error {
        RunError::Open(OpenError::Clock(fault)) => service::is_permanent_clock_fault(fault),
        RunError::Open(OpenError::Cluster { .. }) | RunError::Link(_) => true,
        RunError::Open(OpenError::Record(error)) => service::is_permanent_log_error(error),
        RunError::Open(OpenError::Store(StoreError::Seal(error))) => is_permanent_seal_error(error),
        RunError::Open(OpenError::Store(error)) => matches!(
            error,
            StoreError::Damaged { .. }
                | StoreError::Missing { .. }
                | StoreError::Newer { .. }
                | StoreError::UnsupportedPolicy { .. }
        ),
        _ => false,
    }
}

fn is_permanent_seal_error(error: &SealError) -> bool {
    match error {
        // Other causes can clear without a change on the node: an operator unseals the server, or
        // an agent renews the token.
        SealError::Device(error) => matches!(
            error.cause,
            Cause::NoKey | Cause::NotAdded | Cause::WrongKey | Cause::WrongPin
        ),
        SealError::Seal(_, error) => is_permanent_seal_error(error),
        SealError::Closed(all) => all.iter().all(is_permanent_seal_error),
        SealError::Damaged(_)
        | SealError::File(_)
        | SealError::Malformed(_)
        | SealError::Swapped { .. }
        | SealError::WrongSecret(_) => true,
        _ => false,
    }
}
