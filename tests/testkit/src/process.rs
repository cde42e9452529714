//! Runs a test in a child process.

use std::{
    env,
    process::{Command, Stdio},
    thread,
};

/// Returns a command that runs only the current test. Call it on the test's own thread, which the
/// harness names after the test.
pub fn current_test() -> Command {
    let mut command = Command::new(env::current_exe().expect("the test binary"));
    command.args(["--exact", "--include-ignored", "--nocapture"]);
    command.arg(thread::current().name().expect("the test's thread"));
    command
}

/// Gives a test that changes process-wide state a process of its own.
///
/// Runs the current test in a child process, asserts that it passes and returns `true`; the caller
/// must then return. In the child it returns `false`.
#[must_use]
pub fn passed_in_child() -> bool {
    const IS_CHILD: &str = "QUORATE_TEST_CHILD";
    if env::var_os(IS_CHILD).is_some() {
        return false;
    }
    // Skips and panics are reported on standard error.
    let output = current_test().env(IS_CHILD, "1").stderr(Stdio::inherit()).output();
    let output = output.expect("the test binary runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
    true
}
