//! All records of a device as one snapshot.
//!
//! A snapshot is replaced only by one that was made from it. So several handles behave like one
//! party that crashes and restarts, and nobody can mix records of different ages.
//!
//! Format: `u8 1`, then each key and each value as `u32 length | bytes`, big-endian.

use std::{cell::RefCell, collections::BTreeMap, io, rc::Rc};

use quorate_core::{Zeroizing, party::RecordStore};

use crate::host::Host;

const VERSION: u8 = 1;
/// The record of connections and failed checks, which depends on no other.
const CHANNELS_PREFIX: &str = "channels.";

type Records = BTreeMap<String, Zeroizing<Vec<u8>>>;

#[derive(Clone)]
pub(crate) struct SnapshotStore<H> {
    host: H,
    /// `None` while the stored snapshot is unknown, as after a failed write.
    records: Rc<RefCell<Option<Records>>>,
}

fn unknown_state() -> io::Error {
    io::Error::other("an earlier write failed; repeat the call")
}

impl<H: Host> SnapshotStore<H> {
    pub(crate) fn new(host: H) -> Self {
        Self { host, records: Rc::default() }
    }

    /// Takes over the writes of other handles. Every operation starts with it.
    pub(crate) async fn reload(&self) -> io::Result<()> {
        self.unload();
        let records = self.host.load().await?.map_or(Some(Records::new()), |it| decode(&it));
        let cause = "the wallet's format is unknown; update the application";
        self.records.replace(Some(records.ok_or_else(|| io::Error::other(cause))?));
        Ok(())
    }

    /// Wipes the records in memory.
    pub(crate) fn unload(&self) {
        self.records.take();
    }

    pub(crate) fn is_empty(&self) -> io::Result<bool> {
        self.read(Records::is_empty)
    }

    fn read<T>(&self, read: impl FnOnce(&Records) -> T) -> io::Result<T> {
        self.records.borrow().as_ref().map(read).ok_or_else(unknown_state)
    }

    async fn write(&self, key: &str, value: Option<&[u8]>) -> io::Result<()> {
        let mut records = self.records.take().ok_or_else(unknown_state)?;
        let old = records.remove(key);
        records.extend(value.map(|it| (key.to_owned(), Zeroizing::new(it.to_vec()))));
        if (old.is_some() || value.is_some()) && !self.host.save(&encode(&records)?).await? {
            let cause = "the wallet was changed or removed meanwhile; repeat the same call";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, cause));
        }
        self.records.replace(Some(records));
        Ok(())
    }
}

impl<H: Host> RecordStore for SnapshotStore<H> {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        self.read(|records| records.get(key).cloned())
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        self.read(|records| records.keys().filter(|it| it.starts_with(prefix)).cloned().collect())
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.replace(key, None, value).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.write(key, Some(value)).await
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.write(key, None).await
    }

    async fn replace(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> io::Result<bool> {
        if self.get(key).await?.as_deref().map(Vec::as_slice) != expected {
            return Ok(false);
        }
        let Err(error) = self.write(key, Some(value)).await else { return Ok(true) };
        // The core repeats a lost swap of this record, so another handle cannot hide a failed check.
        if error.kind() == io::ErrorKind::ResourceBusy && key.starts_with(CHANNELS_PREFIX) {
            return self.reload().await.map(|()| false);
        }
        Err(error)
    }
}

fn encode(records: &Records) -> io::Result<Zeroizing<Vec<u8>>> {
    let fields = || records.iter().flat_map(|(key, value)| [key.as_bytes(), value]);
    // A buffer that grows would leave copies of the share behind.
    let size = fields().flat_map(|it| [size_of::<u32>(), it.len()]).fold(1, usize::saturating_add);
    let mut snapshot = Zeroizing::new(Vec::with_capacity(size));
    snapshot.push(VERSION);
    for field in fields() {
        snapshot.extend(u32::try_from(field.len()).map_err(io::Error::other)?.to_be_bytes());
        snapshot.extend_from_slice(field);
    }
    Ok(snapshot)
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(bytes.split_off(..size_of::<u32>())?.try_into().ok()?);
    bytes.split_off(..usize::try_from(length).ok()?)
}

fn decode(snapshot: &[u8]) -> Option<Records> {
    let (mut rest, mut records) = (snapshot.strip_prefix(&[VERSION])?, Records::new());
    while !rest.is_empty() {
        let key = str::from_utf8(take_field(&mut rest)?).ok()?;
        records.insert(key.to_owned(), Zeroizing::new(take_field(&mut rest)?.to_vec()));
    }
    Some(records)
}

#[cfg(test)]
mod tests {
    use super::{Records, decode, encode};

    const SNAPSHOT: &[u8] = b"\x01\0\0\0\x03key\0\0\0\x02\x07\x08";

    #[test]
    fn the_format_is_the_documented_one() {
        let records = Records::from([("key".to_owned(), vec![7, 8].into())]);
        assert_eq!(encode(&records).ok(), Some(SNAPSHOT.to_vec().into()));
        assert_eq!(decode(SNAPSHOT), Some(records));
    }

    #[test]
    fn cut_records_and_later_versions_are_refused() {
        for length in 2..SNAPSHOT.len() {
            assert_eq!(decode(SNAPSHOT.split_at(length).0), None, "{length}");
        }
        assert_eq!([decode(b""), decode(b"\x02")], [None, None]);
    }
}
