//! The pages that need a session. Each module collects the data for its template.

pub(super) mod addresses;
pub(super) mod allowances;
pub(super) mod batch;
mod chart;
pub(super) mod freeze;
pub(super) mod inbox;
pub(super) mod new_transfer;
pub(super) mod nodes;
pub(super) mod overview;
pub(super) mod payments;
pub(super) mod policy;
pub(super) mod proposal;
pub(super) mod request;
mod review;
mod signed_summary;
mod unresolved;
mod versions;
pub(super) mod wallets;
