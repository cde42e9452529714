//! Private decoders, for the fuzz targets. They may change in any release.

use quorate_proto::v1;

pub use crate::books::fuzzing::{CursorHead, PageVerifier};
use crate::{error::Error, transfer::TransferStatus};

/// Decodes a transfer's status, and checks that it is consistent and for this cluster.
pub fn transfer_status(
    wire: v1::TransferStatus,
    cluster_id: &str,
) -> Result<TransferStatus, Error> {
    TransferStatus::from_wire(wire, cluster_id)
}
