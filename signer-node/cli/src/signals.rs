//! The signals that stop a process.
//!
//! SIGINT and SIGTERM stop every process. SIGHUP stops a command in the same orderly way, so that
//! closing a terminal leaves no secret behind. A service ignores it: log rotation sends it, and
//! systemd would not restart the service.

use std::{
    io::{self, IsTerminal as _},
    path::Path,
};

use quorate_io::bounded;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::fail::Fail;

/// Installed handlers of the signals that stop this process.
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Installs the handlers of a command. Under `nohup`, SIGHUP stays ignored.
    pub fn for_command() -> Result<Self, Fail> {
        let hangup = if is_under_nohup() { None } else { Some(install(SignalKind::hangup())?) };
        Self::with(hangup)
    }

    /// Installs the handlers of a service.
    pub fn for_service() -> Result<Self, Fail> {
        let mut hangup = install(SignalKind::hangup())?;
        tokio::spawn(async move {
            while hangup.recv().await.is_some() {
                tracing::info!(
                    "SIGHUP is ignored; restart the service to apply a new configuration"
                );
            }
        });
        Self::with(None)
    }

    fn with(hangup: Option<Signal>) -> Result<Self, Fail> {
        let interrupt = install(SignalKind::interrupt())?;
        Ok(Self { interrupt, terminate: install(SignalKind::terminate())?, hangup })
    }

    /// Waits for one of the signals, and returns its name.
    pub async fn wait(mut self) -> &'static str {
        let hangup = async { self.hangup.as_mut()?.recv().await };
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            Some(()) = hangup => "SIGHUP",
        }
    }
}

fn install(kind: SignalKind) -> Result<Signal, Fail> {
    signal(kind).map_err(|e| Fail::failed(format_args!("failed to install signal handlers: {e}")))
}

/// Returns whether SIGHUP is ignored, by the mask `SigIgn` of `proc_pid_status(5)`. Without that
/// file, the only sign is that `nohup` takes both outputs away from the terminal.
fn is_under_nohup() -> bool {
    let status = bounded::read_text(Path::new("/proc/self/status"), bounded::CONFIG_FILE);
    let status = status.unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    match mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()) {
        // SIGHUP is signal 1, and so the lowest bit.
        Some(mask) => mask & 1 == 1,
        None => !io::stdout().is_terminal() && !io::stderr().is_terminal(),
    }
}
