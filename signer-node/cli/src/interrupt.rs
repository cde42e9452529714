//! Handles the [stop signals](crate::signals) for every subcommand that is not a service.
//!
//! A subcommand that is awaiting is dropped, along with its child processes and temporary
//! directories. One that computes or blocks cannot be dropped, so a separate thread ends the
//! process. After a signal no key is opened and no file is written, except to finish a step that
//! holds a [`Deferral`].

use parking_lot::{Mutex, MutexGuard};
use std::{
    path::{Path, PathBuf},
    sync::mpsc,
    thread,
    time::Duration,
};

use quorate_keystore::kill_running_programs;
use tokio::sync::oneshot;

use crate::{
    fail::{Exit, Fail},
    output::Output,
    signals::StopSignals,
};

/// The time that a subcommand gets to stop by itself.
const GRACE: Duration = Duration::from_millis(200);

struct State {
    signal: Option<&'static str>,
    deferrals: usize,
    /// The subcommand has ended or is being dropped; the main thread will exit.
    is_finishing: bool,
    /// Files and folders to remove if the process is ended.
    unfinished: Vec<PathBuf>,
}

impl State {
    fn remove_unfinished(&self) {
        for path in &self.unfinished {
            let _best_effort =
                std::fs::remove_file(path).or_else(|_| std::fs::remove_dir_all(path));
        }
    }
}

fn state() -> MutexGuard<'static, State> {
    static STATE: Mutex<State> = Mutex::new(State {
        signal: None,
        deferrals: 0,
        is_finishing: false,
        unfinished: Vec::new(),
    });
    STATE.lock()
}

fn stopped_by(signal: &str) -> Fail {
    Fail::new(Exit::Interrupted, format_args!("stopped by {signal}"))
}

/// Keeps a signal from ending the process until it is dropped.
#[derive(Debug)]
pub struct Deferral(());

/// Begins a short step that must not be interrupted.
///
/// # Errors
/// A signal has arrived, and this call is not part of a step that began before it.
pub fn defer() -> Result<Deferral, Fail> {
    let mut state = state();
    if let (Some(signal), 0) = (state.signal, state.deferrals) {
        return Err(stopped_by(signal));
    }
    state.deferrals = state.deferrals.saturating_add(1);
    Ok(Deferral(()))
}

/// Fails if [`defer`] would. Call it before an interruptible step, such as waiting for a signing
/// device.
pub fn check() -> Result<(), Fail> {
    defer().map(drop)
}

impl Drop for Deferral {
    fn drop(&mut self) {
        let mut state = state();
        state.deferrals = state.deferrals.saturating_sub(1);
    }
}

/// Leaves the exit to the caller, which is cleaning up or printing its result.
pub(crate) fn finish() {
    let mut state = state();
    state.is_finishing = true;
    state.remove_unfinished();
}

/// A file or folder that is removed if a signal ends the process before this is dropped.
#[derive(Debug)]
pub struct Unfinished(PathBuf);

impl Unfinished {
    #[must_use]
    pub fn new(path: &Path) -> Self {
        state().unfinished.push(path.to_owned());
        Self(path.to_owned())
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        state().unfinished.retain(|path| *path != self.0);
    }
}

/// Installs the signal handlers. The receiver gets the failure to report when a signal arrives.
pub(crate) fn watch(output: Output) -> Result<oneshot::Receiver<Fail>, Fail> {
    let failed = |e| Fail::failed(format_args!("failed to install signal handlers: {e}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let runtime = runtime.map_err(failed)?;
    let signals = {
        let _entered = runtime.enter();
        StopSignals::for_command()?
    };

    let (sender, receiver) = oneshot::channel();
    let watcher = move || {
        let signal = runtime.block_on(signals.wait());
        state().signal = Some(signal);
        let _finished = sender.send(stopped_by(signal));
        end_process(signal, output)
    };
    thread::Builder::new().spawn(watcher).map_err(failed)?;
    Ok(receiver)
}

fn end_process(signal: &'static str, output: Output) -> ! {
    // Held until the exit, so that no deferral begins and no second result is printed.
    let state = loop {
        thread::sleep(GRACE);
        let state = state();
        if state.deferrals == 0 && !state.is_finishing {
            break state;
        }
    };

    state.remove_unfinished();
    kill_running_programs();

    // The subcommand may be blocked on a full pipe, holding the lock of that stream.
    let (sender, printed) = mpsc::channel();
    let report = move || sender.send(output.finish(Err(stopped_by(signal))));
    let _best_effort = thread::Builder::new().spawn(report);
    let _late = printed.recv_timeout(Duration::from_secs(2));
    std::process::exit(Exit::Interrupted.code().into())
}
