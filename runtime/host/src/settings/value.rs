//! The values of configuration files, mostly for `#[serde(deserialize_with)]`. A function's first two
//! parameters are its inclusive bounds, and its result may be a field of any type that fits.
//!
//! A message that starts with "must" is shown after the key's name.
#![expect(clippy::missing_errors_doc, reason = "each fails for any value but the one it describes")]

use std::{
    fmt::Display,
    io::ErrorKind,
    net::{SocketAddr, ToSocketAddrs as _},
    path::Path,
    time::Duration,
};

use quorate_policy::time::Period;
use serde::{Deserialize, Deserializer, de::Error as _};

/// A minute, in milliseconds.
pub const MINUTE: u64 = 60_000;
/// An hour, in milliseconds.
pub const HOUR: u64 = 60 * MINUTE;
/// A day, in milliseconds.
pub const DAY: u64 = 24 * HOUR;

/// A string that is not empty.
#[derive(Clone, Deserialize)]
pub struct Text(#[serde(deserialize_with = "text")] pub String);

impl Text {
    /// Returns the text, or `default` for a missing key.
    #[must_use]
    pub fn or(text: Option<Self>, default: &str) -> String {
        text.map_or_else(|| default.to_owned(), |text| text.0)
    }
}

impl AsRef<Path> for Text {
    fn as_ref(&self) -> &Path {
        self.0.as_ref()
    }
}

// A URL may have a secret.
impl std::fmt::Debug for Text {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Text(..)")
    }
}

/// Reads a string that is not empty.
pub fn text<'de, T: From<String>, D: Deserializer<'de>>(input: D) -> Result<T, D::Error> {
    match String::deserialize(input) {
        Ok(text) if !text.is_empty() => Ok(text.into()),
        _ => Err(D::Error::custom("must be a non-empty string")),
    }
}

/// Reads a string, of which an empty one counts as missing.
pub fn optional<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    Ok(Some(String::deserialize(input)?).filter(|text| !text.is_empty()))
}

/// Reads a string that is not empty, and converts it.
pub fn converted<'de, T, E: Display, D: Deserializer<'de>>(
    input: D,
    convert: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, D::Error> {
    convert(&text::<String, _>(input)?).map_err(D::Error::custom)
}

/// Reads a list of strings, and converts each. `expected` describes them in the error.
pub fn list<'de, T, C: FromIterator<T>, D: Deserializer<'de>>(
    input: D,
    expected: impl Display,
    convert: impl Fn(&str) -> Option<T>,
) -> Result<C, D::Error> {
    let texts = Vec::<String>::deserialize(input);
    let texts = texts.map_err(|_| D::Error::custom("must be a list of strings"))?;
    let refuse =
        |text| D::Error::custom(format_args!("must list {expected}, which {text:?} is not"));
    texts.iter().map(|text| convert(text).ok_or_else(|| refuse(text))).collect()
}

/// Reads a whole number.
pub fn integer<'de, const MIN: u64, const MAX: u64, T: TryFrom<u64>, D: Deserializer<'de>>(
    input: D,
) -> Result<T, D::Error> {
    u64::deserialize(input)
        .ok()
        .filter(|number| (MIN..=MAX).contains(number))
        .and_then(|number| number.try_into().ok())
        .ok_or_else(|| D::Error::custom(format_args!("must be a whole number from {MIN} to {MAX}")))
}

/// Reads a duration with a unit (`ms`, `s`, `m`, `h` or `d`) as milliseconds.
pub fn millis<'de, const MIN: u64, const MAX: u64, T: From<u64>, D: Deserializer<'de>>(
    input: D,
) -> Result<T, D::Error> {
    const FORM: &str = r#"must be a duration with a unit, such as "500ms", "5s", "10m" or "1h""#;
    let units = [("ms", 1), ("s", 1_000), ("m", MINUTE), ("h", HOUR), ("d", DAY)];
    let value = quantity(input, &units).ok_or_else(|| D::Error::custom(FORM))?;
    if !(MIN..=MAX).contains(&value) {
        let [min, max] = [MIN, MAX].map(Period::from_ms);
        return Err(D::Error::custom(format_args!("must be from {min} to {max}")));
    }
    Ok(value.into())
}

/// Like [`millis`], for a `Duration`. The bounds are in milliseconds.
pub fn duration<'de, const MIN: u64, const MAX: u64, T: From<Duration>, D: Deserializer<'de>>(
    input: D,
) -> Result<T, D::Error> {
    Ok(Duration::from_millis(millis::<MIN, MAX, _, _>(input)?).into())
}

/// Reads a size with a unit (`B`, `KiB`, `MiB` or `GiB`) as bytes.
pub fn size<'de, const MIN: u64, const MAX: u64, T: TryFrom<u64>, D: Deserializer<'de>>(
    input: D,
) -> Result<T, D::Error> {
    const FORM: &str = r#"must be a size with a unit, such as "512KiB", "64MiB" or "1GiB""#;
    let units = [("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("B", 1)];
    let value = quantity(input, &units).ok_or_else(|| D::Error::custom(FORM))?;
    if value < MIN {
        return Err(D::Error::custom(format_args!(
            "must be at least {}MiB",
            MIN.div_ceil(1 << 20)
        )));
    }
    T::try_from(value)
        .ok()
        .filter(|_| value <= MAX)
        .ok_or_else(|| D::Error::custom(format_args!("must be at most {MAX}B")))
}

/// Reads digits followed by one of `units`, and multiplies them by that unit's factor.
fn quantity<'de>(input: impl Deserializer<'de>, units: &[(&str, u64)]) -> Option<u64> {
    let text = String::deserialize(input).ok()?;
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, factor) = units.iter().find(|(name, _)| *name == unit)?;
    digits.parse::<u64>().ok()?.checked_mul(*factor)
}

/// Reads a listen address. Blocks while a host name is looked up.
pub fn listen<'de, T: From<SocketAddr>, D: Deserializer<'de>>(input: D) -> Result<T, D::Error> {
    converted(input, resolve).map(T::from)
}

/// Like [`listen`], but an empty string counts as missing.
pub fn optional_listen<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<SocketAddr>, D::Error> {
    optional(input)?.map(|text| resolve(&text)).transpose().map_err(D::Error::custom)
}

/// Prefers a name's first IPv4 address: clients try all addresses, and not every host has IPv6.
fn resolve(text: &str) -> Result<SocketAddr, String> {
    match text.to_socket_addrs().map(|all| all.min_by_key(SocketAddr::is_ipv6)) {
        Ok(Some(address)) => Ok(address),
        Err(error) if error.kind() == ErrorKind::InvalidInput => {
            Err(r#"must be an address and a port, such as "127.0.0.1:7443""#.to_owned())
        }
        Ok(None) | Err(_) => Err(format!(
            "cannot resolve the host name in {text:?}; use a name or an IP address of this host"
        )),
    }
}
