//! A receipt: one file with all that a signature rests on, which anybody checks without the cluster. `docs/guides/receipts.md` has the format.
//!
//! Every field is signed by somebody or follows from what is, so that nothing in the file has to be believed. Whose signatures count is
//! the one thing that it cannot say itself: see [`Roster`].

mod archive;
mod attestation;
pub(crate) mod gather;
mod key;
pub(crate) mod page;
mod roster;
mod statements;
#[cfg(test)]
mod tests;
mod verify;

use std::{fmt, path::Path};

use quorate_policy::text::check_line;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use self::key::Key;
pub(crate) use self::{attestation::Logged, roster::Roster, verify::Checked};
use crate::{
    bounded,
    fail::{Exit, Fail},
};

const FORMAT: &str = "quorate/receipt/v1";

/// The largest file, in bytes: two intents, a transaction and a policy at their largest, with room for statements and proofs.
const MAX_FILE: u64 = 32 * 1024 * 1024;

/// The file. Holding one says nothing: see [`Receipt::check`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Receipt {
    format: String,
    request: Hex<[u8; 32]>,
    /// The request in words, as every node has read it.
    lines: Vec<String>,
    pub(crate) cluster: Roster,
    intent: Hex,
    /// The earlier request whose approvals count for this one.
    replaced: Option<Hex>,
    /// Approvals, the risk gate's answer, and the blockhash that a Solana message left open.
    statements: Vec<Hex>,
    policy: String,
    key: Key,
    /// Proofs of the entries that nodes wrote before they gave their shares, one for each node.
    attestations: Vec<String>,
    /// The proof of the coordinator's entry about the signature.
    release: Option<String>,
    signatures: Vec<Hex>,
    signed_tx: Hex,
}

impl Receipt {
    /// Reads a file as editors and mail programs may have saved it.
    pub(crate) fn read(path: &Path) -> Result<Self, Fail> {
        #[derive(Deserialize)]
        struct Head {
            format: String,
        }
        let wrong = |why: &dyn fmt::Display| {
            let why = as_text(&why.to_string());
            Fail::invalid(format_args!("{} is no receipt: {why}", path.display()))
                .hint("`quorate receipt get` writes one")
        };
        let text = quorate_client::input::text(&bounded::read(path, MAX_FILE)?);
        let text = text.ok_or_else(|| wrong(&"it is no text in UTF-8 or UTF-16"))?;
        let head: Head = serde_json::from_str(&text).map_err(|e| wrong(&e))?;
        if head.format == FORMAT {
            serde_json::from_str(&text).map_err(|e| wrong(&e))
        } else if head.format.starts_with("quorate/receipt/") {
            Err(Fail::invalid(format_args!(
                "{} is a receipt of another format than {FORMAT}",
                path.display()
            ))
            .hint("check it with the build that wrote it, or a later one"))
        } else {
            Err(wrong(&format_args!("its format is not {FORMAT}")))
        }
    }

    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>, Fail> {
        let mut bytes = serde_json::to_vec_pretty(self).map_err(Fail::failed)?;
        bytes.push(b'\n');
        Ok(bytes)
    }
}

/// Why a receipt does not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{part}: {why}")]
pub(crate) struct Flaw {
    /// The field of the file.
    part: &'static str,
    why: String,
}

impl Flaw {
    fn new(part: &'static str, why: impl fmt::Display) -> Self {
        Self { part, why: as_text(&why.to_string()) }
    }

    fn unless(holds: bool, part: &'static str, why: impl fmt::Display) -> Result<(), Self> {
        if holds { Ok(()) } else { Err(Self::new(part, why)) }
    }

    /// As the failure of a verb that has read this file.
    pub(crate) fn in_file(&self, path: &Path) -> Fail {
        Fail::new(Exit::Security, format_args!("{} does not verify: {self}", path.display())).hint(
            "believe nothing that it says; have the receipt written again, and keep this file",
        )
    }
}

/// On one line, and with nothing that hides or reorders text: an attacker may have written it.
pub(crate) fn as_text(text: &str) -> String {
    if check_line(text).is_ok() {
        return text.to_owned();
    }
    let shown = |c: char| match c {
        ' '..='~' | '…' => c.to_string(),
        _ => c.escape_default().to_string(),
    };
    text.chars().map(shown).collect()
}

/// Bytes in lower-case hexadecimal, their one spelling.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hex<T = Vec<u8>>(T);

impl<T: AsRef<[u8]>> Serialize for Hex<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(&self.0))
    }
}

impl<'de, T: hex::FromHex> Deserialize<'de> for Hex<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let is_lower = !text.bytes().any(|byte| byte.is_ascii_uppercase());
        let bytes = T::from_hex(&text).ok().filter(|_| is_lower);
        let wrong = "expected lower-case hexadecimal digits of the right length";
        bytes.map(Self).ok_or_else(|| D::Error::custom(wrong))
    }
}
