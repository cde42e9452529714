//! Services run as child processes of this binary. They stop with their parent unless released.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    time::{Duration, Instant},
};

use quorate_node_cli::fail::Fail;

use crate::{DemoError, Result};

/// Timeout for a graceful stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A running service.
///
/// The child's standard input is a pipe held by this process. When the pipe is dropped, or this
/// process dies for any reason, the child reads EOF and stops. Dropping also kills the child, so no
/// code path leaks a service.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    lifeline: Option<ChildStdin>,
    log: PathBuf,
    released: bool,
}

impl Process {
    /// Starts `executable ROLE run --config CONFIG`; its standard error is appended to `log`.
    ///
    /// With `may_outlive` the child gets no pipe, so [`release`](Self::release) can detach it.
    pub fn start(
        executable: &Path,
        role: &str,
        config: &Path,
        log: &Path,
        may_outlive: bool,
    ) -> Result<Self> {
        Self::spawn(executable, [role, "run"], config, log, may_outlive)
    }

    /// Like [`Self::start`], with another subcommand in place of `run`.
    pub fn spawn(
        executable: &Path,
        [role, subcommand]: [&str; 2],
        config: &Path,
        log: &Path,
        may_outlive: bool,
    ) -> Result<Self> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .map_err(|error| DemoError::write(log, &error))?;
        let mut command = Command::new(executable);
        command.args([role, subcommand, "--config"]).arg(config).stdout(Stdio::null()).stderr(file);
        if may_outlive {
            command.stdin(Stdio::null());
        } else {
            command.arg("--stop-on-eof").stdin(Stdio::piped());
        }
        #[cfg(debug_assertions)]
        quorate_clock::ahead::hand_on(&mut command);
        Self::of_command(&mut command, format!("{role} {}", config.display()), log)
    }

    /// Starts any command that writes its errors to `log`.
    pub(super) fn of_command(command: &mut Command, name: String, log: &Path) -> Result<Self> {
        let mut child = command.spawn().map_err(|error| {
            DemoError::failed(format_args!(
                "cannot start {}: {error}",
                command.get_program().display()
            ))
        })?;
        let lifeline = child.stdin.take();
        Ok(Self { name, child, lifeline, log: log.to_owned(), released: false })
    }

    /// The process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the path of the log file.
    #[must_use]
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Checks that the service is still running.
    pub fn check(&mut self) -> Result<()> {
        match self.child.try_wait() {
            Ok(None) => Ok(()),
            Ok(Some(status)) => Err(Fail::failed(format_args!(
                "{} stopped: {status}; its log ends with: {}",
                self.name,
                tail(&self.log)
            ))
            .hint(format_args!("read {}", self.log.display()))
            .into()),
            Err(error) => Err(DemoError::failed(format_args!("{}: {error}", self.name))),
        }
    }

    /// Detaches the service, so that it keeps running after this process exits.
    pub fn release(mut self) {
        self.released = true;
    }

    /// Simulates a crash with SIGKILL: nothing is flushed or logged.
    pub fn crash(mut self) -> Result<()> {
        self.end()
            .map_err(|error| DemoError::failed(format_args!("cannot kill {}: {error}", self.name)))
    }

    /// Asks the service to stop, and kills it when it does not.
    pub fn stop(mut self) {
        drop(self.lifeline.take());
        let started = Instant::now();
        while matches!(self.child.try_wait(), Ok(None)) && started.elapsed() < STOP_TIMEOUT {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn end(&mut self) -> io::Result<()> {
        if self.child.try_wait()?.is_none() {
            self.child.kill()?;
            self.child.wait()?;
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.released {
            // Nothing more can be done if the process cannot be signalled.
            let _gone = self.end();
        }
    }
}

/// The last line of a log.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn tail(log: &Path) -> String {
    const TAIL_BYTES: u64 = 64 << 10;
    let mut bytes = Vec::new();
    let _unreadable = File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
        file.take(TAIL_BYTES).read_to_end(&mut bytes)
    });
    let text = String::from_utf8_lossy(&bytes);
    // A failed service prints its error, and then a hint.
    let last = text.trim_end().lines().rfind(|line| !line.starts_with("hint: "));
    last.unwrap_or("(nothing)").to_owned()
}
