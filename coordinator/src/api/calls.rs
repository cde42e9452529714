//! The functions behind gRPC, the HTTP API and the console.

use std::sync::Arc;

use policy::{
    governance::{Installed, MAX_STATEMENTS},
    reading::Readings,
    statement::StatementKind,
};
use prost::bytes::Bytes;
use proto::{
    channel::identity::RoleKind,
    convert::at_most,
    v1::{self, Failure, FailureCode},
};
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::Api;
use crate::store::{
    EventRow, RequestId,
    lists::{Page, Query},
    search::{Found, Search},
};

/// What a client or an operator may do, once admitted.
#[derive(Debug)]
pub(crate) struct Calls {
    pub(super) api: Api,
    pub(super) role: RoleKind,
}

impl Calls {
    /// The further calls of an operator.
    pub(crate) fn operator(&self) -> Result<OperatorCalls, Failure> {
        if self.role != RoleKind::Operator {
            let failure = Failure::new(FailureCode::NotAuthorised, "only operators may call this");
            return Err(failure.hint(
                "use an operator's certificate, or the token of a name in `http.operators`",
            ));
        }
        Ok(OperatorCalls {
            api: self.api.clone(),
        })
    }

    pub(crate) async fn submit(&self, intent: Bytes) -> Result<v1::RequestStatus, Failure> {
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.submit(intent).await };
        self.api.to_the_end(call).await
    }

    pub(crate) async fn explain(&self, intent: Bytes) -> Result<v1::RequestStatus, Failure> {
        self.api.engine.explain(intent).await
    }

    pub(crate) async fn status(&self, id: RequestId) -> Result<v1::RequestStatus, Failure> {
        self.api.engine.status(id).await
    }

    /// The changes of a request until it has ended, and the place among the watchers, to be held as long as they are.
    pub(crate) async fn follow(
        &self,
        id: RequestId,
    ) -> Result<(watch::Receiver<v1::RequestStatus>, OwnedSemaphorePermit), Failure> {
        let place = self.api.watcher()?;
        Ok((self.api.engine.follow(id).await?, place))
    }

    pub(crate) async fn readings(&self, id: RequestId) -> Result<Readings, Failure> {
        self.api.engine.readings(id).await
    }

    pub(crate) async fn page(&self, query: Query) -> Result<Page, Failure> {
        self.api.engine.page(query).await
    }

    pub(crate) async fn search(&self, search: Search) -> Result<Found, Failure> {
        self.api.engine.search(search).await
    }

    pub(crate) async fn cancel(
        &self,
        id: RequestId,
        statement: Bytes,
    ) -> Result<v1::RequestStatus, Failure> {
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.cancel(id, statement).await };
        self.api.to_the_end(call).await
    }

    pub(crate) async fn approve(
        &self,
        id: RequestId,
        statement: Bytes,
    ) -> Result<v1::RequestStatus, Failure> {
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.approve(id, statement).await };
        self.api.to_the_end(call).await
    }

    /// The wallets of the active policy, by id.
    pub(crate) fn wallets(&self) -> Result<Vec<v1::WalletInfo>, Failure> {
        self.wallets_from("", usize::MAX)
    }

    /// At most so many of them, from this id on.
    pub(crate) fn wallets_from(
        &self,
        first: &str,
        most: usize,
    ) -> Result<Vec<v1::WalletInfo>, Failure> {
        let policy = self.api.engine.policy()?;
        let wallets = policy.document().wallets().values();
        let wallets = wallets
            .filter(|wallet| wallet.id.as_str() >= first)
            .take(most);
        Ok(wallets.map(|wallet| self.api.wallet_info(wallet)).collect())
    }

    pub(crate) fn active_policy(&self) -> Result<Arc<Installed>, Failure> {
        self.api.engine.policy()
    }

    /// A policy by version; 0 is the active one.
    pub(crate) fn policy(&self, version: u64) -> Result<v1::PolicyInfo, Failure> {
        self.api.engine.policy_info(version)
    }

    pub(crate) fn cluster(&self) -> v1::ClusterInfo {
        self.api.cluster_info()
    }

    pub(crate) async fn freeze(&self, statements: Vec<Bytes>) -> Result<v1::FreezeState, Failure> {
        self.order(statements, &[StatementKind::Freeze]).await?;
        Ok(self.api.engine.freeze_state())
    }

    pub(crate) async fn unfreeze(
        &self,
        statements: Vec<Bytes>,
    ) -> Result<v1::FreezeState, Failure> {
        self.order(statements, &[StatementKind::Unfreeze, StatementKind::Lift])
            .await?;
        Ok(self.api.engine.freeze_state())
    }

    /// Gives all credentials that are suspended then.
    pub(crate) async fn suspend(
        &self,
        statements: Vec<Bytes>,
    ) -> Result<Vec<v1::Suspended>, Failure> {
        self.order(statements, &[StatementKind::Suspend]).await?;
        Ok(self.api.engine.suspended())
    }

    async fn order(
        &self,
        statements: Vec<Bytes>,
        kinds: &'static [StatementKind],
    ) -> Result<(), Failure> {
        at_most("statements", &statements, MAX_STATEMENTS)?;
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.order(statements, kinds).await };
        self.api.to_the_end(call).await
    }
}

/// What only an operator may do.
#[derive(Debug)]
pub(crate) struct OperatorCalls {
    api: Api,
}

impl OperatorCalls {
    pub(crate) async fn install_policy(
        &self,
        signed: v1::InstallPolicy,
    ) -> Result<v1::PolicyInfo, Failure> {
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.install_policy(signed).await };
        self.api.to_the_end(call).await
    }

    pub(crate) fn propose_policy(
        &self,
        signed: &v1::InstallPolicy,
    ) -> Result<v1::PolicyInfo, Failure> {
        self.api.engine.propose_policy(signed)
    }

    pub(crate) async fn submit_order(
        &self,
        order: v1::KeyOrderRequest,
    ) -> Result<v1::OrderStatus, Failure> {
        at_most("statements", &order.statements, MAX_STATEMENTS)?;
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.submit_order(order).await };
        self.api.to_the_end(call).await
    }

    /// An order and its changes. Whoever waits for them holds a [place](Self::watcher).
    pub(crate) fn follow_order(
        &self,
        id: &[u8],
    ) -> Result<watch::Receiver<v1::OrderStatus>, Failure> {
        self.api.engine.follow_order(id)
    }

    pub(crate) fn watcher(&self) -> Result<OwnedSemaphorePermit, Failure> {
        self.api.watcher()
    }

    /// Newest first; a limit of 0 is none.
    pub(crate) fn orders(&self, ended: bool, limit: u32) -> Vec<v1::OrderStatus> {
        self.api.engine.list_orders(ended, limit)
    }

    pub(crate) async fn cancel_order(&self, id: Bytes) -> Result<v1::OrderStatus, Failure> {
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.cancel_order(&id).await };
        self.api.to_the_end(call).await
    }

    pub(crate) async fn drain_node(
        &self,
        index: u32,
        drained: bool,
    ) -> Result<v1::NodeInfo, Failure> {
        let engine = Arc::clone(&self.api.engine);
        let call = async move { engine.drain_node(index, drained).await };
        let index = self.api.to_the_end(call).await?;
        Ok(self.api.node_info(index))
    }

    pub(crate) async fn events(&self, after: u64, limit: u32) -> Result<Vec<EventRow>, Failure> {
        self.api.engine.events(after, limit).await
    }
}
