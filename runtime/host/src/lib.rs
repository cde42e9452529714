//! The files on a service's host.
//!
//! | module | contents |
//! |---|---|
//! | [`settings`] | the reader of configuration files |
//! | [`secrets`] | who may read a secret file |
//! | [`passphrase`] | the bytes under which a passphrase file wraps a key |
//! | [`evidence_files`] | the folder with evidence of faults |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod evidence_files;
pub mod passphrase;
pub mod secrets;
pub mod settings;
