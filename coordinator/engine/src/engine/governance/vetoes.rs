//! Pending governance changes, which approvers can still veto.

use quorate_policy::governance::Change;
use quorate_proto::convert::waiting::WaitingChange;

use super::{Governance, now};

impl Governance {
    /// Returns the pending loosening and the pending unfreeze, if any.
    pub(crate) fn pending_changes(&self) -> Vec<WaitingChange> {
        let records = self.records();
        let mut changes = Vec::new();
        if let Some(pending) = records.pending(&now())
            && pending.change() == Change::Loosen
            && let Ok(info) = self.policy_info(pending.document().version())
        {
            changes.extend(WaitingChange::loosening(&info));
        }

        let accepted = records.records().map(|(_, record, _)| record);
        changes.extend(WaitingChange::unfreeze(&self.freeze_state(), accepted));
        changes
    }
}
