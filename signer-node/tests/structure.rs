//! Checks the structure of `src/engine/`: the imports between components, and the purity of
//! `state/`.

#![expect(clippy::unwrap_used, reason = "a test that cannot read the sources fails")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Every component with the components that it may import. A component may name only rows above
/// its own, so there is no cycle.
const COMPONENTS: &[(&str, &str)] = &[
    ("state::identity", ""),
    ("state::rows", ""),
    ("state::effects", ""),
    ("state::governance", "state::identity state::rows state::effects"),
    ("state::keyring", "state::identity state::rows state::effects state::governance"),
    (
        "state::limits",
        "state::identity state::rows state::effects state::governance state::keyring",
    ),
    (
        "state::requests",
        "state::identity state::rows state::effects state::governance state::limits",
    ),
    ("state::retention", "state::limits"),
    (
        "state::authorize",
        "state::identity state::effects state::governance state::keyring state::limits \
         state::requests state::retention",
    ),
    (
        "state",
        "state::identity state::effects state::governance state::keyring state::limits \
         state::requests state::retention",
    ),
    ("identity", "state::identity state::keyring"),
    ("active_share", ""),
    ("inbox", ""),
    ("time", "identity"),
    ("key_store", "active_share state::keyring"),
    ("peers", "identity"),
    ("audit", "identity inbox time state::governance state::authorize"),
    ("evidence", "identity peers audit"),
    ("pools", "identity active_share state::keyring peers"),
    ("clone_detection", "identity active_share time state::keyring peers audit pools"),
    ("ceremony_table", "state::rows state::keyring key_store"),
    (
        "shared",
        "active_share time state::effects state::limits state::authorize state audit \
         clone_detection ceremony_table",
    ),
    ("pairs", "identity state::rows key_store peers audit evidence pools shared"),
    ("status", "identity time state::keyring peers audit pools shared pairs"),
    ("metrics", "identity state::keyring peers audit evidence pools shared pairs"),
    ("dialer", "identity state::requests peers pools shared pairs"),
    ("announcements", "identity state::effects state::governance state::requests audit shared"),
    (
        "reservations",
        "identity state::effects state::keyring state::limits state::authorize audit shared \
         announcements",
    ),
    ("idempotency", "identity state::governance state::requests peers shared dialer"),
    (
        "governance",
        "identity time state::governance state::keyring peers audit shared status dialer \
         idempotency",
    ),
    (
        "signing",
        "identity active_share time state::keyring state::authorize peers audit pools \
         clone_detection shared pairs dialer",
    ),
    (
        "ceremonies",
        "identity active_share time state::keyring key_store peers audit evidence pools \
         ceremony_table shared pairs status metrics dialer",
    ),
    ("export", "identity state::keyring audit shared"),
    ("host", "identity inbox audit shared governance"),
    ("recovery", "identity inbox state::governance peers shared dialer governance"),
    (
        "startup",
        "identity active_share time state::identity state::rows state::governance state::keyring \
         state::limits state::requests state key_store audit clone_detection ceremony_table pairs",
    ),
    ("backup", "state::governance state::keyring key_store audit metrics recovery startup"),
    ("retained", "state::keyring key_store audit startup backup"),
    ("clock", "identity inbox audit shared host startup backup"),
    (
        "decoders",
        "state::governance state::keyring state::requests pools clone_detection ceremony_table \
         pairs recovery",
    ),
    (
        "wiring",
        "identity inbox time peers audit evidence pools clone_detection shared pairs status metrics \
         dialer announcements reservations idempotency governance signing ceremonies export host \
         recovery startup clock",
    ),
    (
        "dispatch",
        "state::governance state::requests peers audit pools clone_detection ceremony_table metrics \
         recovery wiring",
    ),
];

/// Names that would give `state/` a runtime, the store, a clock, randomness or a secret's seal.
const FORBIDDEN_IN_STATE: &str = "tokio async await thread fs rustix Store Pending Vault Recorder \
    Clock Reading TimeSource Instant SystemTime getrandom rand_core random";

/// A source file below `src/engine/`.
struct Source {
    /// The module path, relative to `engine`.
    module: Vec<String>,
    /// The text without comments, string literals and unit tests.
    code: String,
}

impl Source {
    fn new(module: &str, text: &str) -> Self {
        Self { module: module.split('/').map(str::to_owned).collect(), code: code_of(text) }
    }

    fn name(&self) -> String {
        self.module.join("/")
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        self.code.split(|c: char| !c.is_alphanumeric() && c != '_')
    }

    /// Returns the other components that the code names by a path.
    fn imports(&self) -> BTreeSet<String> {
        let paths = self.code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
        let targets = paths.filter_map(|path| self.resolve(path));
        let own = component_of(&self.module);
        targets.map(|target| component_of(&target)).filter(|other| *other != own).collect()
    }

