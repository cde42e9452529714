#![doc = include_str!("../README.md")]
//!
//! # Write a withdrawal service
//!
//! A withdrawal is paid at most once if all its signatures are for transactions that exclude each
//! other. The committee can sign a request several times, so the service must ensure this:
//!
//! 1. Before you sign, store the withdrawal with its sender and its whole unsigned transaction. That
//!    fixes its nonce on Ethereum, its coins on Bitcoin, or its blockhash on Solana.
//! 2. In each host's callback, look the withdrawal up in a source that the proposer cannot change,
//!    and pass it to the decoded payment's `require`. Approve the same request again. For any other
//!    chain, compare the key's name and the whole [`Item`], **with its path**: a preimage need not
//!    name its sender, so the same bytes can pay once from every address.
//! 3. Sign in the request's own task, under a [timeout](Committee#cancellation). No queue of your
//!    own is needed.
//! 4. After an error, a timeout or a crash, sign the stored transaction again, at any host. Give
//!    the withdrawal another sender, nonce or coins only once a conflicting transaction is final,
//!    and another blockhash only once the old one has expired unused. This also holds after a
//!    decline, because a dishonest peer can propose the same bytes later.
//! 5. Alert on [`Committee::peers`], [`Committee::keys_to_replace`] and [`Committee::stopped`].
#![cfg(all(unix, not(quorate_node_only)))]

mod approvals;
mod attempt;
mod backup;
mod backup_folder;
mod batch;
mod ceremonies;
#[cfg(any(feature = "alloy", feature = "bitcoin", feature = "solana"))]
mod chains;
mod committee;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod host;
mod import;
mod key_state;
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
mod transport;
mod turn;
mod worker;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use quorate_core::ecdsa::EcdsaSignature;
pub use quorate_core::hd::{ChildKey, DerivationPath};
pub use quorate_core::id::{Epoch, Purpose};
pub use quorate_core::keys::PublicKeyPackage;
pub use quorate_core::party::Rotation;
pub use quorate_core::party::channel::{Item, Scheme, Signed};

pub use self::backup::{RecoveredKey, RecoveryKey, RecoveryPublicKey, ShareBackup};
pub use self::batch::Batch;
#[cfg(feature = "bitcoin")]
pub use self::chains::bitcoin::BitcoinPayment;
#[cfg(feature = "alloy")]
pub use self::chains::ethereum::{EthereumPayment, EthereumSigner};
#[cfg(feature = "solana")]
pub use self::chains::solana::{SolanaPayment, SolanaSigner};
pub use self::committee::{Committee, PeerStatus};
pub use self::error::{Error, ErrorKind};
pub use self::host::Host;
pub use self::import::{ExistingKey, ExistingPublicKey};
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
