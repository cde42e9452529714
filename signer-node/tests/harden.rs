//! Tests process hardening. The measures affect the whole process.
#![cfg(test)]

use quorate_testkit::process::passed_in_child;
use quorate_testkit::skip;
use rustix::process::{DumpableBehavior, Resource, dumpable_behavior, getrlimit};
use signer_node::harden::{Missing, harden};

#[test]
fn a80_no_core_file_and_no_debugger() {
    if passed_in_child() {
        return;
    }
    let missing = harden();
    assert_eq!(dumpable_behavior().unwrap(), DumpableBehavior::NotDumpable);
    assert_eq!(getrlimit(Resource::Core).current, Some(0));
    assert_eq!(getrlimit(Resource::Core).maximum, Some(0));
    // Locking memory needs a permission that not every machine gives; nothing else may be missing.
    let memory = [Missing::LockedMemory, Missing::LaterMemory];
    assert!(missing.iter().all(|missing| memory.contains(missing)), "{missing:?}");
    if !missing.is_empty() {
        skip::report("locked-memory", "run `ulimit -l unlimited` first");
        return;
    }
    // Memory mapped from now on is locked on first use.
    let locked = || {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmLck:"));
        let kilobytes = line.unwrap().trim().trim_end_matches(" kB");
        kilobytes.parse::<u64>().unwrap()
    };
    let before = locked();
    let later = vec![1_u8; 8 << 20];
    assert!(locked() >= before + (8 << 10));
    drop(later);
}
