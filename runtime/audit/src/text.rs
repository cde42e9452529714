//! Encodes and strictly parses the numbers and bytes in the audit log's text formats.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The maximum size of a checkpoint, an offer or a cosignature as text, in bytes.
pub const MAX_MESSAGE: usize = 32 * 1024;

pub(crate) fn base64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

/// Decodes base64, accepting only the canonical form that [`base64`] produces.
pub(crate) fn from_base64<T: TryFrom<Vec<u8>>>(text: &str) -> Option<T> {
    STANDARD.decode(text).ok()?.try_into().ok()
}

/// Decodes exactly `N` bytes of lower-case hexadecimal.
pub(crate) fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    (!text.contains(char::is_uppercase)).then_some(bytes)
}

/// Decimal digits without sign or leading zero.
pub(crate) fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|n: &u64| n.to_string() == text)
}

/// Implements serde through a type's `Display` and `FromStr`.
macro_rules! serde_as_text {
    ($name:ty) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(from)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}
pub(crate) use serde_as_text;

/// Implements `Display` and `FromStr` through a type's JSON.
macro_rules! text_as_json {
    ($name:ty, $what:literal) => {
        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&serde_json::to_string(self).map_err(|_| std::fmt::Error)?)
            }
        }

        impl std::str::FromStr for $name {
            type Err = crate::Invalid;

            fn from_str(text: &str) -> Result<Self, crate::Invalid> {
                if text.len() > crate::MAX_MESSAGE {
                    return Err(crate::Invalid::Malformed($what));
                }
                serde_json::from_str(text).map_err(|_| crate::Invalid::Malformed($what))
            }
        }
    };
}
pub(crate) use text_as_json;
