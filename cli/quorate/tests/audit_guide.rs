//! Checks that the functions and tests named in the audit guide exist.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_testkit::sources::rust_files;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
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
