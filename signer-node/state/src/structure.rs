//! Checks that share handles stay opaque, and that no rule depends on the build. `clippy.toml` keeps
//! I/O, clocks and secrets out of the crate.

use quorate_testkit::sources::{SourceFile, read_crate};

fn sources() -> Vec<SourceFile> {
    read_crate(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn share_handles_stay_opaque() {
    for file in sources() {
        // A trait bound or a downcast would open a share handle.
        assert_eq!(file.find_any("S: Any"), None, "in {:?}; leave this to the node", file.module);
        for holder in ["Keyring<", "ShareHandle<", "State<"] {
            let code = file.code.replace(&format!("{holder}S>"), "");
            let file = SourceFile { code, module: file.module.clone() };
            assert_eq!(file.find_any(holder), None, "{:?} names the handle's type", file.module);
        }
    }
}

/// Only the crate root may leave out a module, so tests run the same rules as a released node.
#[test]
fn no_rule_depends_on_the_build() {
    for file in sources().iter().filter(|file| file.module != *"lib") {
        assert_eq!(file.find_any("cfg cfg_attr"), None, "in {:?}", file.module);
    }
}
