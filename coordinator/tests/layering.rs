//! Checks the layering inside the coordinator's crates by reading their source files. Cargo
//! enforces the order of the crates themselves.
//!
//! The components have private fields, so one can reach another only by naming its module or type.

use quorate_testkit::{
    imports::ImportGraph,
    sources::{SourceFile, read_crate},
};

/// Module and type of each component. A component may use only those that follow it.
const COMPONENTS: [(&str, &str); 6] = [
    ("engine::supervisor", "Supervisor"),
    ("engine::queries", "Queries"),
    ("engine::requests", "Requests"),
    ("engine::key_lifecycle", "KeyLifecycle"),
    ("engine::governance", "Governance"),
    ("engine::audit", "Audit"),
];

const LAYERS: [&str; 3] = ["store", "engine", "web"];

fn sources(layer: &str) -> Vec<SourceFile> {
    read_crate(format!("{}/{layer}", env!("CARGO_MANIFEST_DIR")))
}

#[test]
fn a_component_uses_only_the_components_below_it() {
    let files = sources("engine");
    for (row, (module, name)) in COMPONENTS.into_iter().enumerate() {
        let root = files.iter().find(|file| file.module == module);
        assert!(root.is_some_and(|file| file.has(&format!("struct {name}"))), "{module}");
        let may_use = |file: &SourceFile| {
            let mut users = COMPONENTS.iter().take(row.saturating_add(1));
            file.module == "engine" || users.any(|(user, _)| file.is_in(user))
        };
        for file in files.iter().filter(|file| file.is_in("engine") && !may_use(file)) {
            let uses = file.imports().any(|path| path.starts_with(module)) || file.has(name);
            assert!(!uses, "{} must not use {name}", file.module);
        }
    }
}

#[test]
fn components_have_private_fields_and_methods_only_in_their_own_module() {
    for file in sources("engine") {
        for (module, name) in COMPONENTS {
            let implements = file.has(&format!("impl {name} {{"));
            assert!(file.is_in(module) || !implements, "{}: {name}", file.module);
            if file.module == module {
                let fields = file.tokens.windows(2).skip_while(|it| *it != ["struct", name]);
                let mut fields = fields.flatten().take_while(|token| *token != "}");
                assert!(fields.all(|token| token != "pub"), "{name} has a public field");
            }
        }
    }
}

#[test]
fn only_the_server_and_the_api_hold_the_engine() {
    let files = LAYERS.into_iter().flat_map(sources).chain(read_crate(env!("CARGO_MANIFEST_DIR")));
    for file in files.filter(|file| file.module != "engine") {
        let module = file.module.as_str();
        let implements = file.has("impl Engine") || file.has("for Engine");
        assert!(!implements, "{module}: Engine is implemented in engine.rs only");
        let may_hold = module == "api" || file.is_in("server");
        assert!(may_hold || !file.has("Engine"), "{module} must not use Engine");
    }
}

#[test]
fn the_console_and_http_go_through_the_api() {
    for file in sources("web") {
        assert!(!file.has("engine"), "{} must call the API, not the engine", file.module);
    }
}

#[test]
fn lower_layers_do_not_import_higher_ones() {
    ImportGraph::of_children(&sources("engine"), "").assert_layers(&[
        "clock config ending error tasks",
        "collection division keys links",
        "intake signing",
        "engine",
        "api fuzzing",
    ]);
}

#[test]
fn only_the_listed_steps_read_rows_of_earlier_releases() {
    let readers =
        ["store::steps::duplicates", "store::steps::ledger", "store::steps::search::entry"];
    for file in sources("store").into_iter().filter(|file| file.has("legacy::")) {
        assert!(readers.contains(&file.module.as_str()), "{} must not use `legacy`", file.module);
    }
}

/// `tracing`'s own macros would log under the name of the layer's crate.
#[test]
fn every_layer_logs_under_the_released_targets() {
    for file in LAYERS.into_iter().flat_map(sources).filter(|file| file.module != "log") {
        assert!(!file.has("tracing"), "{} must use the macros of `log`", file.module);
    }
}
