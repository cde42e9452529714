#![doc = include_str!("../README.md")]
//!
//! # Where to read on
//! | Task | Page |
//! |---|---|
//! | sign | [`Party::sign_item`] |
//! | run a party safely | [`party`], and its [security rules](party#security) |
//! | use your own store or transport | [`party::RecordStore`], [`Transport`] |
//! | derive child keys | [`hd`] |
//! | back up, export or migrate a key | [`backup`], [`export`], [`party::migration`] |
//! | share a key between a user's device and a server | [`party::wallet`], [`party::channel`] |
//! | test in one process | [`local`] |
//!
//! The repository has the manual in `docs/library`, and the specification that these pages cite in
//! `docs/internals/specification.md`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![forbid(unsafe_code)]

// # Where to find a rule
// | rule | in `src/` |
// |---|---|
// | strict decoding of points and scalars | `group/` |
// | hashing; signing and attributing messages | `transcript.rs`; `envelope.rs` |
// | key generation and blame; resharing | `ceremony/`, `evidence.rs`; `reshare/` |
// | which sharing is active, and when a share may be erased | `lineage.rs` only |
// | import, export, backup, child keys | `import.rs`, `export.rs`, `backup.rs`, `hd.rs` |
// | single-use nonces, moved and never copied or encoded | `frost/nonces.rs`, `ecdsa/entry.rs` |
// | two-party multiplication; ECDSA signing | `pair/`; `ecdsa/` |
// | which failed checks poison a pair | `error.rs` (`Abort::poisons`) |
// | signing despite a faulty signer | `frost/robust.rs` |
// | writing before sending | `session.rs` |
// | cache of verified signatures | `identity/recurring.rs` |
//
// The packaged signer node is built with `--cfg quorate_node_only`, which leaves out the drivers,
// and the code of aggregators, import dealers and export recipients.

pub mod backup;
mod ceremony;
mod claim;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod codec;
#[cfg(quorate_constant_time)]
#[doc(hidden)]
pub mod constant_time;
pub mod dkg;
#[cfg(not(quorate_node_only))]
mod driver;
pub mod ecdsa;
mod echo;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod envelope;
mod error;
pub mod evidence;
pub mod export;
#[cfg(not(quorate_node_only))]
mod formats;
pub mod frost;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod group;
pub mod hd;
pub mod id;
pub mod identity;
pub mod import;
#[cfg(all(unix, not(quorate_node_only)))]
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this module provides the files and sockets"
)]
pub mod io;
pub mod keys;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod known;
pub mod lineage;
#[cfg(not(quorate_node_only))]
pub mod local;
#[cfg(not(quorate_node_only))]
mod os;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod pair;
#[cfg(not(quorate_node_only))]
pub mod party;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod polynomial;
mod possession;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod proof;
mod recent;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod reshare;
pub mod roster;
pub mod secret;
pub mod session;
mod sharing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod transcript;
pub mod verify;

#[cfg(not(quorate_node_only))]
pub use driver::{DriveError, Store, Transport, drive};
pub use error::{Abort, Error, Fault, Misuse, Rejection, Strength};
#[cfg(not(quorate_node_only))]
pub use os::os_rng;
#[cfg(not(quorate_node_only))]
#[doc(inline)]
pub use party::Party;
pub use rand_core;
pub use zeroize::Zeroizing;
