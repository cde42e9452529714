//! Checks the imports between the components in `src/engine/`, and from them into the state's crate.
//! Also checks that the kinds of ids stay apart.

use core::borrow::Borrow;
use core::ops::Deref;

use quorate_node_state::id::{CeremonyId, IdempotencyKey, RequestDigest, SubjectId, TransferId};
use quorate_testkit::imports::ImportGraph;
use quorate_testkit::sources::{SourceFile, read_crate};
use static_assertions::assert_not_impl_any;

// An implicit conversion to or from bytes would let one kind of id pass for another.
assert_not_impl_any!(RequestDigest: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);
assert_not_impl_any!(TransferId: Deref, Borrow<[u8; 32]>, From<[u8; 32]>, From<RequestDigest>);
assert_not_impl_any!(SubjectId: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);
assert_not_impl_any!(IdempotencyKey: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);
assert_not_impl_any!(CeremonyId: Deref, Borrow<[u8; 32]>, From<[u8; 32]>);

/// Every component with the components and the modules of `quorate-node-state` that it may import.
/// A component may name only rows above its own, so there is no cycle.
const COMPONENTS: &[(&str, &str)] = &[
    ("identity", "state::identity state::keyring"),
    ("active_share", ""),
    ("inbox", ""),
    ("time", "identity"),
    ("key_store", "active_share state::keyring"),
    ("peers", "identity"),
    ("audit", "identity inbox time state::governance state::authorize state::load"),
    ("evidence", "identity peers audit"),
    ("pools", "identity active_share state::keyring peers"),
    ("clone_detection", "identity active_share time state::keyring peers audit pools"),
    ("ceremony_table", "state::rows state::keyring key_store"),
    (
        "shared",
        "active_share time state::effects state::limits state::authorize state audit \
         clone_detection ceremony_table",
    ),
    ("pairs", "identity state::rows key_store peers audit evidence pools shared"),
    ("status", "identity time state::keyring peers audit pools shared pairs"),
    ("metrics", "identity state::keyring peers audit evidence pools shared pairs"),
    ("revert", "identity time state::keyring peers audit shared"),
    ("dialer", "identity peers pools shared pairs revert"),
    ("announcements", "identity state::effects state::governance state::requests audit shared"),
    (
        "reservations",
        "identity state::effects state::keyring state::limits state::requests state::authorize \
         audit shared announcements",
    ),
    ("idempotency", "identity state::requests peers shared dialer"),
    (
        "governance",
        "identity time state::governance state::keyring peers audit shared status dialer \
         idempotency",
    ),
    (
        "signing",
        "identity active_share time state::keyring state::authorize peers audit pools \
         clone_detection shared pairs dialer",
    ),
    (
        "ceremonies",
        "identity active_share time state::keyring key_store peers audit evidence pools \
         ceremony_table shared pairs status metrics dialer",
    ),
    ("export", "identity state::keyring audit shared"),
    ("host", "identity inbox audit shared governance"),
    ("recovery", "identity inbox state::governance peers shared revert dialer governance"),
    (
        "startup",
        "identity active_share time state::identity state::rows state::keyring state::load state \
         key_store audit clone_detection ceremony_table pairs",
    ),
    (
        "backup",
        "identity state::governance state::keyring state::load key_store audit shared metrics \
         recovery startup",
    ),
    ("retained", "state::keyring key_store audit startup backup"),
    ("clock", "identity inbox audit shared host startup backup"),
    ("decoders", "state::keyring peers pools clone_detection ceremony_table pairs recovery"),
    (
        "wiring",
        "identity inbox time peers audit evidence pools clone_detection shared pairs status metrics \
         dialer announcements reservations idempotency governance signing ceremonies export host \
         recovery revert startup backup clock",
    ),
    (
        "dispatch",
        "state::governance state::requests peers audit pools clone_detection ceremony_table metrics \
         recovery revert backup wiring",
    ),
];

fn sources() -> Vec<SourceFile> {
    read_crate(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the component of a module or an item. Anything else in `engine.rs` is its own name.
fn component_of(path: &str) -> Option<String> {
    path.strip_prefix("engine::")?.split("::").next().map(str::to_owned)
}

fn may_import(user: &str, used: &str) -> bool {
    let row = COMPONENTS.iter().find(|(name, _)| *name == user);
    row.is_some_and(|(_, allowed)| allowed.split_whitespace().any(|name| name == used))
}

#[test]
fn the_table_lists_every_component_and_has_no_cycle() {
    let layers: Vec<&str> = COMPONENTS.iter().map(|(name, _)| *name).collect();
    ImportGraph::new(&sources(), component_of).assert_layers(&layers);
}

#[test]
fn components_import_only_what_the_table_allows() {
    let sources = sources();
    ImportGraph::new(&sources, component_of).assert_imports(may_import);
    for file in &sources {
        let Some(user) = component_of(&file.module) else { continue };
        for path in file.tokens.windows(3).filter(|path| path[0] == "quorate_node_state") {
            let used = match path[2].as_str() {
                "codec" | "id" | "refusal" | "time" => continue,
                "State" => "state".to_owned(),
                module => format!("state::{module}"),
            };
            assert!(may_import(&user, &used), "{} must not import {used}", file.module);
        }
    }
}

/// The state drops handles and calls the signer under its lock, so neither may have side effects.
/// A share gets its randomness from the caller.
#[test]
fn shares_and_the_signer_have_no_runtime_store_clock_or_randomness() {
    let forbidden = "tokio async await thread fs rustix Store Pending Vault Recorder Clock Reading ClockSample \
        TimeSource Instant SystemTime getrandom random";
    for file in sources() {
        if file.is_in("engine::active_share") || file.is_in("engine::identity") {
            let found = forbidden.split_whitespace().find(|name| file.has(name));
            assert_eq!(found, None, "in {}", file.module);
        }
    }
}

#[test]
fn only_opening_a_store_reads_earlier_formats() {
    for file in sources().iter().filter(|file| file.has("legacy")) {
        let is_allowed = ["store", "store::open", "store::legacy"].contains(&file.module.as_str());
        assert!(is_allowed, "{} uses a `legacy` module; convert the data at open", file.module);
    }
}

#[test]
fn no_component_knows_the_engine() {
    for file in sources().iter().filter(|file| file.module != "engine") {
        let forbidden = if file.is_in("engine") { "Engine" } else { "impl Engine" };
        assert!(!file.has(forbidden), "{} contains `{forbidden}`", file.module);
    }
}

#[test]
fn the_node_has_no_mutant_switches() {
    for file in sources() {
        // The scanner skips test modules, so this also shows that the simulator is one.
        assert!(!file.has("simulator"), "{} refers to the simulator", file.module);
        if file.is_in("engine") || file.is_in("release") {
            // `engine` declares the module of the fuzz targets, which its tests also use.
            let allowed = usize::from(file.module == "engine");
            let conditions = file.tokens.iter().filter(|token| *token == "test").count();
            let has_switch = conditions > allowed || file.has("cfg!");
            assert!(!has_switch, "{} has test-only code outside its tests", file.module);
        }
    }
}
