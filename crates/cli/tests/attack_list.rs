//! Checks that docs/internals/attacks.md lists exactly the attack tests that exist, each with its
//! file, and that the functions and tests named in the audit guide exist.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_testkit::sources::rust_files;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the name of the function declared on this line if it is an attack test (`aNN_...`).
fn attack_test(line: &str) -> Option<&str> {
    let line = line.trim_start().trim_start_matches("pub(super) ");
    let rest = line.strip_prefix("async ").unwrap_or(line);
    let (name, _) = rest.strip_prefix("fn ")?.split_once('(')?;
    let number = name.strip_prefix('a')?.split('_').next()?;
    let named = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    named.then_some(name)
}

fn tests_in_the_tree() -> io::Result<BTreeSet<(String, String)>> {
    let root = root();
    let mut crates =
        ["mpc-core", "proto", "signer-node", "coordinator"].map(|name| root.join(name)).to_vec();
    for folder in ["crates", "signer-node", "coordinator"] {
        for entry in fs::read_dir(root.join(folder))? {
            crates.push(entry?.path());
        }
    }
    let folders = crates.iter().flat_map(|path| [path.join("src"), path.join("tests")]);
    let files = folders.filter(|folder| folder.is_dir()).flat_map(|folder| rust_files(&folder));
    let mut tests = BTreeSet::new();
    for file in files {
        let text = fs::read_to_string(&file)?;
        let path = file.strip_prefix(&root).unwrap_or(&file);
        let path = path.to_string_lossy().into_owned();
        tests.extend(
            text.lines().filter_map(attack_test).map(|name| (name.to_owned(), path.clone())),
        );
    }
    Ok(tests)
}

fn tests_in_the_list() -> io::Result<BTreeSet<(String, String)>> {
    let text = fs::read_to_string(root().join("docs/internals/attacks.md"))?;
    let entry = |line: &str| {
        let (name, path) = line.strip_prefix("- `")?.split_once("` (")?;
        Some((name.to_owned(), path.strip_suffix(')')?.to_owned()))
    };
    Ok(text.lines().filter_map(entry).collect())
}

#[test]
fn the_list_of_attacks_names_every_test_and_no_other() -> io::Result<()> {
    let (tree, list) = (tests_in_the_tree()?, tests_in_the_list()?);
    let missing: Vec<_> = tree.difference(&list).collect();
    let stale: Vec<_> = list.difference(&tree).collect();
    assert!(missing.is_empty(), "not in docs/internals/attacks.md: {missing:#?}");
    assert!(stale.is_empty(), "no longer in the tree: {stale:#?}");
    assert!(tree.len() > 200, "found only {} tests", tree.len());
    Ok(())
}

#[test]
fn the_audit_guide_names_functions_and_tests_that_exist() -> io::Result<()> {
    let core = root().join("mpc-core");
    let files = rust_files(&core);
    let all: String = files.iter().map(fs::read_to_string).collect::<io::Result<_>>()?;
    let has =
        |code: &str, name| ['(', '<'].iter().any(|next| code.contains(&format!("fn {name}{next}")));
    let guide = fs::read_to_string(root().join("docs/internals/audit-guide.md"))?;
    let mut rows = 0;
    for row in guide.lines().filter(|line| line.contains(".rs` | ")) {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        let code = fs::read_to_string(core.join("src").join(cells[3]))?;
        assert!(has(&code, cells[4]) && has(&all, cells[5]), "{row}");
        rows += 1;
    }
    assert!(rows > 30, "found only {rows} rows");
    Ok(())
}
