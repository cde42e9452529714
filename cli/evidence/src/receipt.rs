//! Signing receipts: one file with all the evidence for a signature, verifiable without the
//! cluster. The format is in `docs/reference/receipts.md`.
//!
//! Every field is signed or derived from signed data, so nothing in the file has to be trusted. The
//! file cannot establish which nodes are genuine; see [`Roster`].

mod address_book;
pub mod archive;
mod attestation;
mod delta;
mod evaluate;
mod gather;
mod hexadecimal;
mod key;
pub mod page;
mod roster;
mod statements;
#[cfg(test)]
mod tests;
mod verify;

use std::{fmt, path::Path};

use quorate_policy::text::check_line;
use serde::{Deserialize, Serialize};

use self::{address_book::AddressRecords, hexadecimal::Hex, key::Key};
pub use self::{
    address_book::VerifiedAddition,
    attestation::ProvenEntry,
    gather::Sources,
    key::is_key_confirmed,
    roster::{Roster, excluded_nodes},
    statements::VerifiedApproval,
    verify::VerifiedReceipt,
};
use crate::{Error, ErrorKind, files};

const FORMAT: &str = "quorate/receipt/v1";

/// Maximum file size in bytes: two intents, a transaction and a policy of maximum size, plus
/// statements, proofs and the additions of a full address book.
const MAX_FILE: u64 = 64 * 1024 * 1024;

/// A parsed receipt file. It proves nothing until [`Receipt::verify`] succeeds.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Receipt {
    format: String,
    request: Hex<[u8; 32]>,
    /// The transaction summary, in the highest version that an attesting node logged.
    lines: Vec<String>,
    /// The summary as an older build words it, if a node or an approver used that too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lines_v1: Option<Vec<String>>,
    /// The nodes that the receipt claims for its cluster.
    pub cluster: Roster,
    intent: Hex,
    /// The earlier request whose approvals count for this one.
    replaced: Option<Hex>,
    /// Approvals, the risk gate's answer, and a Solana late blockhash.
    statements: Vec<Hex>,
    policy: String,
    /// Present only if the policy does not allow the request without entries of the address book.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address_book: Option<AddressRecords>,
    key: Key,
    /// For each node, the inclusion proof of the entry that it logged before releasing its
    /// signature share.
    attestations: Vec<String>,
    /// Inclusion proof of the coordinator's log entry for the signature.
    release: Option<String>,
    signatures: Vec<Hex>,
    signed_tx: Hex,
}

impl Receipt {
    /// Reads a receipt, accepting the encodings in which editors and mail clients save files.
    ///
    /// # Errors
    /// The file is not a receipt in a supported format.
    pub fn read(path: &Path) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Head {
            format: String,
        }

        let not_a_receipt = |why: &dyn fmt::Display| {
            let why = escape_line(&why.to_string());
            Error::invalid(format_args!("{} is not a receipt: {why}", path.display()))
                .hint("`quorate receipt get` writes one")
        };
        let text = quorate_io::text::decode(&files::read(path, MAX_FILE)?);
        let text = text
            .ok_or_else(|| not_a_receipt(&format_args!("it is {}", quorate_io::text::NOT_TEXT)))?;

        let head: Head = serde_json::from_str(&text).map_err(|e| not_a_receipt(&e))?;
        if head.format == FORMAT {
            serde_json::from_str(&text).map_err(|e| not_a_receipt(&e))
        } else if head.format.starts_with("quorate/receipt/") {
            Err(Error::invalid(format_args!(
                "{} has an unsupported receipt format; expected {FORMAT}",
                path.display()
            ))
            .hint("check it with the build that wrote it, or a later one"))
        } else {
            Err(not_a_receipt(&format_args!("its format is not {FORMAT}")))
        }
    }

    /// Encodes the receipt as a file.
    ///
    /// # Errors
    /// The file would be too large for a verifier.
    pub fn to_bytes(&self) -> Result<Vec<u8>, Error> {
        let mut bytes = serde_json::to_vec_pretty(self).map_err(Error::internal)?;
        bytes.push(b'\n');
        if !u64::try_from(bytes.len()).is_ok_and(|size| size <= MAX_FILE) {
            return Err(Error::invalid(format_args!(
                "the receipt is larger than the {MAX_FILE} bytes that a verifier accepts"
            ))
            .hint("keep the audit logs and the file of `quorate policy export` as evidence"));
        }
        Ok(bytes)
    }
}

/// The reason that a receipt fails verification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{part}: {why}")]
pub struct VerifyError {
    /// The receipt field that failed.
    part: &'static str,
    why: String,
}

impl VerifyError {
    fn new(part: &'static str, why: impl fmt::Display) -> Self {
        Self { part, why: escape_line(&why.to_string()) }
    }

    /// Names the file whose receipt failed.
    #[must_use]
    pub fn in_file(&self, path: &Path) -> Error {
        Error::new(ErrorKind::Forged, format_args!("{} does not verify: {self}", path.display()))
            .hint(
                "do not trust its contents; request a new receipt, and keep this file as evidence",
            )
    }
}

/// Escapes untrusted text, so that it stays on one line and cannot hide or reorder characters.
#[must_use]
pub fn escape_line(text: &str) -> String {
    if check_line(text).is_ok() {
        return text.to_owned();
    }
    let shown = |c: char| match c {
        ' '..='~' | '…' => c.to_string(),
        _ => c.escape_default().to_string(),
    };
    text.chars().map(shown).collect()
}
