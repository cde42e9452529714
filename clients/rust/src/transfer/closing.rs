//! Only verified closing commitments make a transfer void or failed.

use quorate_proto::v1::{self, TransferClosing};

use super::{TransferState, TransferStatus, follow::by_id};
use crate::{
    connect::Client,
    error::{Error, Fix, Retry},
    requests::with_retries,
    status::RequestId,
};

/// The [`TransferStatus::unknown_reason`] of a transfer that the coordinator calls void or failed,
/// but whose closing commitments do not verify under the client's [`NodePins`](super::NodePins).
pub const CLOSING_UNVERIFIED: &str = "closing_unverified";

const UNVERIFIED_DETAIL: &str = "The coordinator reports that it has ended, but the pinned nodes' commitments do not prove that.";
const UNVERIFIED_NEXT_STEP: &str = "Do not refund it or send it under a new idempotency key. Check that the cluster file or the node pins are current and that the cluster is upgraded; otherwise have the operators check the chain and the nodes' audit logs.";

impl Client {
    /// Decodes a status, verifies a void or failed state under the pins, and adds the reason of an
    /// unknown state.
    pub(super) async fn read_transfer(
        &self,
        wire: v1::TransferStatus,
    ) -> Result<TransferStatus, Error> {
        let claims_failure = wire.state == TransferState::Failed.as_str();
        let mut status = TransferStatus::from_wire(wire, self.cluster_id())?;
        let id = status.id;
        match status.state {
            TransferState::Unknown if claims_failure => return Ok(unverified(status)),
            TransferState::Unknown => {
                // The state holds without its reason, so a failed call is no error.
                let reason = self.closing(id).await.ok().map(|closing| closing.unknown_reason);
                status.unknown_reason = reason.filter(|reason| !reason.is_empty());
            }
            TransferState::Void | TransferState::Failed => {
                let closing = with_retries(|| self.closing(id)).await;
                match closing.map(|it| self.node_pins.verify(self.cluster(), id.as_bytes(), &it)) {
                    Ok(true) => status.is_closing_verified = true,
                    Err(temporary @ Error::Retry(_)) => return Err(temporary),
                    Ok(false) | Err(_) => return Ok(unverified(status)),
                }
            }
            _ => {}
        }
        Ok(status)
    }

    pub(super) async fn closing(&self, id: RequestId) -> Result<TransferClosing, Error> {
        self.call_closing(by_id(id)).await
    }
}

/// Replaces an error that reads as "unpaid". The coordinator can invent it, and still have the
/// transfer paid.
pub(super) fn distrust_denial(error: Error) -> Error {
    match error {
        Error::Fix(Fix::Denied { .. } | Fix::Ended { .. }) => {
            Retry::OutcomeUnknown { message: error.to_string() }.into()
        }
        other => other,
    }
}

/// Also replaces the coordinator's sentences, which advise a new payment.
fn unverified(mut status: TransferStatus) -> TransferStatus {
    for reason in &mut status.reasons {
        reason.remedy.clear();
    }
    TransferStatus {
        state: TransferState::Unknown,
        vouched_by: "coordinator".to_owned(),
        unknown_reason: Some(CLOSING_UNVERIFIED.to_owned()),
        detail: UNVERIFIED_DETAIL.to_owned(),
        next_step: UNVERIFIED_NEXT_STEP.to_owned(),
        ..status
    }
}
