//! Checks that the crate is pure, that it cannot read a secret, and that its modules are layered.

use quorate_testkit::imports::ImportGraph;
use quorate_testkit::sources::{SourceFile, read_crate};

fn sources() -> Vec<SourceFile> {
    read_crate(env!("CARGO_MANIFEST_DIR"))
}

/// Asserts that no code contains any of the space-separated token sequences.
#[track_caller]
fn assert_absent(forbidden: &str) {
    for file in sources() {
        let found = forbidden.split_whitespace().find(|code| file.has(code));
        assert_eq!(found, None, "in {}; leave this to the node", file.module);
    }
}

#[test]
fn the_state_has_no_runtime_store_clock_or_randomness() {
    assert_absent("tokio async await thread thread_local");
    assert_absent("fs io net env process rustix channel settings EvidenceFiles Store Recorder");
    assert_absent("Clock Reading TimeSource Instant SystemTime");
    // The order of a hash table is random.
    assert_absent("getrandom rand_core random HashMap HashSet");
}

#[test]
fn the_state_names_no_secret() {
    assert_absent(
        "KeyShare IdentityKey ExchangeKey SecretScalar Nonces PoolEntry PairRecord Vault",
    );
    // These modules of the core compute with secrets.
    assert_absent(
        "frost:: ecdsa:: pair:: dkg:: backup:: export:: import:: party:: reshare::Prepared",
    );
    // A trait bound or a downcast would open a share handle.
    assert_absent("S: Any");
    for file in sources() {
        for [name, bracket, argument] in file.tokens.array_windows() {
            if bracket == "<" && ["Keyring", "ShareHandle", "State"].contains(&name.as_str()) {
                assert_eq!(argument, "S", "the argument of {name} in {}", file.module);
            }
        }
    }
}

#[test]
fn the_state_depends_only_on_the_listed_crates() {
    let sections = include_str!("../Cargo.toml").split("\n[").filter_map(|it| it.split_once("]\n"));
    let is_linked = |name: &str| name.contains("dependencies") && name != "dev-dependencies";
    let lines = sections.filter(|(name, _)| is_linked(name)).flat_map(|(_, body)| body.lines());
    let crates: Vec<&str> = lines.filter_map(|line| line.split(['.', ' ']).next()).collect();
    assert_eq!(
        crates.join(" "),
        "hex prost quorate-core quorate-policy quorate-proto sha2 thiserror tracing zeroize"
    );
}

/// Only the crate root may leave out a module, so tests run the same rules as a released node.
#[test]
fn no_rule_depends_on_the_build() {
    for file in sources().iter().filter(|file| !file.module.is_empty()) {
        assert!(!file.has("cfg") && !file.has("cfg_attr"), "{} has conditional code", file.module);
    }
}

#[test]
fn modules_import_only_lower_layers() {
    let graph = ImportGraph::of_children(&sources(), "");
    graph.assert_layers(&[
        "codec identity",
        "rows refusal effects",
        "governance",
        "keyring",
        "limits",
        "requests retention",
        "state",
        "authorize load recode",
    ]);
    // An idempotency key binds a request whoever holds its signing key.
    graph.assert_imports(|user, used| (user, used) != ("requests", "keyring"));
}
