//! A device's half of a wallet, for the npm package, Kotlin, Swift and Python.
//!
//! All decisions are made here or in the core. A platform supplies only a [`host::Host`]: HTTP, a
//! clock, and storage for one byte string.

mod channel;
mod copy;
mod device;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod guardian;
mod host;
#[cfg(not(target_arch = "wasm32"))]
mod native;
mod recovery;
mod store;
mod values;
#[cfg(target_arch = "wasm32")]
mod wasm;

#[cfg(not(target_arch = "wasm32"))]
uniffi::setup_scaffolding!();
