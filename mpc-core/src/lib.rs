#![doc = include_str!("../README.md")]
//!
//! # The layers
//! * Algebra and encodings: [`group`], [`transcript`], [`secret`].
//! * Who is who: [`id`], [`identity`], [`roster`], [`envelope`].
//! * Protocols as state machines behind one trait, [`session::Session`]: [`dkg`], [`import`], [`reshare`], [`ecdsa`]; and [`frost`].
//! * What comes out: [`keys`], and [`evidence`] against a party that broke the protocol.
//! * The life of a key: [`lineage`] says which sharing counts and which share may be erased, [`backup`] and [`export`] what may leave.
//! * Running them: [`local`] in one process, [`drive()`] over real channels.
//!
//! # Errors
//! Every fallible call of a protocol returns [`Error`], sorted by what the caller does next.
//!
//! # Timing
//! Operations on secrets run in constant time as far as the curve libraries provide it. Functions whose name ends in
//! `_vartime` take public values only.
#![forbid(unsafe_code)]

pub mod backup;
mod ceremony;
mod claim;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod codec;
pub mod dkg;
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
pub mod keys;
pub mod known;
pub mod lineage;
pub mod local;
mod os;
pub mod pair;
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

pub use driver::{DriveError, Store, Transport, drive};
pub use error::{Abort, Error, Fault, Misuse, Rejection, Strength};
pub use os::os_rng;
pub use rand_core;
