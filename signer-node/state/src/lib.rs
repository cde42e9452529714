//! The state from which a signer node decides whether to sign: governance, keys, limits and requests.
//!
//! This crate has no stable API of its own; `quorate-signer-node` re-exports the released types.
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
//! The tests in `structure.rs` check the first two, and the imports between the modules.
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
//! | how long rows are kept | `retention.rs` |
//!
//! # Released names
//!
//! Types of other crates keep the names under which they were released.
//!
//! | type | term used here |
//! |---|---|
//! | `Keepers`; `Part`; `Meter` | quota holders; quota share; limit counter |
//! | `Booking`; `Voucher` | reservation; reservation proof |
//! | `Waiver`; `Receipt` | non-signing commitment; first-seen acknowledgement |
//! | `Book`; `Testimony` | governance records; governance attestation |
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
pub mod identity;
pub mod keyring;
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

pub use state::State;
