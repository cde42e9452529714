//! The storage interface of a [`Party`](super::Party).

use std::io;

use zeroize::Zeroizing;

/// Longest record key in bytes.
pub const MAX_RECORD_KEY: usize = 200;

/// A durable key-value store. Test an implementation with [`check_store`](super::check_store).
///
/// * Keys have 1 to [`MAX_RECORD_KEY`] characters from `a-z`, `0-9`, `-`, `_` and `.`, and start
///   with a letter. Values may be secret.
/// * Every change is atomic, and durable when its call returns. A change whose call failed or was
///   interrupted may have taken effect, but must be durable before a read shows it.
/// * A change whose future was dropped takes effect before the next call on the handle, or never.
///   A store with a connection pool or worker threads must order its calls itself: a late write
///   can undo a refresh and lose the share. `check_store` cannot test this.
/// * Only one handle to a store is open at a time, across all processes.
///
/// Wrap the errors of a database with `io::Error::other`.
pub trait RecordStore {
    /// Reads a record.
    fn get(&mut self, key: &str) -> impl Future<Output = io::Result<Option<Zeroizing<Vec<u8>>>>>;

    /// Lists the keys that start with `prefix`, in any order.
    fn list(&mut self, prefix: &str) -> impl Future<Output = io::Result<Vec<String>>>;

    /// Creates a record. If the key exists, with any value, changes nothing and returns `false`.
    fn create(&mut self, key: &str, value: &[u8]) -> impl Future<Output = io::Result<bool>>;

    /// Creates or replaces a record.
    fn put(&mut self, key: &str, value: &[u8]) -> impl Future<Output = io::Result<()>>;

    /// Removes a record and keeps no copy of it. A missing record is not an error.
    fn erase(&mut self, key: &str) -> impl Future<Output = io::Result<()>>;

    /// Writes a public record if its value is `expected`, where `None` means that it is missing.
    /// Otherwise changes nothing and returns `false`. The default is atomic for a single handle.
    /// A store that wraps another must forward this method.
    fn replace(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> impl Future<Output = io::Result<bool>> {
        async move {
            let is_expected = self.get(key).await?.as_ref().map(|old| old.as_slice()) == expected;
            if is_expected {
                self.put(key, value).await?;
            }
            Ok(is_expected)
        }
    }

    /// As [`replace`](Self::replace), but first creates the public record `first`, a key and its
    /// value. A store may keep or overwrite an existing one, so callers must always pass the same
    /// value for that key. After `false`, that record may exist or not.
    ///
    /// The default takes two commits. A store that can make both changes in one should override it.
    fn create_and_replace(
        &mut self,
        first: (&str, &[u8]),
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> impl Future<Output = io::Result<bool>> {
        async move {
            self.replace(first.0, None, first.1).await?;
            self.replace(key, expected, value).await
        }
    }
}
