//! The node's metrics. All except the call metrics are read from its state at scrape time, under
//! locks held as briefly as for a call.

pub(crate) mod backups;
pub(crate) mod calls;

use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_node_state::keyring::known_key::position_of;
use quorate_node_state::time::{NowExt as _, WallTime, WitnessedTime};
use quorate_policy::amount::Amount;
use quorate_policy::document::PolicyHash;
use quorate_policy::ledger::window_start;
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter, standing};
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::records::book::suspended_in_policy;
use quorate_proto::states::ShareState;
use quorate_service::metrics::{
    MetricDescriptor, Milliseconds, Number as _, Scrape, Tally, host, record,
};

use self::backups::BackupTimes;
use self::calls::CallMetrics;
use crate::config::{Config, Limits};
use crate::engine::audit::AuditLog;
use crate::engine::evidence::EvidenceLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::peers::Peers;
use crate::engine::pools::Pools;
use crate::engine::shared::SharedState;
use crate::seal::Watch;

const COORDINATORS: MetricDescriptor =
    MetricDescriptor::gauge("coordinators_connected", "Coordinators that this node has a link to");

const CATCHING_UP: MetricDescriptor = MetricDescriptor::gauge(
    "catching_up",
    "1 while this node is restored or new, and its policy or shares await confirmation",
);

const REVERTED: MetricDescriptor = MetricDescriptor::gauge(
    "node_reverted",
    "1 from the proof that this node's disk was reverted until `quorate node recover`",
);

const DISAGREEMENTS: MetricDescriptor = MetricDescriptor::gauge(
    "governance_disagreements",
    "Governance records that another node has applied and this node has not accepted",
);

const KEYS: MetricDescriptor =
    MetricDescriptor::gauge("key_shares", "Keys that this node knows, by their state here");

const RETAINED: MetricDescriptor = MetricDescriptor::gauge(
    "shares_retained",
    "Shares that this node keeps because the active sharing does not descend from them",
);

const POOL: MetricDescriptor = MetricDescriptor::gauge(
    "pool_entries",
    "ECDSA signatures that are prepared, over all sets of signers with this node",
);

const RESERVE: MetricDescriptor = MetricDescriptor::gauge(
    "disk_reserve_bytes",
    "Free disk space below which this node refuses new work",
);

const LIMIT: MetricDescriptor = MetricDescriptor::gauge(
    "limit_used_ratio",
    "Fraction of its quota share of a windowed limit that this node has reserved",
);

const BACKED_UP: MetricDescriptor = MetricDescriptor::gauge(
    "backup_last_success_timestamp_seconds",
    "When a backup was last written or found intact on this host",
);

const BACKUP_PENDING: MetricDescriptor = MetricDescriptor::gauge(
    "backup_pending",
    "1 while the automatic backup has files to write or check, also while it fails or hangs",
);

const UNSAVED: MetricDescriptor = MetricDescriptor::gauge(
    "shares_without_backup",
    "Active shares of which no backup was written on this host",
);

const UNSAVED_SINCE: MetricDescriptor = MetricDescriptor::gauge(
    "shares_without_backup_since_timestamp_seconds",
    "Activation time of the oldest share without a backup",
);

const SEAL_UP: MetricDescriptor =
    MetricDescriptor::gauge("seal_up", "1 if the seal opened the store when it was last tried");

const SEAL_FAILURES: MetricDescriptor =
    MetricDescriptor::counter("seal_failures", "Failed attempts to open the store with a seal");

/// Maximum number of limits reported, most used first. A policy may have thousands of wallets.
const LIMITS: usize = 256;

/// The possible results of `KnownKey::share_state`.
const KEY_STATES: [ShareState; 6] = [
    ShareState::Active,
    ShareState::Lost,
    ShareState::Left,
    ShareState::Retired,
    ShareState::Exported,
    ShareState::Conflict,
];

/// The limit amounts, keyed by the policy hash and the digest of all governance records, because a
/// restriction adds limits without changing the policy.
type CachedLimits = ((PolicyHash, [u8; 32]), Arc<BTreeMap<LimitCounter, Amount>>);

