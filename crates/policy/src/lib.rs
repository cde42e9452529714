//! Pure decisions about what may be signed: a policy document, a raw transaction and the approvals of people go in,
//! a verdict with reasons comes out.
//!
//! Nothing here reads a clock, a file, a socket or a random source. Time is an argument in Unix milliseconds, so every
//! signer node, the coordinator and the command line reach the same verdict from the same facts.
//!
//! | module | what it holds |
//! |---|---|
//! | [`address`] | the address of a public key on each chain |
//! | [`amount`] | base-unit amounts, integers only |
//! | [`approval`] | a person's vote on one intent |
//! | [`bitcoin`] | the decoder of Bitcoin transactions |
//! | [`bookings`] | what one node has booked of the limits that it keeps with others |
//! | [`chain`] | chains, addresses, assets, transfer kinds |
//! | [`cluster`] | the file that names nodes, coordinator and first governors |
//! | [`codec`] | strict bounded binary encoding |
//! | [`conflict`] | what a transaction uses up on its chain |
//! | [`credential`] | the public keys of people and machines |
//! | [`descriptor`] | a Bitcoin wallet as other software watches it |
//! | [`digest`] | the one place that hashes |
//! | [`division`] | how a request is divided among the nodes that keep the limits |
//! | [`document`] | the policy as a text, read strictly |
//! | [`ethereum`] | the decoder of Ethereum transactions |
//! | [`evaluate`] | the decision |
//! | [`gate`] | what a risk gate is asked, and what it answers |
//! | [`governance`] | changes of the policy, freeze and unfreeze |
//! | [`id`] | short names of people, machines, wallets, rules, groups |
//! | [`intent`] | what an initiator asks for |
//! | [`keepers`] | which nodes have kept the windowed limits, and when |
//! | [`ledger`] | what was spent, by scope and window |
//! | [`lint`] | warnings about a valid document |
//! | [`message`] | messages that are signed and are no transactions |
//! | [`meter`] | what one windowed limit adds up |
//! | [`part`] | exact fractions of amounts |
//! | [`passkey`] | WebAuthn credentials and the verifier of their answers |
//! | [`reading`] | a request in the names of the policy, and what each node signs that it reads |
//! | [`records`] | what people have decided, as every party keeps and hands it on |
//! | [`solana`] | the decoder of Solana messages, and a builder |
//! | [`sshsig`] | signatures made with `ssh-keygen` |
//! | [`statement`] | the text form of everything a person signs |
//! | [`text`] | which characters a note for people may have |
//! | [`token`] | who makes an HTTP call |
//! | [`transaction`] | what every decoder makes of raw bytes, and what is to be signed |
//! | [`transaction_hash`] | the hash of a signed transaction on its chain |
//! | [`time`] | durations and UTC instants as text |

#![forbid(unsafe_code)]
#![cfg_attr(
    not(feature = "bitcoin"),
    expect(
        dead_code,
        reason = "helpers of decoders that are left out; the full build finds what nobody uses"
    )
)]

pub mod address;
pub mod amount;
pub mod approval;
pub mod bookings;
pub mod chain;
mod chains;
pub mod cluster;
pub mod codec;
pub mod conflict;
pub mod credential;
#[cfg(feature = "bitcoin")]
pub mod descriptor;
pub mod digest;
pub mod division;
pub mod document;
mod ed25519;
pub mod evaluate;
pub mod gate;
pub mod governance;
pub mod id;
pub mod initiator;
pub mod intent;
#[doc(hidden)]
pub mod internal;
pub mod keepers;
pub mod ledger;
pub mod lint;
pub mod message;
pub mod meter;
pub mod part;
pub mod passkey;
pub mod reading;
pub mod records;
pub mod sshsig;
pub mod statement;
pub mod text;
pub mod time;
pub mod token;
pub mod transaction;
pub mod transaction_hash;
mod verified;

pub use self::chains::{bitcoin, evm as ethereum, solana};
