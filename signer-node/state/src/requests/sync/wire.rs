//! The messages by which a new or restored node copies idempotency keys from a peer.
//!
//! The peer's table is divided into hash *buckets*, and a page holds some of them. The *cutoff* is
//! the time before which the asking node lacks keys. A page repeats its query, so that a delayed
//! page is not taken for the answer to a later query. Every message starts with [`RECORDS`].
//!
//! | second byte | contents |
//! |---|---|
//! | 16 | a query: `u16be` bucket, `u64be` cutoff |
//! | 17 | its page: the query, `u8` knows all keys, `u16be` next bucket, list of keys with their requests |
//!
//! The values 4 and 5 are reserved.

use crate::codec::{Malformed, Reader, Writer};
use crate::governance::replication::RECORDS;
use crate::requests::idempotency::decode_binding;
use crate::rows::RowPage;

const QUERY: u8 = 16;
const PAGE: u8 = 17;

/// Returns whether a message's second byte marks a [`KeyQuery`].
pub const fn is_key_query(kind: u8) -> bool {
    kind == QUERY
}

/// Returns whether a message's second byte marks a [`KeyPage`].
pub const fn is_key_page(kind: u8) -> bool {
    kind == PAGE
}

/// A query for a page of a peer's idempotency keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyQuery {
    /// The first bucket of the page.
    pub bucket: u16,
    /// The cutoff time of the sync, which identifies it.
    pub cutoff_ms: u64,
}

impl KeyQuery {
    /// Encodes the query.
    pub fn encode(self) -> Vec<u8> {
        self.header(QUERY).finish()
    }

    /// Decodes a query.
    pub fn decode(message: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("idempotency key query", message);
        let query = Self::read_header(&mut reader, QUERY)?;
        reader.finish()?;
        Ok(query)
    }

    /// Encodes the answer from stored rows.
    pub fn answer(self, page: RowPage, knows_all_keys: bool) -> Vec<u8> {
        encode_page(self.header(PAGE), page, knows_all_keys)
    }

    fn header(self, kind: u8) -> Writer {
        Writer::new().u8(RECORDS).u8(kind).u16(self.bucket).u64(self.cutoff_ms)
    }

    fn read_header(reader: &mut Reader<'_>, kind: u8) -> Result<Self, Malformed> {
        if reader.array()? != [RECORDS, kind] {
            return Err(Malformed("idempotency key message"));
        }
        Ok(Self { bucket: reader.u16()?, cutoff_ms: reader.u64()? })
    }
}

fn encode_page(header: Writer, page: RowPage, knows_all_keys: bool) -> Vec<u8> {
    let (rows, next_bucket) = page;
    // The table also holds other rows, whose keys are not 32 bytes long.
    let entries = rows.iter().filter_map(|(key, body)| {
        let (request, _) = decode_binding(body).ok()?;
        (key.len() == 32).then(|| [key.as_slice(), request.as_bytes()].concat())
    });
    let entries: Vec<Vec<u8>> = entries.collect();

    header.u8(knows_all_keys.into()).u16(next_bucket.unwrap_or_default()).list(&entries).finish()
}

/// A page of a peer's idempotency keys.
pub struct KeyPage<'a> {
    /// The query that it answers.
    pub(crate) query: KeyQuery,
    /// Set if the peer knows all keys itself.
    pub(crate) knows_all_keys: bool,
    /// The bucket at which the next page starts; zero on the last page.
    pub(crate) next_bucket: u16,
    /// Each key, followed by its request.
    pub entries: Vec<&'a [u8]>,
}

impl<'a> KeyPage<'a> {
    pub(crate) const fn is_last(&self) -> bool {
        self.next_bucket == 0
    }

    /// Decodes a page.
    pub fn decode(message: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("idempotency key page", message);
        let query = KeyQuery::read_header(&mut reader, PAGE)?;
        let knows_all_keys = reader.u8()? == 1;
        let next_bucket = reader.u16()?;
        let entries = reader.list()?;
        reader.finish()?;
        Ok(Self { query, knows_all_keys, next_bucket, entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_repeats_its_query() {
        let query = KeyQuery { bucket: 0x0102, cutoff_ms: 9 };
        assert_eq!(query.encode(), [4, 16, 1, 2, 0, 0, 0, 0, 0, 0, 0, 9]);

        let received = KeyQuery::decode(&query.encode()).unwrap();
        let page = received.answer((Vec::new(), Some(7)), true);
        assert_eq!(page[..15], [4, 17, 1, 2, 0, 0, 0, 0, 0, 0, 0, 9, 1, 0, 7]);
        assert_eq!(KeyPage::decode(&page).unwrap().query, query);
    }
}
