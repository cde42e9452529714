//! Proposals and the list of waiting changes, for gRPC, HTTP and the console. Any admitted caller
//! may submit a consent; its signature authorises it.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use prost::bytes::Bytes;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::{self, Failure, proposals_server::Proposals},
};
use tonic::{Request, Response, Status};

use super::{Api, Calls, non_empty};
use crate::{
    collection::{Collection, MAX_NAMES},
    ending::{Ended, ProposalState},
};

/// Maximum changes in one list.
const MAX_LISTED: usize = 100;
/// The time that a status call waits for the store, so that it still answers during an outage.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);

fn describe_operation(status: v1::OrderStatus) -> v1::WaitingItem {
    let statements = status.statements.iter().take(MAX_NAMES);
    let statements = statements.filter_map(|bytes| SignedStatement::decode(bytes).ok());
    v1::WaitingItem {
        kind: "key_operation".to_owned(),
        summary: format!("a key operation ({})", status.kind),
        signed: statements.map(|signed| signed.person().to_owned()).collect(),
        id: status.request_id,
        missing: status.missing,
        expires_ms: status.expires_ms,
        ..Default::default()
    }
}

impl Api {
    /// Returns whether a proposal is open, or else how it ended.
    pub fn proposal_state(&self, id: [u8; 32]) -> BoxFuture<'_, Result<ProposalState, Failure>> {
        Box::pin(self.engine.governance.proposal_state(id))
    }
}

impl Calls {
    /// Returns the proposals that have recently ended without taking effect, newest first.
    pub fn ended_proposals(&self) -> BoxFuture<'_, Result<Vec<Ended>, Failure>> {
        Box::pin(self.api.engine.governance.ended_proposals())
    }

    /// Returns the text of a proposal that has ended.
    pub fn ended_proposal_text(&self, id: [u8; 32]) -> BoxFuture<'_, Result<String, Failure>> {
        Box::pin(self.api.engine.governance.ended_proposal_text(id))
    }

    /// Opens a proposal with one or more consents.
    pub fn open_proposal(
        &self,
        signed: v1::InstallPolicy,
    ) -> BoxFuture<'_, Result<v1::ProposalOutcome, Failure>> {
        Box::pin(async move {
            let governance = Arc::clone(&self.api.engine.governance);
            self.api.run_to_completion(async move { governance.open_proposal(signed).await }).await
        })
    }

    /// Adds a consent to the proposal or unfreeze that it names.
    pub fn sign_proposal(
        &self,
        statement: Bytes,
    ) -> BoxFuture<'_, Result<v1::ProposalOutcome, Failure>> {
        Box::pin(async move {
            let governance = Arc::clone(&self.api.engine.governance);
            self.api
                .run_to_completion(async move { governance.sign_proposal(&statement).await })
                .await
        })
    }

    /// Returns the changes that wait for their delay, and the key operations that lack signatures.
    #[must_use]
    pub fn waiting_without_proposals(&self) -> Vec<v1::WaitingItem> {
        let engine = &self.api.engine;
        let operations = engine.key_lifecycle.list_operations(false).into_iter();
        let operations = operations.filter(|status| status.is(OperationState::Waiting));
        let mut changes = engine.governance.delayed_changes();
        changes.extend(operations.map(describe_operation));
        changes
    }

    /// Returns the number of pending requests with an approval under the policy in force.
    #[must_use]
    pub fn approved_requests(&self) -> usize {
        let Ok(policy) = self.active_policy() else {
            return 0;
        };
        let is_current = |bytes: &Bytes| {
            SignedStatement::decode(bytes).is_ok_and(|signed| {
                matches!(signed.statement(), Statement::Approval(vote) if vote.policy == *policy.hash().as_bytes())
            })
        };
        let waiting = self.waiting_requests();
        waiting.iter().filter(|record| record.approvals.iter().any(is_current)).count()
    }

    /// Lists everything that waits, or only the proposals that `signer` can still sign.
    pub fn waiting_changes<'a>(
        &'a self,
        signer: Option<&'a str>,
    ) -> BoxFuture<'a, v1::WaitingList> {
        Box::pin(async move {
            let collections = tokio::time::timeout(STORE_TIMEOUT, self.collections()).await;
            let collections = collections.ok().and_then(Result::ok);

            let is_wanted =
                |open: &&Collection| signer.is_none_or(|name| open.candidates().contains(name));
            let mut changes = match signer {
                Some(_) => Vec::new(),
                None => self.waiting_without_proposals(),
            };
            let open = collections.iter().flatten().filter(is_wanted);
            changes.extend(open.map(Collection::describe_missing));

            // Additions can be many, and must not push anything else off the list.
            changes.sort_by_key(|change| (change.kind == "addition", change.effective_ms == 0));
            let omitted = changes.len().saturating_sub(MAX_LISTED);
            changes.truncate(MAX_LISTED);

            v1::WaitingList {
                changes,
                omitted: u64::try_from(omitted).unwrap_or(u64::MAX),
                approved_requests: u64::try_from(self.approved_requests()).unwrap_or(u64::MAX),
                store_unavailable: collections.is_none(),
            }
        })
    }
}

#[tonic::async_trait]
impl Proposals for Api {
    async fn open_proposal(
        &self,
        request: Request<v1::InstallPolicy>,
    ) -> Result<Response<v1::ProposalOutcome>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.open_proposal(request.into_inner()).await?))
    }

    async fn get_proposal(
        &self,
        request: Request<v1::ProposalQuery>,
    ) -> Result<Response<v1::ProposalDocument>, Status> {
        self.admit_caller(request.extensions())?;
        let prefix = request.into_inner().id_prefix;
        Ok(Response::new(self.engine.governance.find_proposal(&prefix).await?))
    }

    async fn sign_proposal(
        &self,
        request: Request<v1::ProposalStatement>,
    ) -> Result<Response<v1::ProposalOutcome>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.sign_proposal(request.into_inner().statement).await?))
    }

    async fn discard_proposal(
        &self,
        request: Request<v1::ProposalStatement>,
    ) -> Result<Response<v1::ProposalDiscarded>, Status> {
        self.admit_caller(request.extensions())?;
        let governance = Arc::clone(&self.engine.governance);
        let cancel = request.into_inner();
        self.run_to_completion(async move { governance.cancel_proposal(&cancel.statement).await })
            .await?;
        Ok(Response::new(v1::ProposalDiscarded {}))
    }

    async fn list_waiting(
        &self,
        request: Request<v1::WaitingQuery>,
    ) -> Result<Response<v1::WaitingList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let signer = non_empty(request.into_inner().signer);
        Ok(Response::new(calls.waiting_changes(signer.as_deref()).await))
    }
}
