//! Decides whether a payment could be signed now. Health checks, `cluster status` and the metrics
//! all use this one answer, which waits for neither the store nor a node.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_policy::governance::Installed;
use quorate_proto::v1;

use super::{
    Supervisor,
    capacity::{Margin, Margins, Shortage, beyond},
};
use crate::{clock, keys::Key};

/// The pause between two test writes to the store.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A reason why this coordinator cannot get any payment signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PaymentBlocker {
    ShuttingDown,
    Clock,
    Store,
    Frozen,
    NoPolicy,
    NoWallet,
    NoQuorum(Shortage),
    RequestLimit,
}

impl PaymentBlocker {
    /// One blocker for each reason.
    pub(super) const ALL: [Self; 8] = [
        Self::ShuttingDown,
        Self::Clock,
        Self::Store,
        Self::Frozen,
        Self::NoPolicy,
        Self::NoWallet,
        Self::NoQuorum(Shortage::Signers),
        Self::RequestLimit,
    ];

    /// The stable name, in JSON and as a metric label.
    pub(super) const fn reason(self) -> &'static str {
        match self {
            Self::ShuttingDown => "shutting_down",
            Self::Clock => "clock",
            Self::Store => "store",
            Self::Frozen => "frozen",
            Self::NoPolicy => "no_policy",
            Self::NoWallet => "no_wallet",
            Self::NoQuorum(_) => "no_quorum",
            Self::RequestLimit => "request_limit",
        }
    }

    fn to_wire(self) -> v1::PaymentBlocker {
        let (message, hint) = match self {
            Self::ShuttingDown => (
                "the coordinator is shutting down",
                "wait for its restart, or use another coordinator",
            ),
            Self::Clock => {
                ("the coordinator does not trust its clock", "correct the clock of its host")
            }
            Self::Store => (
                "writes to the coordinator's store fail or hang",
                "check its log and its disk, or the PostgreSQL primary and synchronous standbys",
            ),
            Self::Frozen => (
                "signing is frozen",
                "find out why; a quorum lifts the freeze with `quorate unfreeze`",
            ),
            Self::NoPolicy => (
                "no policy is in force",
                "propose the first one with `quorate proposal open`; after a restore, see `quorate node status`",
            ),
            Self::NoWallet => (
                "the policy has no wallet with an active key",
                "run `quorate key create` and add a wallet to the policy",
            ),
            Self::NoQuorum(Shortage::Signers) => {
                ("too few nodes can sign", "see `quorate node status`")
            }
            Self::NoQuorum(Shortage::Acknowledgements) => (
                "too few quota holders can acknowledge a payment",
                "see `quorate node status`; a strict rule needs more of them than a majority",
            ),
            Self::NoQuorum(Shortage::Quota) => (
                "too few nodes have quota: a restored or new one has none for a whole window",
                "start the other nodes, or wait; `quorate request explain` shows when a payment would pass",
            ),
            Self::RequestLimit => (
                "the number of open requests has reached its limit",
                "approve or cancel requests, or raise limits.live_requests",
            ),
        };

        v1::PaymentBlocker {
            reason: self.reason().to_owned(),
            message: message.to_owned(),
            hint: hint.to_owned(),
        }
    }
}

impl Supervisor {
    /// Writes to the store at intervals until the service stops, so that an outage and its end
    /// show without any traffic.
    pub(super) async fn probe_store(self: Arc<Self>) {
        let probes = async {
            loop {
                tokio::time::sleep(PROBE_INTERVAL).await;
                if let Err(error) = self.store.probe().await {
                    tracing::warn!(%error, "test write to the store failed; payments are blocked");
                }
            }
        };
        self.stopping.run_until_cancelled(probes).await;
    }

    /// Returns whether a freeze, an unfreeze or a policy could be stored now.
    #[must_use]
    pub fn accepts_administration(&self) -> bool {
        self.requests.check_accepting().is_ok() && self.store.is_writable()
    }

    /// Returns whether a payment from at least one wallet could be signed now.
    #[must_use]
    pub fn accepts_payments(&self) -> bool {
        self.payment_blockers().is_empty()
    }

    /// The answer to `GetReadiness`.
    pub(crate) fn readiness(&self) -> v1::ReadinessReport {
        let blockers = self.payment_blockers().into_iter();
        v1::ReadinessReport {
            blockers: blockers.map(PaymentBlocker::to_wire).collect(),
            spare_nodes: self.spare_nodes(),
            blocked_wallets: self.queries.blocked_wallets(),
        }
    }