    /// Makes a path relative to `engine`; `None` if it leads elsewhere.
    fn resolve(&self, path: &str) -> Option<Vec<String>> {
        let (mut module, rest) = match path.strip_prefix("crate::engine::") {
            Some(rest) => (Vec::new(), rest),
            None if path.starts_with("super::") || path.starts_with("self::") => {
                (self.module.clone(), path)
            }
            None => return None,
        };
        for segment in rest.split("::") {
            match segment {
                "super" => drop(module.pop()),
                "self" | "" => {}
                name => module.push(name.to_owned()),
            }
        }
        Some(module)
    }
}

/// Returns a module's component: its top-level module, or its part of `state`.
fn component_of(module: &[String]) -> String {
    match module {
        [] => "engine".to_owned(),
        [state, part, ..] if state == "state" && part.starts_with(char::is_lowercase) => {
            format!("state::{part}")
        }
        [first, ..] => first.clone(),
    }
}

fn code_of(text: &str) -> String {
    let text = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    let (mut code, mut chars) = (String::new(), text.chars().peekable());
    while let Some(c) = chars.next() {
        match c {
            '/' if chars.peek() == Some(&'/') => while chars.next_if(|c| *c != '\n').is_some() {},
            '"' => {
                while let Some(c) = chars.next().filter(|c| *c != '"') {
                    chars.next_if(|_| c == '\\');
                }
            }
            c => code.push(c),
        }
    }
    code
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] });
    paths.filter(|path| path.extension().is_some_and(|it| it == "rs")).collect()
}

fn src() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

fn sources() -> Vec<Source> {
    let root = src().join("engine");
    let files = rust_files(&root).into_iter().filter(|path| !path.ends_with("tests.rs"));
    let read = |path: PathBuf| {
        let module = path.strip_prefix(&root).unwrap().with_extension("");
        Source::new(module.to_str().unwrap(), &fs::read_to_string(&path).unwrap())
    };
    files.map(read).collect()
}

/// Returns whether `user` may import `used`. `state::authorize` holds methods of `State`, so the
/// two count as one.
fn may_import(user: &str, used: &str) -> bool {
    let row = COMPONENTS.iter().find(|(name, _)| *name == user);
    (user, used) == ("state::authorize", "state")
        || row.is_some_and(|(_, allowed)| allowed.split_whitespace().any(|name| name == used))
}

#[test]
fn the_table_lists_every_component_and_has_no_cycle() {
    let mut above = BTreeSet::new();
    for (name, allowed) in COMPONENTS {
        for used in allowed.split_whitespace() {
            assert!(above.contains(used), "{name} may import {used}, which is not above it");
        }
        assert!(above.insert((*name).to_owned()), "{name} is listed twice");
    }
    let present: BTreeSet<String> = sources().iter().map(|it| component_of(&it.module)).collect();
    assert_eq!(present, above);
}

#[test]
fn components_import_only_what_the_table_allows() {
    for source in sources() {
        let user = component_of(&source.module);
        for used in source.imports() {
            assert!(may_import(&user, &used), "{} must not import {used}", source.name());
        }
    }
}

#[test]
fn the_state_has_no_runtime_store_clock_or_randomness() {
    let forbidden: BTreeSet<&str> = FORBIDDEN_IN_STATE.split_whitespace().collect();
    for source in sources() {
        let component = component_of(&source.module);
        if component.starts_with("state") || may_import("state::authorize", &component) {
            // A share is handed its randomness by the caller, and names only the trait.
            let is_trait = |word: &str| component == "active_share" && word == "rand_core";
            let found = source.words().find(|word| forbidden.contains(word) && !is_trait(word));
            assert_eq!(found, None, "in {}", source.name());
        }
    }
}

#[test]
fn no_component_knows_the_engine() {
    for source in sources() {
        assert!(source.words().all(|word| word != "Engine"), "{} names Engine", source.name());
    }
    for path in rust_files(&src()).iter().filter(|path| **path != src().join("engine.rs")) {
        let code = code_of(&fs::read_to_string(path).unwrap());
        assert!(!code.contains("impl Engine"), "{} extends Engine", path.display());
    }
}

/// The simulator exists only in test builds, so the compiler refuses a mutant switch in any other.
#[test]
fn mutant_switches_exist_only_in_test_builds() {
    let root = fs::read_to_string(src().join("lib.rs")).unwrap();
    assert!(root.contains("#[cfg(test)]\nmod simulator;"));
    assert_eq!(root.matches("mod simulator").count(), 1);
    for source in sources() {
        let imports = source.code.matches("#[cfg(test)]\nuse crate::simulator::mutant::").count();
        let mentions = source.words().filter(|word| *word == "simulator").count();
        assert_eq!(mentions, imports, "{} may import only the mutant switch", source.name());
    }
}

#[test]
fn imports_are_found_in_every_spelling() {
    let text = r#"
        use crate::engine::peers::Peers; // crate::engine::comment
        use super::super::keyring::{Keyring, record};
        use super::ledger::Ledger;
        use crate::engine::{audit, shared};
        fn f() { super::super::super::dialer::dial("\" crate::engine::text"); }
    "#;
    let imports = Source::new("state/limits/proofs", text).imports();
    assert_eq!(Vec::from_iter(imports), ["dialer", "engine", "peers", "state::keyring"]);
}
