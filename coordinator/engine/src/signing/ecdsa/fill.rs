//! Asks the nodes for ECDSA pool entries, and records the entries and pair alarms that they report.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::FutureExt as _;
use quorate_proto::v1::{self, coordinator_frame, node_frame};

use crate::{
    links::{CallError, Link},
    signing::{
        Signing,
        entries::{FillRequest, SignerSet},
    },
    tasks::join_all,
};

impl Signing {
    /// Asks the nodes of a set for entries, unless a recent request is enough. They report them
    /// unsolicited once they are ready. The request runs even if the result is dropped.
    pub(super) fn fill(
        self: &Arc<Self>,
        set: &SignerSet,
        links: &BTreeMap<u16, Arc<Link>>,
    ) -> FillRequest {
        self.entries.fill(set, |count| {
            let members: Vec<_> =
                set.iter().filter_map(|index| links.get(index).cloned()).collect();
            let signing = Arc::clone(self);
            let set = set.clone();
            let calls = async move {
                let calls = members.iter().map(|link| signing.ask_entries(link, &set, count));
                let answers = members.iter().zip(join_all(calls).await);
                answers.filter_map(|(link, answer)| Some((link.index(), answer.err()?))).collect()
            };
            let request: FillRequest = calls.boxed().shared();
            self.tasks.spawn(request.clone());
            request
        })
    }

    /// Asks one node for more entries of a set, and records those that it already has.
    async fn ask_entries(
        &self,
        link: &Link,
        set: &SignerSet,
        count: usize,
    ) -> Result<(), CallError> {
        let fill = v1::FillPool {
            signers: set.iter().map(|index| u32::from(*index)).collect(),
            count: u32::try_from(count).unwrap_or(u32::MAX),
        };
        let lists_before = self.entries.lists_received(set, link.index());
        let body = coordinator_frame::Body::FillPool(fill);
        let node_frame::Body::PoolEntries(list) =
            link.call_or_mark_silent(body, self.config.answer_timeout).await?
        else {
            return Err(CallError::WrongKind);
        };

        // A list that has arrived meanwhile may be the newer one.
        if self.entries.lists_received(set, link.index()) == lists_before {
            self.record_entries(link, &list);
        }
        Ok(())
    }

    /// Records the entries of a set that a node holds.
    pub(crate) fn record_entries(&self, link: &Link, list: &v1::PoolEntries) {
        if !self.entries.record(link, self.links.roster().len(), list) {
            tracing::warn!(node = link.index(), "dropped an invalid list of pool entries");
        }
    }

    /// Records a failed check between a node and a peer. They do not sign together until their
    /// setup is replaced. Returns true if the alarm is new and should be stored.
    pub(crate) fn record_alarm(&self, link: &Link, alarm: &v1::PairAlarm) -> bool {
        let parties = self.links.roster().len();
        u16::try_from(alarm.peer)
            .is_ok_and(|peer| self.disputes.accuse(link.index(), peer, alarm.generation, parties))
    }
}
