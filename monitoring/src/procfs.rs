//! Facts about the host and this process, from `/proc`.

use std::path::Path;

use quorate_io::bounded;

/// The maximum size of a file that is read, in bytes. A status file lists up to 65,536 groups.
const MAX_FILE: u64 = 1 << 20;

/// Returns the host's name, or an empty string if it is unknown.
pub(crate) fn hostname() -> String {
    let name = bounded::read_text(Path::new("/proc/sys/kernel/hostname"), MAX_FILE);
    name.unwrap_or_default().trim().to_owned()
}

/// Returns the resident memory in bytes: the line `VmRSS` of `proc_pid_status(5)`.
pub(crate) fn resident_bytes() -> Option<u64> {
    let status = bounded::read_text(Path::new("/proc/self/status"), MAX_FILE).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}
