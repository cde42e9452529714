//! Reads a crate's source files, for the tests that ban words from them.

use std::{
    fs,
    path::{Path, PathBuf},
};

const TEST_ONLY: &str = "#[cfg(test)]\n";

/// A source file without its comment lines and its unit tests.
#[derive(Debug)]
pub struct SourceFile {
    /// The path below `src` without the extension, such as `engine/requests`.
    pub module: PathBuf,
    /// The remaining text.
    pub code: String,
}

impl SourceFile {
    /// Returns the first of the space-separated `banned` words that the code has as a whole word.
    pub fn find_any<'a>(&self, banned: &'a str) -> Option<&'a str> {
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        banned.split_whitespace().find(|word| {
            self.code.match_indices(word).any(|(start, _)| {
                let (before, rest) = self.code.split_at(start);
                let (_, after) = rest.split_at(word.len());
                !(before.ends_with(is_word)
                    || word.ends_with(is_word) && after.starts_with(is_word))
            })
        })
    }
}

/// Reads the `src` folder of the package in `package_dir`, without the files of test-only modules.
pub fn read_crate(package_dir: impl AsRef<Path>) -> Vec<SourceFile> {
    let src = package_dir.as_ref().join("src");
    let mut files = Vec::new();
    let mut test_modules = Vec::new();
    for path in rust_files(&src) {
        let module = path.strip_prefix(&src).expect("a path below src").with_extension("");
        let folder = if module == Path::new("lib") { Path::new("") } else { &module };
        let text = fs::read_to_string(&path).expect("a source file");

        let mut sections = text.split(TEST_ONLY);
        let mut code = sections.next().expect("the start").to_owned();
        for section in sections {
            let (item, rest) = section.split_once('\n').expect("an item");
            match item.split_once("mod ").map(|(_, name)| name.strip_suffix(';')) {
                Some(Some(name)) => {
                    test_modules.push(folder.join(name));
                    code += rest;
                }
                Some(None) => code += rest.split_once("\n}\n").expect("the module's end").1,
                None => code.extend([TEST_ONLY, section]),
            }
        }
        let lines = code.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//"));
        files.push(SourceFile { code: lines.collect(), module });
    }
    files.retain(|file| !test_modules.iter().any(|module| file.module.starts_with(module)));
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
