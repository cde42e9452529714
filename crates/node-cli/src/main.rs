//! The `quorate-node` binary.

use std::process::ExitCode;

/// The services free on one thread what they took on another, which cost the system's allocator a tenth of their time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorate_node_cli::main()
}
