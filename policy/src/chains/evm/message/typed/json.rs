//! Strict JSON: no duplicate keys, and no numbers that other programs would round.

use core::fmt;
use std::collections::BTreeMap;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::base::text::shown;
use crate::chains::message::MessageRefusal;
use crate::chains::message::text::escaped;

/// The largest number that JavaScript reads exactly.
const MAX_EXACT: u64 = (1 << 53) - 1;
/// The key under which `serde_json` passes a number that is no 64-bit integer, if its feature
/// `arbitrary_precision` is on.
const NUMBER: &str = "$serde_json::private::Number";

/// A JSON value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Json {
    Bool(bool),
    List(Vec<Self>),
    Null,
    Number(i64),
    Object(BTreeMap<String, Self>),
    Text(String),
}

impl Json {
    pub(super) fn read(raw: &[u8]) -> Result<Self, MessageRefusal> {
        serde_json::from_slice(raw)
            .map_err(|error| MessageRefusal::Json(escaped(&error.to_string())))
    }

    pub(super) const fn object(&self) -> Option<&BTreeMap<String, Self>> {
        match self {
            Self::Object(members) => Some(members),
            _ => None,
        }
    }

    pub(super) fn list(&self) -> Option<&[Self]> {
        match self {
            Self::List(items) => Some(items),
            _ => None,
        }
    }

    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Reader)
    }
}

struct Reader;

fn number<E: Error>(value: Option<i64>) -> Result<Json, E> {
    value
        .filter(|value| value.unsigned_abs() <= MAX_EXACT)
        .map(Json::Number)
        .ok_or_else(|| E::custom("a number that is not whole, or above 2^53 - 1, is read differently by different programs; write it in quotes"))
}

impl<'de> Visitor<'de> for Reader {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_f64<E: Error>(self, _value: f64) -> Result<Json, E> {
        number(None)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Json, E> {
        number(Some(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Json, E> {
        number(i64::try_from(value).ok())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Json, E> {
        Ok(Json::Text(value.to_owned()))
    }

    fn visit_unit<E: Error>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Json, A::Error> {
        let mut all = Vec::new();
        while let Some(item) = items.next_element()? {
            all.push(item);
        }
        Ok(Json::List(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Json, A::Error> {
        let mut all = BTreeMap::new();
        while let Some((name, value)) = members.next_entry::<String, Json>()? {
            // This is either such a number or an object that imitates one. Both are refused.
            if name == NUMBER {
                return number(None);
            }
            if all.contains_key(&name) {
                return Err(A::Error::custom(format_args!("{} is there twice", shown(&name))));
            }
            all.insert(name, value);
        }
        Ok(Json::Object(all))
    }
}
