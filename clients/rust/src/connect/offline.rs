//! A client that answers from saved cluster state, for signing without a coordinator.

use std::{collections::BTreeSet, sync::Arc};

use quorate_policy::cluster::ClusterFile;
use quorate_policy::wallet_selector::wallet_id;
use quorate_proto::v1;
use quorate_tls::dial;

use super::{Client, DEFAULT_TIMEOUT};
use crate::{
    error::{Error, Fix},
    requests::query,
    status::RequestId,
    transfer::NodePins,
};

/// The coordinator's answers that signing depends on, as a protobuf message. It holds no secret,
/// and is trusted no more than the coordinator: an [offline client](Client::offline) makes the same
/// checks as a connected one.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct ClusterState {
    /// Nodes, pairs, freezes and suspensions.
    #[prost(message, optional, tag = "1")]
    pub cluster: Option<v1::ClusterInfo>,
    /// The policy in force.
    #[prost(message, optional, tag = "2")]
    pub policy: Option<v1::PolicyInfo>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) wallets: Vec<v1::WalletInfo>,
    /// `None` unless an operator saved the state.
    #[prost(message, optional, tag = "4")]
    keys: Option<v1::KeyList>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) restrictions: Vec<v1::RestrictionInfo>,
    #[prost(message, repeated, tag = "6")]
    requests: Vec<SavedRequest>,
    /// The nodes' signed reports on their backups, if whoever saved the state added them.
    #[prost(message, optional, tag = "20")]
    pub fitness: Option<v1::FitnessEvidence>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SavedRequest {
    #[prost(message, required, tag = "1")]
    status: v1::RequestStatus,
    #[prost(message, required, tag = "2")]
    readings: v1::ReadingList,
}

fn missing(what: &str) -> Error {
    let message = format!("the saved cluster state has no {what}");
    Fix::Unknown { message }.into()
}

impl ClusterState {
    pub(crate) fn cluster_info(&self) -> v1::ClusterInfo {
        self.cluster.clone().unwrap_or_default()
    }

    pub(crate) fn policy_info(&self, version: u64) -> Result<v1::PolicyInfo, Error> {
        let saved = self.policy.clone();
        let saved = saved.filter(|info| version == 0 || version == info.version);
        saved.ok_or_else(|| missing("such policy version"))
    }

    pub(crate) fn key_list(&self) -> Result<Vec<v1::KeyInfo>, Error> {
        let keys = self.keys.clone().map(|list| list.keys);
        keys.ok_or_else(|| missing("keys; save it with an operator's certificate"))
    }

    fn request(&self, id: &[u8]) -> Result<&SavedRequest, Error> {
        let found = self.requests.iter().find(|one| one.status.request_id == id);
        let id = hex::encode(id);
        found.ok_or_else(|| missing(&format!("request {id}; name the request when you save it")))
    }

    /// Returns the ids of the requests in a saved state.
    #[doc(hidden)]
    pub fn request_ids(&self) -> impl Iterator<Item = RequestId> {
        let ids = self.requests.iter().map(|saved| saved.status.request_id.as_ref().try_into());
        ids.flatten().map(RequestId::from_bytes)
    }

    pub(crate) fn status(&self, id: RequestId) -> Result<v1::RequestStatus, Error> {
        Ok(self.request(id.as_bytes())?.status.clone())
    }

    pub(super) fn readings(&self, query: &v1::RequestQuery) -> Result<v1::ReadingList, Error> {
        Ok(self.request(&query.request_id)?.readings.clone())
    }
}

impl Client {
    /// A client without a connection. It reads the policy, wallets, keys, restrictions and requests
    /// from `state`; every other call fails. Call it inside a Tokio runtime.
    #[must_use]
    pub fn offline(cluster: ClusterFile, state: ClusterState) -> Self {
        Self {
            channel: dial::disconnected(),
            address: cluster.coordinator.addr.clone(),
            cluster: Arc::new(cluster),
            timeout: DEFAULT_TIMEOUT,
            wallets: Arc::default(),
            child_ranges: Arc::default(),
            confirmed_wallets: Arc::default(),
            node_pins: NodePins::cluster_file(),
            delays: None,
            saved: Some(Arc::new(state)),
        }
    }

