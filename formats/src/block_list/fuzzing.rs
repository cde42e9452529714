//! The words of a block list file, for the fuzz targets. They may change in any release.

use quorate_policy::chain::Address;

use super::{ascii, parsed};

/// Converts a file to the text that the readers of block lists see.
#[must_use]
pub fn to_ascii(bytes: &[u8]) -> String {
    ascii::convert(bytes).unwrap_or_default()
}

/// Returns each word of a text that is an address, with that address.
pub fn address_words(text: &str) -> impl Iterator<Item = (&str, Address)> {
    parsed::long_words(text).filter_map(|word| Some((word, parsed::read_address(word)?.address)))
}
