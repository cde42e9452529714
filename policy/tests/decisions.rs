//! Policy decisions, tested with real keys, transactions and documents. The prefix `aNN_` refers to
//! the project's catalogue of attacks.

#![expect(
    clippy::arithmetic_side_effects,
    clippy::cast_possible_truncation,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "test helpers outside test functions may panic to fail the test"
)]

mod accounts;
mod address_book;
mod amounts;
mod approvals;
mod authorizations;
mod block_lists;
mod blockhash;
mod budget_changes;
mod budget_words;
mod chain_names;
mod chains;
mod comparison;
mod contract_calls;
mod deposits;
mod domains;
mod ethereum_calls;
mod gate;
mod governance;
mod headlines;
mod limits;
mod lint;
mod long_history;
mod manual;
mod messages;
mod model;
mod networks;
mod orders;
mod passkeys;
mod pasted;
mod properties;
mod quorums;
mod readings;
mod reasons;
mod records;
mod replacements;
mod replication;
mod restrictions;
mod retired_nodes;
mod rules;
mod safe_schema;
mod schema;
mod search;
pub(crate) mod security_key;
mod solana;
mod summary_versions;
mod support;
mod transfers;
#[cfg(feature = "tron")]
mod tron;
mod verdicts;
mod webauthn;