    pub(crate) fn saved(&self) -> Option<&ClusterState> {
        self.saved.as_deref()
    }

    /// Fetches the state for an [offline client](Self::offline), with these requests. Keys are
    /// included only for an operator.
    ///
    /// # Errors
    /// A request is unknown, or the coordinator is unavailable.
    pub async fn cluster_state(&self, requests: &[RequestId]) -> Result<ClusterState, Error> {
        let mut state =
            ClusterState { cluster: Some(self.cluster_info().await?), ..ClusterState::default() };
        state.keys = match self.keys().await {
            Err(Error::Fix(Fix::NotAuthorised { .. })) => None,
            keys => Some(v1::KeyList { keys: keys? }),
        };
        state.policy = match self.policy(0).await {
            Err(Error::Ask(_)) if requests.is_empty() => return Ok(state),
            policy => Some(policy?),
        };
        state.wallets = self.call_wallets().await?;
        for listed in self.restrictions().await? {
            state.restrictions.push(v1::RestrictionInfo {
                document: listed.document.into(),
                guardian: listed.guardian.map(|id| id.to_string()).unwrap_or_default(),
                since_ms: listed.since_ms,
            });
        }
        for &id in requests {
            state.requests.push(self.saved_request(id).await?);
        }
        Ok(state)
    }

    /// Like [`Self::cluster_state`], without the parts that a review of this request does not read.
    ///
    /// # Errors
    /// As [`Client::cluster_state`].
    #[doc(hidden)]
    pub async fn request_state(
        &self,
        id: RequestId,
        recipients: &BTreeSet<String>,
    ) -> Result<ClusterState, Error> {
        let request = self.saved_request(id).await?;
        let mut wallets = self.call_wallets().await?;
        let sender = wallet_id(&request.status.wallet);
        wallets.retain(|wallet| wallet.id == sender || recipients.contains(&wallet.id));
        let paid = wallets.iter().filter(|wallet| recipients.contains(&wallet.id));
        let nodes = self.key_confirmations(paid.map(|it| &it.key_id[..]).collect()).await?;
        let cluster_id = self.cluster_id().to_owned();
        let policy = self.policy(0).await?;
        Ok(ClusterState {
            cluster: Some(v1::ClusterInfo { cluster_id, nodes, ..Default::default() }),
            policy: Some(v1::PolicyInfo { signatures: Vec::new(), nodes: Vec::new(), ..policy }),
            wallets,
            requests: vec![request],
            ..ClusterState::default()
        })
    }

    /// Returns the nodes, each with only its confirmations of these keys.
    async fn key_confirmations(&self, ids: BTreeSet<&[u8]>) -> Result<Vec<v1::NodeInfo>, Error> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let trim = |v1::KeyState { key_id, name, confirmation, .. }| v1::KeyState {
            key_id,
            name,
            confirmation,
            ..Default::default()
        };
        let nodes = self.cluster_info().await?.nodes.into_iter().map(|node| {
            let keys = node.status.into_iter().flat_map(|status| status.keys);
            let keys = keys.filter(|key| ids.contains(&key.key_id[..])).map(trim).collect();
            let status = Some(v1::NodeStatus { keys, ..Default::default() });
            v1::NodeInfo { index: node.index, status, ..Default::default() }
        });
        Ok(nodes.collect())
    }

    async fn saved_request(&self, id: RequestId) -> Result<SavedRequest, Error> {
        let status = self.call_status(query(id)).await?;
        Ok(SavedRequest { status, readings: self.call_readings(query(id)).await? })
    }
}
