//! The crates depend on each other only as the architecture allows.

use cargo_metadata::{DependencyKind, MetadataCommand, camino::Utf8Path};
use quorate_testkit::sources::read_crate;

/// The folders with product code, lowest first, as in docs/internals/architecture.md.
const FOLDERS: [&str; 12] = [
    "mpc-core",
    "policy",
    "runtime",
    "proto",
    "monitoring",
    "formats",
    "clients",
    "signer-node",
    "coordinator",
    "chain-services",
    "libraries",
    "cli",
];

/// Folders that use none of each other, although they have an order.
const SIDE_BY_SIDE: [&[&str]; 3] = [
    &["mpc-core", "policy"],
    &["signer-node", "coordinator", "chain-services", "libraries"],
    &["clients", "signer-node", "coordinator", "libraries"],
];

#[test]
fn no_folder_imports_from_one_above_or_beside_it() {
    let workspace = MetadataCommand::new().no_deps().exec().expect("the workspace");
    let folder_of = |path: &Utf8Path| {
        let path = path.strip_prefix(&workspace.workspace_root).expect("a path in the workspace");
        FOLDERS.into_iter().zip(0..).find(|(folder, _)| path.starts_with(folder))
    };

    let mut checked = 0;
    for package in workspace.packages.iter().filter(|package| package.publish.is_none()) {
        let (folder, level) = folder_of(&package.manifest_path).expect("a folder of FOLDERS");
        for dependency in &package.dependencies {
            let Some(path) = &dependency.path else { continue };
            if dependency.kind == DependencyKind::Development {
                continue;
            }

            let import = format!("{} imports {}", package.name, dependency.name);
            let (used, used_level) = folder_of(path).expect(&import);
            let is_beside =
                SIDE_BY_SIDE.iter().any(|row| row.contains(&folder) && row.contains(&used));
            assert!(used == folder || (used_level < level && !is_beside), "{import}");
            checked += 1;
        }
    }
    assert!(checked >= 50, "the dependencies were read: {checked}");
}

/// A new dependency could give the state I/O or randomness that its clippy.toml does not list.
/// `cargo deny` cannot restrict the direct dependencies of one crate.
#[test]
fn the_state_depends_only_on_the_listed_crates() {
    let workspace = MetadataCommand::new().no_deps().exec().expect("the workspace");
    let state = workspace.packages.iter().find(|package| package.name == "quorate-node-state");
    let dependencies = state.expect("the state's crate").dependencies.iter();
    let crates: Vec<&str> = dependencies
        .filter(|dependency| dependency.kind != DependencyKind::Development)
        .map(|dependency| dependency.name.as_str())
        .collect();
    assert_eq!(
        crates.join(" "),
        "hex prost quorate-clock quorate-core quorate-policy quorate-proto sha2 thiserror tracing zeroize"
    );
}

/// Complements the state's clippy.toml, which cannot ban a keyword or a whole module.
#[test]
fn the_state_is_synchronous_and_imports_no_io_or_secret_module() {
    let rules = [
        ("async await", "a check and its debit must be one step"),
        ("channel rand_core random", "I/O and randomness belong in the node"),
        ("frost:: ecdsa:: pair:: dkg:: backup:: export:: import:: party::", "it handles secrets"),
    ];

    for file in read_crate(concat!(env!("CARGO_MANIFEST_DIR"), "/../../signer-node/state")) {
        for (forbidden, reason) in rules {
            assert_eq!(file.find_any(forbidden), None, "in {:?}: {reason}", file.module);
        }
    }
}

/// Checks that tests/main.rs declares every test file, because cargo ignores an undeclared one.
#[test]
fn every_test_file_is_compiled() {
    let workspace = MetadataCommand::new().no_deps().exec().expect("the workspace");
    let targets = || workspace.packages.iter().flat_map(|package| &package.targets);
    let same_file =
        |one: &Utf8Path, other: &Utf8Path| one.canonicalize().ok() == other.canonicalize().ok();
    for folder in
        targets().filter(|target| target.is_test()).filter_map(|test| test.src_path.parent())
    {
        let Ok(main) = std::fs::read_to_string(folder.join("main.rs")) else { continue };
        for entry in folder.read_dir_utf8().expect("a folder") {
            let entry = entry.expect("a file");
            let Some(name) = entry.file_name().strip_suffix(".rs") else { continue };
            let is_target = targets().any(|target| same_file(&target.src_path, entry.path()));
            let is_module = main.contains(&format!("mod {name};"));
            assert!(
                name == "main" || is_target || is_module,
                "add `mod {name};` to {folder}/main.rs"
            );
        }
    }
}
