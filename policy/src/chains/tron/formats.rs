//! The files in which Tron's libraries and nodes write transactions.

use serde_json::Value;

use super::transaction::{id, is_raw, split};
use crate::chains::hooks::{FileContents, FileFormats};

pub(super) struct TronFormats;

impl FileFormats for TronFormats {
    fn recognise(&self, bytes: &[u8]) -> Option<FileContents> {
        if is_raw(bytes) {
            return Some(FileContents::Unsigned(bytes.to_vec()));
        }
        let (raw, is_signed) = split(bytes)?;
        Some(if is_signed { FileContents::Signed } else { FileContents::Unsigned(raw.to_vec()) })
    }

    /// Reads `raw_data_hex`. The readable `raw_data` beside it is not what is signed.
    fn read_json(&self, text: &str) -> Option<Result<FileContents, &'static str>> {
        let root: Value = serde_json::from_str(text).ok()?;
        // `triggerSmartContract` wraps its transaction.
        let transaction = root.get("transaction").unwrap_or(&root);
        transaction.get("raw_data_hex").or_else(|| transaction.get("raw_data"))?;
        Some(read_transaction(transaction))
    }
}

fn read_transaction(transaction: &Value) -> Result<FileContents, &'static str> {
    let text = |field| transaction.get(field).and_then(Value::as_str);
    let digits =
        text("raw_data_hex").ok_or("it has no raw_data_hex; export the whole transaction")?;
    let raw = hex::decode(digits).map_err(|_| "its raw_data_hex is not hexadecimal")?;
    if text("txID").is_some_and(|stated| !stated.eq_ignore_ascii_case(&id(&raw))) {
        return Err("its txID is not the hash of its raw_data_hex; export it again, unedited");
    }

    let signatures = transaction.get("signature").and_then(Value::as_array);
    if signatures.is_some_and(|signatures| !signatures.is_empty()) {
        return Ok(FileContents::Signed);
    }
    Ok(FileContents::Unsigned(raw))
}
