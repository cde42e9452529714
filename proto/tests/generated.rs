//! Checks that `src/generated` matches the `.proto` files.
//!
//! The generated code is checked in, so that users of the crate need not compile a generator. After
//! changing a `.proto` file, regenerate it before using the new items:
//!
//! ```text
//! QUORATE_GENERATE=1 cargo test -p quorate-proto --test generated
//! ```

use std::{env, error::Error, fs, path::Path};

use prost::Message as _;

/// Messages that were released with `Eq` and `Hash`, or are part of one. The generator omits both
/// once a message has a repeated message field.
const HASHED: [&str; 6] =
    ["Announce", "CoordinatorFrame", "FreezeState", "KeyRecord", "Records", "RoomQuery"];

/// Generates the code in pure Rust, without `protoc`.
fn generate(into: &Path) -> Result<(), Box<dyn Error>> {
    let descriptors = protox::Compiler::new([here("proto")])?
        .include_source_info(true)
        .include_imports(true)
        .open_files([
            "quorate/v1/link.proto",
            "quorate/v1/api.proto",
            "quorate/v1/readings.proto",
            "quorate/v1/audit.proto",
            "quorate/v1/restrictions.proto",
            "quorate/v1/readiness.proto",
            "quorate/v1/proposals.proto",
            "quorate/v1/addresses.proto",
            "quorate/v1/transfers.proto",
            "quorate/v1/allowances.proto",
            "quorate/v1/recovery.proto",
        ])?
        .encode_file_descriptor_set();
    fs::write(into.join("descriptor.bin"), &descriptors)?;
    let mut builder = tonic_prost_build::configure();
    for name in HASHED {
        builder = builder.type_attribute(format!(".quorate.v1.{name}"), "#[derive(Eq, Hash)]");
    }
    builder
        .build_transport(true)
        .bytes(".")
        .boxed("quorate.v1.Failure.sharing")
        .out_dir(into)
        .compile_fds(prost_types::FileDescriptorSet::decode(&descriptors[..])?)?;
    Ok(())
}

fn here(path: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

#[test]
fn generated_code_matches_the_proto_files() -> Result<(), Box<dyn Error>> {
    let checked_in = here("src/generated");
    if env::var_os("QUORATE_GENERATE").is_some() {
        return generate(&checked_in);
    }
    let fresh = tempfile::tempdir()?;
    generate(fresh.path())?;
    let mut files = 0;
    for file in fs::read_dir(fresh.path())? {
        let name = file?.file_name();
        assert!(
            fs::read(fresh.path().join(&name))? == fs::read(checked_in.join(&name))?,
            "{} does not match the .proto files; regenerate it:\nQUORATE_GENERATE=1 cargo test -p quorate-proto --test generated",
            checked_in.join(&name).display()
        );
        files += 1;
    }
    assert_eq!(files, 2, "code and descriptors");
    Ok(())
}

/// `protoc` resolves a method's types among the service's method names first, unless they are fully
/// qualified.
#[test]
fn no_type_is_shadowed_by_a_method_name() -> Result<(), Box<dyn Error>> {
    let mut calls = 0;
    for file in [
        "addresses.proto",
        "api.proto",
        "audit.proto",
        "link.proto",
        "proposals.proto",
        "readiness.proto",
        "readings.proto",
        "restrictions.proto",
        "transfers.proto",
        "allowances.proto",
    ] {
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
