//! The policy engine: evaluates a raw transaction and its approvals against a policy document, and
//! returns a verdict with reasons.
//!
//! The crate uses no clock, file, socket or random source. Time is an argument in Unix
//! milliseconds, so signer nodes, the coordinator and the CLI reach the same verdict from the same
//! facts.
//!
//! # Modules
//!
//! | module | contents |
//! |---|---|
//! | [`address`] | the address of a public key on each chain |
//! | [`amount`] | integer amounts in base units |
//! | [`approval`] | an approver's vote on one intent |
//! | [`bitcoin`] | the Bitcoin decoder |
//! | [`chain`] | chains, addresses, assets, transfer kinds |
//! | [`cluster`] | the cluster file: nodes, coordinator and first governors |
//! | [`codec`] | strict, bounded binary encoding |
//! | [`conflict`] | conflict keys: the nonces and outputs that a transaction consumes |
//! | [`credential`] | the public keys of people and machines |
//! | [`digest`] | tagged hashes |
//! | [`division`] | the split of a request among quota holders |
//! | [`document`] | the strict parser of policy documents |
//! | [`ethereum`] | the decoder for Ethereum and other EVM chains |
//! | [`evaluate`] | policy evaluation |
//! | [`gate`] | risk gate queries and answers |
//! | [`governance`] | policy changes, freeze and unfreeze |
//! | [`id`] | identifiers of people, machines, wallets, rules and groups |
//! | [`intent`] | an initiator's signing request |
//! | [`ledger`] | spending by scope and window |
//! | [`limit_counter`], [`quota_share`], [`quota_holders`], [`reservations`] | rolling limits and their division among nodes |
//! | [`lint`] | warnings about a valid document |
//! | [`message`] | signed messages and typed data |
//! | [`passkey`] | WebAuthn credentials and assertions |
//! | [`reading`] | transaction summaries that nodes sign (clear signing) |
//! | [`records`] | the replicated set of governance records |
//! | [`solana`] | the Solana decoder and a message builder |
//! | [`sshsig`] | signatures made with `ssh-keygen` |
//! | [`statement`] | the text format of everything that a person signs |
//! | [`text`] | the characters allowed in notes |
//! | [`token`] | authentication of HTTP calls |
//! | [`transaction`] | decoded transactions and their signing tasks |
//! | [`transaction_hash`] | the hash of a signed transaction on its chain |
//! | [`time`] | durations and UTC instants as text |
//!
//! # Layers
//!
//! The table omits modules that only this workspace needs. The source has five layers, and each imports only those
//! before it in this table.
//!
//! | folder in `src/` | contents |
//! |---|---|
//! | `base/` | amounts, ids, time, text, hashes, encodings, credentials, the cluster file |
//! | `chains/` | the chain families; the intents that they read and the transactions that they return |
//! | `rules/` | the policy document, statements, summaries, limits and the evaluation of a request |
//! | `governance/` | policy changes, freezes, key operations and the replicated records |
//! | `tools/` | lint, comparison, drafts, HTTP tokens and other code that no node runs |
//!
//! The modules of a layer form no cycle, except in `chains/`: a chain or an address is parsed
//! through the registry of the families that use it. `chain.rs` and `transaction.rs` only re-export.
//!
//! The packaged node is built with `--cfg quorate_node_only`. That leaves out `tools/`, and the
//! modules of other layers that only other programs run. Those stay beside the types whose private
//! fields they need.
//!
//! # Where to find a rule
//!
//! | subject | in `src/base/` |
//! |---|---|
//! | hashing; cache of verified signatures | `digest.rs`; `verified.rs` |
//! | verifying the signatures of approvers | `ed25519.rs`, `sshsig/`, `passkey/` |
//! | strict TOML; safe text and labels | `toml_reader.rs`; `text.rs`, `text/label.rs` |
//! | quota shares | `quota_share.rs` |
//!
//! | subject | in `src/chains/` |
//! |---|---|
//! | decoding transactions and messages; signing tasks | each family's folder; `transaction.rs` |
//! | what a decoder knows of the policy | `context.rs` |
//! | nested calls; Safes and smart accounts; strict ABI | `evm/calls.rs`; `evm/accounts/`; `evm/abi/` |
//! | function definitions | `calls/` |
//! | payloads of transfers, attempts and retries; a family's checks of them | `payload/`; `attempts.rs` |
//!
//! | subject | in `src/rules/` |
//! |---|---|
//! | allowing a request: the only source of `Approved` | `evaluate.rs`, `evaluate/entry.rs` |
//! | choosing a payload's decoder | `decode.rs` |
//! | matching rules against transfers; nested calls | `evaluate/rules.rs`; `evaluate/calls.rs` |
//! | deposit addresses and sweeps; their ranges | `deposit/`; `document/children.rs` |
//! | rounds and their bindings; closing commitments | `transfers/rounds.rs`; `transfers/closing.rs` |
//! | matching an attempt to its transfers | `evaluate/attempt/` |
//! | relayers and observers; fixed sending addresses | `document/relayer.rs`; `installed/senders.rs` |
//! | block lists; addresses in unknown data | `evaluate/blocked.rs`; `evaluate/mentions.rs` |
//! | risk gate answers | `gate.rs`, `evaluate/gate.rs` |
//! | passkey transfers and stake merges | `transfers/initiation.rs`, `evaluate/explicit.rs` |
//! | the meanings and summaries of earlier releases | `document/legacy.rs`; `reading/legacy.rs` |
//! | wrapped coins; a transaction's own expiration | `evaluate/wrapped.rs`; `evaluate/validity.rs` |
//! | transfer authorisations (ERC-3009) | `evaluate/authorizations.rs` |
//! | counting approvals; batch approvals | `statement.rs`, `evaluate/votes.rs`; `statement/batch.rs` |
//! | address lists; their entries and index | `document/address_list.rs`; `document/address_book/` |
//! | matching a transfer against a list | `evaluate/lists.rs` |
//! | amounts with units; retired nodes | `document/units/`; `document/retired.rs` |
//! | transaction summaries; the version of an approval | `reading/`; `reading/summary.rs` |
//! | dividing a limit among nodes; quota reservations | `division.rs`; `reservations.rs` |
//!
//! | subject | in `src/governance/` |
//! |---|---|
//! | replacing a policy; tightening or loosening | `install.rs`; `classify/` |
//! | who may order a key operation | `key_operation.rs` |
//! | accepting a record; replicating it | `records/book/evaluate.rs`; `records/book/replicate.rs` |
//! | guardians; whether a stop is in force | `records/restrictions.rs`; `records/book/stops.rs` |
//! | the history with which a restored or joining node begins | `records/book/catch_up/` |
//! | accepting additions and removals | `records/addresses/`, `records/book/evaluate/addresses.rs` |
//! | attesting records in pages | `records/pages.rs` |
//!
//! | subject | in `src/tools/` |
//! |---|---|
//! | describing a policy change; warnings | `compare/`; `lint/` |
//! | comparing the summaries of all nodes; API tokens | `tally.rs`; `token.rs` |
//! | counting a payload for the wallet server's limits | `spending.rs` |

