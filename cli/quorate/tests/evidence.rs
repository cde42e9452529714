//! A check of the audit guide that lacks its tool is reported as skipped, never as passed.
#![expect(clippy::expect_used, reason = "a test should panic at the point of failure")]

use std::{env, fs, process::Command};

use quorate_testkit::{size::quick_or_full, skip};

const RUN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../evidence/run");

fn assert_needs(check: &str, program: &str, prerequisite: &str) {
    let path = env::var_os("PATH").unwrap_or_default();
    let is_installed = env::split_paths(&path).any(|folder| folder.join(program).is_file());
    // A full run starts the check itself, which reports its own skip.
    if quick_or_full(!is_installed, false) {
        skip::report(prerequisite, &format!("install it, then run `evidence/run {check}`"));
    }

    // A version manager's shim would not start with the empty PATH below.
    let locate = "import sys; assert sys.version_info >= (3, 9); print(sys.executable)";
    let python = Command::new("python3").args(["-c", locate]).output();
    let Some(python) = python.ok().filter(|python| python.status.success()) else {
        return skip::report("python", "install Python 3.9 or later");
    };
    let out = tempfile::tempdir().expect("folder");
    let mut command = Command::new(String::from_utf8_lossy(&python.stdout).trim());
    command.args([RUN, check, "--out"]).arg(out.path()).env("PATH", out.path());
    let output = command.output().expect("python3");
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let report = fs::read_to_string(out.path().join("report.md")).expect("report");
    assert!(report.contains("| incomplete |"), "{report}");
    assert!(report.contains(&format!("`{program}` is not on the PATH")), "{report}");
}

#[test]
fn the_proofs_need_lean() {
    assert_needs("proofs", "lake", "lean");
}

#[test]
fn the_constant_time_check_needs_valgrind() {
    assert_needs("constant-time", "valgrind", "valgrind");
}
