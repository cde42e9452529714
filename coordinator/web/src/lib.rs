//! The coordinator's HTTP API and web console. Both reach the engine only through its `api` module.
//!
//! This crate has no stable API of its own. Use `quorate-coordinator`.
//!
//! | module | responsibility |
//! |---|---|
//! | `http` | the JSON API, and the listener that it shares with the console |
//! | `console` | the web pages on which approvers sign with passkeys |
//! | `statement` | account statements from the coordinator's index |
//! | `export` | downloads |
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | authenticating API callers | `http/auth.rs` |
//! | bounds on connections, calls and bodies | `http/listener.rs`, `http/guard.rs`, `http/budget.rs` |
//! | console sessions; origin and CSRF checks | `console/sessions.rs`; `console/visit.rs` |
//! | checks before a passkey signs | `console/assets/passkey.js`, `console/assets/transfer.js` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

mod console;
mod export;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod http;
mod statement;
