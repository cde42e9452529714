//! The functions behind gRPC, the HTTP API and the console.

use std::{cmp::Reverse, sync::Arc};

use futures_util::future::BoxFuture;
use prost::{Message as _, bytes::Bytes};
use quorate_coordinator_store::store::{
    EventRow, RequestId,
    lists::{Page, Query},
    search::{Found, Search},
};
use quorate_policy::{
    governance::{Installed, MAX_STATEMENTS},
    statement::StatementKind,
    tally::SummaryComparison,
};
use quorate_proto::{
    convert::at_most,
    v1::{self, Failure, FailureCode},
};
use quorate_tls::identity::RoleKind;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::{Api, Caller, SignatureAccess};
use crate::{engine::Submitter, error::SubmitError};

type NodeNumbers = Vec<u32>;

/// The calls available to an admitted client or operator.
#[derive(Clone, Debug)]
pub struct Calls {
    pub(super) api: Api,
    pub(super) caller: Caller,
    pub(super) signatures: SignatureAccess,
}

impl Calls {
    /// Fails if the policy has removed the caller since its admission. A call that waits or streams
    /// must check this before each answer.
    pub fn check_access(&self) -> Result<(), Failure> {
        self.api.check_not_removed(&self.caller)
    }

    /// Returns the operator-only calls, if the caller is an operator.
    pub fn operator(&self) -> Result<OperatorCalls, Failure> {
        if self.caller.role != RoleKind::Operator {
            let failure = Failure::new(FailureCode::NotAuthorised, "only operators may call this");
            return Err(failure.hint(
                "use an operator's certificate, or the token of a name in `http.operators`",
            ));
        }
        Ok(OperatorCalls { api: self.api.clone() })
    }

