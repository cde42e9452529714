//! Chain access: RPC endpoints, agreement among them, and each family's driver and block reader.
//!
//! It reads chains, builds unsigned transactions and broadcasts signed ones. It holds no signing
//! key and stores nothing.
//!
//! # Where to find a rule
//!
//! | rule | file |
//! |---|---|
//! | agreement among RPC endpoints | `rpc.rs`, `agreement.rs` |
//! | call budgets; priorities | `rpc/budget.rs`; `rpc/gate.rs` |
//! | classes of errors; bounds on responses | `rpc/error_tables.rs`; `rpc/reply.rs` |
//! | each chain's defaults; the calls of `check` | `settings/defaults.rs`; each family's `capabilities.rs` |
//! | head, finality and fees, shared among accounts | `tracker.rs` |
//! | an endpoint's chain check and back-off; its secrets | `rpc/endpoint.rs`; `settings/endpoint.rs` |
//! | building and tracking transactions | `driver.rs`, and one folder for each family |
//! | deposits and outflows in a block | `movement.rs`, and each family's `blocks.rs` |
//! | balance changes in a block; batched balances and traces | `changes.rs`; `balances.rs` |
//! | balances at one block | `holdings.rs`, and each family's `holdings.rs` |
//! | trusted tokens; finding allowances | `tokens.rs`; `evm/allowances.rs` |
//! | a token's decimals must be the policy's | `decimals.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]
#![expect(missing_debug_implementations, reason = "handles and keys must not be printed")]
#![expect(
    clippy::missing_errors_doc,
    clippy::must_use_candidate,
    reason = "the chain services are the only callers, and an error states its own cause"
)]

pub mod access;
mod agreement;
pub mod balances;
pub mod bitcoin;
pub mod capabilities;
pub mod changes;
pub mod configured;
pub mod decimals;
pub mod directory;
pub mod driver;
pub mod evm;
pub mod families;
#[cfg(any(test, feature = "testing"))]
pub mod fixtures;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod holdings;
mod mentions;
pub mod movement;
mod obstacle;
pub mod rpc;
#[cfg(any(test, feature = "testing"))]
pub mod scripted_chain;
pub mod settings;
pub mod solana;
pub mod text;
pub mod time;
pub mod tokens;
pub mod tracker;
pub mod tron;
pub mod unreadable;
