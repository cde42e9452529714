//! WebAuthn client data (Web Authentication, section 5.8.1).
//!
//! The browser writes this JSON, and the passkey signs its hash. It binds the signature to one
//! challenge and to the origin of the page that asked for it.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use serde::Deserializer as _;
use serde::de::{Error as _, MapAccess, Visitor};
use serde_json::Value;

use super::{AssertionError, BASE64URL};

/// The type of an assertion's client data.
pub(super) const TYPE: &str = "webauthn.get";

/// Reads an object and rejects duplicate keys, which two parsers might resolve differently.
struct UniqueKeys;

impl<'de> Visitor<'de> for UniqueKeys {
    type Value = BTreeMap<String, Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = BTreeMap::new();
        while let Some((key, value)) = map.next_entry()? {
            if members.insert(key, value).is_some() {
                return Err(A::Error::custom("a key is repeated"));
            }
        }
        Ok(members)
    }
}

fn read(json: &[u8]) -> serde_json::Result<BTreeMap<String, Value>> {
    // The specification's "UTF-8 decode" drops a byte-order mark.
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    let mut reader = serde_json::Deserializer::from_slice(json);
    let members = reader.deserialize_map(UniqueKeys)?;
    reader.end()?;
    Ok(members)
}

/// Checks the type, challenge and origin. Unknown members are ignored, because browsers add some
/// deliberately.
pub(super) fn check(
    json: &[u8],
    challenge: &[u8; 32],
    origins: &BTreeSet<String>,
) -> Result<(), AssertionError> {
    let members = read(json).map_err(|_| AssertionError::ClientData)?;
    let text = |key: &str| members.get(key).and_then(Value::as_str);
    let is_framed = members.contains_key("topOrigin")
        || !matches!(members.get("crossOrigin"), None | Some(Value::Bool(false)));

    if text("type") != Some(TYPE) {
        Err(AssertionError::Type)
    } else if text("challenge") != Some(&BASE64URL.encode(challenge)) {
        Err(AssertionError::Challenge)
    } else if !text("origin").is_some_and(|origin| origins.contains(origin)) {
        Err(AssertionError::Origin)
    } else if is_framed {
        Err(AssertionError::CrossOrigin)
    } else {
        Ok(())
    }
}
