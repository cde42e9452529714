//! Checks the crate's layers: imports point downwards and form no cycle.
//!
//! Every path counts, whether it is in a `use` or inline, and whether it starts with `crate` or
//! `super`.

use std::sync::LazyLock;

use quorate_testkit::imports::ImportGraph;
use quorate_testkit::sources::{SourceFile, is_within, read_crate};

static FILES: LazyLock<Vec<SourceFile>> = LazyLock::new(|| read_crate(env!("CARGO_MANIFEST_DIR")));

/// The layers whose modules are components of their own. `chains` is one component:
/// `Chain` and `Address` parse through the registry, whose families use them in turn.
const DIVIDED_LAYERS: [&str; 4] = ["base", "rules", "governance", "tools"];

/// Returns the component of a module or an item.
fn component_of(path: &str) -> String {
    let is_divided = DIVIDED_LAYERS.iter().any(|layer| is_within(path, layer));
    Vec::from_iter(path.split("::").take(if is_divided { 2 } else { 1 })).join("::")
}

/// Returns the types for which a file has an `impl` block without a trait.
fn types_with_methods(file: &SourceFile) -> Vec<&str> {
    let mut types = Vec::new();
    for (at, pair) in file.tokens.windows(2).enumerate() {
        if !matches!(pair[0].as_str(), "}" | ";" | "]") || pair[1] != "impl" {
            continue;
        }
        let (mut depth, mut header) = (0, Vec::new());
        for token in &file.tokens[at + 2..] {
            match token.as_str() {
                "{" | "where" => break,
                "<" => depth += 1,
                ">" => depth -= 1,
                word if depth == 0 => header.push(word),
                _ => {}
            }
        }
        if !header.contains(&"for") {
            // A lower-case name is the parameter of a macro.
            types.extend(header.pop().filter(|name| name.starts_with(char::is_uppercase)));
        }
    }
    types
}

#[test]
fn each_layer_imports_only_lower_layers() {
    let layers = ["base", "chains", "rules", "governance", "tools", "chain transaction"];
    ImportGraph::of_children(&FILES, "").assert_layers(&layers);
}

#[test]
fn the_modules_of_a_layer_form_no_cycle() {
    for layer in DIVIDED_LAYERS {
        ImportGraph::of_children(&FILES, layer).assert_acyclic();
    }
}

/// An import through a layer's own re-exports would hide the module that it depends on.
#[test]
fn imports_within_a_layer_name_their_module() {
    for layer in DIVIDED_LAYERS {
        for file in FILES.iter().filter(|file| file.is_in(layer) && file.module != layer) {
            for path in file.imports().filter(|path| is_within(path, layer) && *path != layer) {
                let used = component_of(path);
                assert!(
                    FILES.iter().any(|other| other.module == used),
                    "{} uses {path}; import it from the module that defines it",
                    file.module
                );
            }
        }
    }
}

/// Calling a method needs no import, so a method in another component could hide an upward call.
/// The tools are exempt: the node's build compiles the other layers without them.
#[test]
fn methods_are_in_the_component_of_their_type() {
    for file in FILES.iter().filter(|file| !file.is_in("tools")) {
        let component = component_of(&file.module);
        for name in types_with_methods(file) {
            let defines = |other: &SourceFile| {
                other.has(&format!("struct {name}")) || other.has(&format!("enum {name}"))
            };
            assert!(
                FILES.iter().filter(|other| other.is_in(&component)).any(defines),
                "{} adds methods to {name}, a type outside {component}; write functions instead",
                file.module
            );
        }
    }
}

/// The earlier meanings serve stored histories, approvals and receipts alone.
#[test]
fn only_the_readers_of_history_use_a_legacy_module() {
    let readers = ["governance::classify", "rules::evaluate", "tools::lint"];
    for file in FILES.iter().filter(|file| !readers.iter().any(|reader| file.is_in(reader))) {
        let is_foreign =
            |path: &&str| path.contains("::legacy::") && !is_within(path, &file.module);
        assert_eq!(file.imports().find(is_foreign), None, "{}", file.module);
    }
}

#[test]
fn only_inherent_impl_blocks_count_as_methods() {
    let text = "use x; impl<T: A<T>> b::C<T> {} impl D for E {} fn f() -> impl G {} impl H {}";
    assert_eq!(types_with_methods(&SourceFile::parse("rules", text)), ["C", "H"]);
}
