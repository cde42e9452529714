//! The HTTP listener and the PostgreSQL connector that Quorate's services share. Any item may
//! change in any release.
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | connection limits, shutdown and certificate reloading | `http.rs`, `http/listener.rs` |
//! | timeouts for slow clients | `http/stream.rs` |
//! | the search for the primary database server | `postgres/search.rs` |
//! | the deadline of a call to it | `postgres/connection.rs` |
//! | the meaning of `sslmode` | `postgres/rules.rs` |
//! | the checks of a database's certificate | `postgres/tls.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod http;
#[cfg(feature = "postgres")]
pub mod postgres;
