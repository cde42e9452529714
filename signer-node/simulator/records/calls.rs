//! The engine's calls into the state for governance records, without locks and waits.

use std::collections::BTreeSet;

use quorate_core::id::KeyId;
use quorate_node_state::governance::batch::{decode_batch, evaluate_batch};
use quorate_node_state::governance::freezes::evaluate_action;
use quorate_node_state::governance::replication::Unaccepted;
use quorate_node_state::governance::voting::evaluate_vote;
use quorate_node_state::keyring::known_key::DisableReason;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::governance::KeyOperation;
use quorate_policy::records::{GovernanceRecord, Origin, RecordId, Role};
use quorate_proto::convert::records::certificates;
use quorate_proto::v1::Records;

use crate::clock::Now;
use crate::simulator::state_node::StateNode;

impl StateNode {
    /// Evaluates a directly submitted record.
    pub(super) fn submit(
        &mut self,
        record: &GovernanceRecord,
        origin: Origin,
        now: Now,
    ) -> Result<(), NodeRefusal> {
        if let GovernanceRecord::Policy(signed) = record {
            return self.install_policy(signed, origin, now).map(drop);
        }
        let decision = evaluate_action(self.state.governance.book(), record, origin, now.into())?;
        self.apply_decision(&decision);
        self.apply_retirements()
    }

    /// Handles the call that retires a key, which is authorised against the key's own record.
    pub(super) fn retire(
        &mut self,
        record: &GovernanceRecord,
        now: Now,
    ) -> Result<(), NodeRefusal> {
        let statements = record.statements();
        let Some(KeyOperation::Retire(order)) = KeyOperation::of(statements[0].statement()) else {
            panic!("the record retires no key");
        };
        let state = &self.state;
        let effects =
            state.keyring.authorize_retirement(&state.governance, &order, statements, now)?;
        if !effects.is_empty() {
            self.commit(effects);
            self.state.keyring.disable(&KeyId::from_bytes(order.key.key), DisableReason::Retired);
            self.state.governance.note_retirement(record.clone(), now);
        }
        Ok(())
    }

    /// Stores a vote for a version, and returns whether the node gives it.
    pub(super) fn vote(&mut self, version: RecordId, now: Now) -> bool {
        let voted = evaluate_vote(self.state.governance.book(), version, now.into());
        voted.map(|(decision, _)| self.apply_decision(&decision)).is_ok()
    }

    /// Has the node's operator accept the version that it holds.
    pub(super) fn accept_held(&mut self, now: Now) {
        let book = self.state.governance.book();
        let held = book.held(&now.into()).and_then(|held| book.accepted(&held.id));
        if let Some((GovernanceRecord::Policy(signed), _)) = held {
            self.accept_policy(&signed.clone(), now);
        }
    }

    /// Answers the query of a party that has the records in `have`.
    pub(crate) fn records_for(&self, have: &BTreeSet<RecordId>, now: Now) -> Records {
        self.state.governance.offer(None, now).response(&*self.local, have, usize::MAX)
    }

    /// Accepts the records that enough nodes attest.
    pub(crate) fn accept_records(
        &mut self,
        call: &Records,
        now: Now,
    ) -> Result<Unaccepted, NodeRefusal> {
        let (shown, attested) = decode_batch(&self.local, call);
        let governance = &mut self.state.governance;
        let attestations = governance.merge_attestations(attested, Role::Node, now);
        let (decision, (unaccepted, _)) = evaluate_batch(
            governance.book(),
            &shown,
            &attestations,
            &certificates(call),
            Role::Node,
            now.into(),
        );
        self.apply_decision(&decision);
        self.apply_retirements()?;
        Ok(unaccepted)
    }

    fn apply_retirements(&mut self) -> Result<(), NodeRefusal> {
        let (keys, effects) = self.state.keyring.pending_retirements(&self.state.governance);
        self.store.lock().commit(effects.into_rows(), Some(self.clock.mark()))?;
        for key in keys {
            self.state.keyring.disable(&key, DisableReason::Retired);
        }
        Ok(())
    }
}
