//! The application's part of a wallet server.

use std::any::Any;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use hyper::HeaderMap;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::channel::{Charge, Decline, Item};
use quorate_core::party::wallet::{PendingRecovery, Wallet, WalletEvent};

/// Logins, signing policy and notifications. Implement the methods as `async fn`.
pub trait Backend: Send + Sync + 'static {
    /// Returns whether `headers` carry the login of the account that owns `wallet`, or that may
    /// create it. Runs for every request, before its body is read. Implement either this or
    /// [`Self::login`]. Default: never.
    fn authenticate(
        &self,
        _wallet: &str,
        _headers: &HeaderMap,
    ) -> impl Future<Output = bool> + Send {
        async { false }
    }

    /// As [`Self::authenticate`], with a result that [`Self::review`] gets in
    /// [`SigningBatch::login`]. Default: an empty login if `authenticate` accepts.
    fn login(
        &self,
        wallet: &str,
        headers: &HeaderMap,
    ) -> impl Future<Output = Option<Login>> + Send {
        async move { self.authenticate(wallet, headers).await.then(Login::default) }
    }

    /// Decodes every item of a batch, and returns its charges or a reason to decline of at most 256
    /// bytes. The server signs only if all charges fit their limits. A repeated batch is reviewed
    /// again, so this method should have no side effects.
    fn review(
        &self,
        batch: SigningBatch<'_>,
    ) -> impl Future<Output = Result<Vec<Charge>, String>> + Send;

    /// Tells the wallet's current device and its owner about a recovery, so that they can veto it.
    /// The delay starts only if this succeeds.
    fn notify(
        &self,
        wallet: &str,
        recovery: &PendingRecovery,
    ) -> impl Future<Output = io::Result<()>> + Send;

    /// The public exit key that the owner has confirmed **without the device**. Whoever holds its
    /// secret can get the whole key. Default: none, so no exit kit is made.
    fn exit_key(&self, _wallet: &str) -> impl Future<Output = io::Result<Option<[u8; 32]>>> + Send {
        async { Ok(None) }
    }

    /// Returns whether a logged-in account may open another connection. Limit the rate here: each
    /// one costs processor time, and each refresh leaves a record. Default: always.
    fn allow_connection(&self, _wallet: &str) -> impl Future<Output = bool> + Send {
        async { true }
    }

    /// As [`Self::allow_connection`], for a key that is neither the wallet's device nor that of its
    /// pending recovery. Limit these separately, or a stolen login can use up the device's rate.
    /// Default: `allow_connection`.
    fn allow_unknown_device(&self, wallet: &str) -> impl Future<Output = bool> + Send {
        self.allow_connection(wallet)
    }

    /// Returns whether this login may fetch the wallet's encrypted copy, or store its first one.
    /// The copy and its secret give the device's share, with no recovery delay. Default: never.
    fn allow_copy(&self, _wallet: &str, _login: &Login) -> impl Future<Output = bool> + Send {
        async { false }
    }

    /// Receives an event after it has taken effect. No reply waits for this call: it runs in its own
    /// task, for at most 30 seconds, and is never repeated. Calls can overlap, and a replica that
    /// stops loses those in progress. Default: nothing.
    fn on_event(&self, _wallet: &str, _event: ServerEvent<'_>) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The result of [`Backend::login`]: any value of the application, such as a session.
// The wrapper keeps `SigningBatch` unwind safe. This crate never catches a panic.
#[derive(Clone, Debug, Default)]
pub struct Login(Option<Arc<AssertUnwindSafe<Box<dyn Any + Send + Sync>>>>);

impl Login {
    /// Creates a login that holds `value`.
    #[must_use]
    pub fn new(value: impl Any + Send + Sync) -> Self {
        Self(Some(Arc::new(AssertUnwindSafe(Box::new(value)))))
    }

    /// The value, if it has the type `T`.
    #[must_use]
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.as_ref()?.0.downcast_ref()
    }
}

/// The outcome of a device's request, for [`Backend::on_event`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum ServerEvent<'a> {
    /// The server has released its signature shares. Only the device learns the signatures.
    Signed {
        /// The batch.
        batch: SigningBatch<'a>,
        /// The result of [`Backend::review`].
        charges: &'a [Charge],
        /// An earlier attempt was charged instead. If it then failed, it had no event.
        is_repeat: bool,
    },
    /// The review, a limit or a reused idempotency key has declined a batch.
    Declined {
        /// The batch.
        batch: SigningBatch<'a>,
        /// The reason.
        reason: &'a Decline,
    },
    /// The device has failed three checks, and cannot sign until
    /// [`Storage::unblock`](crate::Storage::unblock).
    Blocked,
    /// The wallet was created or refreshed, its copy was fetched, or a recovery has advanced or
    /// been vetoed.
    Changed {
        /// The change.
        change: WalletEvent,
        /// The wallet after the change.
        state: &'a Wallet,
    },
}

/// A batch that a wallet's device asks the server to sign.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct SigningBatch<'a> {
    /// The wallet's name.
    pub wallet: &'a str,
    /// The wallet's public key.
    pub public: &'a PublicKeyPackage,
    /// The device's identifier of this batch.
    pub idempotency_key: &'a str,
    /// The schemes, paths and preimages.
    pub items: &'a [Item],
    /// Further data from the device. It is not signed, so check it against the preimages.
    pub context: &'a [u8],
    /// The result of [`Backend::login`] for the request that carried this batch.
    pub login: &'a Login,
}

impl<'a> SigningBatch<'a> {
    /// Creates a batch for a unit test of [`Backend::review`]; assign the other fields as needed.
    /// [`example_key`](quorate_core::party::channel::example_key) gives a value for `public`.
    #[must_use]
    pub const fn new(wallet: &'a str, public: &'a PublicKeyPackage, items: &'a [Item]) -> Self {
        Self { wallet, public, idempotency_key: "", items, context: &[], login: &Login(None) }
    }
}
