#![doc = include_str!("../README.md")]
//!
//! # Write a withdrawal service
//!
//! A withdrawal is paid at most once if all its signatures are for transactions that exclude each
//! other. The committee can sign a request several times, so the service must ensure this:
//!
//! 1. Before you sign, store the withdrawal with its whole unsigned transaction. That fixes its
//!    nonce on Ethereum, or its coins on Bitcoin.
//! 2. In each host's callback, look the withdrawal up in a source that the proposer cannot change,
//!    and compare chain, recipient, amount, fee, and nonce or coins. Approve the same request again.
//!    To pass the withdrawal's id to the callbacks, make it the context of a [`Batch`] of one item.
//! 3. Call [`Committee::sign`] or [`Committee::sign_batch`] in the request's own task, under a
//!    [timeout](Committee#cancellation). No queue of your own is needed.
//! 4. After an error, a timeout or a crash, sign the stored transaction again, at any host. Give
//!    the withdrawal another nonce or other coins only once a conflicting transaction is final.
//!    This also holds after a decline, because a dishonest peer can propose the same bytes later.
//! 5. Alert on [`Committee::connected`], [`Committee::keys_to_replace`] and [`Committee::stopped`].
//!
//! # A complete program: payments on Ethereum
//!
//! It also depends on `alloy-consensus = "2"`, `alloy-primitives = "1"` and `alloy-rlp = "0.3"`.
//! Set it up as above, with the recipient's address in the environment variable `COLD`, and fund
//! the address that it prints. Type `pay NONCE WEI` at any host, and send the result with
//! `eth_sendRawTransaction`. The item's preimage is the unsigned transaction, `0x02 || rlp(fields)`,
//! and the recovery id is its `yParity`.
//!
//! ```no_run
#![doc = include_str!("../examples/ethereum_host.rs")]
//! ```
#![cfg(all(unix, not(quorate_node_only)))]

mod approvals;
mod attempt;
mod backup;
mod batch;
mod committee;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod host;
mod limits;
mod members;
mod message;
mod network;
mod node;
mod pair_link;
mod preference;
mod refresh_limit;
mod request;
mod responder;
mod rounds;
mod router;
mod signers;
mod signing;
mod signing_attempt;
mod store;
#[cfg(test)]
mod tests;
mod text_file;
mod tls;
mod worker;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use quorate_core::ecdsa::EcdsaSignature;
pub use quorate_core::hd::{ChildKey, DerivationPath};
pub use quorate_core::id::{Epoch, Purpose};
pub use quorate_core::keys::PublicKeyPackage;
pub use quorate_core::party::channel::{Item, Scheme, Signed};

pub use self::backup::{RecoveredKey, RecoveryKey, RecoveryPublicKey, ShareBackup};
pub use self::batch::Batch;
pub use self::committee::Committee;
pub use self::error::{Error, ErrorKind};
pub use self::host::Host;
pub use self::members::{Card, Members};
pub use self::request::{Action, Request};
pub use self::store::StoreKey;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `work` on a thread that may block. It continues if the returned future is dropped.
async fn blocking<T: Send + 'static>(
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    let runtime = tokio::runtime::Handle::current();
    let work = Box::pin(work);
    let result = tokio::task::spawn_blocking(move || runtime.block_on(work)).await;
    result.map_err(|error| ErrorKind::Stopped.with(format!("{error}; restart the host")))?
}
