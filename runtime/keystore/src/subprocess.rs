//! Runs a program with bounded time and output.
//!
//! No call blocks on the program or on its pipes, which its children may hold open. The output is
//! whatever has been written when the program exits.

use parking_lot::{Mutex, MutexGuard};
use std::{
    fs::File,
    io::{self, ErrorKind, Read as _, Write as _},
    os::{fd::OwnedFd, unix::process::CommandExt as _},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::{
    fs::{OFlags, fcntl_setfl},
    process::{
        Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process_group, waitid, waitpgid,
    },
};
use zeroize::Zeroizing;

use crate::files::MAX_BYTES;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The result of a program that has exited.
pub(crate) struct ProcessOutput {
    pub(crate) status: ExitStatus,
    pub(crate) stdout: Zeroizing<Vec<u8>>,
    /// Empty unless the caller has piped it.
    pub(crate) stderr: Zeroizing<Vec<u8>>,
}

/// Runs `command` in its own process group, and kills that group before it returns. `input` must
/// fit into a pipe, which holds at least 4,096 bytes.
///
/// Fails with [`ErrorKind::TimedOut`] after `timeout`, and with [`ErrorKind::FileTooLarge`] if an
/// output stream exceeds [`MAX_BYTES`].
pub(crate) fn run(
    command: &mut Command,
    input: &[u8],
    timeout: Duration,
) -> io::Result<ProcessOutput> {
    let mut groups = running_groups();
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).spawn()?;
    let group = Pid::from_child(&child);
    groups.push(group);
    drop(groups);

    let streams = communicate(&mut child, input, timeout);
    running_groups().retain(|other| *other != group);

    // The child is not reaped yet, so its id cannot belong to another group.
    let _best_effort = kill_process_group(group, Signal::KILL);
    let output = streams
        .and_then(|[stdout, stderr]| Ok(ProcessOutput { status: child.wait()?, stdout, stderr }));

    // A process may survive the signal, so another thread waits. It reaps the whole group, because
    // the first process of a container inherits orphans.
    let reap = move || while waitpgid(group, WaitOptions::empty()).is_ok() {};
    let _detached = thread::Builder::new().spawn(reap);
    output
}

/// Kills the programs that still run. A process that exits during a call must do this, because
/// their groups get no signal from its terminal.
pub fn kill_running_programs() {
    for group in running_groups().iter() {
        let _best_effort = kill_process_group(*group, Signal::KILL);
    }
}

fn running_groups() -> MutexGuard<'static, Vec<Pid>> {
    static GROUPS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());
    GROUPS.lock()
}

/// Sends the input, and collects stdout and stderr until the child exits.
fn communicate(
    child: &mut Child,
    input: &[u8],
    timeout: Duration,
) -> io::Result<[Zeroizing<Vec<u8>>; 2]> {
    let started = Instant::now();
    if let Some(mut stdin) = nonblocking(child.stdin.take())? {
        // A program that does not get its input fails, and its exit status reports that.
        let _unread = stdin.write_all(input);
    }

    let pipes = [nonblocking(child.stdout.take())?, nonblocking(child.stderr.take())?];
    // The buffers are never reallocated, so that no copy of a key is left behind.
    let mut streams = [(); 2].map(|()| Zeroizing::new(Vec::with_capacity(2 * MAX_BYTES)));
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    loop {
        let has_exited = waitid(WaitId::Pid(Pid::from_child(child)), options)?.is_some();
        for (pipe, bytes) in pipes.iter().zip(&mut streams) {
            if let Some(pipe) = pipe {
                read_available(pipe, bytes)?;
            }
        }

        if has_exited {
            return Ok(streams);
        }
        if started.elapsed() >= timeout {
            return Err(ErrorKind::TimedOut.into());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn nonblocking(pipe: Option<impl Into<OwnedFd>>) -> io::Result<Option<File>> {
    let Some(pipe) = pipe else { return Ok(None) };
    let pipe = File::from(pipe.into());
    fcntl_setfl(&pipe, OFlags::NONBLOCK)?;
    Ok(Some(pipe))
}

#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn read_available(pipe: &File, bytes: &mut Vec<u8>) -> io::Result<()> {
    let limit = MAX_BYTES.saturating_add(1).saturating_sub(bytes.len());
    match pipe.take(u64::try_from(limit).unwrap_or_default()).read_to_end(bytes) {
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
        _ if bytes.len() > MAX_BYTES => Err(ErrorKind::FileTooLarge.into()),
        _ => Ok(()),
    }
}
