//! The file that carries the nodes' exported shares to the holder of the recovery key.

use std::path::Path;

use quorate_core::export::{ExportError, Opened, RefusedGift, open};
use quorate_core::identity::ExchangeKey;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::governance::KeyOperation;
use quorate_policy::statement::{KeyExport, SignedStatement};
use serde::{Deserialize, Serialize};

use crate::{
    bounded,
    fail::{Exit, Fail},
};

/// The file of the nodes' exported shares. It is not secret: only the recovery key decrypts it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportFile {
    pub(super) schema: u8,
    /// One of the order's signed statements, in hex.
    pub(super) statement: String,
    /// The public key package of the sharing, in hex.
    pub(super) package: String,
    /// Each node's encrypted share, in hex.
    pub(super) gifts: Vec<String>,
}

/// A parsed file from `key export-fetch`.
pub(crate) struct EncryptedExport {
    pub(crate) matter: KeyExport,
    pub(crate) package: PublicKeyPackage,
    /// The digest of the key operation, to which the shares are bound.
    reason: [u8; 32],
    gifts: Vec<Vec<u8>>,
}

impl EncryptedExport {
    pub(crate) fn read(path: &Path) -> Result<Self, Fail> {
        let bad = |what: &str| {
            Fail::invalid(format_args!("{}: {what}", path.display()))
                .hint("pass an unmodified file from `quorate key export-fetch`")
        };

        let text = quorate_client::input::text(&bounded::read(path, bounded::EXPORT_FILE)?);
        // The parser's message quotes the input, which may be a secret that was passed by mistake.
        let file: ExportFile = serde_json::from_str(&text.ok_or_else(|| bad("not text"))?)
            .map_err(|error| bad(&format!("not a key export (error on line {})", error.line())))?;
        if file.schema != 1 {
            return Err(bad("unsupported schema"));
        }

        let bytes = |text: &str| hex::decode(text).map_err(|_| bad("not hexadecimal"));
        let statement = SignedStatement::decode(&bytes(&file.statement)?)
            .map_err(|error| bad(&error.to_string()))?;
        let matter = KeyOperation::of(statement.statement())
            .ok_or_else(|| bad("the statement is not a key operation"))?;
        let matter = exportation(matter)?;

        let package = PublicKeyPackage::decode(&bytes(&file.package)?)
            .map_err(|error| bad(&error.to_string()))?;
        if *package.key_id().as_bytes() != matter.key.key
            || *package.sharing().as_bytes() != matter.key.sharing
        {
            return Err(bad("the public key package does not match the sharing in the order"));
        }

        let gifts = file.gifts.iter().map(|gift| bytes(gift)).collect::<Result<_, Fail>>()?;
        let reason = matter.digest(&statement.statement().common().cluster);
        Ok(Self { matter, package, reason, gifts })
    }

    /// Reconstructs the secret key, and checks it against the public key.
    pub(crate) fn open(&self, key: &ExchangeKey) -> Result<Opened, Fail> {
        open(&self.gifts, key, &self.reason, &self.package).map_err(|error| {
            let refused = match &error {
                ExportError::TooFew { refused, .. } => names(refused, &self.package),
                _ => Vec::new(),
            };
            Fail::new(Exit::Ended, error.to_string()).hint(if refused.is_empty() {
                "have more nodes release their share, and fetch again".to_owned()
            } else {
                refused.join("; ")
            })
        })
    }
}

pub(super) fn exportation(matter: KeyOperation) -> Result<KeyExport, Fail> {
    match matter {
        KeyOperation::Export(matter) => Ok(matter),
        KeyOperation::Reshare(_) | KeyOperation::Retire(_) => {
            Err(Fail::invalid("the order is not an export"))
        }
    }
}

/// Describes each refused share and the member that sent it.
pub(super) fn names(refused: &[RefusedGift], package: &PublicKeyPackage) -> Vec<String> {
    let name = |one: &RefusedGift| {
        let member = one.node.and_then(|node| package.index_of(&node));
        let who =
            member.map_or_else(|| "an unknown node".to_owned(), |index| format!("member {index}"));
        format!("share {}, from {who}: {}", one.position.saturating_add(1), one.why)
    };
    refused.iter().map(name).collect()
}
