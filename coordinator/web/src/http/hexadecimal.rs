//! Bytes in JSON.

use prost::bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use utoipa::ToSchema;

use super::Problem;

/// Bytes as hexadecimal digits without `0x`; lower case in answers.
#[derive(ToSchema)]
#[schema(value_type = String, pattern = "^([0-9a-fA-F]{2})*$")]
pub(crate) struct Hex(pub(crate) Bytes);

impl Hex {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(bytes))
    }

    pub(super) fn all(list: Vec<Bytes>) -> Vec<Self> {
        list.into_iter().map(Self).collect()
    }

    pub(super) fn bytes(list: Vec<Self>) -> Vec<Bytes> {
        list.into_iter().map(|item| item.0).collect()
    }
}

/// Parses exactly `N` bytes.
pub(crate) fn array<const N: usize>(field: &str, text: &str) -> Result<[u8; N], Problem> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| {
        Problem::malformed(
            field,
            format!("{field} must be {} hexadecimal digits", N.saturating_mul(2)),
        )
    })?;
    Ok(bytes)
}

impl Serialize for Hex {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut digits = vec![0; self.0.len().saturating_mul(2)];
        hex::encode_to_slice(&self.0, &mut digits).map_err(ser::Error::custom)?;
        serializer.serialize_str(str::from_utf8(&digits).map_err(ser::Error::custom)?)
    }
}

impl<'de> Deserialize<'de> for Hex {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = hex::decode(String::deserialize(deserializer)?);
        let bytes = bytes
            .map_err(|_| de::Error::custom("expected pairs of hexadecimal digits, without 0x"))?;
        Ok(Self(bytes.into()))
    }
}
