//! The `quorate-node` binary.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

use std::process::ExitCode;

/// The services free memory on a different thread than allocated it, which cost a tenth of their
/// CPU time with the system allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorate_node_cli::main()
}
