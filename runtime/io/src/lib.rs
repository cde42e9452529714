//! Input and output that every program and library needs, each written once.
//!
//! | module | contents |
//! |---|---|
//! | [`backoff`] | growing pauses between retries |
//! | [`bounded`] | reading a file with a size limit |
//! | `pool` | reusing HTTP connections (feature `pool`) |
//! | [`tcp`] | connecting to a host that has several addresses |
//! | [`text`] | the encodings of text files |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod backoff;
pub mod bounded;
#[cfg(feature = "pool")]
pub mod pool;
pub mod tcp;
pub mod text;
