//! Reports a skipped test.
//!
//! Rust's test harness cannot skip a test at run time: one that returns early counts as passed, and
//! its output is hidden. `.ci/skips.sh` does the same for scripts and checks the log in CI.

use std::{
    env,
    fs::OpenOptions,
    io::{self, Write as _},
    thread,
};

/// Reports that the current test, or a part of it, does not run because `prerequisite` is missing.
///
/// `prerequisite` is one word, as `.ci/allowed-skips.txt` would list it. `remedy` says how to get it.
///
/// # Panics
/// If `QUORATE_REQUIRE_ALL` is `1`, or the file that `QUORATE_SKIP_LOG` names cannot be written.
pub fn report(prerequisite: &str, remedy: &str) {
    // The harness names each test's thread after the test, and cargo names the package.
    let thread = thread::current();
    let package = env::var("CARGO_PKG_NAME").unwrap_or_default();
    let test = format!("{package}/{}", thread.name().unwrap_or("unnamed"));
    let message = format!("SKIPPED {test}: needs {prerequisite}; {remedy}\n");
    assert!(
        env::var_os("QUORATE_REQUIRE_ALL").is_none_or(|value| value != "1"),
        "QUORATE_REQUIRE_ALL=1 allows no skip: {message}"
    );
    // The harness captures only the print macros. One write per line keeps parallel tests apart.
    let mut written = io::stderr().write_all(message.as_bytes());
    if let Some(path) = env::var_os("QUORATE_SKIP_LOG") {
        let line = format!("test\t{test}\t{prerequisite}\t{remedy}\n");
        let log = OpenOptions::new().create(true).append(true).open(path);
        written = log.and_then(|mut log| log.write_all(line.as_bytes()));
    }
    assert!(written.is_ok(), "failed to report a skip: {written:?}");
}
