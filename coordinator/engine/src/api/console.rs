//! Calls that only the web console makes.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_coordinator_store::store::{Record, RequestId};
use quorate_policy::{
    approval::Decision,
    chain::Address,
    document::{PolicyHash, Wallet},
    limit_counter::{LimitCounter, LimitDemand},
    passkey::{Assertion, Passkey},
    records::RecordSet,
    statement::StatementHeader,
    transaction::Transaction,
};
use quorate_proto::{
    convert::waiting::WaitingChange,
    v1::{self, Failure},
};

use super::{Api, Calls};
use crate::{
    collection::Collection,
    division::Usage,
    engine::{Governance, Spending},
};

/// Calls that need no session, because sign-in and passkey enrolment use them.
impl Api {
    /// Records the signature counter of a verified sign-in assertion.
    pub fn record_sign_count<'a>(
        &'a self,
        passkey: &'a Passkey,
        assertion: &'a Assertion,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(self.engine.governance.record_sign_count(passkey, assertion))
    }

    /// Returns the text and signatures of the policy in force.
    pub fn active_policy_info(&self) -> Result<v1::PolicyInfo, Failure> {
        self.engine.governance.policy_info(Governance::IN_FORCE)
    }

    /// Validates and stores a proposal in the name of a person whom the console has authenticated.
    pub fn open_unsigned_proposal(
        &self,
        text: String,
        author: String,
        invitee: Option<String>,
    ) -> BoxFuture<'_, Result<PolicyHash, Failure>> {
        Box::pin(self.engine.governance.open_unsigned_proposal(text, author, invitee))
    }

    /// Refuses while a pending version keeps any loosening from being accepted.
    pub fn check_loosening_possible(&self) -> Result<(), Failure> {
        self.engine.governance.check_loosening_possible()
    }
}

impl Calls {
    /// Returns a stored request, [presented](Self::present) for this caller.
    pub fn record(&self, id: RequestId) -> BoxFuture<'_, Result<Record, Failure>> {
        Box::pin(async move {
            let mut record = match self.api.engine.requests.record(id).await {
                Ok(record) => Arc::unwrap_or_clone(record),
                Err(failure) => {
                    return Err(self.api.engine.queries.warn_in_failure(id, failure).await);
                }
            };
            record.status = self.present(record.status).await?;
            Ok(record)
        })
    }

    /// Returns the requests that wait for approvals or a delay.
    #[must_use]
    pub fn waiting_requests(&self) -> Vec<Arc<Record>> {
        self.api.engine.requests.waiting()
    }

    /// Returns the approved transfers that cannot be sent, and the oldest of each stalled wallet.
    #[must_use]
    pub fn stuck_transfers(&self) -> Vec<RequestId> {
        self.api.engine.queries.stuck_transfers()
    }

    /// Returns the time at which a node last lost its link; `None` if that was before this
    /// coordinator's start.
    #[must_use]
    pub fn node_lost_ms(&self, node: u32) -> Option<u64> {
        self.api.engine.links.lost_ms(u16::try_from(node).ok()?)
    }

    /// Returns the threshold of a wallet's key; `None` if the key is unknown.
    #[must_use]
    pub fn key_threshold(&self, wallet: &Wallet) -> Option<u16> {
        Some(self.api.engine.key_lifecycle.keys().of_wallet(wallet)?.package.params().threshold())
    }

    /// Returns the limits that a waiting request would count against, with their remaining quota.
    pub fn limits_used<'a>(
        &'a self,
        record: &'a Record,
    ) -> BoxFuture<'a, Result<Vec<(LimitDemand, Usage)>, Failure>> {
        Box::pin(self.api.engine.queries.limits_used(record))
    }

    /// Returns the spending on each of these limit counters.
    pub fn spending(
        &self,
        meters: Vec<LimitCounter>,
    ) -> BoxFuture<'_, Result<Vec<Spending>, Failure>> {
        Box::pin(self.api.engine.queries.spending(meters))
    }

    /// Decodes a request under the current policy.
    #[must_use]
    pub fn transaction(&self, record: &Record) -> Option<Transaction> {
        self.api.engine.queries.transaction(record)
    }

    /// Derives a wallet's address at a path from its root key. Returns `None` if the key is unknown.
    #[must_use]
    pub fn wallet_address(&self, wallet: &Wallet, path: &[u32]) -> Option<Address> {
        self.api.engine.key_lifecycle.keys().wallet_address(wallet, path)
    }

    /// Returns the text that an approver signs to vote on a request.
    pub fn vote_text<'a>(
        &'a self,
        id: RequestId,
        person: &'a str,
        credential: &'a str,
        decision: Decision,
    ) -> BoxFuture<'a, Result<String, Failure>> {
        Box::pin(self.api.engine.requests.vote_text(id, person, credential, decision))
    }

    /// Returns the common fields of a new statement.
    pub fn statement_header(
        &self,
        person: &str,
        credential: &str,
    ) -> Result<StatementHeader, Failure> {
        self.api.engine.governance.statement_header(person, credential)
    }

    /// Returns the active and the pending policy version.
    #[must_use]
    pub fn policy_state(&self) -> v1::PolicyState {
        self.api.engine.governance.policy_state()
    }

    /// Returns whether signing is frozen, and by whom.
    #[must_use]
    pub fn freeze_state(&self) -> v1::FreezeState {
        self.api.engine.governance.freeze_state()
    }

    /// Returns the suspended credentials.
    #[must_use]
    pub fn suspended(&self) -> Vec<v1::Suspended> {
        self.api.engine.governance.suspended()
    }

    /// Returns the suspended credentials whose key the active or the pending policy has.
    #[must_use]
    pub fn suspended_in_policy(&self) -> Vec<v1::Suspended> {
        self.api.engine.governance.suspended_in_policy()
    }

    /// Returns the pending governance changes that can still be vetoed.
    #[must_use]
    pub fn pending_changes(&self) -> Vec<WaitingChange> {
        self.api.engine.governance.pending_changes()
    }

    /// Returns a snapshot of the governance records.
    #[must_use]
    pub fn governance_records(&self) -> Arc<RecordSet> {
        self.api.engine.governance.records()
    }

    /// Returns every change that is collecting signatures.
    pub fn collections(&self) -> BoxFuture<'_, Result<Vec<Collection>, Failure>> {
        Box::pin(self.api.engine.governance.collections())
    }

    /// Returns the text of a proposal.
    pub fn proposal_text(&self, id: [u8; 32]) -> BoxFuture<'_, Result<String, Failure>> {
        Box::pin(self.api.engine.governance.proposal_text(id))
    }

    /// Discards a proposal for a person whom the console has authenticated.
    pub fn discard_proposal<'a>(
        &'a self,
        id: &'a [u8; 32],
        person: &'a str,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(self.api.engine.governance.discard_proposal(id, person))
    }
}
