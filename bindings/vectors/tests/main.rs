//! The core's tests that read vector files, with the modules that they need.
#![expect(dead_code, reason = "the modules also have helpers for the core's other tests")]

#[path = "../../../mpc-core/tests/ecdsa"]
mod ecdsa {
    mod signing;
    mod vectors;
    mod verifier;
}
#[path = "../../../mpc-core/tests/records.rs"]
mod records;
#[path = "../../../mpc-core/tests/reshare"]
mod reshare {
    pub(crate) mod batch;
    pub(crate) mod world;
}
#[path = "../../../mpc-core/tests/known_answers/runs.rs"]
mod runs;
#[path = "../../../mpc-core/tests/frost/verifiers.rs"]
mod verifiers;

/// WebAssembly has no file system.
macro_rules! files {
    ($($name:literal),*) => {
        [$(($name, include_str!(concat!("../../../mpc-core/vectors/1/", $name, ".txt")).to_owned())),*]
    };
}

#[test]
fn seeded_runs_match_the_known_answer_files() {
    let known = files![
        "dkg",
        "import",
        "reshare",
        "possession",
        "batch",
        "backup",
        "complaint",
        "echo",
        "blame"
    ];
    assert!(runs::all() == known);
}
