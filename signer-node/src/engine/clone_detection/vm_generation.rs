//! The hypervisor's snapshot signals, as far as Linux exposes them.
//!
//! The VM generation id itself stays in the kernel (`drivers/virt/vmgenid.c`); a program sees only
//! the line that is logged when it changes. The `vmclock` device has a counter that can be read
//! (`include/uapi/linux/vmclock-abi.h`), and that has changed before the guest runs again.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags};

use crate::clock::ClockFault;
use crate::config::Snapshots;

/// The device that is used if it has a counter and the configuration names no other.
const DEFAULT_VMCLOCK: &str = "/dev/vmclock0";

/// Offsets of `flags` and `vm_generation_counter` in `struct vmclock_abi`, and its size.
const FLAGS_AT: usize = 24;

const COUNTER_AT: usize = 104;

const VMCLOCK_BYTES: usize = 112;

/// `VMCLOCK_FLAG_VM_GEN_COUNTER_PRESENT`.
const HAS_COUNTER: u64 = 1 << 8;

/// The line that `add_vmfork_randomness` logs.
const FORKED: &[u8] = b"crng reseeded due to virtual machine fork";

/// Buffer size that fits any kernel log record; one read returns one record.
const RECORD_BYTES: usize = 8_192;

/// Maximum number of records read in one check.
const MAX_RECORDS: usize = 4_096;

/// The snapshot signals that this machine offers or the operator configured.
pub(super) struct VmGeneration {
    vmclock: Option<File>,
    counter: u64,
    log: Option<File>,
}

impl VmGeneration {
    pub(super) fn open(settings: &Snapshots) -> Result<Self, ClockFault> {
        Self::open_with_default(settings, Path::new(DEFAULT_VMCLOCK))
    }

    /// A configured device must work. The default one is skipped if it does not, because most
    /// machines have none, and some have one without the counter.
    fn open_with_default(settings: &Snapshots, default: &Path) -> Result<Self, ClockFault> {
        let vmclock = match &settings.vmclock {
            Some(path) => File::open(path).map(Some),
            None => Ok(open_if_usable(default)),
        };
        let log = settings.kernel_log.as_deref().map(open_log).transpose();
        let mut generation = Self {
            vmclock: vmclock.map_err(|error| ClockFault::Vmclock(error.kind()))?,
            counter: 0,
            log: log.map_err(|error| ClockFault::KernelLog(error.kind()))?,
        };
        generation.has_changed()?;
        Ok(generation)
    }

    /// The counter at the last check; zero without a `vmclock` device.
    pub(super) const fn counter(&self) -> u64 {
        self.counter
    }

    /// Returns whether the machine may have been resumed from a snapshot since the last successful
    /// check.
    pub(super) fn has_changed(&mut self) -> Result<bool, ClockFault> {
        let counter = self.vmclock.as_ref().map_or(Ok(0), read_counter);
        let counter = counter.map_err(|error| ClockFault::Vmclock(error.kind()))?;
        let forked = self.log.as_mut().map_or(Ok(false), may_indicate_fork);
        let forked = forked.map_err(|error| ClockFault::KernelLog(error.kind()))?;
        Ok(core::mem::replace(&mut self.counter, counter) != counter || forked)
    }
}

/// Opens a `vmclock` device if it is readable and has the generation counter.
fn open_if_usable(path: &Path) -> Option<File> {
    let opened = File::open(path).and_then(|device| read_counter(&device).map(|_| device));
    let path = path.display();
    match &opened {
        Ok(_) => tracing::info!(%path, "using the hypervisor's counter to detect VM snapshots"),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => {
            tracing::info!(%path, %error, "cannot use this device to detect VM snapshots");
        }
    }
    opened.ok()
}

/// Reads the generation counter. The driver retries a read that overlaps an update.
fn read_counter(device: &File) -> io::Result<u64> {
    let mut page = [0; VMCLOCK_BYTES];
    device.read_exact_at(&mut page, 0)?;
    let field = |at: usize| Some(u64::from_le_bytes(*page.get(at..)?.first_chunk()?));
    match (page.starts_with(b"VCLK"), field(FLAGS_AT), field(COUNTER_AT)) {
        (true, Some(flags), Some(counter)) if flags & HAS_COUNTER != 0 => Ok(counter),
        _ => Err(ErrorKind::Unsupported.into()),
    }
}

fn open_log(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut log = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    log.seek(SeekFrom::End(0))?;
    Ok(log)
}

/// Reads new kernel log records. Overwritten records, and records beyond the limit, count as a
/// possible fork.
fn may_indicate_fork(log: &mut impl Read) -> io::Result<bool> {
    let mut buffer = [0; RECORD_BYTES];
    for _ in 0..MAX_RECORDS {
        let record = match log.read(&mut buffer) {
            Ok(0) => return Ok(false),
            Ok(length) => buffer.get(..length).unwrap_or_default(),
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock => return Ok(false),
                ErrorKind::BrokenPipe => return Ok(true),
                ErrorKind::Interrupted => continue,
                _ => return Err(error),
            },
        };
        if record.windows(FORKED.len()).any(|words| words == FORKED) {
            return Ok(true);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing(ErrorKind);

    impl Read for Failing {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(self.0.into())
        }
    }

    fn write_vmclock(path: &Path, flags: u64, counter: u64) {
        let mut page = [0; VMCLOCK_BYTES];
        page[..4].copy_from_slice(b"VCLK");
        page[FLAGS_AT..][..8].copy_from_slice(&flags.to_le_bytes());
        page[COUNTER_AT..].copy_from_slice(&counter.to_le_bytes());
        std::fs::write(path, page).unwrap();
    }

    #[test]
    fn the_default_device_is_used_whenever_it_has_a_counter() {
        let folder = tempfile::tempdir().unwrap();
        let device = folder.path().join("vmclock0");
        let open = || VmGeneration::open_with_default(&Snapshots::default(), &device).unwrap();
        assert!(open().vmclock.is_none());
        write_vmclock(&device, 0, 7);
        assert!(open().vmclock.is_none());

        write_vmclock(&device, HAS_COUNTER, 7);
        let mut generation = open();
        assert!(!generation.has_changed().unwrap());
        write_vmclock(&device, HAS_COUNTER, 8);
        assert!(generation.has_changed().unwrap());
    }

    #[test]
    fn an_incomplete_kernel_log_counts_as_a_possible_fork() {
        let ends_with = |kind| may_indicate_fork(&mut Failing(kind)).ok();
        assert_eq!(ends_with(ErrorKind::WouldBlock), Some(false));
        assert_eq!(ends_with(ErrorKind::BrokenPipe), Some(true));
        assert_eq!(ends_with(ErrorKind::Interrupted), Some(true));
        assert_eq!(ends_with(ErrorKind::InvalidInput), None);
    }
}
