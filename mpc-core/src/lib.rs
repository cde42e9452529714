#![doc = include_str!("../README.md")]
//!
//! # The layers
//! * Algebra and encodings: [`group`], [`transcript`], [`secret`].
//! * Identities and authentication: [`id`], [`identity`], [`roster`], [`envelope`].
//! * Protocols as state machines behind one trait, [`session::Session`]: [`dkg`], [`import`],
//!   [`reshare`], [`ecdsa`]; and [`frost`].
//! * Results: [`keys`], and [`evidence`] against a party that broke the protocol.
//! * Key lifecycle: [`lineage`] decides which sharing is active and which shares may be erased;
//!   [`backup`] and [`export`] encrypt shares for recovery.
//! * Drivers: [`party`] for one node with its store and channels, [`local`] for a whole committee
//!   in one process, [`drive()`] for a single session. The module `io` has a file store and a
//!   socket transport.
//!
//! # Errors
//! Every fallible call of a protocol returns [`Error`], classified by what the caller should do
//! next.
//!
//! # Timing
//! Operations on secrets run in constant time; `docs/internals/constant-time.md` says how far that
//! is checked. Functions whose name ends in `_vartime` take public values only.
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | strict decoding of points and scalars | `group/` |
//! | hashing; signing and attributing messages | `transcript.rs`; `envelope.rs` |
//! | key generation and blame; resharing | `ceremony/`, `evidence.rs`; `reshare/` |
//! | which sharing is active, and when a share may be erased | `lineage.rs` only |
//! | import, export, backup, child keys | `import.rs`, `export.rs`, `backup.rs`, `hd.rs` |
//! | single-use nonces, moved and never copied or encoded | `frost/nonces.rs`, `ecdsa/entry.rs` |
//! | two-party multiplication; ECDSA signing | `pair/`; `ecdsa/` |
//! | which failed checks poison a pair | `error.rs` (`Abort::poisons`) |
//! | signing despite a faulty signer | `frost/robust.rs` |
//! | writing before sending | `session.rs` |
//! | cache of verified signatures | `identity/recurring.rs` |
//!
//! The packaged signer node is built with `--cfg quorate_node_only`, which leaves out the drivers,
//! fused ECDSA, and the code of aggregators, import dealers and export recipients.
#![forbid(unsafe_code)]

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
pub mod envelope;
mod error;
pub mod evidence;
pub mod export;
pub mod frost;
pub mod group;
pub mod hd;
pub mod id;
pub mod identity;
pub mod import;
#[cfg(all(unix, not(quorate_node_only)))]
pub mod io;
pub mod keys;
pub mod known;
pub mod lineage;
#[cfg(not(quorate_node_only))]
pub mod local;
#[cfg(not(quorate_node_only))]
mod os;
pub mod pair;
#[cfg(not(quorate_node_only))]
pub mod party;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod polynomial;
mod possession;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod proof;
mod recent;
pub mod reshare;
pub mod roster;
pub mod secret;
pub mod session;
mod sharing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod transcript;
pub mod verify;

#[cfg(not(quorate_node_only))]
pub use driver::{DriveError, Store, Transport, drive};
pub use error::{Abort, Error, Fault, Misuse, Rejection, Strength};
#[cfg(not(quorate_node_only))]
pub use os::os_rng;
pub use rand_core;
pub use zeroize::Zeroizing;