/// Reads the metrics from the other components when they are scraped.
pub(crate) struct MetricsReporter {
    cached_limits: Mutex<Option<CachedLimits>>,
    is_backup_pending: AtomicBool,
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    metrics: Arc<CallMetrics>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
    pools: Arc<Pools>,
    evidence: Arc<EvidenceLog>,
    pairs: Arc<Pairs>,
    state: Arc<SharedState>,
}

impl MetricsReporter {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        metrics: &Arc<CallMetrics>,
        audit: &Arc<AuditLog>,
        peers: &Arc<Peers>,
        pools: &Arc<Pools>,
        evidence: &Arc<EvidenceLog>,
        pairs: &Arc<Pairs>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cached_limits: Mutex::default(),
            is_backup_pending: AtomicBool::new(true),
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            metrics: Arc::clone(metrics),
            audit: Arc::clone(audit),
            peers: Arc::clone(peers),
            pools: Arc::clone(pools),
            evidence: Arc::clone(evidence),
            pairs: Arc::clone(pairs),
            state: Arc::clone(state),
        })
    }

    pub(crate) fn set_backup_pending(&self, is_pending: bool) {
        self.is_backup_pending.store(is_pending, Ordering::Relaxed);
    }

    pub(crate) fn report(&self, config: &Config, seals: &Watch, scrape: &mut Scrape) {
        host::resources(scrape, &config.store);
        host::certificate(scrape, "cert", &config.tls.cert);
        host::certificate(scrape, "ca", &config.tls.ca);
        host::revocation_list(scrape, &config.tls.crl);

        scrape.put(&RESERVE, &[], self.limits.free_bytes);
        scrape.put(&COORDINATORS, &[], self.peers.links_up().len());
        let is_pending = config.backup.is_some() && self.is_backup_pending.load(Ordering::Relaxed);
        scrape.put(&BACKUP_PENDING, &[], is_pending);

        self.metrics.report(scrape);
        self.state.store().writes().report(scrape);
        self.report_decisions(scrape);
        self.report_peers(scrape);
        self.report_shares(scrape, &BackupTimes::read(&config.store));
        self.report_limits(scrape);
        Self::report_seals(seals, scrape);
    }

    fn report_seals(seals: &Watch, scrape: &mut Scrape) {
        for seal in seals.health() {
            let Some(is_up) = seal.is_up else { continue };
            scrape.put(&SEAL_UP, &[("seal", &seal.name), ("kind", seal.kind)], is_up);
            for cause in quorate_keystore::Cause::ALL.iter().map(|cause| cause.word()) {
                let count = seal.failures.get(cause).copied().unwrap_or_default();
                scrape.put(&SEAL_FAILURES, &[("seal", &seal.name), ("cause", cause)], count);
            }
        }
    }

    fn report_decisions(&self, scrape: &mut Scrape) {
        let mut state = self.state.lock();
        let now = state.now();
        host::clock(scrape, now.is_ok());
        scrape.put(&REVERTED, &[], state.is_reverted());
        if let Ok(now) = now {
            let policies = &state.governance;
            let policy = policies.policy_state(now);
            let suspended = suspended_in_policy(policies.book(), &now.into()).len();
            host::decisions(scrape, &policy, policies.frozen(now), suspended);
            let count = state.governance.count_disagreements(now);
            scrape.put(&DISAGREEMENTS, &[], count);
        }
    }

    fn report_peers(&self, scrape: &mut Scrape) {
        let local = &self.local;
        let others = self.peers.others();
        let nodes = local.roster.by_index();
        let nodes = nodes.filter(|(_, node)| *node == local.node || others.contains(node));
        let nodes: Vec<u16> = nodes.map(|(index, _)| index.get()).collect();
        for node in &nodes {
            host::conviction(scrape, *node, self.evidence.blames(*node));
        }
        record::report(scrape, self.audit.recorder(), &nodes);

        let pairs = self.pairs.read().states(local);
        host::disputes(scrape, local.index.get(), &nodes, &pairs);

        let pools = self.pools.states();
        let entries = pools.iter().map(|pool| u64::from(pool.entries));
        scrape.put(&POOL, &[], entries.sum::<u64>());
    }

    fn report_shares(&self, scrape: &mut Scrape, backups: &BackupTimes) {
        let states = Tally::default();
        let mut unsaved = Vec::new();
        {
            let state = self.state.lock();
            scrape.put(&CATCHING_UP, &[], !state.open_challenge().is_empty());
            let retained =
                state.keyring.values().map(|known_key| known_key.lineage.retained().len());
            scrape.put(&RETAINED, &[], retained.sum::<usize>());
            for (key, known_key) in state.keyring.iter() {
                let label = known_key.share_state(&self.local.node);
                states.count(label);
                if label == ShareState::Active
                    && !backups.has(key, position_of(known_key.lineage.active()))
                {
                    unsaved.push(known_key.active_since);
                }
            }
        }

        for label in KEY_STATES {
            scrape.put(&KEYS, &[("state", label.as_str())], states.of(&label));
        }
        scrape.put(&UNSAVED, &[], unsaved.len());
        if let Some(since) = unsaved.into_iter().min() {
            scrape.put(&UNSAVED_SINCE, &[], Milliseconds(since.as_ms()));
        }
        if let Some(latest) = backups.latest() {
            scrape.put(&BACKED_UP, &[], Milliseconds(latest.as_ms()));
        }
    }

    fn report_limits(&self, scrape: &mut Scrape) {
        let Some(limits) = self.active_limits() else {
            return;
        };

        let mut used = Vec::new();
        for (counter, limit) in limits.iter() {
            if let Some(thousandths) = self.used(counter, *limit) {
                used.push((thousandths, counter));
            }
            // Let calls that wait for the lock go first.
            std::thread::yield_now();
        }

        used.sort_by_key(|(thousandths, _)| Reverse(*thousandths));
        for (thousandths, counter) in used.iter().take(LIMITS) {
            let window = counter.window().to_string();
            let counted = match counter.counted() {
                CountedQuantity::Amounts => "amounts",
                CountedQuantity::Requests => "requests",
            };
            let labels =
                [("scope", counter.scope()), ("window", window.as_str()), ("counted", counted)];
            scrape.put(&LIMIT, &labels, thousandths.value() / 1000.0);
        }
    }

    /// Returns the limits of the policy in force. They are computed once per policy, outside the
    /// state lock.
    fn active_limits(&self) -> Option<Arc<BTreeMap<LimitCounter, Amount>>> {
        let cache = self.cached_limits.lock();
        let mut cache = cache;
        let (name, document) = {
            let mut state = self.state.lock();
            let now = state.now().ok()?;
            let active = state.governance.active(&now).ok()?;
            let name = (*active.hash(), state.governance.book().summary());
            if let Some((_, limits)) = cache.as_ref().filter(|(of, _)| *of == name) {
                return Some(Arc::clone(limits));
            }
            (name, active.document().clone())
        };

        let limits = Arc::new(standing(&document));
        *cache = Some((name, Arc::clone(&limits)));
        Some(limits)
    }

    /// Returns the used fraction of this node's quota share, in thousandths. `None` if it has no
    /// share or does not know the whole window.
    fn used(&self, counter: &LimitCounter, limit: Amount) -> Option<u64> {
        let mut state = self.state.lock();
        let now = state.now().ok()?;
        let start = WallTime::from_ms(window_start(now.wall_ms, counter.window()));
        let start = now.to_witnessed(start);

        let holders = state.limits.quota_holders();
        let holder_since =
            WitnessedTime::from_ms(holders.since(self.local.index.get(), now.witnessed_ms)?);
        let quota_share = QuotaShare::of(limit, holders.most(start.as_ms(), now.witnessed_ms));

        let ledger = state.limits.ledger();
        let is_known =
            start >= holder_since && ledger.unknown_before().is_none_or(|time| start >= time);
        if !is_known || quota_share.is_zero() {
            return None;
        }
        Some(ledger.used(counter, start).thousandths_of(quota_share))
    }
}
