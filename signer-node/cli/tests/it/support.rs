//! Helpers that create a cluster's files and run the binary.

use std::{
    path::Path,
    process::{Command, Output},
};

use quorate_demo::local::LocalCluster;
use serde_json::Value;
use tempfile::TempDir;

pub(crate) const QUORATE_NODE: &str = env!("CARGO_BIN_EXE_quorate-node");

/// Writes a 2-of-3 cluster into a temporary directory. The tests start its services themselves.
pub(crate) fn new_cluster() -> (LocalCluster, TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let cluster = LocalCluster::create(Path::new(QUORATE_NODE), dir.path(), false);
    (cluster.expect("a cluster"), dir)
}

/// Runs `quorate-node --json` in `dir` with the space-separated arguments in `line`.
fn run(dir: &Path, line: &str) -> Output {
    let mut command = Command::new(QUORATE_NODE);
    command.current_dir(dir).env_remove("QUORATE_CLUSTER").arg("--json").args(line.split(' '));
    command.output().expect("quorate-node runs")
}

/// Runs the command, asserts its exit code and returns its JSON output.
#[track_caller]
pub(crate) fn expect_exit(dir: &Path, line: &str, code: i32) -> Value {
    let output = run(dir, line);
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}
