//! Reads a crate's source files, for tests of its structure.

mod paths;
mod tokens;

use std::{
    fs,
    path::{Path, PathBuf},
};

use self::paths::{ModulePaths, join};

/// A source file without comments, literal text, and modules and imports under `#[cfg(test)]`.
#[derive(Debug)]
pub struct SourceFile {
    /// The module's path, such as `engine::requests`. It is empty for the crate root.
    pub module: String,
    /// Words, `::` and single punctuation marks.
    pub tokens: Vec<String>,
    paths: ModulePaths,
    test_modules: Vec<String>,
}

impl SourceFile {
    /// Parses the text of `module`.
    pub fn parse(module: &str, text: &str) -> Self {
        let mut tokens = tokens::tokenize(text);
        let removed = tokens::remove_unit_tests(&mut tokens);
        Self {
            module: module.to_owned(),
            paths: ModulePaths::find(module, &tokens),
            test_modules: removed.iter().map(|name| join(&[module, name])).collect(),
            tokens,
        }
    }

    /// Returns whether the file is `module` or below it.
    pub fn is_in(&self, module: &str) -> bool {
        is_within(&self.module, module)
    }

    /// Returns whether the file contains the tokens of `code` in a row, such as `impl Engine {`.
    pub fn has(&self, code: &str) -> bool {
        let wanted = tokens::tokenize(code);
        self.tokens.windows(wanted.len()).any(|window| window == wanted)
    }

    /// Returns the paths into its own crate that the file names, each from the crate root.
    pub fn imports(&self) -> impl Iterator<Item = &str> {
        self.paths.named.iter().map(String::as_str)
    }

    /// Replaces the first segment of `path` by what it means in this file.
    pub(crate) fn expand(&self, path: &str) -> String {
        let (first, rest) = path.split_once("::").unwrap_or((path, ""));
        join(&[self.paths.bindings.get(first).map_or(first, String::as_str), rest])
    }
}

/// Reads the `src` folder of the package in `package_dir`, without the files of test-only modules.
pub fn read_crate(package_dir: impl AsRef<Path>) -> Vec<SourceFile> {
    let src = package_dir.as_ref().join("src");
    let read = |path: &PathBuf| {
        let relative = path.strip_prefix(&src).expect("a path below src").with_extension("");
        let module = relative.display().to_string().replace('/', "::");
        let text = fs::read_to_string(path).expect("a source file");
        SourceFile::parse(if module == "lib" { "" } else { &module }, &text)
    };
    let mut files: Vec<SourceFile> = rust_files(&src).iter().map(read).collect();
    let tests: Vec<String> = files.iter().flat_map(|file| file.test_modules.clone()).collect();
    files.retain(|file| !tests.iter().any(|module| file.is_in(module)));
    files
}

/// Returns the Rust files below `folder`, sorted.
pub fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("a source folder") {
        let path = entry.expect("a folder entry").path();
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// Returns whether `path` is `module` or below it.
pub fn is_within(path: &str, module: &str) -> bool {
    module.is_empty()
        || path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use super::SourceFile;

    fn imports(module: &str, text: &str) -> String {
        Vec::from_iter(SourceFile::parse(module, text).imports()).join(" ")
    }

    #[test]
    fn imports_are_found_in_every_spelling() {
        for (text, expected) in [
            ("use super::super::keys::{Key, record};", "a::keys::Key a::keys::record"),
            ("use crate::{x::{self, Y as Z}, w::*,};", "w x x::Y"),
            ("use {crate::x, std::fs};", "x"),
            ("use crate::x as y; fn f() { y::z::g::<crate::T>() }", "T x x::z::g"),
            ("mod d; fn f() { d::g(); $crate::x::h() }", "a::b::c::d::g x::h"),
            ("mod d { use super::super::X; } use super::Y;", "a::b::X a::b::Y"),
            ("type T = <crate::X as crate::Y>::Z;", "X Y"),
            ("mod d; pub(in crate::a) fn f() { x.d::<u8>() }", ""),
            ("#[cfg(test)] mod tests { use crate::x; } use crate::y;", "y"),
            ("#[cfg(test)] use crate::{x, z}; use crate::y;", "y"),
        ] {
            assert_eq!(imports("a::b::c", text), expected, "{text}");
        }
    }

    #[test]
    fn the_scanner_finds_nested_imports_and_skips_comments_and_strings() {
        let text = r##"use crate::{api::{Api}, clock}; // crate::http
            fn f<'a>(x: &'a u8) { crate::g('"', b'\'', "crate::x \" crate::y", r#"" crate::z \"#);
            /* crate::w */ crate::h() }"##;
        assert_eq!(imports("", text), "api::Api clock g h");
    }
}
