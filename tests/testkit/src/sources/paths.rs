//! Finds the paths into its own crate that a source file names.

use std::collections::{BTreeMap, BTreeSet};

use super::tokens::{closing_brace, is_word};

/// The paths of one module and its inline modules. All start at the crate root, without `crate::`.
#[derive(Debug, Default)]
pub(super) struct ModulePaths {
    pub(super) named: BTreeSet<String>,
    /// The path behind each name that `use` or `mod` brings into the module.
    pub(super) bindings: BTreeMap<String, String>,
}

/// A path as it is written, with the prefix of its group.
struct WrittenPath<'a> {
    segments: Vec<&'a str>,
    /// The name that the path gets if it is part of a `use`.
    name: &'a str,
}

impl ModulePaths {
    pub(super) fn find(module: &str, tokens: &[String]) -> Self {
        let (mut found, mut imported, mut inline) = (Self::default(), Vec::new(), Vec::new());
        let mut at = 0;
        while at < tokens.len() {
            at = match [0, 1, 2].map(|offset| token(tokens, at + offset)) {
                ["mod", name, next @ ("{" | ";")] => {
                    let (child, end) = (join(&[module, name]), closing_brace(tokens, at + 2));
                    if next == "{" {
                        found.named.extend(Self::find(&child, &tokens[at + 3..end]).named);
                    }
                    found.bindings.insert(name.to_owned(), child);
                    end + 1
                }
                // A visibility imports nothing.
                ["pub", "(", "in"] => read_tree(tokens, at + 3, Vec::new(), &mut Vec::new()),
                ["use", ..] => read_tree(tokens, at + 1, Vec::new(), &mut imported),
                // A method with type arguments, as in `.parse::<u8>()`, is no path.
                [".", _, "::"] if token(tokens, at + 3) == "<" => at + 3,
                [first, "::", _] if first.starts_with(is_word) => {
                    read_tree(tokens, at, Vec::new(), &mut inline)
                }
                _ => at + 1,
            };
        }

        for path in &imported {
            if let Some(absolute) = found.resolve(module, &path.segments) {
                // A function may have the name of the module that it comes from.
                found.bindings.entry(path.name.to_owned()).or_insert(absolute);
            }
        }

        for path in imported.iter().chain(&inline) {
            found.named.extend(found.resolve(module, &path.segments));
        }
        found
    }

    /// Returns the path from the crate root, or `None` if it leads into another crate.
    fn resolve(&self, module: &str, segments: &[&str]) -> Option<String> {
        let (base, rest) = match segments {
            ["crate", rest @ ..] => ("", rest),
            ["self" | "super", ..] => (module, segments),
            [first, rest @ ..] => (self.bindings.get(*first)?.as_str(), rest),
            [] => return None,
        };
        let mut path: Vec<&str> = base.split("::").collect();
        for segment in rest {
            match *segment {
                "super" => drop(path.pop()),
                "self" => {}
                name => path.push(name),
            }
        }
        Some(join(&path))
    }
}

/// Reads a path or a group of paths that starts at `at`, and returns the index after it.
fn read_tree<'a>(
    tokens: &'a [String],
    mut at: usize,
    mut segments: Vec<&'a str>,
    paths: &mut Vec<WrittenPath<'a>>,
) -> usize {
    while token(tokens, at + 1) == "::" && token(tokens, at).starts_with(is_word) {
        segments.push(token(tokens, at));
        at += 2;
    }

    let mut name = token(tokens, at);
    match name {
        "{" => {
            let end = closing_brace(tokens, at);
            while at + 1 < end {
                at = read_tree(tokens, at + 1, segments.clone(), paths);
            }
            return end + 1;
        }
        "self" => name = segments.last().copied().unwrap_or(name),
        _ if name.starts_with(is_word) => segments.push(name),
        _ => {}
    }

    if token(tokens, at + 1) == "as" && token(tokens, at + 3) != "::" {
        at += 2;
        name = token(tokens, at);
    }
    paths.push(WrittenPath { segments, name });
    at + 1
}

fn token(tokens: &[String], at: usize) -> &str {
    tokens.get(at).map_or("", String::as_str)
}

/// Joins the parts of a path. The crate root's path is empty.
pub(super) fn join(parts: &[&str]) -> String {
    Vec::from_iter(parts.iter().copied().filter(|part| !part.is_empty())).join("::")
}
