//! Every source file with a decoder belongs to a fuzz target, or has a stated reason not to.
#![expect(clippy::expect_used, reason = "a test should panic at the point of failure")]

use std::{collections::BTreeSet, fs, path::Path};

use quorate_testkit::sources::rust_files;
use toml::{Table, Value};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Code that defines a decoder, or that hands bytes to a general one.
const MARKERS: [&str; 18] = [
    "fn decode",
    "fn deserialize",
    "fn from_json(",
    "fn from_str(",
    "fn from_wire(",
    "fn parse(",
    "fn parse<",
    "fn parse_",
    " Reader::measured(",
    " Reader::new(",
    "&mut Reader<",
    "Table::read",
    "json::from_reader",
    "json::from_slice",
    "json::from_str",
    "text_as_json!(",
    "toml::from_str",
    "wire_struct!(",
];

/// Modules that only tests use.
const TEST_SUPPORT: [&str; 6] = ["fuzzing", "rigged", "simulator", "testing", "tests", "vectors"];

fn has_decoder(text: &str) -> bool {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    MARKERS.iter().any(|marker| code.contains(marker))
}

/// Finds the files with a decoder, in every crate that users run or link.
fn decoders() -> BTreeSet<String> {
    let root = Path::new(ROOT);
    let folders = [
        "",
        "bindings",
        "chain-services",
        "cli",
        "clients",
        "coordinator",
        "libraries",
        "policy",
        "runtime",
        "signer-node",
    ];
    let folders = folders.map(|it| root.join(it).read_dir().expect("a folder"));
    let packages = folders.into_iter().flatten().map(|entry| entry.expect("an entry").path());
    let is_product = |path: &Path| {
        path.join("Cargo.toml").exists()
            && path.join("src").is_dir()
            && !path.ends_with("benches")
            && !path.ends_with("fuzz")
    };
    let files = packages.filter(|it| is_product(it)).flat_map(|it| rust_files(&it.join("src")));
    files
        .map(|path| path.strip_prefix(root).expect("a path below the root").display().to_string())
        .filter(|file| !file.split(['/', '.']).any(|name| TEST_SUPPORT.contains(&name)))
        .filter(|file| has_decoder(&fs::read_to_string(root.join(file)).expect("a source file")))
        .collect()
}

fn tables(file: &str) -> Table {
    toml::from_str(&fs::read_to_string(format!("{ROOT}/fuzz/{file}")).expect(file)).expect(file)
}

/// Returns the `sources` of a table, with each `{a,b}` group expanded.
fn sources(table: &Value) -> Vec<String> {
    let expand = |pattern: &Value| {
        let pattern = pattern.as_str().expect("a pattern");
        match *Vec::from_iter(pattern.split(['{', '}'])) {
            [head, group, tail] => {
                group.split(',').map(|name| [head, name, tail].concat()).collect()
            }
            _ => vec![pattern.to_owned()],
        }
    };
    table
        .get("sources")
        .and_then(Value::as_array)
        .expect("sources")
        .iter()
        .flat_map(expand)
        .collect()
}

/// Matches a pattern in which `*` stands for a part of one name, and `**/*` also for folders.
fn matches(pattern: &str, file: &str) -> bool {
    let Some((head, tail)) = pattern.split_once("**/*").or_else(|| pattern.split_once('*')) else {
        return pattern == file;
    };
    let middle = file.strip_prefix(head).and_then(|rest| rest.strip_suffix(tail));
    middle.is_some_and(|middle| pattern.contains("**") || !middle.contains('/'))
}

#[test]
fn every_decoder_has_a_fuzz_target_or_a_reason() {
    let mut unfuzzed = decoders();
    for (target, settings) in &tables("targets.toml") {
        let path = format!("{ROOT}/fuzz/fuzz_targets/{target}.rs");
        assert!(Path::new(&path).is_file(), "no target {target}; correct fuzz/targets.toml");
        for pattern in sources(settings) {
            unfuzzed.retain(|file| !matches(&pattern, file));
        }
    }
    let mut stale = Vec::new();
    for (name, group) in &tables("unfuzzed.toml") {
        let reason = group.get("reason").and_then(Value::as_str).unwrap_or_default();
        assert!(!reason.is_empty(), "[{name}] has no reason; add one to fuzz/unfuzzed.toml");
        stale.extend(sources(group).into_iter().filter(|file| !unfuzzed.remove(file)));
    }
    assert!(
        unfuzzed.is_empty(),
        "no fuzz target has these decoders; add them to fuzz/targets.toml or fuzz/unfuzzed.toml: {unfuzzed:#?}"
    );
    assert!(
        stale.is_empty(),
        "these files have a target or no decoder; remove them from fuzz/unfuzzed.toml: {stale:#?}"
    );
}
