//! Private decoders, for the fuzz targets. They may change in any release.

use quorate_core::hd::DerivationPath;
use quorate_core::party::{channel, wallet};

pub use crate::error::DeviceError;
use crate::error::Result;
use crate::values;
pub use crate::values::{Guardian, Guardians, Item, Scheme};

pub fn parse_guardians(guardians: &Guardians) -> Result<wallet::Guardians> {
    guardians.parse()
}

pub fn parse_item(item: Item) -> Result<channel::Item> {
    item.parse()
}

pub fn answers<T, E>(texts: &[String], decode: fn(&[u8]) -> Result<T, E>) -> Result<Vec<T>> {
    values::answers(texts, decode)
}

pub fn to_text(bytes: &[u8]) -> String {
    values::to_text(bytes)
}

pub fn hex_key(name: &str, text: &str) -> Result<[u8; 32]> {
    values::hex_key(name, text)
}

pub fn path(text: &str) -> Result<DerivationPath> {
    values::path(text)
}
