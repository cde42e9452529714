//! Checks the coordinator's layering by reading its source files.
//!
//! The components have private fields, so one can reach another only by naming its module or type.
#![expect(clippy::expect_used, reason = "tests")]

use std::{collections::BTreeSet, fs, path::Path};

/// Module and type of each component. A component may use only those that follow it.
const COMPONENTS: [(&str, &str); 6] = [
    ("supervisor", "Supervisor"),
    ("queries", "Queries"),
    ("requests", "Requests"),
    ("key_lifecycle", "KeyLifecycle"),
    ("governance", "Governance"),
    ("audit", "Audit"),
];

/// The modules above the engine.
const FRONT_ENDS: [&str; 5] = ["api", "console", "health", "http", "server"];

/// A source file, split into tokens.
struct Source {
    /// The path below `src`, without the extension, such as `engine/requests/sign`.
    module: String,
    tokens: Vec<String>,
}

impl Source {
    fn is_in(&self, module: &str) -> bool {
        Path::new(&self.module).starts_with(module)
    }

    fn has(&self, sequence: &[&str]) -> bool {
        self.tokens.windows(sequence.len()).any(|window| window == sequence)
    }

    /// Returns the first segment of every path that starts with `root::`, also inside `{...}`.
    fn modules_below(&self, root: &str) -> BTreeSet<&str> {
        let mut modules = BTreeSet::new();
        let mut tokens = self.tokens.iter().map(String::as_str);
        while tokens.any(|token| token == root) {
            if !tokens.clone().take(2).eq([":", ":"]) {
                continue;
            }
            let (mut depth, mut previous) = (0_u32, "");
            for token in tokens.clone().skip(2) {
                match token {
                    "{" => depth = depth.saturating_add(1),
                    "}" => depth = depth.saturating_sub(1),
                    _ if depth <= 1 && matches!(previous, "" | "{" | ",") => {
                        modules.insert(token);
                    }
                    _ => {}
                }
                if depth == 0 {
                    break;
                }
                previous = token;
            }
        }
        modules
    }

    /// Returns whether the file names a module that is directly below `engine`.
    fn uses_engine_module(&self, module: &str) -> bool {
        ["engine", "super"].iter().any(|root| self.modules_below(root).contains(module))
    }
}

/// Splits code into identifiers and single characters. Skips comments and the contents of strings.
fn tokenize(code: &str) -> Vec<String> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    let code = code.replace("'\"'", "''");
    let mut chars = code.chars().peekable();
    while let Some(first) = chars.next() {
        match first {
            '/' if chars.peek() == Some(&'/') => while chars.next_if(|c| *c != '\n').is_some() {},
            '"' => {
                while let Some(c) = chars.next().filter(|c| *c != '"') {
                    if c == '\\' {
                        chars.next();
                    }
                }
            }
            _ if first.is_whitespace() => {}
            _ => {
                let mut token = first.to_string();
                while let Some(c) = chars.next_if(|c| is_word(first) && is_word(*c)) {
                    token.push(c);
                }
                tokens.push(token);
            }
        }
    }
    tokens
}

fn sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let (mut sources, mut folders) = (Vec::new(), vec![root.clone()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a source folder") {
            let path = entry.expect("a folder entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let module = path.strip_prefix(&root).expect("a path below src").with_extension("");
                let tokens = tokenize(&fs::read_to_string(&path).expect("a source file"));
                sources.push(Source { module: module.display().to_string(), tokens });
            }
        }
    }
    sources
}

#[test]
fn the_scanner_finds_nested_imports_and_skips_comments_and_strings() {
    let code = r#"use crate::{api::{Api, Calls}, clock}; // crate::http
        fn f() { crate::links::g('"', "crate::console \" crate::server"); crate::keys::h() }"#;
    let source = Source { module: String::new(), tokens: tokenize(code) };
    assert_eq!(source.modules_below("crate"), BTreeSet::from(["api", "clock", "keys", "links"]));
}

#[test]
fn a_component_uses_only_the_components_below_it() {
    let sources = sources();
    for (row, (module, name)) in COMPONENTS.iter().enumerate() {
        let root = format!("engine/{module}");
        let is_root = |source: &&Source| source.module == root;
        assert!(sources.iter().find(is_root).is_some_and(|it| it.has(&["struct", name])), "{root}");
        let may_use = |source: &Source| {
            let mut users = COMPONENTS.iter().take(row.saturating_add(1));
            source.module == "engine" || users.any(|(it, _)| source.is_in(&format!("engine/{it}")))
        };
        for source in sources.iter().filter(|source| source.is_in("engine") && !may_use(source)) {
            let uses = source.uses_engine_module(module) || source.has(&[name]);
            assert!(!uses, "{} must not use {name}", source.module);
        }
    }
}

#[test]
fn components_have_private_fields_and_methods_only_in_their_own_module() {
    for source in sources() {
        for (module, name) in COMPONENTS {
            let is_own = source.is_in(&format!("engine/{module}"));
            assert!(is_own || !source.has(&["impl", name, "{"]), "{}: {name}", source.module);
            if source.module == format!("engine/{module}") {
                let fields = source.tokens.windows(2).skip_while(|it| *it != ["struct", name]);
                let mut fields = fields.flatten().take_while(|token| *token != "}");
                assert!(fields.all(|token| token != "pub"), "{name} has a public field");
            }
        }
    }
}

#[test]
fn only_the_server_and_the_api_hold_the_engine() {
    for source in sources().iter().filter(|source| source.module != "engine") {
        let module = source.module.as_str();
        let implements = source.has(&["impl", "Engine"]) || source.has(&["for", "Engine"]);
        assert!(!implements, "{module}: Engine is implemented in engine.rs only");
        let may_hold = matches!(module, "api" | "server");
        assert!(may_hold || !source.has(&["Engine"]), "{module} must not use Engine");
    }
}

#[test]
fn the_console_and_http_go_through_the_api() {
    for source in sources().iter().filter(|it| it.is_in("console") || it.is_in("http")) {
        assert!(!source.has(&["engine"]), "{} must call the API, not the engine", source.module);
    }
}

#[test]
fn lower_layers_do_not_import_higher_ones() {
    let is_front_end = |source: &Source| FRONT_ENDS.iter().any(|module| source.is_in(module));
    for source in sources().iter().filter(|source| !is_front_end(source)) {
        let mut forbidden = FRONT_ENDS.to_vec();
        if !source.is_in("engine") {
            forbidden.push("engine");
        }
        let imported = source.modules_below("crate");
        for module in forbidden {
            assert!(!imported.contains(module), "{} must not import {module}", source.module);
        }
    }
}
