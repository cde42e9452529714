//! Infrastructure shared by nodes and coordinators: audit recording, metrics, sinks and systemd
//! integration. A *sink* forwards audit entries to another system.
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | bounding logged refusals | `record/fold.rs` |
//! | sinks; payment webhooks; chat notifications | `sinks/`; `sinks/payments.rs`; `sinks/chat.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[cfg(all(any(test, feature = "fuzzing"), not(quorate_node_only)))]
#[doc(hidden)]
pub mod fuzzing;
pub mod metrics;
mod procfs;
pub mod record;
pub mod sinks;
pub mod systemd;
