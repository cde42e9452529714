//! Describes wallets, nodes and the cluster for callers.

use std::collections::BTreeSet;

use prost::bytes::Bytes;
use quorate_core::id::{KeyId, PartyIndex};
use quorate_policy::{
    address,
    document::{Wallet, relayer::relayers},
    optional_families::OptionalFamilies,
    transaction::WalletKeys as _,
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    metadata::{SNAPSHOT_TIMEOUT, STALLED_WALLET},
    v1::{
        self, FormerMember, FormerMembers, FormerMembersList, FormerMembersQuery,
        members_server::Members, readiness_server::Readiness, recovery_server::Recovery,
    },
    versions::{SOFTWARE, Versions},
};
use tonic::{Request, Response, Status};

use super::Api;
use crate::{clock, links::version_refusal};

#[tonic::async_trait]
impl Readiness for Api {
    async fn get_readiness(
        &self,
        request: Request<v1::ReadinessQuery>,
    ) -> Result<Response<v1::ReadinessReport>, Status> {
        self.admit_caller(request.extensions())?;

        // Clients read the warnings from the metadata.
        let mut response = Response::new(self.engine.supervisor.readiness());
        let stalled = self.engine.requests.stalled_wallets();
        for wallet in stalled.iter().filter_map(|wallet| wallet.parse().ok()) {
            response.metadata_mut().append(STALLED_WALLET, wallet);
        }
        for link in self.engine.links.all() {
            if link.capacity().is_some_and(|capacity| capacity.snapshot_check_timed_out) {
                response.metadata_mut().append(SNAPSHOT_TIMEOUT, link.index().into());
            }
        }
        Ok(response)
    }
}

#[tonic::async_trait]
impl Recovery for Api {
    async fn list_waits(
        &self,
        request: Request<v1::RecoveryQuery>,
    ) -> Result<Response<v1::RecoveryWaits>, Status> {
        self.admit_caller(request.extensions())?;
        Ok(Response::new(self.engine.supervisor.recovery_waits().await))
    }
}

#[tonic::async_trait]
impl Members for Api {
    async fn list_former_members(
        &self,
        request: Request<FormerMembersQuery>,
    ) -> Result<Response<FormerMembersList>, Status> {
        self.admit_caller(request.extensions())?;
        let mut relayed = BTreeSet::new();
        // Before the first policy, no wallet has a relayer.
        if let Ok(policy) = self.engine.governance.policy() {
            let document = policy.document();
            let wallets = relayers(document).flat_map(|relayer| &relayer.wallets);
            let wallets = wallets.filter_map(|id| document.wallets().get(id));
            relayed.extend(wallets.map(|wallet| KeyId::from_bytes(wallet.key_id)));
        }
        let keys = relayed.iter().filter_map(|id| self.former_members(id)).collect();
        Ok(Response::new(FormerMembersList { keys }))
    }
}

impl Api {
    /// Returns the retired nodes that may still have a share of a live key, if there are any.
    fn former_members(&self, key_id: &KeyId) -> Option<FormerMembers> {
        let key = self.engine.key_lifecycle.keys().get(key_id).filter(|key| !key.ended)?;
        let links = &self.engine.links;

        let mut nodes = Vec::new();
        for node in key.removed_in_absence() {
            let index = links.roster().index(&node).map(PartyIndex::get);
            if index.is_none_or(|index| links.is_retired(index)) {
                let node_id = Bytes::copy_from_slice(node.as_bytes());
                nodes.push(FormerMember { node_id, index: index.map(u32::from) });
            }
        }
        if nodes.is_empty() {
            return None;
        }

        nodes.sort_by_key(|node| node.index);
        Some(FormerMembers {
            key_id: Bytes::copy_from_slice(key_id.as_bytes()),
            key_name: key.row.name.clone(),
            nodes,
        })
    }

    pub(super) fn cluster_info(&self) -> v1::ClusterInfo {
        v1::ClusterInfo {
            cluster_id: self.engine.cluster.cluster_id.to_string(),
            threshold: u32::from(self.engine.cluster.threshold),
            nodes: self.engine.links.members().map(|index| self.node_info(index)).collect(),
            clock_ms: clock::now_ms(),
            freeze: Some(self.engine.governance.freeze_state()),
            policy: Some(self.engine.governance.policy_state()),
            software: SOFTWARE.to_owned(),
            stopped: self.engine.key_lifecycle.stopped_sets(),
            convicted: self.engine.key_lifecycle.blamed_nodes(),
            suspended: self.engine.governance.suspended_in_policy(),
            records: self.engine.governance.records_digest(),
            clock: self.clock_state(),
            unlisted_certificates: self.unlisted_certificates(),
        }
    }

