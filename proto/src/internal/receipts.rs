//! The gRPC service `Receipts`, generated from `receipts.proto` by `tests/generated.rs`.
//! Only the CLI calls it, so its types stay out of the public `v1`.

#![allow(
    missing_docs,
    clippy::all,
    clippy::pedantic,
    clippy::restriction,
    clippy::allow_attributes,
    unreachable_pub,
    unused_qualifications,
    missing_debug_implementations,
    reason = "generated code; the .proto file carries the documentation"
)]

include!("../generated/receipts.rs");
