//! Several [`Party`](super::Party) handles on one store, such as server replicas or browser tabs.
//!
//! Implement [`SharedStore`], test it with [`check_shared_store`], and give each party its own
//! [`FencedStore`]. Together they behave like one party that crashes and restarts: once a handle
//! has changed a record, all others fail with [`StaleHandle`]. Signing on a channel makes no handle
//! stale.

mod conformance;

use std::io;

use zeroize::Zeroizing;

pub use self::conformance::check_shared_store;
use super::counter::STARTS_RECORD;
use super::{RecordStore, random_nonce};

/// `u64 count of writes | 32 random bytes`. Neither a rollback nor a repeating generator alone
/// repeats a value.
const REVISION: &str = "revision";
/// The records that change only by their own compare-and-swap.
const UNFENCED_PREFIXES: [&str; 3] = ["channels.", "ledger.", STARTS_RECORD];
/// The public record that a channel reads for every request.
const WALLET_PREFIX: &str = "wallet.";

/// A record's key and its new value. `None` erases the record.
pub type RecordChange<'a> = (&'a str, Option<&'a [u8]>);

/// A [`RecordStore`] that allows any number of open handles.
///
/// All calls are linearizable across handles: a read shows every change that has returned, so it
/// must not come from a cache or an asynchronous replica. A change whose future was dropped may
/// take effect at any later time.
pub trait SharedStore: RecordStore {
    /// Applies all `changes` in one atomic step if the record `key` has the value `expected`, where
    /// `None` stands for a missing record. Otherwise changes nothing and returns `false`. It may
    /// also do so if another handle writes `key` during the call.
    fn compare_and_swap(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        changes: &[RecordChange<'_>],
    ) -> impl Future<Output = io::Result<bool>>;
}

/// The error of a [`FencedStore`] that is out of date, wrapped in an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("the store may have changed since this handle was opened; open a new handle and party")]
#[non_exhaustive]
pub struct StaleHandle;

impl StaleHandle {
    /// Returns whether `error` wraps a `StaleHandle`.
    #[must_use]
    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

/// One party's handle to a [`SharedStore`]. It reserves the record `revision`, and may miss a write
/// that bypasses it and leaves that record unchanged.
pub struct FencedStore<S> {
    store: S,
    revision: Option<Vec<u8>>,
    /// Set until a write is known to have succeeded.
    is_stale: bool,
    /// The key and value of the first wallet record that was read under `revision`.
    wallet: Option<(String, Zeroizing<Vec<u8>>)>,
}

impl<S> core::fmt::Debug for FencedStore<S> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("FencedStore").finish_non_exhaustive()
    }
}

impl<S: SharedStore> FencedStore<S> {
    /// Opens a handle. Other handles are not affected until this one writes.
    ///
    /// # Errors
    /// A failure of the store.
    pub async fn open(mut store: S) -> io::Result<Self> {
        let revision = store.get(REVISION).await?.map(|bytes| bytes.to_vec());
        Ok(Self { store, revision, is_stale: false, wallet: None })
    }

    fn ensure_current(&self) -> io::Result<()> {
        if self.is_stale { Err(io::Error::other(StaleHandle)) } else { Ok(()) }
    }

    /// Runs after a read: revisions never repeat, so an unchanged one held during the read too.
    async fn check_revision(&mut self) -> io::Result<()> {
        let found = self.store.get(REVISION).await?;
        self.is_stale |= found.as_deref() != self.revision.as_ref();
        self.ensure_current()
    }

    async fn write(&mut self, key: &str, value: Option<&[u8]>) -> io::Result<()> {
        self.ensure_current()?;
        let expected = self.revision.as_deref();
        let count =
            expected.and_then(<[u8]>::first_chunk).map_or(0, |bytes| u64::from_be_bytes(*bytes));
        let next = [&count.wrapping_add(1).to_be_bytes()[..], &random_nonce()].concat();
        let changes = [(key, value), (REVISION, Some(&next[..]))];
        (self.is_stale, self.wallet) = (true, None);
        if self.store.compare_and_swap(REVISION, expected, &changes).await? {
            (self.revision, self.is_stale) = (Some(next), false);
        }
        self.ensure_current()
    }
}

impl<S: SharedStore> RecordStore for FencedStore<S> {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        if !is_fenced(key) {
            return self.store.get(key).await;
        }

        // Every change of a fenced record changes the revision, so the check covers the copy too.
        let copy = self.wallet.as_ref().filter(|(copied, _)| copied == key);
        let value = match copy {
            Some((_, value)) => Some(value.clone()),
            None => self.store.get(key).await?,
        };
        self.check_revision().await?;

        if self.wallet.is_none() && key.starts_with(WALLET_PREFIX) {
            self.wallet = value.clone().map(|value| (key.to_owned(), value));
        }
        Ok(value)
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        let mut keys = self.store.list(prefix).await?;
        self.check_revision().await?;
        keys.retain(|key| key != REVISION);
        Ok(keys)
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.replace(key, None, value).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.write(key, Some(value)).await
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        // An erasure that changes nothing must not make the other handles stale.
        if self.get(key).await?.is_some() { self.write(key, None).await } else { Ok(()) }
    }

    async fn replace(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> io::Result<bool> {
        if !is_fenced(key) {
            return self.store.compare_and_swap(key, expected, &[(key, Some(value))]).await;
        }
        let is_expected = self.get(key).await?.as_deref().map(Vec::as_slice) == expected;
        if is_expected {
            self.write(key, Some(value)).await?;
        }
        Ok(is_expected)
    }

    async fn create_and_replace(
        &mut self,
        first: (&str, &[u8]),
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> io::Result<bool> {
        if is_fenced(first.0) || is_fenced(key) {
            self.create(first.0, first.1).await?;
            return self.replace(key, expected, value).await;
        }

        let changes = [(first.0, Some(first.1)), (key, Some(value))];
        self.store.compare_and_swap(key, expected, &changes).await
    }
}

fn is_fenced(key: &str) -> bool {
    !UNFENCED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}
