//! The crates depend on each other only as the architecture allows.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use cargo_metadata::{DependencyKind, MetadataCommand};
use quorate_testkit::sources::read_crate;

/// The allowed dependencies (docs/internals/architecture.md). All others are forbidden.
fn allowed() -> BTreeMap<&'static str, BTreeSet<&'static str>> {
    let base = [
        "quorate-core",
        "quorate-policy",
        "quorate-proto",
        "quorate-audit",
        "quorate-service",
        "quorate-keystore",
        "quorate-file-guard",
    ];
    let [store, engine, web] =
        ["quorate-coordinator-store", "quorate-coordinator-engine", "quorate-coordinator-web"];
    let above = ["quorate-signer-node", "quorate-coordinator", "quorate-client"];
    let all: BTreeSet<&str> = base.into_iter().chain(above).collect();
    BTreeMap::from([
        ("quorate-core", BTreeSet::new()),
        ("quorate-policy", BTreeSet::new()),
        ("quorate-proto", BTreeSet::from(["quorate-core", "quorate-policy"])),
        ("quorate-file-guard", BTreeSet::new()),
        ("quorate-audit", BTreeSet::from(["quorate-file-guard"])),
        ("quorate-net", BTreeSet::new()),
        ("quorate-service", BTreeSet::from(["quorate-audit", "quorate-proto"])),
        (
            "quorate-keystore",
            BTreeSet::from(["quorate-policy", "quorate-proto", "quorate-service"]),
        ),
        ("quorate-node-state", BTreeSet::from(["quorate-core", "quorate-policy", "quorate-proto"])),
        ("quorate-signer-node", base.into_iter().chain(["quorate-node-state"]).collect()),
        (store, base.into_iter().chain(["quorate-net"]).collect()),
        (engine, base.into_iter().chain([store]).collect()),
        (web, base.into_iter().chain(["quorate-net", store, engine]).collect()),
        ("quorate-coordinator", base.into_iter().chain([store, engine, web]).collect()),
        ("quorate-client", BTreeSet::from(["quorate-proto", "quorate-policy"])),
        ("quorate-node-cli", base.into_iter().chain(["quorate-signer-node"]).collect()),
        (
            "quorate-relayer",
            BTreeSet::from([
                "quorate-audit",
                "quorate-client",
                "quorate-file-guard",
                "quorate-net",
                "quorate-policy",
                "quorate-proto",
                "quorate-service",
            ]),
        ),
        ("quorate", all.iter().copied().chain(["quorate-node-cli", "quorate-relayer"]).collect()),
        ("quorate-committee", BTreeSet::from(["quorate-core"])),
        ("quorate-wallet-client", BTreeSet::from(["quorate-core"])),
        (
            "quorate-wallet-server",
            BTreeSet::from([
                "quorate-core",
                "quorate-file-guard",
                "quorate-net",
                "quorate-policy",
                "quorate-wallet-client",
            ]),
        ),
        (
            "quorate-wallet-server-cli",
            BTreeSet::from([
                "quorate-core",
                "quorate-keystore",
                "quorate-net",
                "quorate-policy",
                "quorate-proto",
                "quorate-service",
                "quorate-wallet-server",
            ]),
        ),
        ("released-programs", BTreeSet::new()),
        ("quorate-core-tests", BTreeSet::new()),
        ("quickstart", BTreeSet::from(["quorate-core"])),
        ("quorate-testkit", BTreeSet::new()),
        (
            "quorate-cluster-testkit",
            BTreeSet::from(["quorate-policy", "quorate-proto", "quorate-testkit"]),
        ),
        ("test-features", BTreeSet::new()),
        ("benches", all.into_iter().collect()),
    ])
}

#[test]
fn crates_depend_only_on_what_the_architecture_allows() {
    let mut metadata = MetadataCommand::new()
        .manifest_path(concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.toml"))
        .no_deps()
        .other_options(vec!["--offline".to_owned()])
        .exec()
        .expect("cargo metadata of the workspace");
    // The fuzz targets may use every crate.
    metadata.packages.retain(|package| package.name != "quorate-fuzz");
    let ours: BTreeSet<&str> = metadata.packages.iter().map(|p| p.name.as_str()).collect();
    let allowed = allowed();
    assert_eq!(
        ours,
        allowed.keys().copied().collect(),
        "every crate of the workspace is in the table"
    );

    let mut forbidden = Vec::new();
    let mut seen = 0;
    for package in &metadata.packages {
        let from = package.name.as_str();
        for dependency in &package.dependencies {
            let to = dependency.name.as_str();
            if dependency.kind != DependencyKind::Normal || !ours.contains(to) {
                continue;
            }
            seen += 1;
            if !allowed[from].contains(to) {
                forbidden.push(format!("{from} -> {to}"));
            }
        }
    }
    assert!(seen >= 10, "the dependencies were read: {seen}");
    assert!(forbidden.is_empty(), "forbidden dependencies: {forbidden:?}");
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
        "hex prost quorate-core quorate-policy quorate-proto sha2 thiserror tracing zeroize"
    );
}

/// Complements the state's clippy.toml, which cannot ban a keyword or a whole module.
#[test]
fn the_state_is_synchronous_and_imports_no_io_or_secret_module() {
    let rules = [
        ("async await", "a check and its debit must be one step"),
        ("channel settings rand_core random", "I/O and randomness belong in the node"),
        ("frost:: ecdsa:: pair:: dkg:: backup:: export:: import:: party::", "it handles secrets"),
    ];

    for file in read_crate(concat!(env!("CARGO_MANIFEST_DIR"), "/../../signer-node/state")) {
        for (forbidden, reason) in rules {
            let found = forbidden.split_whitespace().find(|code| file.has(code));
            assert_eq!(found, None, "in {}: {reason}", file.module);
        }
    }
}

/// `verbs` uses all other modules of the CLI, so any use of it would be a cycle. Only the two
/// entry points stand above it.
#[test]
fn no_module_of_the_cli_depends_on_the_subcommands() {
    let mut paths = vec![PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/src"))];
    let mut users = Vec::new();
    while let Some(path) = paths.pop() {
        if path.file_stem().is_some_and(|name| name == "verbs") {
            continue;
        }
        if let Ok(entries) = path.read_dir() {
            paths.extend(entries.map(|entry| entry.expect("an entry").path()));
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("a source file");
        let mut code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        if code.any(|line| line.contains("verbs::")) {
            users.extend(path.file_name().map(ToOwned::to_owned));
        }
    }
    users.sort();
    assert_eq!(users, ["fuzzing.rs", "lib.rs"]);
}

/// Checks that tests/main.rs declares every test file, because cargo ignores an undeclared one.
#[test]
fn every_test_file_is_compiled() {
    let workspace = MetadataCommand::new().no_deps().exec().expect("the workspace");
    for package in &workspace.packages {
        let folder = package.manifest_path.with_file_name("tests");
        let Ok(main) = std::fs::read_to_string(folder.join("main.rs")) else { continue };
        for entry in folder.read_dir_utf8().expect("a folder") {
            let entry = entry.expect("a file");
            let Some(name) = entry.file_name().strip_suffix(".rs") else { continue };
            let is_target = package.targets.iter().any(|target| target.src_path == entry.path());
            let is_module = main.contains(&format!("mod {name};"));
            assert!(
                name == "main" || is_target || is_module,
                "add `mod {name};` to {folder}/main.rs"
            );
        }
    }
}
