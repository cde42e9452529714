//! Signing receipts and request archives, for [`crate::fuzzing`].
#![doc(hidden)]

use std::path::Path;

use quorate_client::RequestId;
use serde::Serialize;

use super::{Receipt, archive};
use crate::fail::Fail;

/// Returns the receipt in a file, if it verifies under its own roster.
pub fn verify_receipt(path: &Path) -> Result<impl Serialize + use<>, Fail> {
    let receipt = Receipt::read(path)?;
    receipt.check().map_err(|error| error.in_file(path))?;
    Ok(receipt)
}

/// Returns the signed transaction of a request in an archive.
pub fn find_archived_transaction(path: &Path, id: RequestId) -> Result<Option<Vec<u8>>, Fail> {
    Ok(archive::find(&[path.to_owned()], id)?.map(|line| line.signed_tx.0))
}
