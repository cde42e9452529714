//! Checks that share handles stay opaque, that no rule depends on the build, and that the modules
//! are layered. `clippy.toml` keeps I/O, clocks and secrets out of the crate.

use quorate_testkit::imports::ImportGraph;
use quorate_testkit::sources::{SourceFile, read_crate};

fn sources() -> Vec<SourceFile> {
    read_crate(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn share_handles_stay_opaque() {
    for file in sources() {
        // A trait bound or a downcast would open a share handle.
        for code in ["S:", "Any"] {
            assert!(!file.has(code), "{} contains `{code}`; leave this to the node", file.module);
        }
        for [name, bracket, argument] in file.tokens.array_windows() {
            if bracket == "<" && ["Keyring", "ShareHandle", "State"].contains(&name.as_str()) {
                assert_eq!(argument, "S", "the argument of {name} in {}", file.module);
            }
        }
    }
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
        "codec identity time",
        "rows refusal effects",
        "governance id",
        "keyring",
        "limits",
        "requests retention",
        "state legacy",
        "authorize load recode",
    ]);
    // An idempotency key binds a request whoever holds its signing key.
    graph.assert_imports(|user, used| (user, used) != ("requests", "keyring"));
    // Code that decides knows only the current formats.
    graph.assert_imports(|user, used| used != "legacy" || user == "load");
}
