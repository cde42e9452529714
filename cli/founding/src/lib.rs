//! Founds a Quorate cluster, and manages its certificates and files. The `quorate` CLI reads the
//! flags, asks the questions and prints the results.
//!
//! A cluster comes from a founding file, from single requests, or from one command for a trial. All
//! three build its cluster file in [`founders`], get its certificates from one
//! [`authority::Issuer`], and write its services' configurations in `service.rs`.
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | the files that parties exchange | `enrollment/` |
//! | which requests form a cluster | `founders.rs` |
//! | who may get a certificate for a key | `authority/grant.rs` |
//! | signing one request; several; renewals | `authority/sign.rs`; `authority/batch.rs`; `authority/renewals.rs` |
//! | writing a founding file; adding a node | `authority/found.rs`; `authority/enroll.rs` |
//! | replacing and revoking certificates at the CA | `authority/rotate.rs`; `authority/coordinator_key.rs` |
//! | checks before a party accepts a cluster; a founding file | `host/offer.rs`; `host/review.rs` |
//! | installing a renewed certificate | `host/renew.rs` |
//! | moving a service to the directories of its unit | `install.rs` |
//! | the files of a trial cluster | `trial.rs`; `layout.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(clippy::missing_errors_doc, reason = "callers show every error, and act on none")]

pub mod authority;
pub mod disk;
pub mod enrollment;
mod error;
pub mod founders;
pub mod host;
mod host_port;
pub mod install;
pub mod layout;
pub mod people;
pub mod sample;
mod service;
pub mod ssh_key;
pub mod trial;

pub use self::{
    error::{Error, Result},
    host_port::HostPort,
};
