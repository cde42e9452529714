//! The state from which a signer node decides whether to sign: governance, keys, limits and
//! requests.
//!
//! This crate has no stable API.
//!
//! # Invariants
//!
//! - **It is synchronous and deterministic.** The time is an argument, stored rows are read through
//!   [`rows::StoredRows`] and [`rows::Lookup`], and rows to write are returned as
//!   [`effects::Effects`].
//! - **It cannot read a secret.** Shares and their nonces are behind a [`keyring::ShareHandle`], and
//!   the identity key is behind an [`identity::IdentitySigner`].
//! - **A check and its debit are one step.** The caller holds one lock around [`State`], and queues
//!   the effects before it unlocks.
//!
//! `clippy.toml` and the tests in `structure.rs` enforce the first two.
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | deciding and debiting | `authorize.rs` |
//! | which share may sign | `keyring.rs` |
//! | acting on no policy until somebody vouches for it | `governance/catch_up.rs` |
//! | signing again after a restore | `keyring/restore.rs` |
//! | one request per idempotency key; copying keys | `requests/idempotency.rs`; `requests/sync.rs` |
//! | one conflict key per round of a transfer | `requests/attempts.rs` |
//! | the quorum for an attempt; new members | `requests/idempotency.rs`; `authorize/transfers.rs` |
//! | giving non-signing commitments; ending a round with them | `authorize/non_signing.rs` |
//! | closing a transfer; remembering its rounds | `authorize/closing.rs`; `requests/history.rs` |
//! | ignoring retired nodes | `authorize/retired_nodes.rs` |
//! | debiting once; checking quota; archiving | `limits/ledger.rs`, `limits/ledger/` |
//! | reservation proofs; refunds | `limits/proofs.rs` |
//! | converting the rows of earlier builds | `legacy.rs` |
//! | how long rows are kept | `retention.rs` |
//! | keeping wall time and witnessed time apart | `time.rs` |
//! | keeping the kinds of ids apart | `id.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::disallowed_macros))]
#![forbid(unsafe_code)]
#![expect(missing_debug_implementations, reason = "handles and buffers must not be printed")]
#![expect(
    clippy::missing_errors_doc,
    clippy::must_use_candidate,
    reason = "the node is the only caller, and a refusal states its own cause"
)]

pub mod authorize;
pub mod codec;
pub mod effects;
pub mod governance;
pub mod id;
pub mod identity;
pub mod keyring;
pub mod legacy;
pub mod limits;
pub mod load;
#[cfg(not(quorate_node_only))]
pub mod recode;
pub mod refusal;
pub mod requests;
mod retention;
pub mod rows;
mod state;
#[cfg(test)]
mod structure;
pub mod time;

pub use state::State;
