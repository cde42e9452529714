//! The file that carries the nodes' exported shares to the holder of the recovery key.

use std::path::Path;

use quorate_core::{
    export::{self, ExportError, Opened, RefusedGift},
    identity::ExchangeKey,
    keys::PublicKeyPackage,
};
use quorate_policy::{
    governance::KeyOperation,
    statement::{KeyExport, SignedStatement},
};
use quorate_proto::v1::OrderStatus;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::{
    Error, ErrorKind, input,
    key::{KeySource, RecoveredKey},
};

const SCHEMA: u8 = 1;
const MAX_FILE: u64 = 64 << 20;

/// The file of the nodes' exported shares. It is not secret: only the recovery key decrypts it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExportFile {
    schema: u8,
    /// One of the order's signed statements, in hex.
    statement: String,
    /// The public key package of the sharing, in hex.
    package: String,
    /// Each node's encrypted share, in hex.
    gifts: Vec<String>,
}

impl ExportFile {
    /// Collects the shares that nodes have released for an order.
    #[must_use]
    pub fn new(order: &OrderStatus, package: &[u8]) -> Self {
        Self {
            schema: SCHEMA,
            statement: order.statements.first().map(hex::encode).unwrap_or_default(),
            package: hex::encode(package),
            gifts: order.exported.iter().map(|share| hex::encode(&share.sealed)).collect(),
        }
    }
}

/// Rebuilds the key of an export, with whichever recovery key it was made for.
///
/// # Errors
/// The file is damaged, has too few shares, or was made for another recovery key.
pub fn recover(path: &Path, recovery_keys: &[ExchangeKey]) -> Result<RecoveredKey, Error> {
    let export = EncryptedExport::read(path)?;
    let recipient = export.order.recipient;
    let key = recovery_keys.iter().find(|key| key.public() == recipient).ok_or_else(|| {
        let message = format!("{} was made for another recovery key", path.display());
        Error::new(ErrorKind::WrongKey, message)
            .hint(format_args!("pass recovery key {}", hex::encode(recipient)))
    })?;
    let opened = export.open(key)?;
    RecoveredKey::new(
        export.package,
        Zeroizing::new(*opened.secret.expose_secret()),
        KeySource::Export,
    )
}

/// A parsed file from `key export-fetch`.
#[derive(Debug)]
pub struct EncryptedExport {
    /// The approvers' order.
    pub order: KeyExport,
    /// The public data of the exported sharing.
    pub package: PublicKeyPackage,
    /// The digest of the key operation, to which the shares are bound.
    reason: [u8; 32],
    gifts: Vec<Vec<u8>>,
}

impl EncryptedExport {
    /// Reads the file, without decrypting it.
    ///
    /// # Errors
    /// It is damaged, or has other content.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let invalid = |what: &str| {
            Error::invalid(format_args!("{}: {what}", path.display()))
                .hint("pass an unmodified file from `quorate key export-fetch`")
        };

        let text = quorate_io::text::decode(&input::read(path, MAX_FILE)?);
        // The parser's message quotes the input, which may be a secret that was passed by mistake.
        let file: ExportFile = serde_json::from_str(&text.ok_or_else(|| invalid("not text"))?)
            .map_err(|error| {
                invalid(&format!("not a key export (error on line {})", error.line()))
            })?;
        if file.schema != SCHEMA {
            return Err(invalid("unsupported schema"));
        }

        let bytes = |text: &str| hex::decode(text).map_err(|_| invalid("not hexadecimal"));
        let statement = SignedStatement::decode(&bytes(&file.statement)?)
            .map_err(|error| invalid(&error.to_string()))?;
        let order = KeyOperation::of(statement.statement())
            .ok_or_else(|| invalid("the statement is not a key operation"))?;
        let order = export_of(order)?;

        let package = PublicKeyPackage::decode(&bytes(&file.package)?)
            .map_err(|error| invalid(&error.to_string()))?;
        if *package.key_id().as_bytes() != order.key.key
            || *package.sharing().as_bytes() != order.key.sharing
        {
            return Err(invalid("the public key package does not match the sharing in the order"));
        }

        let gifts = file.gifts.iter().map(|gift| bytes(gift)).collect::<Result<_, Error>>()?;
        let reason = order.digest(&statement.statement().common().cluster);
        Ok(Self { order, package, reason, gifts })
    }

    /// Reconstructs the secret key, and checks it against the public key.
    ///
    /// # Errors
    /// Too few shares are valid.
    pub fn open(&self, key: &ExchangeKey) -> Result<Opened, Error> {
        export::open(&self.gifts, key, &self.reason, &self.package).map_err(|error| {
            let refused = match &error {
                ExportError::TooFew { refused, .. } => self.describe_refused(refused),
                _ => Vec::new(),
            };
            Error::new(ErrorKind::TooFewShares, error.to_string()).hint(if refused.is_empty() {
                "have more nodes release their share, and fetch again".to_owned()
            } else {
                refused.join("; ")
            })
        })
    }

    /// Describes each refused share and the member that sent it.
    #[must_use]
    pub fn describe_refused(&self, refused: &[RefusedGift]) -> Vec<String> {
        let describe = |share: &RefusedGift| {
            let sender = match share.node.and_then(|node| self.package.index_of(&node)) {
                Some(index) => format!("member {index}"),
                None => "an unknown node".to_owned(),
            };
            format!("share {}, from {sender}: {}", share.position.saturating_add(1), share.why)
        };
        refused.iter().map(describe).collect()
    }
}

/// Returns the export that an operation orders.
///
/// # Errors
/// It is another operation.
pub fn export_of(operation: KeyOperation) -> Result<KeyExport, Error> {
    match operation {
        KeyOperation::Export(export) => Ok(export),
        KeyOperation::Reshare(_) | KeyOperation::Retire(_) => {
            Err(Error::invalid("the order is not an export"))
        }
    }
}
