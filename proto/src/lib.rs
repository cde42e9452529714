//! Wire types, their conversions, and the mutual-TLS channels that carry them.
//!
//! | module | contents |
//! |---|---|
//! | `books` | the rows and signed pages of a watcher's books; needs the feature `books` |
//! | [`channel`] | mutual-TLS channels to the coordinator, and the nested channel between two nodes |
//! | [`clock`] | trusted time for a service |
//! | [`convert`] | conversions between wire values and domain types; failures and gRPC statuses |
//! | [`evidence_files`] | storage of fault evidence |
//! | [`frames`], [`batch`], [`cause`] | the calls and answers of the node link |
//! | [`keys`] | public key types |
//! | [`limits`] | message size limits |
//! | [`link`] | statements that a node signs on its link |
//! | [`metadata`] | data in gRPC metadata |
//! | [`settings`] | the reader for the services' configuration files |
//! | [`versions`] | frame version negotiation |
//! | [`v1`] | generated from `proto/quorate/v1` |
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | admitting connections | `channel/acceptor.rs` |
//! | tunnels between nodes | `channel/nested.rs` |
//! | failover between coordinators | `channel/dial.rs` |
//! | version negotiation; trusted time | `versions.rs`; `clock.rs` |
//! | reservation proofs and non-signing commitments | `link/reservation.rs` |
//! | typed causes of refusals | `cause.rs` |
//! | encodings of text files and passphrases | `text.rs` |
//! | size limits of files; replacing a file atomically | `bounded.rs`; `disk.rs` |
//!
//! The packaged signer node is built with `--cfg quorate_node_only`, which leaves out listeners,
//! the certificate authority, and the conversions of coordinators and clients.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod batch;
#[cfg(all(feature = "books", not(quorate_node_only)))]
pub mod books;
pub mod bounded;
pub mod cause;
pub mod channel;
pub mod clock;
pub mod convert;
pub mod disk;
pub mod evidence_files;
pub mod frames;
pub mod keys;
pub mod limits;
pub mod link;
pub mod metadata;
pub mod non_signing;
#[cfg(not(quorate_node_only))]
pub mod renewals;
pub mod settings;
pub mod states;
pub mod tcp;
pub mod text;
#[cfg(not(quorate_node_only))]
pub mod verdict;
pub mod versions;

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
