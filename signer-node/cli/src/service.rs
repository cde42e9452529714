//! Process support for both services: logging, shutdown and exit codes.

use std::{io, time::Duration};

use quorate_clock::ClockFault;
use quorate_service::{record, systemd};
use serde_json::json;
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use crate::{fail::Fail, output::Reply, signals::StopSignals};

/// The time that a service may take to close its store and its connections.
pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Converts the error that stopped a service. The systemd units restart it after every exit code
/// except `usage` and `invalid`, so `stays_stopped` selects `invalid`.
pub fn stopped_by(error: &dyn std::error::Error, stays_stopped: bool) -> Fail {
    let fail = if stays_stopped { Fail::invalid(chain(error)) } else { Fail::failed(chain(error)) };
    fail.hint("`quorate check-config FILE` checks the configuration and the files it names")
}

/// The reply of a service that was asked to stop.
#[must_use]
pub fn stopped() -> Reply {
    Reply::new("", json!({"stopped": true}))
}

/// Formats an error and its causes on one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        // Some errors print their cause themselves.
        let message = inner.to_string();
        if !text.contains(&message) {
            text.push_str(": ");
            text.push_str(&message);
        }
        cause = inner.source();
    }
    text
}

/// The name of each service in a log filter, with the start of the names of its other crates.
const SERVICE_CRATES: [(&str, &str); 2] =
    [("signer_node", "quorate_node_"), ("coordinator", "quorate_coordinator_")];

/// Parses a log filter. The name of a service selects all of its crates.
///
/// # Errors
/// The filter is invalid, or is a single word that is not a level and would suppress all of the
/// services' logs.
pub fn log_filter(text: &str) -> Result<Targets, Fail> {
    let wrong = |why: &str| {
        Fail::invalid(format_args!(
            "log = \"{text}\": {why}; use error, warn, info, debug or trace"
        ))
    };
    let filter: Targets = text.parse().map_err(|e| wrong(&format!("{e}")))?;
    let is_word = text.bytes().all(|byte| byte.is_ascii_alphabetic());
    // `coordinator` is a log target, so it is a useful filter by itself.
    if is_word && text.parse::<LevelFilter>().is_err() && text != "coordinator" {
        return Err(wrong("not a log level, so nothing would be logged"));
    }

    let other_crates = filter.iter().filter_map(|(target, level)| {
        let (_, prefix) = SERVICE_CRATES.iter().find(|(service, _)| *service == target)?;
        Some((*prefix, level))
    });
    let other_crates = Vec::from_iter(other_crates);
    Ok(filter.with_targets(other_crates))
}

/// Starts JSON logging to standard error.
pub fn start_logging(filter: &str) -> Result<(), Fail> {
    let filter = log_filter(filter)?;
    let lines = tracing_subscriber::fmt::layer().json();
    tracing_subscriber::registry()
        .with(filter)
        .with(lines.with_writer(io::stderr))
        .try_init()
        .map_err(|e| Fail::failed(format_args!("failed to start logging: {e}")))
}

/// Returns a future that completes on SIGINT, SIGTERM or, with `stop_on_eof`, the end of standard
/// input. It then tells systemd that shutdown may take up to `timeout`.
pub fn shutdown_signal(
    stop_on_eof: bool,
    timeout: Duration,
) -> Result<impl Future<Output = ()> + Send + 'static, Fail> {
    let signals = StopSignals::for_service()?;
    Ok(async move {
        tokio::select! {
            _ = signals.wait() => {}
            () = end_of_input(), if stop_on_eof => {}
        }
        systemd::stopping(timeout);
    })
}

/// Waits for the end of standard input. A separate thread reads it, so that a blocked read cannot
/// delay the exit.
async fn end_of_input() {
    let (ended, end) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let _count = io::copy(&mut io::stdin().lock(), &mut io::sink());
        // The receiver is gone only when the service is stopping anyway.
        let _stopping = ended.send(());
    });
    let _dropped = end.await;
}

/// Returns whether a restart would fail to open the audit log in the same way.
#[must_use]
pub const fn is_permanent_log_error(error: &record::OpenError) -> bool {
    use quorate_audit::Error::{Damaged, OtherKey};
    matches!(error, record::OpenError::Log { error: Damaged { .. } | OtherKey(_), .. })
}

/// Returns whether a restart would run into the same clock fault.
#[must_use]
pub fn is_permanent_clock_fault(fault: &ClockFault) -> bool {
    match fault {
        // The process runs in a time namespace that offsets the boot clock.
        ClockFault::Moved => true,
        // A device may appear after the service was started.
        ClockFault::Vmclock(kind) | ClockFault::KernelLog(kind) => *kind != io::ErrorKind::NotFound,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_service_selects_all_of_its_crates() {
        let node = ["signer_node::engine", "quorate_node_state::keyring", module_path!()];
        let coordinator = [
            "coordinator::server",
            "quorate_coordinator_engine::signing",
            "quorate_coordinator_store::failure",
            "quorate_coordinator_web::console",
        ];
        for (service, own, others) in
            [("signer_node", &node[..], &coordinator[..]), ("coordinator", &coordinator, &node)]
        {
            let filter = log_filter(&format!("info,{service}=debug")).unwrap();
            let is_selected = |target: &&str| filter.would_enable(target, &tracing::Level::DEBUG);
            assert!(own.iter().all(is_selected), "{service}");
            assert!(!others.iter().any(is_selected), "{service}");
        }
    }

    #[derive(Debug, thiserror::Error)]
    enum StartError {
        #[error("cannot listen: {0}")]
        WithCause(#[source] io::Error),
        #[error("cannot listen")]
        WithoutCause(#[source] io::Error),
    }

    #[test]
    fn a_cause_is_printed_once() {
        for error in [StartError::WithCause, StartError::WithoutCause] {
            let error = error(io::Error::other("the port is in use"));
            assert_eq!(chain(&error), "cannot listen: the port is in use");
        }
    }
}