    /// Prepares a request for this caller. Every request that is sent to a caller passes through
    /// here.
    pub fn present(
        &self,
        mut status: v1::RequestStatus,
    ) -> BoxFuture<'_, Result<v1::RequestStatus, Failure>> {
        Box::pin(async move {
            self.present_all(core::slice::from_mut(&mut status)).await?;
            Ok(status)
        })
    }

    async fn present_all(&self, statuses: &mut [v1::RequestStatus]) -> Result<(), Failure> {
        self.check_access()?;
        self.api.engine.queries.warn_of_other_versions(statuses).await?;
        for status in statuses {
            self.signatures.redact(&self.api, status);
        }
        Ok(())
    }

    /// Prepares the result of a call about one request.
    async fn answer(
        &self,
        id: RequestId,
        result: Result<v1::RequestStatus, Failure>,
    ) -> Result<v1::RequestStatus, Failure> {
        match result {
            Ok(status) => self.present(status).await,
            Err(failure) => Err(self.api.engine.queries.warn_in_failure(id, failure).await),
        }
    }

    pub fn submit(&self, intent: Bytes) -> BoxFuture<'_, Result<v1::RequestStatus, SubmitError>> {
        Box::pin(async move {
            let requests = Arc::clone(&self.api.engine.requests);
            let call = async move { requests.submit(intent).await };
            match self.api.run_recorded(Box::pin(call)).await {
                Ok(status) => {
                    self.log_refused_attempt(&status);
                    Ok(self.present(status).await?)
                }
                Err(SubmitError { failure, key_holder: Some(id) }) => {
                    let failure = self.api.engine.queries.warn_in_failure(id, *failure).await;
                    let key_holder =
                        if failure.code() == FailureCode::Conflict { Some(id) } else { None };
                    Err(SubmitError { key_holder, ..failure.into() })
                }
                Err(error) => Err(error),
            }
        })
    }

    pub fn explain(&self, intent: Bytes) -> BoxFuture<'_, Result<v1::RequestStatus, Failure>> {
        Box::pin(self.api.engine.requests.explain(intent))
    }

    pub fn status(&self, id: RequestId) -> BoxFuture<'_, Result<v1::RequestStatus, Failure>> {
        Box::pin(async move { self.answer(id, self.api.engine.requests.status(id).await).await })
    }

    /// Subscribes to a request until it ends. Hold the returned watcher slot as long as the
    /// subscription, and pass each status to [`Self::present`] before sending it.
    pub fn follow(
        &self,
        id: RequestId,
    ) -> BoxFuture<'_, Result<(watch::Receiver<v1::RequestStatus>, OwnedSemaphorePermit), Failure>>
    {
        Box::pin(async move {
            let slot = self.api.watcher()?;
            match self.api.engine.requests.watch(id).await {
                Ok(changes) => Ok((changes, slot)),
                Err(failure) => Err(self.api.engine.queries.warn_in_failure(id, failure).await),
            }
        })
    }

    pub fn summaries(&self, id: RequestId) -> BoxFuture<'_, Result<SummaryComparison, Failure>> {
        Box::pin(self.api.engine.requests.summaries(id))
    }

    pub fn page(&self, query: Query) -> BoxFuture<'_, Result<Page, Failure>> {
        Box::pin(async move {
            let mut page = self.api.engine.queries.page(query).await?;
            self.present_all(&mut page.requests).await?;
            Ok(page)
        })
    }

    pub fn search(&self, search: Search) -> BoxFuture<'_, Result<Found, Failure>> {
        Box::pin(async move {
            let mut found = self.api.engine.queries.search(search).await?;
            for payment in &mut found.payments {
                self.signatures.redact_payment(payment);
            }
            Ok(found)
        })
    }

    pub fn cancel(
        &self,
        id: RequestId,
        statement: Bytes,
    ) -> BoxFuture<'_, Result<v1::RequestStatus, Failure>> {
        Box::pin(async move {
            let requests = Arc::clone(&self.api.engine.requests);
            let call = async move { requests.cancel(id, statement).await };
            self.answer(id, self.api.run_to_completion(call).await).await
        })
    }

    pub fn approve(
        &self,
        id: RequestId,
        statement: Bytes,
    ) -> BoxFuture<'_, Result<v1::RequestStatus, Failure>> {
        Box::pin(async move {
            let requests = Arc::clone(&self.api.engine.requests);
            let call = async move { requests.approve(id, statement).await };
            self.answer(id, self.api.run_to_completion(call).await).await
        })
    }

    /// Returns the wallets of the active policy, ordered by id.
    pub fn wallets(&self) -> Result<Vec<v1::WalletInfo>, Failure> {
        self.wallets_from("", usize::MAX)
    }

    /// Returns at most `most` wallets, starting at the id `first`.
    pub fn wallets_from(&self, first: &str, most: usize) -> Result<Vec<v1::WalletInfo>, Failure> {
        let policy = self.api.engine.governance.policy()?;
        let wallets = policy.document().wallets().values();
        let wallets = wallets.filter(|wallet| wallet.id.as_str() >= first).take(most);
        Ok(wallets.map(|wallet| self.api.wallet_info(wallet)).collect())
    }

    pub fn active_policy(&self) -> Result<Arc<Installed>, Failure> {
        self.api.engine.governance.policy()
    }

    /// Returns a policy by version; 0 is the active one.
    pub fn policy(&self, version: u64) -> Result<v1::PolicyInfo, Failure> {
        self.api.engine.governance.policy_info(version)
    }

    #[must_use]
    pub fn cluster(&self) -> v1::ClusterInfo {
        self.api.cluster_info()
    }

    /// Returns how many more nodes may fail before some payments stop; negative once they have.
    #[must_use]
    pub fn spare_nodes(&self) -> i64 {
        self.api.engine.supervisor.readiness().spare_nodes
    }

    /// Returns the wallets that do not pay even if the nodes can sign, each with the reason.
    #[must_use]
    pub fn blocked_wallets(&self) -> Vec<v1::BlockedWallet> {
        self.api.engine.queries.blocked_wallets()
    }

    /// Freezes signing. Returns the state, and the numbers of the nodes that lack the freeze.
    pub fn freeze(
        &self,
        statements: Vec<Bytes>,
    ) -> BoxFuture<'_, Result<(v1::FreezeState, NodeNumbers), Failure>> {
        Box::pin(async move {
            let lacking = self.apply_actions(statements, &[StatementKind::Freeze]).await?;
            Ok((self.api.engine.governance.freeze_state(), lacking))
        })
    }

    pub fn unfreeze(
        &self,
        statements: Vec<Bytes>,
    ) -> BoxFuture<'_, Result<v1::FreezeState, Failure>> {
        Box::pin(async move {
            self.apply_actions(statements, &[StatementKind::Unfreeze, StatementKind::Lift]).await?;
            Ok(self.api.engine.governance.freeze_state())
        })
    }

    /// Suspends credentials. Returns all that are now suspended, and the numbers of the nodes that
    /// lack one of these suspensions.
    pub fn suspend(
        &self,
        statements: Vec<Bytes>,
    ) -> BoxFuture<'_, Result<(Vec<v1::Suspended>, NodeNumbers), Failure>> {
        Box::pin(async move {
            let lacking = self.apply_actions(statements, &[StatementKind::Suspend]).await?;
            Ok((self.api.engine.governance.suspended(), lacking))
        })
    }

    async fn apply_actions(
        &self,
        statements: Vec<Bytes>,
        kinds: &'static [StatementKind],
    ) -> Result<NodeNumbers, Failure> {
        at_most("statements", &statements, MAX_STATEMENTS)?;
        let governance = Arc::clone(&self.api.engine.governance);
        let call = async move { governance.apply_actions(statements, kinds).await };
        self.api.run_to_completion(call).await
    }
}

