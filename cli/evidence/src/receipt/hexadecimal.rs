//! Bytes in receipts and archives.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// Bytes serialised as lower-case hexadecimal, the only accepted form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hex<T = Vec<u8>>(pub(super) T);

impl<T: AsRef<[u8]>> Serialize for Hex<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(&self.0))
    }
}

impl<'de, T: hex::FromHex> Deserialize<'de> for Hex<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let is_lower = !text.bytes().any(|byte| byte.is_ascii_uppercase());
        match T::from_hex(&text) {
            Ok(bytes) if is_lower => Ok(Self(bytes)),
            _ => {
                Err(D::Error::custom("expected lower-case hexadecimal digits of the right length"))
            }
        }
    }
}
