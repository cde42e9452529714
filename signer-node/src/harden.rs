//! Keeps the process's memory out of core dumps, debuggers and swap.

#[cfg(target_os = "linux")]
use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A hardening measure that the system refused. The node still runs and warns the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Missing {
    /// Other processes of the same user may attach, and a crash may write a core file.
    NotDumpable,
    /// A crash may write a core file.
    CoreLimit,
    /// Pages that hold secrets may reach the swap.
    LockedMemory,
    /// Memory mapped at startup is locked, but pages mapped later may reach the swap.
    LaterMemory,
}

impl core::fmt::Display for Missing {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::NotDumpable => "the process could not be made undumpable",
            Self::CoreLimit => "the core file limit could not be set to zero",
            Self::LockedMemory => "memory could not be locked; raise the limit (systemd: LimitMEMLOCK=infinity) or switch swap off",
            Self::LaterMemory => "memory that is mapped later is not locked; raise the limit (systemd: LimitMEMLOCK=infinity) or switch swap off",
        })
    }
}

/// Disables core dumps and debugger access, and locks memory where allowed. Returns the measures
/// that failed.
#[must_use]
pub fn harden() -> Vec<Missing> {
    let mut missing = Vec::new();
    if !forbid_debuggers() {
        missing.push(Missing::NotDumpable);
    }
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    if setrlimit(Resource::Core, none).is_err() {
        missing.push(Missing::CoreLimit);
    }
    missing.extend(lock_memory().err());
    missing
}

#[cfg(target_os = "linux")]
fn forbid_debuggers() -> bool {
    use rustix::process::{DumpableBehavior, set_dumpable_behavior};
    set_dumpable_behavior(DumpableBehavior::NotDumpable).is_ok()
}

#[cfg(not(target_os = "linux"))]
const fn forbid_debuggers() -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
const fn lock_memory() -> Result<(), Missing> {
    Err(Missing::LockedMemory)
}

/// Locks each page on first use. Untouched pages hold nothing, and locking them would commit memory
/// for whole stacks.
#[cfg(target_os = "linux")]
fn lock_memory() -> Result<(), Missing> {
    let now = MlockAllFlags::CURRENT | MlockAllFlags::ONFAULT;
    if may_lock_all() {
        return mlockall(now | MlockAllFlags::FUTURE).map_err(|_| Missing::LockedMemory);
    }
    // Under a limit, locking future mappings would make allocations beyond it fail even if
    // untouched, so lock only the current ones.
    match mlockall(now) {
        Ok(()) => Err(Missing::LaterMemory),
        Err(_) => Err(Missing::LockedMemory),
    }
}

/// Returns whether a node started like this process can lock all its memory. Raises this process's
/// limit if permitted.
#[must_use]
pub fn may_lock_all() -> bool {
    let unlimited = Rlimit { current: None, maximum: None };
    getrlimit(Resource::Memlock).current.is_none()
        || setrlimit(Resource::Memlock, unlimited).is_ok()
}
