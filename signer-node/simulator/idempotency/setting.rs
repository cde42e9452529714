//! The clusters of the idempotency model, with their key, policies and requests.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use quorate_cluster_testkit::people::{machine_table, sign_intent};
use quorate_core::id::Purpose;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::testing::Simulator;
use quorate_node_state::governance::decision::Decision;
use quorate_policy::chain::Address;
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::SignedDocument;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::records::Origin;
use quorate_policy::solana::{Version, build};

use super::{DAY_MS, RETENTION_MS, START_MS};
use crate::engine::identity::NodeIdentity;
use crate::simulator::records::governors::{self, APPROVERS, GOVERNORS};
use crate::simulator::state_node::{StateNode, identities};
use crate::simulator::treasury::{CLUSTER, INITIATOR, cluster_file_with, wallet};

const CHAIN: &str = "solana:devnet";

/// The cluster configuration of a run.
#[derive(Debug)]
pub(super) struct Setting {
    /// Number of nodes; all are members of the key.
    pub(super) nodes: u16,
    /// The signing threshold.
    pub(super) threshold: u16,
    /// Number of initial quota holders, counted from the first node.
    pub(super) holders: u16,
    /// Number of nodes that collude with the coordinator.
    pub(super) hostile: usize,
    /// The policy occasionally replaces one quota holder, and all nodes learn of it at once.
    pub(super) replacements: bool,
    /// Nodes lose their stores.
    pub(super) losses: bool,
}

const USUAL: Setting =
    Setting { nodes: 3, threshold: 2, holders: 3, hostile: 0, replacements: false, losses: true };

static SETTINGS: [Setting; 5] = [
    USUAL,
    Setting { nodes: 4, holders: 4, ..USUAL },
    // Two majorities have two nodes in common here, so one node may be malicious.
    Setting { nodes: 4, holders: 4, hostile: 1, losses: false, ..USUAL },
    Setting { nodes: 4, replacements: true, losses: false, ..USUAL },
    Setting { nodes: 5, threshold: 3, replacements: true, losses: false, ..USUAL },
];

/// The cluster of a setting. It is built once and shared by all runs.
pub(super) struct Fixture {
    pub(super) setting: &'static Setting,
    pub(super) identities: Vec<Arc<NodeIdentity>>,
    pub(super) public: PublicKeyPackage,
    /// The decision of a new node on the first policy.
    first_policy: OnceLock<Decision>,
}

impl Fixture {
    /// Returns the cluster that a seed selects.
    pub(super) fn of(seed: u64) -> &'static Self {
        static FIXTURES: [OnceLock<Fixture>; 5] = [const { OnceLock::new() }; 5];
        let index = seed as usize % SETTINGS.len();
        FIXTURES[index].get_or_init(|| Self::new(&SETTINGS[index]))
    }

    fn new(setting: &'static Setting) -> Self {
        let mut generation =
            Simulator::start(Purpose::Ed25519, setting.threshold, setting.nodes, 1);
        generation.run();
        let template = cluster_file_with(setting.threshold, &GOVERNORS);
        Self {
            setting,
            identities: identities(&template, &generation.committee.identities),
            public: generation.output(1).share.public().clone(),
            first_policy: OnceLock::new(),
        }
    }

    /// Starts a node on a new store and gives it the first policy.
    pub(super) fn start(&self, local: &Arc<NodeIdentity>) -> StateNode {
        let mut node = StateNode::empty(local, START_MS);
        let decision = self.first_policy.get_or_init(|| {
            let mut first = StateNode::empty(local, START_MS);
            let signed = self.policy(None, &(1..=self.setting.holders).collect(), START_MS);
            let now = first.trusted_now(START_MS);
            first.install_policy(&signed, Origin::Coordinator, now).unwrap()
        });
        node.apply_decision(decision);
        node
    }

    /// Signs a policy that allows every payment and names these quota holders. `previous` is the
    /// version and hash of its predecessor.
    pub(super) fn policy(
        &self,
        previous: Option<(u64, PolicyHash)>,
        holders: &BTreeSet<u16>,
        now_ms: u64,
    ) -> SignedDocument {
        let version = previous.map_or(1, |(version, _)| version + 1);
        let prev_hash =
            previous.map_or_else(String::new, |(_, hash)| format!("prev_hash = \"{hash}\""));
        let text = format!(
            r#"schema = 3
policy_id = "treasury"
version = {version}
{prev_hash}
cluster_id = "{CLUSTER}"
not_before = "2026-11-01T00:00:00Z"
[governance]
tighten = {{ quorum = [{{ group = "security", min = 1 }}] }}
loosen = {{ quorum = [{{ group = "security", min = 2 }}], delay = "0s" }}
freeze = {{ any_of = ["security"] }}
unfreeze = {{ quorum = [{{ group = "security", min = 2 }}], delay = "4h" }}
[ledger]
nodes = {holders:?}
names = "{retention_days}d"
{approvers}
{initiator}{wallet}[[rule]]
id = "pay"
effect = "allow"
match = {{ wallet = "hot", to = "any", initiator = ["{INITIATOR}"] }}
"#,
            holders = Vec::from_iter(holders),
            retention_days = RETENTION_MS / DAY_MS,
            approvers = *APPROVERS,
            initiator = machine_table(INITIATOR),
            wallet = wallet("hot", &self.public.key_id(), CHAIN, 5_000),
        );
        governors::sign_policy(&text, version, &GOVERNORS[..2], now_ms)
    }

    /// Signs a payment. Those with different numbers do not conflict on chain.
    pub(super) fn payment(&self, number: u64, key: u64, now_ms: u64, life_ms: u64) -> SignedIntent {
        let from = Address::from_bytes(self.public.public_key().try_into().unwrap());
        let to = Address::from_bytes([9; 32]);
        sign_intent(Intent {
            cluster_id: CLUSTER.to_owned(),
            key_id: *self.public.key_id().as_bytes(),
            wallet: "hot".to_owned(),
            chain: CHAIN.to_owned(),
            raw_tx: build::transfer(from, to, number, [1; 32], Version::V0).unwrap(),
            initiator: INITIATOR.to_owned(),
            idempotency_key: format!("payout {key}"),
            created_ms: now_ms,
            expires_ms: now_ms + life_ms,
            note: String::new(),
        })
    }
}
