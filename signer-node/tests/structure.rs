//! Checks that the kinds of ids stay apart, and that the engine has no test-only switch.

use core::borrow::Borrow;
use core::ops::Deref;

use quorate_node_state::id::{CeremonyId, IdempotencyKey, RequestDigest, SubjectId, TransferId};
use quorate_testkit::sources::{SourceFile, read_crate};
use static_assertions::assert_not_impl_any;

// An implicit conversion to or from bytes would let one kind of id pass for another.
assert_not_impl_any!(RequestDigest: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);
assert_not_impl_any!(TransferId: Deref, Borrow<[u8; 32]>, From<[u8; 32]>, From<RequestDigest>);
assert_not_impl_any!(SubjectId: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);
assert_not_impl_any!(IdempotencyKey: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);
assert_not_impl_any!(CeremonyId: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);

fn sources() -> Vec<SourceFile> {
    read_crate(env!("CARGO_MANIFEST_DIR"))
}

/// The state drops handles and calls the signer under its lock, so neither may have side effects.
/// A share gets its randomness from the caller.
#[test]
fn shares_and_the_signer_have_no_runtime_store_clock_or_randomness() {
    let forbidden = "tokio async await thread fs rustix Store Pending Vault Recorder Clock Reading ClockSample \
        TimeSource Instant SystemTime getrandom random";
    for file in sources() {
        if ["engine/active_share", "engine/identity"].iter().any(|it| file.module.starts_with(it)) {
            assert_eq!(file.find_any(forbidden), None, "in {:?}", file.module);
        }
    }
}

#[test]
fn the_node_has_no_mutant_switches() {
    for file in sources() {
        // The simulator may appear only as a test module.
        let declaration = "#[cfg(test)]\n#[path = \"../simulator/simulator.rs\"]\nmod simulator;";
        let file = SourceFile { code: file.code.replace(declaration, ""), ..file };
        assert_eq!(file.find_any("simulator"), None, "in {:?}", file.module);
        if file.module.starts_with("engine") || file.module.starts_with("release") {
            // `engine` declares the module of the fuzz targets, which its tests also use.
            let code = file.code.replacen(
                r#"any(test, feature = "fuzzing")"#,
                "",
                (file.module == *"engine").into(),
            );
            let file = SourceFile { code, ..file };
            assert_eq!(file.find_any("test cfg!"), None, "in {:?}", file.module);
        }
    }
}
