//! Counts the handwritten lines of code that a build compiles.
//!
//! Comments, blank lines and items whose `cfg` is false do not count. Items are recognised by
//! rustfmt's layout.

use std::fs;
use std::path::Path;

use cargo_metadata::cargo_platform::{Cfg, CfgExpr};

/// Counts the lines of a crate root and of all modules below it.
pub(super) fn count_crate(root: &Path, cfgs: &[Cfg]) -> usize {
    count_module(root, root.parent().expect("a folder"), cfgs)
}

/// Counts the lines of each module that a crate root declares, with the modules below it.
pub(super) fn count_top_modules(root: &Path, cfgs: &[Cfg]) -> Vec<(String, usize)> {
    let text = read(root);
    let folder = root.parent().expect("a folder");
    let names = compiled_lines(&text, cfgs).into_iter().filter_map(declared_module);
    names.map(|name| (name.to_owned(), count_submodule(folder, name, cfgs))).collect()
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
}

fn count_submodule(parent: &Path, name: &str, cfgs: &[Cfg]) -> usize {
    let folder = parent.join(name);
    count_module(&folder.with_extension("rs"), &folder, cfgs)
}

fn count_module(file: &Path, submodules: &Path, cfgs: &[Cfg]) -> usize {
    let text = read(file);
    let lines = compiled_lines(&text, cfgs);
    for line in lines.iter().map(|line| line.trim_start()) {
        let is_included = line.starts_with("include!") && !line.contains("generated/");
        assert!(
            !is_included && !line.starts_with("#[path"),
            "{}: `{line}` is not counted; use a plain `mod` declaration",
            file.display()
        );
    }
    let names = lines.iter().filter_map(|line| declared_module(line));
    let below = names.map(|name| count_submodule(submodules, name, cfgs));
    below.chain([lines.iter().filter(|line| is_code(line)).count()]).sum()
}

fn is_code(line: &str) -> bool {
    let text = line.trim_start();
    !text.is_empty() && !text.starts_with("//")
}

/// Returns the name in a `mod name;` line.
fn declared_module(line: &str) -> Option<&str> {
    let (visibility, name) = line.trim_start().strip_suffix(';')?.split_once("mod ")?;
    (visibility.is_empty() || visibility.starts_with("pub")).then_some(name)
}

/// Returns the lines without the disabled items and their documentation.
fn compiled_lines<'a>(text: &'a str, cfgs: &[Cfg]) -> Vec<&'a str> {
    let mut kept: Vec<&str> = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let condition = line.trim().strip_prefix("#[cfg(").and_then(|it| it.strip_suffix(")]"));
        let condition = condition.and_then(|it| it.parse::<CfgExpr>().ok());
        if condition.is_none_or(|it| it.matches(cfgs)) {
            kept.push(line);
        } else {
            while kept.pop_if(|line| line.trim_start().starts_with("///")).is_some() {}
            skip_item(&mut lines);
        }
    }
    kept
}

/// Consumes the lines of one item, field, match arm or statement.
fn skip_item<'a>(lines: impl Iterator<Item = &'a str>) {
    // The contents of a bracket are indented further than the line that closes it.
    let mut open_at = None;
    for line in lines {
        let code = line.trim();
        let closes = |at| indentation(line) == at && code.starts_with([')', ']', '}', '>', '{']);
        if code.starts_with("//") || !open_at.is_none_or(closes) {
            continue;
        }
        let opens = code.ends_with(['(', '[', '{', '<']) || code == "where";
        open_at = opens.then(|| indentation(line));
        if code.ends_with([';', ',', '}']) {
            return;
        }
    }
    panic!("the end of a disabled item was not found; run rustfmt");
}

fn indentation(line: &str) -> usize {
    line.bytes().take_while(|byte| *byte == b' ').count()
}

#[test]
fn only_disabled_items_are_left_out() {
    let cfgs = ["unix", "feature = \"on\""].map(|it| it.parse().expect("a cfg"));
    for item in [
        "mod other;",
        "const TEXT: &str =\n    \"text\";",
        "#[expect(\n    unused,\n)]\nfn f<T>(\n    t: T,\n)\nwhere\n    T: Copy,\n{\n    g();\n}",
        "mod tests {\n    const TEXT: &str = \"\nunindented;\n\";\n\n    fn f() {}\n}",
    ] {
        let text = |cfg| format!("// before\n/// Its text.\n#[cfg({cfg})]\n{item}\nmod after;");
        let (enabled, disabled) = (text("any(test, feature = \"on\")"), text("not(unix)"));
        assert_eq!(compiled_lines(&enabled, &cfgs).join("\n"), enabled);
        assert_eq!(compiled_lines(&disabled, &cfgs), ["// before", "mod after;"]);
    }
}

#[test]
fn comments_and_blank_lines_are_not_code() {
    let others = ["", "    ", "// why", "    /// Its text.", "//! The module."];
    assert_eq!(others.map(is_code), [false; 5]);
    assert_eq!(["}", "    f(); // why", "#[must_use]"].map(is_code), [true; 3]);
}

#[test]
fn only_modules_in_other_files_are_followed() {
    let lines = ["mod a;", "pub(crate) mod b;", "mod c {", "// mod d;"];
    assert_eq!(lines.map(declared_module), [Some("a"), Some("b"), None, None]);
}
