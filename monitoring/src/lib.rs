//! Infrastructure shared by nodes and coordinators: audit recording, metrics, sinks, outbound calls
//! and systemd integration. A *sink* forwards audit entries to another system.
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | bounding logged refusals | `record/fold.rs` |
//! | sinks; payment webhooks; chat notifications | `sinks/`; `sinks/payments.rs`; `sinks/chat.rs` |
//! | outbound calls | `outbound/` |
//! | permissions of secret files | `secrets.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[cfg(all(any(test, feature = "fuzzing"), not(quorate_node_only)))]
#[doc(hidden)]
pub mod fuzzing;
pub mod metrics;
pub mod outbound;
mod procfs;
pub mod record;
pub mod secrets;
pub mod sinks;
pub mod systemd;
