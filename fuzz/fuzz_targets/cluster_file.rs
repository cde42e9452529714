//! Cluster files: no panic, parsed files round-trip, and every rejection has an explanation.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_policy::cluster::ClusterFile;

fuzz_target!(|bytes: &[u8]| match ClusterFile::parse(bytes) {
    Ok(file) => assert_eq!(ClusterFile::parse(file.render().as_bytes()), Ok(file)),
    Err(error) => assert!(!error.problems.is_empty()),
});