    /// Everything that blocks all payments.
    pub(super) fn payment_blockers(&self) -> Vec<PaymentBlocker> {
        let frozen = self.governance.freeze_state().frozen;
        let mut blockers = Vec::new();
        if self.requests.is_draining() {
            blockers.push(PaymentBlocker::ShuttingDown);
        }
        if clock::check_trusted().is_err() {
            blockers.push(PaymentBlocker::Clock);
        }
        if !self.store.is_writable() {
            blockers.push(PaymentBlocker::Store);
        }
        if frozen {
            blockers.push(PaymentBlocker::Frozen);
        }
        if self.requests.is_full() {
            blockers.push(PaymentBlocker::RequestLimit);
        }
        blockers.extend(self.wallet_blocker(frozen));
        blockers
    }

    /// Returns the reason why no wallet can sign, if none can. One broken key or one demanding
    /// rule must not take all other payments off a load balancer.
    fn wallet_blocker(&self, frozen: bool) -> Option<PaymentBlocker> {
        let Ok(policy) = self.governance.policy() else {
            return Some(PaymentBlocker::NoPolicy);
        };
        let available = self.available_nodes(Some(&policy), frozen);

        let mut has_signers_by_key = BTreeMap::new();
        let mut blocker = PaymentBlocker::NoWallet;
        for (key, margins) in self.wallet_margins(&policy, &available) {
            let Margin { spare, shortage } = margins.highest;
            let has_signers = *has_signers_by_key.entry(key.id()).or_insert_with(|| {
                self.signing.has_signer_set(&key, &self.available_members(&key, &available))
            });
            if has_signers && spare >= 0 {
                return None;
            }
            blocker =
                PaymentBlocker::NoQuorum(if has_signers { shortage } else { Shortage::Signers });
        }
        Some(blocker)
    }

    /// Returns the key of each wallet that has an active one, and the margins of its quota holders.
    fn wallet_margins<'a>(
        &'a self,
        policy: &'a Installed,
        available: &[u16],
    ) -> impl Iterator<Item = (Arc<Key>, Margins)> + use<'a> {
        let capacity = self.holder_capacity(policy.document(), available);
        policy.document().wallets().values().filter_map(move |wallet| {
            let key = self.key_lifecycle.keys().of_wallet(wallet).filter(|key| !key.ended)?;
            let threshold = key.package.params().threshold().max(self.cluster.threshold);
            Some((key, capacity.margins(wallet, threshold)))
        })
    }

    /// Returns how many more nodes may fail before some key cannot sign or some rule cannot pay;
    /// negative once one cannot.
    pub(super) fn spare_nodes(&self) -> i64 {
        let policy = self.governance.policy().ok();
        let available =
            self.available_nodes(policy.as_deref(), self.governance.freeze_state().frozen);
        let keys = self.key_lifecycle.keys().all();

        let of_keys = keys
            .iter()
            .filter(|key| !key.ended)
            .map(|key| beyond(self.available_members(key, &available).len(), key.threshold()));
        let wallets = policy.iter().flat_map(|policy| self.wallet_margins(policy, &available));
        let of_wallets = wallets.map(|(_, margins)| margins.lowest.spare);
        let least = of_keys.chain(of_wallets).min();
        least.unwrap_or_else(|| beyond(available.len(), self.cluster.threshold.into()))
    }

    /// The nodes that would give a share now. A freeze of the whole cluster is reported by itself
    /// and does not count against them.
    pub(super) fn available_nodes(&self, policy: Option<&Installed>, frozen: bool) -> Vec<u16> {
        let is_available = |status: &v1::NodeStatus| {
            let is_frozen = status.freeze.as_ref().is_some_and(|freeze| freeze.frozen);
            let theirs = status.policy.as_ref().map(|policy| &policy.hash[..]);
            let follows = policy.is_none_or(|ours| theirs == Some(&ours.hash().as_bytes()[..]));
            status.can_sign() && follows && (frozen || !is_frozen)
        };
        let mut links = self.links.all();
        links.retain(|link| link.status().is_some_and(|status| is_available(&status)));
        links.retain(|link| link.capacity().is_none_or(|capacity| !capacity.awaits_certificate));
        let nodes = links.iter().map(|link| link.index());
        nodes.filter(|node| !self.is_drained(*node)).collect()
    }

    /// The available nodes that hold an active share of a key, and may sign.
    pub(super) fn available_members(&self, key: &Key, available: &[u16]) -> Vec<u16> {
        let active = self.key_lifecycle.active_on(key);
        let has_just_activated = |node: u16| {
            self.links.get(node).is_some_and(|link| {
                key.package.index_of(&link.node()).is_some()
                    && link.is_ahead_of_status(&key.id(), key.epoch_and_attempt())
            })
        };
        let nodes = available.iter().copied().filter(|node| self.links.may_sign(*node));
        nodes
            .filter(|node| active.contains(&u32::from(*node)) || has_just_activated(*node))
            .collect()
    }
}
