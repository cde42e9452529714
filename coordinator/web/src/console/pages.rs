//! The pages that need a session. Each module collects the data for its template.

pub(super) mod account_statement;
pub(super) mod addresses;
pub(super) mod allowances;
mod balances;
pub(super) mod batch;
mod budgets;
mod chart;
pub(super) mod freeze;
mod funds;
mod headline;
pub(super) mod inbox;
mod limits;
pub(super) mod new_transfer;
pub(super) mod nodes;
pub(super) mod overview;
mod payment_row;
pub(super) mod payments;
pub(super) mod policy;
pub(super) mod proposal;
mod recipient_history;
mod recipient_warnings;
pub(super) mod request;
mod review;
mod signed_summary;
mod unresolved;
mod versions;
pub(super) mod wallets;