#![forbid(unsafe_code)]
#![cfg_attr(
    not(feature = "bitcoin"),
    expect(
        dead_code,
        reason = "helpers of disabled decoders; the full build still detects dead code"
    )
)]

mod base;
pub mod chain;
mod chains;
pub mod governance;
mod rules;
#[cfg(not(quorate_node_only))]
mod tools;
pub mod transaction;

#[cfg(not(quorate_node_only))]
pub use self::base::initiator;
pub use self::base::{
    amount, child_range, cluster, codec, credential, digest, digits, ed25519, id, passkey,
    quota_share, sshsig, text, time, wallet_selector,
};
#[cfg(not(quorate_node_only))]
pub use self::chains::pasted;
pub use self::chains::{
    address, attempts, bitcoin, calls, conflict, context, evm as ethereum, extension, family,
    hooks, intent, message, payload, solana,
};
pub use self::governance::records;
pub use self::rules::statement::approval;
pub use self::rules::{
    decode, deposit, division, document, evaluate, gate, installed, ledger, limit_counter,
    optional_families, quota_holders, reading, reservations, statement, transfers,
};
#[cfg(not(quorate_node_only))]
#[cfg(feature = "ethereum")]
pub use self::tools::spending;
#[cfg(not(quorate_node_only))]
#[cfg(all(feature = "ethereum", feature = "passkey"))]
pub use self::tools::trial;
#[cfg(not(quorate_node_only))]
pub use self::tools::{
    compare, draft, labels, lifetime, lint, prepare, recipients, report, rule_keys, tally, token,
    transaction_hash,
};
