//! The services that talk to chains, none of which can authorise a payment. The relayer builds,
//! broadcasts and tracks the transactions of approved transfers; the watcher reports deposits and
//! unsigned outflows. Allowances, proofs of reserves and the anomaly rules are here too. Run them
//! with `quorate`; this crate has no public API.
#![forbid(unsafe_code)]

mod chains;
#[cfg(test)]
mod fixtures;
#[doc(hidden)]
pub mod internal;
mod programs;
mod text;
mod time;
