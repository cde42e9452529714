//! Pending governance changes, which approvers can still veto.

use quorate_policy::{governance::Change, records::Moment};
use quorate_proto::convert::waiting::WaitingChange;

use super::Governance;
use crate::clock;

impl Governance {
    /// Returns the pending loosening and the pending unfreeze, if any.
    pub(crate) fn pending_changes(&self) -> Vec<WaitingChange> {
        let book = self.policies.records();
        let pending = book.pending(&Moment::of_wall(clock::now_ms()));
        let pending = pending.filter(|pending| pending.change() == Change::Loosen);
        let info = pending.and_then(|pending| self.policy_info(pending.document().version()).ok());
        let loosening = info.as_ref().and_then(WaitingChange::loosening);
        let records = book.records().map(|(_, record, _)| record);
        let unfreeze = WaitingChange::unfreeze(&self.freeze_state(), records);
        loosening.into_iter().chain(unfreeze).collect()
    }
}
