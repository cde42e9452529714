//! The policy engine: evaluates a raw transaction and its approvals against a policy document, and
//! returns a verdict with reasons.
//!
//! The crate uses no clock, file, socket or random source. Time is an argument in Unix
//! milliseconds, so signer nodes, the coordinator and the CLI reach the same verdict from the same
//! facts.
//!
//! | module | contents |
//! |---|---|
//! | [`address`] | the address of a public key on each chain |
//! | [`amount`] | integer amounts in base units |
//! | [`approval`] | an approver's vote on one intent |
//! | [`bitcoin`] | the Bitcoin decoder |
//! | [`bookings`] | a node's quota reservations for shared limits |
//! | [`chain`] | chains, addresses, assets, transfer kinds |
//! | [`cluster`] | the cluster file: nodes, coordinator and first governors |
//! | [`codec`] | strict, bounded binary encoding |
//! | [`conflict`] | conflict keys: the nonces and outputs that a transaction consumes |
//! | [`credential`] | the public keys of people and machines |
//! | [`descriptor`] | output descriptors of Bitcoin wallets |
//! | [`digest`] | tagged hashes |
//! | [`division`] | the split of a request among quota holders |
//! | [`document`] | the strict parser of policy documents |
//! | [`ethereum`] | the decoder for Ethereum and other EVM chains |
//! | [`evaluate`] | policy evaluation |
//! | [`gate`] | risk gate queries and answers |
//! | [`governance`] | policy changes, freeze and unfreeze |
//! | [`id`] | identifiers of people, machines, wallets, rules and groups |
//! | [`intent`] | an initiator's signing request |
//! | [`keepers`] | the history of quota holders |
//! | [`ledger`] | spending by scope and window |
//! | [`lint`] | warnings about a valid document |
//! | [`message`] | signed messages and typed data |
//! | [`meter`] | limit counters |
//! | [`part`] | quota shares: exact fractions of amounts |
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

#![forbid(unsafe_code)]
#![cfg_attr(
    not(feature = "bitcoin"),
    expect(
        dead_code,
        reason = "helpers of disabled decoders; the full build still detects dead code"
    )
)]

mod api;
mod base;
mod chains;
pub mod governance;
#[doc(hidden)]
pub mod internal;
mod rules;
#[cfg(not(quorate_node_only))]
mod tools;

#[cfg(not(quorate_node_only))]
#[cfg(feature = "bitcoin")]
pub use self::api::descriptor;
pub use self::api::{approval, chain, document, reading, records, transaction};
#[cfg(not(quorate_node_only))]
pub use self::base::initiator;
pub use self::base::{
    amount, cluster, codec, credential, digest, id, part, passkey, sshsig, text, time,
};
pub use self::chains::{address, bitcoin, conflict, evm as ethereum, intent, message, solana};
pub use self::rules::{bookings, division, evaluate, gate, keepers, ledger, meter, statement};
#[cfg(not(quorate_node_only))]
pub use self::tools::{lint, token, transaction_hash};
