//! The maps that a PSBT consists of.

use std::collections::BTreeMap;

use bitcoin::consensus::{self, Decodable as _};

use super::super::Refusal;

/// One map: its keys, each with the type of the field first, and their values.
#[derive(Clone, Debug)]
pub(super) struct Fields<'b>(BTreeMap<&'b [u8], &'b [u8]>);

impl<'b> Fields<'b> {
    /// Reads keys and values up to the zero that ends the map.
    pub(super) fn read(rest: &mut &'b [u8]) -> Result<Self, Refusal> {
        let mut fields = BTreeMap::new();
        loop {
            let key = bytes(rest)?;
            if key.is_empty() {
                return Ok(Self(fields));
            }
            if fields.insert(key, bytes(rest)?).is_some() {
                return Err(Refusal::Malformed("a field twice"));
            }
        }
    }

    /// All fields of a type: what follows the type in the key, and the value.
    pub(super) fn all(&self, kind: u8) -> impl Iterator<Item = (&'b [u8], &'b [u8])> + '_ {
        self.0.iter().filter_map(move |(key, value)| {
            let (first, rest) = key.split_first()?;
            (*first == kind).then_some((rest, *value))
        })
    }

    /// The value of a field whose key is its type alone.
    pub(super) fn one(&self, kind: u8) -> Result<Option<&'b [u8]>, Refusal> {
        let mut found = self.all(kind);
        match (found.next(), found.next()) {
            (None, _) => Ok(None),
            (Some(([], value)), None) => Ok(Some(value)),
            _ => Err(Refusal::Malformed("a key with more than its type")),
        }
    }

    /// The same for a number of four bytes.
    pub(super) fn number(&self, kind: u8, what: &'static str) -> Result<Option<u32>, Refusal> {
        let bytes = self.one(kind)?.map(<[u8; 4]>::try_from).transpose();
        let bytes = bytes.map_err(|_| Refusal::Malformed(what))?;
        Ok(bytes.map(u32::from_le_bytes))
    }

    /// The fields of these types: whole keys, and values.
    pub(super) fn of(&self, kinds: &[u8]) -> impl Iterator<Item = (&'b [u8], &'b [u8])> {
        let fields = self.0.iter().map(|(key, value)| (*key, *value));
        fields.filter(|(key, _)| key.first().is_some_and(|kind| kinds.contains(kind)))
    }

    /// Refuses fields of these types.
    pub(super) fn without(&self, kinds: &[u8]) -> Result<(), Refusal> {
        let first = self.0.keys().filter_map(|key| key.first());
        match first.copied().find(|kind| kinds.contains(kind)) {
            None => Ok(()),
            Some(kind) => Err(Refusal::Field(kind)),
        }
    }
}

fn bytes<'b>(rest: &mut &'b [u8]) -> Result<&'b [u8], Refusal> {
    let len = compact(rest)?;
    let (bytes, after) = rest.split_at_checked(len).ok_or(Refusal::Malformed("a length"))?;
    *rest = after;
    Ok(bytes)
}

/// A length in its shortest form.
pub(super) fn compact(rest: &mut &[u8]) -> Result<usize, Refusal> {
    let wrong = Refusal::Malformed("a length");
    // The shortest form is what the library insists on too.
    let value = consensus::encode::VarInt::consensus_decode(rest).map_err(|_| wrong.clone())?;
    usize::try_from(value.0).map_err(|_| wrong)
}
