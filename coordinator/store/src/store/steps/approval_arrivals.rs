//! Stores and reads the times at which approvals reached the coordinator. It estimates a delay from
//! approval by them, because approvers choose the times in their own statements.

use prost::{Message as _, bytes::Bytes};

use super::{NewApproval, RequestId, StoreError, ledger::View, params, read_cache::BoundQuery};

/// The field that follows an encoded `ApprovalInfo` in the column `info`. Readers of that message
/// skip it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct ApprovalArrival {
    /// Unix milliseconds; absent in the rows of earlier builds.
    #[prost(uint64, optional, tag = "1000")]
    at_ms: Option<u64>,
}

/// Encodes the column `info` of a vote that arrives now.
pub(super) fn info_column(approval: &NewApproval, now_ms: u64) -> Vec<u8> {
    let arrival = ApprovalArrival { at_ms: Some(now_ms) };
    [approval.info.encode_to_vec(), arrival.encode_to_vec()].concat()
}

impl View<'_> {
    /// Implements [`Books::approval_arrivals`](crate::store::bookings::Books::approval_arrivals).
    pub(super) fn read_approval_arrivals(
        &self,
        embedded: &[RequestId],
        now_ms: u64,
    ) -> Result<Vec<(Bytes, u64)>, StoreError> {
        let predecessor = self.most_approved_predecessor(now_ms)?;
        let mut queries = Vec::new();
        for id in embedded.iter().copied().chain([self.own]).chain(predecessor) {
            let sql = "SELECT statement, info FROM approval WHERE request = ?";
            queries.push(self.reads.take(BoundQuery::new(sql, params![id.as_bytes()]))?);
        }

        let mut arrivals = Vec::new();
        for query in queries {
            for mut row in query.wait()? {
                let arrival = ApprovalArrival::decode(row.take::<Bytes>(1)?)
                    .map_err(|_| StoreError::Damaged("a stored vote cannot be decoded"))?;
                if let Some(at_ms) = arrival.at_ms {
                    arrivals.push((row.take(0)?, at_ms));
                }
            }
        }
        Ok(arrivals)
    }
}
