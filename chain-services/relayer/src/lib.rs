//! The services that talk to chains, none of which can authorise a payment. The relayer builds,
//! broadcasts and tracks the transactions of approved transfers; the watcher reports deposits and
//! unsigned outflows. Allowances, proofs of reserves and the anomaly rules are here too. Run them
//! with `quorate`; this crate has no public API.
//!
//! The crate has two trees. `chains` reads chains and builds transactions. `programs` uses it, and
//! holds the keys, journals and listeners. A test checks that `chains` imports no program.
//!
//! # Where to find a rule
//!
//! | rule | in `chains/` |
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
//!
//! | rule | in `programs/` |
//! |---|---|
//! | one conflict key per round; writing before sending | `journal.rs` |
//! | checking what the coordinator returns | `feed.rs`, `cluster.rs` |
//! | which round may get an attempt | `relayer/worker/transfer.rs` |
//! | taking over from another instance | `relayer/worker/updates.rs` |
//! | pacing after a denial | `relayer/worker/throttle.rs` |
//! | gas for deposit addresses | `relayer/top_up.rs` |
//! | observing that a round can no longer pay | `observer.rs` |
//! | JSON-RPC: access checks; nonces | `rpc_endpoint/http.rs`; `rpc_endpoint/account.rs` |
//! | JSON-RPC: repeated calls | `rpc_endpoint/calls.rs`, `rpc_endpoint/journal.rs` |
//! | watched addresses; blocks and reorgs | `watcher/directory.rs`; `watcher/follower.rs` |
//! | the quorum for deposits | `watcher/store/deposits.rs` |
//! | the quorum for rows; their kinds; their ids | `watcher/store/votes.rs`; `watcher/store/postings.rs`; `watcher/store/row_ids.rs` |
//! | deposits through contracts | `watcher/books/investigation.rs`, `watcher/books/explanation.rs` |
//! | recovering pages | `watcher/books/recovery.rs`, `watcher/store/recovery.rs` |
//! | matching an outflow to a request | `watcher/requests.rs` |
//! | checking the nodes' logs; freezing | `watcher/verification.rs`; `watcher/response.rs` |
//! | revoking allowances | `revocation.rs`, `watcher/allowances.rs` |
//! | proof of reserves; anomaly rules | `reserves.rs`; `risk.rs` |
//!
//! Operators filter logs by target. A module that logs therefore names its `LOG_TARGET`, which
//! stays the same when the module moves.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

mod chains;
#[cfg(test)]
mod fixtures;
#[cfg(all(feature = "fuzzing", not(test)))]
#[expect(dead_code, reason = "the fuzz targets use a part of it")]
mod fixtures;
mod programs;
mod text;
mod time;

#[cfg(any(test, feature = "fuzzing"))]
pub use crate::{
    chains::fuzzing::fuzz_replies,
    programs::{risk::fuzzing::parse_gate_question, rpc_endpoint::fuzzing::fuzz_calls},
};
pub use crate::{
    chains::{
        access::{ChainAccess, ChainError},
        capabilities::Capability,
        evm::{Allowance, AllowanceList, Allowances, Standard},
    },
    programs::{
        check::{Check, check},
        initiator::Initiator,
        journal::JournalError,
        observer::observe,
        relayer::run,
        reserves::api::*,
        risk::api::*,
        rpc_endpoint::{RpcServer, RpcServerError, RpcServerSettings},
        service::RunError,
        settings::Config,
        watcher::{OpenIncident, settings::WatchSettings, watch},
    },
};

#[cfg(test)]
mod tests {
    use quorate_testkit::{imports::ImportGraph, sources};

    #[test]
    fn chain_access_imports_no_program() {
        let files = sources::read_crate(env!("CARGO_MANIFEST_DIR"));
        let layers = ["text time", "chains", "programs"];
        ImportGraph::of_children(&files, "").assert_layers(&layers);
    }
}
