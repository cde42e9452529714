//! The key-value maps of a partially signed Bitcoin transaction (PSBT, BIP 174).
//!
//! A PSBT has one global map, and one map for each input and output. A key is a field type,
//! followed by optional *key data*.

use std::collections::BTreeMap;

use bitcoin::consensus::{self, Decodable as _};

use super::super::BitcoinRefusal;

/// One map. The first byte of each key is the field type.
#[derive(Clone, Debug)]
pub(super) struct Fields<'b>(BTreeMap<&'b [u8], &'b [u8]>);

impl<'b> Fields<'b> {
    /// Reads keys and values up to the zero that ends the map.
    pub(super) fn read(rest: &mut &'b [u8]) -> Result<Self, BitcoinRefusal> {
        let mut fields = BTreeMap::new();
        loop {
            let key = bytes(rest)?;
            if key.is_empty() {
                return Ok(Self(fields));
            }
            if fields.insert(key, bytes(rest)?).is_some() {
                return Err(BitcoinRefusal::Malformed("a duplicate field"));
            }
        }
    }

    /// Returns the key data and value of all fields of a type.
    pub(super) fn all(&self, kind: u8) -> impl Iterator<Item = (&'b [u8], &'b [u8])> + '_ {
        self.0.iter().filter_map(move |(key, value)| {
            let (first, rest) = key.split_first()?;
            (*first == kind).then_some((rest, *value))
        })
    }

    /// Returns the value of a field that must have no key data.
    pub(super) fn single(&self, kind: u8) -> Result<Option<&'b [u8]>, BitcoinRefusal> {
        let mut found = self.all(kind);
        match (found.next(), found.next()) {
            (None, _) => Ok(None),
            (Some(([], value)), None) => Ok(Some(value)),
            _ => Err(BitcoinRefusal::Malformed("unexpected key data in a field")),
        }
    }

    /// Like [`single`](Self::single), for a 4-byte number.
    pub(super) fn number(
        &self,
        kind: u8,
        what: &'static str,
    ) -> Result<Option<u32>, BitcoinRefusal> {
        let bytes = self.single(kind)?.map(<[u8; 4]>::try_from).transpose();
        let bytes = bytes.map_err(|_| BitcoinRefusal::Malformed(what))?;
        Ok(bytes.map(u32::from_le_bytes))
    }

    /// Returns the full keys and values of the fields of these types.
    pub(super) fn of(&self, kinds: &[u8]) -> impl Iterator<Item = (&'b [u8], &'b [u8])> {
        let fields = self.0.iter().map(|(key, value)| (*key, *value));
        fields.filter(|(key, _)| key.first().is_some_and(|kind| kinds.contains(kind)))
    }

    /// Refuses fields of these types.
    pub(super) fn forbid(&self, kinds: &[u8]) -> Result<(), BitcoinRefusal> {
        let first = self.0.keys().filter_map(|key| key.first());
        match first.copied().find(|kind| kinds.contains(kind)) {
            None => Ok(()),
            Some(kind) => Err(BitcoinRefusal::Field(kind)),
        }
    }
}

fn bytes<'b>(rest: &mut &'b [u8]) -> Result<&'b [u8], BitcoinRefusal> {
    let len = compact(rest)?;
    let (bytes, after) = rest.split_at_checked(len).ok_or(BitcoinRefusal::Malformed("a length"))?;
    *rest = after;
    Ok(bytes)
}

/// Reads a minimally encoded compact size.
pub(super) fn compact(rest: &mut &[u8]) -> Result<usize, BitcoinRefusal> {
    let wrong = BitcoinRefusal::Malformed("a length");
    // The library rejects non-minimal encodings.
    let value = consensus::encode::VarInt::consensus_decode(rest).map_err(|_| wrong.clone())?;
    usize::try_from(value.0).map_err(|_| wrong)
}
