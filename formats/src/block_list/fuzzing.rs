//! Block list files, for [`crate::fuzzing`].
#![doc(hidden)]

use std::{collections::BTreeSet, path::Path};

use quorate_policy::chain::Address;

use super::{ascii, file, parsed};
use crate::fail::Fail;

/// The addresses of a file, and the texts that were reported instead.
#[derive(Debug)]
pub struct BlockList {
    pub addresses: BTreeSet<Address>,
    pub invalid: Vec<String>,
    pub unread: Vec<String>,
}

impl BlockList {
    pub fn read(path: &Path, column: Option<&str>) -> Result<Self, Fail> {
        let list = file::read(path, column, None)?;
        Ok(Self {
            addresses: list.addresses,
            invalid: list.invalid.into_iter().map(|it| it.text).collect(),
            unread: list.unread.into_iter().map(|it| it.place.text).collect(),
        })
    }
}

/// Converts a file to the text that the readers of block lists see.
#[must_use]
pub fn to_ascii(bytes: &[u8]) -> String {
    ascii::convert(bytes).unwrap_or_default()
}

/// Returns each word of a text that is an address, with that address.
pub fn address_words(text: &str) -> impl Iterator<Item = (&str, Address)> {
    parsed::long_words(text).filter_map(|word| Some((word, parsed::read_address(word)?.0)))
}
