//! Checks that `src/internal/receipts` matches `receipts.proto`. To regenerate it:
//!
//! ```text
//! QUORATE_GENERATE=1 cargo test -p quorate-proto --test generated_receipts
//! ```

use std::{env, error::Error, fs, path::Path};

use prost::Message as _;

const FILE: &str = "quorate.v1.rs";

#[test]
fn generated_code_matches_the_proto_file() -> Result<(), Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let descriptors = protox::Compiler::new([root.join("proto")])?
        .include_source_info(true)
        .open_file("quorate/v1/receipts.proto")?
        .encode_file_descriptor_set();
    let fresh = tempfile::tempdir()?;
    tonic_prost_build::configure()
        .build_transport(true)
        .bytes(".")
        .out_dir(fresh.path())
        .compile_fds(prost_types::FileDescriptorSet::decode(&descriptors[..])?)?;
    let code = fs::read(fresh.path().join(FILE))?;
    let checked_in = root.join("src/internal/receipts").join(FILE);
    if env::var_os("QUORATE_GENERATE").is_some() {
        fs::write(&checked_in, &code)?;
    }
    assert!(code == fs::read(&checked_in)?, "{} is outdated; regenerate it", checked_in.display());
    Ok(())
}
