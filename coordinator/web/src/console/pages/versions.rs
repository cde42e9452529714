//! The versions of a payment, as the page of a request lists them.

use quorate_coordinator_store::store::{
    RequestId,
    search::{Payment, Version},
};

use crate::console::{
    display::{self, Mark, Summary, Time},
    text::Text,
    visit::Visit,
};

pub(super) struct VersionRow {
    pub(super) id: RequestId,
    pub(super) title: String,
    pub(super) state: Mark,
    pub(super) time: Time,
    pub(super) summary: String,
    pub(super) approvers: Option<String>,
    pub(super) transaction_hash: Option<String>,
}

/// Returns a row for each version; none if the payment has only one.
pub(super) fn rows(visit: &Visit, payment: &Payment) -> Vec<VersionRow> {
    if payment.versions.len() < 2 {
        return Vec::new();
    }
    let t = visit.guest.t;
    let labels = visit.labels();
    let row = |(number, version): (u32, &Version)| {
        let key = if version.id == payment.id { "request.this_version" } else { "request.version" };
        let summary =
            Summary::of_transfers(t, visit.document(), &labels, payment.chain, &version.transfers);
        VersionRow {
            id: version.id,
            title: t.one(key, number),
            state: display::state(t, version.state),
            time: Time::at(version.created_ms),
            summary: summary.sentence(t),
            approvers: approvers(t, version),
            transaction_hash: version.transaction_hash.clone(),
        }
    };
    (1..).zip(&payment.versions).map(row).collect()
}

/// Names the approvers of a version, and says whether it inherited their approvals.
pub(super) fn approvers(t: Text, version: &Version) -> Option<String> {
    let key = match version.approvals_from {
        Some(_) => "request.inherited",
        None => "request.approved_by",
    };
    (!version.approvers.is_empty()).then(|| t.one(key, t.list(&version.approvers)))
}
