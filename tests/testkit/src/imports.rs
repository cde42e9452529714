//! Checks the imports between the components of a crate.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources::{SourceFile, is_within};

/// The components of a crate and the imports between them.
///
/// A name that the crate root re-exports counts for the module that the root takes it from. Any
/// other re-export counts for the module that re-exports it.
#[derive(Debug)]
pub struct ImportGraph {
    /// For each component, the others that it imports, each with one example.
    edges: BTreeMap<String, BTreeMap<String, String>>,
}

impl ImportGraph {
    /// Builds the graph. `component_of` gets the path of a module or an item and returns its
    /// component, or `None` to leave it out.
    pub fn new(files: &[SourceFile], component_of: impl Fn(&str) -> Option<String>) -> Self {
        let root = files.iter().find(|file| file.module.is_empty());
        let mut edges = BTreeMap::<_, BTreeMap<_, _>>::new();
        for file in files {
            let Some(user) = component_of(&file.module) else { continue };
            let imports = edges.entry(user.clone()).or_default();
            for path in file.imports() {
                let path = root.map_or_else(|| path.to_owned(), |root| root.expand(path));
                if let Some(used) = component_of(&path).filter(|used| *used != user) {
                    imports.entry(used).or_insert_with(|| format!("{} uses {path}", file.module));
                }
            }
        }
        assert!(!edges.is_empty(), "no file belongs to a component; check the module names");
        Self { edges }
    }

    /// Builds the graph of the modules directly below `parent`, by their short names. An empty
    /// `parent` is the crate root. The parent's own file and items are left out.
    pub fn of_children(files: &[SourceFile], parent: &str) -> Self {
        let child_of = |path: &str| {
            let rest = path.strip_prefix(parent).filter(|_| is_within(path, parent))?;
            rest.split("::").find(|segment| !segment.is_empty()).map(str::to_owned)
        };
        let children: BTreeSet<_> = files.iter().filter_map(|it| child_of(&it.module)).collect();
        Self::new(files, |path| child_of(path).filter(|child| children.contains(child)))
    }

    /// Returns the components that have a file.
    pub fn components(&self) -> BTreeSet<&str> {
        self.edges.keys().map(String::as_str).collect()
    }

    /// Returns whether `user` imports `used`, directly or through other components.
    fn reaches(&self, user: &str, used: &str) -> bool {
        let (mut seen, mut pending) = (BTreeSet::new(), vec![user]);
        while let Some(next) = pending.pop() {
            let imports = self.edges.get(next).into_iter().flat_map(BTreeMap::keys);
            pending.extend(imports.map(String::as_str).filter(|name| seen.insert(*name)));
        }
        seen.contains(used)
    }

    /// Asserts that `may_import(user, used)` holds for every import.
    #[track_caller]
    pub fn assert_imports(&self, may_import: impl Fn(&str, &str) -> bool) {
        let found = self.describe(|user, used| !may_import(user, used));
        assert!(found.is_empty(), "forbidden imports; move what they need down:\n{found}");
    }

    /// Asserts that no import is part of a cycle.
    #[track_caller]
    pub fn assert_acyclic(&self) {
        let found = self.describe(|user, used| self.reaches(used, user));
        assert!(found.is_empty(), "imports form a cycle; move what they share down:\n{found}");
    }

    /// Asserts that every component is in exactly one layer, that none imports from a higher layer
    /// and that there is no cycle. The lowest layer comes first, and spaces separate its components.
    #[track_caller]
    pub fn assert_layers(&self, layers: &[&str]) {
        let mut levels = BTreeMap::new();
        for (level, names) in layers.iter().enumerate() {
            for name in names.split_whitespace() {
                assert!(levels.insert(name, level).is_none(), "{name} is listed twice");
            }
        }
        let (listed, present) = (levels.keys().copied().collect(), self.components());
        let different = Vec::from_iter(present.symmetric_difference(&listed));
        assert!(different.is_empty(), "layers and sources differ; add or remove {different:?}");
        self.assert_imports(|user, used| levels.get(used).is_some_and(|it| *it <= levels[user]));
        self.assert_acyclic();
    }

    fn describe(&self, is_selected: impl Fn(&str, &str) -> bool) -> String {
        let mut lines = Vec::new();
        for (user, imports) in &self.edges {
            let selected = imports.iter().filter(|(used, _)| is_selected(user, used));
            lines.extend(selected.map(|(used, example)| format!("{user} -> {used} ({example})")));
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::{ImportGraph, SourceFile};

    fn graph(lowest: &str) -> ImportGraph {
        let files = [
            ("", "mod a; mod b; mod c; pub use c::Top;"),
            ("a", lowest),
            ("b::inner", "use super::super::a;"),
            ("c", "use crate::b;"),
        ];
        ImportGraph::of_children(&files.map(|(module, text)| SourceFile::parse(module, text)), "")
    }

    #[test]
    fn imports_may_go_down_or_stay_in_their_layer() {
        graph("").assert_layers(&["a", "b c"]);
    }

    #[test]
    #[should_panic(expected = "b -> a (b::inner uses a)")]
    fn an_upward_import_is_found() {
        graph("").assert_layers(&["b", "a c"]);
    }

    #[test]
    #[should_panic(expected = "a -> c (a uses c::Top)")]
    fn a_cycle_through_a_re_export_of_the_root_is_found() {
        graph("use crate::Top;").assert_layers(&["a b c"]);
    }

    #[test]
    #[should_panic(expected = "add or remove [\"c\"]")]
    fn a_component_without_a_layer_is_found() {
        graph("").assert_layers(&["a b"]);
    }
}
