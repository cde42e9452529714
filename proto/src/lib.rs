//! Wire types and their conversions.
//!
//! | module | contents |
//! |---|---|
//! | `books` | the rows and signed pages of a watcher's books; needs the feature `books` |
//! | [`convert`] | conversions between wire values and domain types; failures and gRPC statuses |
//! | [`frames`], [`batch`], [`cause`] | the calls and answers of the node link |
//! | [`keys`] | public key types |
//! | [`limits`] | message size limits |
//! | [`link`] | statements that a node signs on its link |
//! | [`metadata`] | data in gRPC metadata |
//! | [`versions`] | frame version negotiation |
//! | [`v1`] | generated from `proto/quorate/v1` |
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | version negotiation | `versions.rs` |
//! | reservation proofs and non-signing commitments | `link/reservation.rs` |
//! | typed causes of refusals | `cause.rs` |
//!
//! The packaged signer node is built with `--cfg quorate_node_only`, which leaves out the
//! conversions of coordinators and clients.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod batch;
#[cfg(all(feature = "books", not(quorate_node_only)))]
pub mod books;
pub mod cause;
pub mod convert;
pub mod frames;
pub mod keys;
pub mod limits;
pub mod link;
pub mod metadata;
pub mod non_signing;
pub mod states;
#[cfg(not(quorate_node_only))]
pub mod verdict;
pub mod versions;

/// The mutual-TLS channels on which the gRPC clients and servers of [`v1`] run.
pub use quorate_tls as channel;

/// Generated from `proto/quorate/v1`. `tests/generated.rs` regenerates it and checks that it is
/// current.
#[allow(
    missing_docs,
    clippy::all,
    clippy::pedantic,
    clippy::restriction,
    clippy::allow_attributes,
    unreachable_pub,
    unused_qualifications,
    missing_debug_implementations,
    reason = "generated code; the .proto files carry the documentation"
)]
pub mod v1 {
    include!("generated/quorate.v1.rs");
}

/// The compiled descriptor set, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptor.bin");