/// The calls available to approvers and operators. A policy or key operation takes effect only with
/// the signatures that the policy requires, whoever submits them.
#[derive(Debug)]
pub struct ApproverCalls {
    pub(super) api: Api,
    pub(super) submitter: Submitter,
}

impl ApproverCalls {
    pub fn install_policy(
        &self,
        signed: v1::InstallPolicy,
    ) -> BoxFuture<'_, Result<v1::PolicyInfo, Failure>> {
        Box::pin(async move {
            let governance = Arc::clone(&self.api.engine.governance);
            let call = async move { governance.install_policy(signed).await };
            self.api.run_to_completion(call).await
        })
    }

    pub fn propose_policy(&self, signed: &v1::InstallPolicy) -> Result<v1::PolicyInfo, Failure> {
        self.api.engine.governance.propose_policy(signed)
    }

    pub fn submit_order(
        &self,
        order: v1::KeyOrderRequest,
    ) -> BoxFuture<'_, Result<v1::OrderStatus, Failure>> {
        Box::pin(async move {
            at_most("statements", &order.statements, MAX_STATEMENTS)?;
            let key_lifecycle = Arc::clone(&self.api.engine.key_lifecycle);
            let submitter = self.submitter;
            let call = async move { key_lifecycle.submit_operation(order, submitter).await };
            self.api.run_to_completion(call).await
        })
    }

    /// Subscribes to a key operation. A caller that waits for changes must hold a
    /// [slot](Self::watcher).
    pub fn follow_order(&self, id: &[u8]) -> Result<watch::Receiver<v1::OrderStatus>, Failure> {
        self.api.engine.key_lifecycle.watch_operation(id)
    }

    pub fn watcher(&self) -> Result<OwnedSemaphorePermit, Failure> {
        self.api.watcher()
    }

    /// Returns a page of key operations, newest first. A limit of 0 means the maximum.
    ///
    /// The page has at most `max_bytes`, unless its first operation alone has more.
    #[must_use]
    pub fn orders(&self, query: &v1::ListOrdersQuery, max_bytes: usize) -> v1::OrderList {
        let mut orders = self.api.engine.key_lifecycle.list_operations(query.ended);
        orders.retain(|order| query.cursor.is_empty() || order_cursor(order) <= query.cursor);
        orders.sort_by_cached_key(|order| Reverse(order_cursor(order)));

        let mut page = v1::OrderList::default();
        let mut bytes = 0_usize;
        for order in orders {
            bytes = bytes.saturating_add(order.encoded_len());
            let is_full = bytes > max_bytes || u32::try_from(page.orders.len()) == Ok(query.limit);
            if is_full && !page.orders.is_empty() {
                page.next_cursor = order_cursor(&order);
                break;
            }
            page.orders.push(order);
        }
        page
    }
}

/// Returns the cursor of the page that starts with this operation. Cursors sort by time, then by id.
fn order_cursor(order: &v1::OrderStatus) -> Bytes {
    [&order.created_ms.to_be_bytes()[..], &order.request_id].concat().into()
}

/// The calls available only to operators.
#[derive(Debug)]
pub struct OperatorCalls {
    api: Api,
}

impl OperatorCalls {
    #[must_use]
    pub fn into_approver(self) -> ApproverCalls {
        ApproverCalls { api: self.api, submitter: Submitter::Operator }
    }

    pub fn cancel_order(&self, id: Bytes) -> BoxFuture<'_, Result<v1::OrderStatus, Failure>> {
        Box::pin(async move {
            let key_lifecycle = Arc::clone(&self.api.engine.key_lifecycle);
            let call = async move { key_lifecycle.cancel_operation(&id).await };
            self.api.run_to_completion(call).await
        })
    }

    pub fn drain_node(
        &self,
        index: u32,
        drained: bool,
    ) -> BoxFuture<'_, Result<v1::NodeInfo, Failure>> {
        Box::pin(async move {
            let supervisor = Arc::clone(&self.api.engine.supervisor);
            let call = async move { supervisor.drain_node(index, drained).await };
            let index = self.api.run_to_completion(call).await?;
            Ok(self.api.node_info(index))
        })
    }

    pub fn events(&self, after: u64, limit: u32) -> BoxFuture<'_, Result<Vec<EventRow>, Failure>> {
        Box::pin(self.api.engine.queries.events(after, limit))
    }
}
