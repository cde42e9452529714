//! The gRPC metadata with which a refused submission names the request that has its idempotency
//! key.

use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::v1::{Failure, FailureCode};

const KEY: &str = "quorate-key-holder-bin";

/// Names the holder in a refusal.
pub fn set(status: &mut Status, holder: &[u8; 32]) {
    status.metadata_mut().insert_bin(KEY, MetadataValue::from_bytes(holder));
}

/// Returns the holder that a conflict names.
#[must_use]
pub fn get(status: &Status) -> Option<[u8; 32]> {
    let failure = Failure::from(status);
    if failure.code() != FailureCode::Conflict {
        return None;
    }

    status.metadata().get_bin(KEY)?.to_bytes().ok()?.as_ref().try_into().ok()
}
