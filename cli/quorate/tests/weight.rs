//! Bounds on the number of third-party dependencies, and the contents of the packaged node;
//! docs/internals/dependencies.md explains the counts.
#![cfg(test)]

mod lines;
mod packaged_node;

use std::collections::BTreeSet;
use std::process::Command;

const LINKED: &str = "normal,no-proc-macro";
const COMPILED: &str = "normal,build";

/// The names of all crates in the tree of a package without its default features.
fn tree_of(package: &str, edges: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .args(["tree", "--locked", "--no-default-features", "--prefix=none"])
        .args(["--package", package, "--edges", edges])
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{output:?}");
    let tree = String::from_utf8(output.stdout).expect("text");
    tree.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

/// The third-party crates of that tree.
fn third_party_crates(package: &str, edges: &str) -> BTreeSet<String> {
    let mut names = tree_of(package, edges);
    names.retain(|name| !name.starts_with("quorate"));
    names
}

#[test]
fn the_libraries_stay_within_their_bounds() {
    for (package, edges, bound) in [
        ("quorate-core", COMPILED, 60),
        ("quorate-client", LINKED, 136),
        ("quorate-client", COMPILED, 169),
        ("quorate-node-cli", LINKED, 237),
    ] {
        let crates = third_party_crates(package, edges);
        assert!(crates.contains("sha2"), "the tree was read: {crates:?}");
        let count = crates.len();
        assert!(count <= bound, "{package}, {edges}: {count}: {crates:?}");
    }
}

/// A node without a decoder would evaluate requests differently from its peers.
#[test]
fn the_services_always_include_every_decoder() {
    for package in ["quorate-signer-node", "quorate-coordinator"] {
        let crates = third_party_crates(package, LINKED);
        for needed in ["alloy-consensus", "bitcoin", "ssh-key"] {
            assert!(crates.contains(needed), "{package} lacks {needed}");
        }
    }
}
