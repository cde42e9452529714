//! The one function of wasm-bindgen's CLI that we need, without that program's other dependencies.

use std::{env, error::Error};

use wasm_bindgen_cli_support::Bindgen;

fn main() -> Result<(), Box<dyn Error>> {
    let [_, module, folder, options @ ..] = &Vec::from_iter(env::args_os())[..] else {
        return Err("usage: generate-javascript MODULE.wasm FOLDER [--names]".into());
    };
    let mut generator = Bindgen::new();
    generator
        .input_path(module)
        .web(true)?
        .typescript(true)
        .remove_name_section(options != ["--names"]);
    Ok(generator.omit_default_module_path(true).generate(folder)?)
}
