//! The client for wallet backends: submit a transaction, wait, and get a locally verified
//! signature.
//!
//! A coordinator is trusted for liveness only, so this crate verifies everything it can. A request
//! id is computed locally from the signed bytes, and [`Client::wait`] returns a signature only
//! after strict verification under the key that the submitted transaction names as its signer.
//!
//! ```no_run
//! use std::{path::Path, time::Duration};
//!
//! use quorate_client::{Client, Error, Options, Order, Retry};
//!
//! # async fn pay(raw_tx: Vec<u8>, key: &ed25519_dalek::SigningKey) -> Result<Vec<u8>, Error> {
//! let client = Client::connect(&Options::beside(Path::new("custody/cluster.toml"), "client")).await?;
//! let order = Order::new("hot", raw_tx, "payout-7", "svc-payout");
//!
//! // Keep `prepared.as_bytes()` with the payment: after any failure, submit exactly these bytes again.
//! let prepared = client.prepare(&order, key).await?;
//! client.submit(&prepared).await?;
//! match client.wait(prepared.id(), Duration::from_secs(60)).await {
//!     Ok(released) => Ok(released.signed_tx().to_vec()),
//!     Err(Error::Ask(needs)) => panic!("tell the approvers: {needs}"),
//!     Err(Error::Retry(Retry::Deadline { .. })) => panic!("wait again later"),
//!     Err(other) => Err(other),
//! }
//! # }
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`transfer`] | transfers: send an amount to an address, and a relayer does the rest |
//! | `books` | verified rows of the watcher's books, for crediting deposits; needs the feature `books` |
//! | [`error`] | errors, grouped by what the caller should do next |
//! | [`status`] | the status of a request, as the coordinator reports it |
//! | [`budgets`] | what is left of the policy's budgets, and which of them a payment waits for |
//! | [`order`] | payment requests, signed once and stored for retries |
//! | [`initiator`] | an initiator's key in a key service: for [`Client::prepare_with`] and [`Signer::new_with`] |
//! | [`input`] | the accepted file formats of transactions |
//! | [`keys`] | child keys and addresses, derived locally |
//! | [`late`] | Solana payments that get their blockhash last |
//! | [`signer`] | drop-in replacements for a local signing key |
//! | [`connect`] | the mutual-TLS channel to the coordinator |
//! | [`requests`] | submit, follow, explain, cancel, approve |
//! | [`list`] | paginated request lists |
//! | [`review`] | local decoding of a request for its approvers |
//! | [`verify`] | verification of the coordinator's responses |
//! | [`admin`] | operator calls: wallets, policies, freezes |
//! | [`ceremony`] | key operations: generate, refresh, reshare, retire, export |
//!
//! The checks of the coordinator's responses are in these files. The TypeScript and Python clients
//! share the test vectors in `tests/vectors/client`.
//!
//! | check | in `src/` |
//! |---|---|
//! | released signatures | `verify.rs` |
//! | wallets and their addresses | `confirmation.rs` |
//! | results of ceremonies | `ceremony.rs` |
//! | pages of the books | `books/verifier.rs` |
//! | a transfer's status; proof that it is unpaid | `transfer/verify.rs`; `transfer/pins.rs` |
//!
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod admin;
#[cfg(feature = "books")]
pub mod books;
pub mod budgets;
pub mod ceremony;
mod confirmation;
pub mod connect;
#[doc(hidden)]
pub mod delays;
pub mod deposit;
pub mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod import;
pub mod input;
pub mod keys;
pub mod late;
pub mod list;
pub mod order;
#[doc(hidden)]
pub mod pay_once;
pub mod requests;
pub mod restrictions;
pub mod review;
pub mod signer;
pub mod status;
#[doc(hidden)]
pub mod stops;
pub mod transfer;
#[cfg(test)]
mod vectors;
pub mod verify;

pub use connect::{Client, Options};
pub use deposit::DepositAddresses;
pub use error::{Ask, Error, Fix, Retry, Stop};
pub use keys::PublicKey;
pub use order::{Order, Prepared};
pub use quorate_policy::initiator;
pub use review::Review;
pub use signer::Signer;
pub use status::{RequestId, State, Status};
pub use transfer::{NodePins, Transfer, TransferState, TransferStatus};
pub use verify::Released;
