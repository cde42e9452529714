//! Process support for both services: logging, shutdown and exit codes.

use std::{io, time::Duration};

use quorate_proto::clock::ClockFault;
use quorate_service::{record, systemd};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use crate::{fail::Fail, output::Reply};

/// How long a service may take to close its store and its connections.
pub const CLOSING: Duration = Duration::from_secs(60);

/// The units start a service again after every exit code but those of a wrong command line and a wrong file.
pub fn stopped_by(error: &dyn std::error::Error, stays_stopped: bool) -> Fail {
    let fail = if stays_stopped { Fail::invalid(chain(error)) } else { Fail::failed(chain(error)) };
    fail.hint("`quorate check-config FILE` looks through the configuration and the files it names")
}

/// The reply of a service that was asked to stop.
#[must_use]
pub fn stopped() -> Reply {
    Reply::new("", json!({"stopped": true}))
}

/// An error with everything that caused it, on one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    text
}

/// Reads the filter of a log.
///
/// # Errors
/// It is none, or a single word that is no level: such a filter would let nothing of the services through.
pub fn log_filter(text: &str) -> Result<Targets, Fail> {
    let wrong = |why: &str| {
        Fail::invalid(format_args!(
            "log = \"{text}\": {why}; write error, warn, info, debug or trace"
        ))
    };
    let filter: Targets = text.parse().map_err(|e| wrong(&format!("{e}")))?;
    let is_word = text.bytes().all(|byte| byte.is_ascii_alphabetic());
    if is_word && text.parse::<LevelFilter>().is_err() && text != "coordinator" {
        return Err(wrong("this is no level, and nothing would be logged"));
    }
    Ok(filter)
}

/// Structured lines on standard error.
pub fn start_logging(filter: &str) -> Result<(), Fail> {
    let filter = log_filter(filter)?;
    let lines = tracing_subscriber::fmt::layer().json();
    tracing_subscriber::registry()
        .with(filter)
        .with(lines.with_writer(io::stderr))
        .try_init()
        .map_err(|e| Fail::failed(format_args!("cannot start the log: {e}")))
}

/// What ends a service: a signal or, if asked for, the end of standard input. It may then take as long as `patience`.
pub fn shutdown_signal(
    stop_on_eof: bool,
    patience: Duration,
) -> Result<impl Future<Output = ()> + Send + 'static, Fail> {
    let refused = |e| Fail::failed(format_args!("cannot wait for signals: {e}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(refused)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(refused)?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            () = end_of_input(), if stop_on_eof => {}
        }
        systemd::stopping(patience);
    })
}

/// Returns when standard input has ended. Read on a thread of its own: a blocked read must not hold up the exit.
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
        ClockFault::Moved => true,
        // A device may appear after the service was started.
        ClockFault::Vmclock(kind) | ClockFault::KernelLog(kind) => *kind != io::ErrorKind::NotFound,
        _ => false,
    }
}
