//! Checks that the generated code matches the `.proto` files.
//!
//! The generated code is checked in, so that users of the crate need not compile a generator. After
//! changing a `.proto` file, regenerate it before using the new items:
//!
//! ```text
//! QUORATE_GENERATE=1 cargo test-crate quorate-proto --test it generated::
//! ```

use std::{env, error::Error, fs, path::Path};

use prost::Message as _;
use prost_types::FileDescriptorSet;

const FILES: [&str; 20] = [
    "link.proto",
    "api.proto",
    "readings.proto",
    "audit.proto",
    "restrictions.proto",
    "readiness.proto",
    "proposals.proto",
    "addresses.proto",
    "transfers.proto",
    "allowances.proto",
    "recovery.proto",
    "receipts.proto",
    "closings.proto",
    "members.proto",
    "books.proto",
    "quotes.proto",
    "renewals.proto",
    "recipients.proto",
    "budgets.proto",
    "fitness.proto",
];

/// Generates the types and services, without `protoc`.
fn generate(descriptors: FileDescriptorSet) -> Result<String, Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    tonic_prost_build::configure()
        .boxed("quorate.v1.Failure.sharing")
        .build_transport(true)
        .bytes(".")
        .out_dir(folder.path())
        .compile_fds(descriptors)?;
    Ok(fs::read_to_string(folder.path().join("quorate.v1.rs"))?)
}

fn here(path: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn check_current(path: &str, fresh: impl AsRef<[u8]>) -> Result<(), Box<dyn Error>> {
    if fs::read(here(path)).is_ok_and(|checked_in| checked_in == fresh.as_ref()) {
        return Ok(());
    }
    assert!(
        env::var_os("QUORATE_GENERATE").is_some(),
        "{path} does not match the .proto files; regenerate it:\nQUORATE_GENERATE=1 cargo test-crate quorate-proto --test it generated::"
    );
    Ok(fs::write(here(path), fresh)?)
}

#[test]
fn generated_code_matches_the_proto_files() -> Result<(), Box<dyn Error>> {
    let encoded = protox::Compiler::new([here("proto")])?
        .include_source_info(true)
        .include_imports(true)
        .open_files(FILES.map(|file| format!("quorate/v1/{file}")))?
        .encode_file_descriptor_set();
    check_current("src/generated/descriptor.bin", &encoded)?;
    let descriptors = FileDescriptorSet::decode(&encoded[..])?;
    check_current("src/generated/quorate.v1.rs", generate(descriptors)?)
}

/// `protoc` resolves a method's types among the service's method names first, unless they are fully
/// qualified.
#[test]
fn no_type_is_shadowed_by_a_method_name() -> Result<(), Box<dyn Error>> {
    let mut calls = 0;
    for file in FILES {
        let text = fs::read_to_string(here("proto/quorate/v1").join(file))?;
        let lines = || text.lines().filter_map(|line| line.trim().strip_prefix("rpc "));
        let names: Vec<&str> = lines().filter_map(|line| line.split('(').next()).collect();
        for line in lines() {
            let words: Vec<&str> = line.split(['(', ')', ' ']).skip(1).collect();
            let hidden = names.iter().find(|name| words.contains(name));
            assert!(hidden.is_none(), "{file}: {line}: write .quorate.v1. in front");
            calls += 1;
        }
    }
    assert!(calls > 20, "only {calls} methods were checked");
    Ok(())
}
