//! The data of a transfer, and the rules that derive its state.

mod closing;
pub(crate) mod node_refusals;
mod record;
mod state;
mod text;

pub(crate) use self::{
    closing::{CLOSING_GRACE_MS, Closing, ClosingDetail},
    record::{
        Link, Progress, TRANSFER_CLOSED, is_being_closed, is_ready, is_transaction_hash, kind_of,
        payload_of,
    },
    state::{Outcome, Source},
    text::describe_needs,
};
pub use self::{
    closing::{ClosingObstacle, ClosingOutcome, UnknownReason},
    record::TransferRecord,
    state::TransferState,
};
