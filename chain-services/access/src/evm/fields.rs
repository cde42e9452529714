//! Strict readers for the fields that decide whether a transaction has paid. Alloy's read an empty
//! string as zero or as no data.

use alloy_primitives::{Address, Bytes, U64, U256};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::Value;

/// Returns the digits of a field, or `None` unless it is a hexadecimal string with its prefix.
fn digits<'de, D: Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    let value = Value::deserialize(field)?;
    let digits = value.as_str().and_then(|text| text.strip_prefix("0x"));
    Ok(digits
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .map(str::to_owned))
}

pub(super) fn quantity<'de, D: Deserializer<'de>>(field: D) -> Result<Option<U256>, D::Error> {
    Ok(digits(field)?
        .filter(|digits| !digits.is_empty())
        .and_then(|digits| U256::from_str_radix(&digits, 16).ok()))
}

pub(super) fn data<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Bytes>, D::Error> {
    Ok(digits(field)?.and_then(|digits| digits.parse().ok()))
}

pub(super) fn address<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Address>, D::Error> {
    Ok(digits(field)?.and_then(|digits| digits.parse().ok()))
}

pub(super) fn status<'de, D: Deserializer<'de>>(field: D) -> Result<U64, D::Error> {
    let status = quantity(field)?.filter(|status| *status <= U256::ONE);
    status
        .map(|status| status.saturating_to())
        .ok_or_else(|| D::Error::custom("status is not 0x0 or 0x1"))
}