    pub(super) fn wallet_info(&self, wallet: &Wallet) -> v1::WalletInfo {
        let mut info = v1::WalletInfo {
            id: wallet.id.to_string(),
            chain: wallet.chain.to_string(),
            key_id: Bytes::copy_from_slice(&wallet.key_id),
            ..Default::default()
        };
        if let Some(key) = self.engine.key_lifecycle.keys().of_wallet(wallet) {
            info.scheme.clone_from(&key.row.scheme);
            info.public_key = Bytes::copy_from_slice(&key.public_key);
            let keys = PackageKeys(&key.package);
            info.address = keys
                .public_key_at(&wallet.path)
                .and_then(|own| address::at(wallet.chain, keys.scheme()?, &own).ok())
                .map(|address| address.to_string())
                .unwrap_or_default();
            info.path.clone_from(&wallet.path);
            info.public_package = key.package.encode().into();
            info.key_name.clone_from(&key.row.name);
            info.confirmations = self.engine.key_lifecycle.confirmations_of(&key);
            info.ready =
                !key.ended && self.engine.key_lifecycle.active_on(&key).len() >= key.threshold();
        }
        info
    }

    /// Describes what a node lacks, through missed updates or its build. The last item is the next
    /// step.
    fn behind(&self, index: u16) -> Vec<String> {
        let links = &self.engine.links;
        if let Some(family) = self.missing_family(index) {
            return vec![
                format!("its build lacks {family} chains, so it refuses the policy in force"),
                format!("upgrade it to a build with the feature `quorate-policy/{family}`"),
            ];
        }

        let mut behind = match links.get(index).and_then(|link| link.status()) {
            // A node that catches up says itself what it waits for, and its records are
            // provisional.
            Some(status) if status.catching_up.is_empty() => {
                self.engine.governance.differences(&status)
            }
            _ => Vec::new(),
        };
        if let Some(apart) = links.incompatibility(index) {
            let refusal = version_refusal(index, apart);
            if behind.is_empty() {
                behind.push(refusal.hint);
            }
            behind.insert(0, refusal.message);
        }
        behind
    }

    /// Returns a chain family that the policy in force names and a connected node's build lacks.
    fn missing_family(&self, index: u16) -> Option<String> {
        let link = self.engine.links.get(index)?;
        let policy = self.engine.governance.policy().ok()?;
        let needed = OptionalFamilies::of_policy(policy.document());
        needed.missing_from(link.families()).next().map(str::to_owned)
    }

    /// Describes any fault of the coordinator's own clock.
    fn clock_state(&self) -> Option<v1::ClockState> {
        let mut links = self.engine.links.all();
        // A node that does not trust its clock reports 0.
        links.retain(|link| link.status().is_some_and(|status| status.clock_ms > 0));
        clock::state(links.iter().map(|link| link.offset_ms()).collect())
    }

    pub(super) fn node_info(&self, index: PartyIndex) -> v1::NodeInfo {
        let node = self.engine.links.roster().node_id(index);
        let link = self.engine.links.get(index.get());
        let versions = self.engine.links.versions(index.get());
        v1::NodeInfo {
            index: u32::from(index.get()),
            node_id: node.map(|node| Bytes::copy_from_slice(node.as_bytes())).unwrap_or_default(),
            connected: link.is_some(),
            status: link.as_ref().and_then(|link| link.status()).map(|status| {
                let mut status = v1::NodeStatus::clone(&status);
                for key in &mut status.keys {
                    key.certificate_part.clear();
                }
                status
            }),
            rtt_us: link.as_ref().map_or(0, |link| link.rtt_us()),
            clock_offset_ms: link.as_ref().map_or(0, |link| link.offset_ms()),
            drained: self.engine.supervisor.is_drained(index.get()),
            lowest_version: versions.map_or(0, Versions::lowest),
            highest_version: versions.map_or(0, Versions::highest),
            behind: self.behind(index.get()),
        }
    }
}
