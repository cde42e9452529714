//! The clusters of the transfer model, and their policy.

use quorate_cluster_testkit::people::{machine_table, person_key};
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::SignedDocument;

use super::HOUR_MS;
use super::requests::{AMOUNT, CHAIN, OBSERVER, RELAYER, UNAUTHORISED, WALLET};
use crate::simulator::dealer::key_id;
use crate::simulator::treasury::{self, INITIATOR};

/// The number of transfers that fit the budget, in a setting that has one.
pub(super) const BUDGET_TRANSFERS: usize = 6;
pub(super) const BUDGET_WINDOW_MS: u64 = HOUR_MS;

/// The change that happens to a cluster during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Disruption {
    None,
    /// Nodes lose their stores.
    LostStores,
    /// The policy replaces one quota holder, and all running nodes learn of it at once.
    NewHolders,
    /// The key moves to other members, and all nodes learn of it at once.
    Reshares,
    /// The key moves to other members, and only they learn of it. The earlier sharing still signs.
    WithheldReshares,
}

/// The cluster configuration of a run. Nodes are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Setting {
    pub(super) schema: u8,
    pub(super) nodes: usize,
    pub(super) threshold: u16,
    /// Number of initial members of the key, counted from the first node.
    pub(super) members: usize,
    /// Number of initial quota holders, counted from the first node.
    pub(super) holders: usize,
    /// Number of nodes that collude with the coordinator, counted from the first node.
    pub(super) hostile: usize,
    pub(super) is_strict: bool,
    /// Whether transfers beyond a budget need an approval.
    pub(super) has_budget: bool,
    /// The node that the policy retires.
    pub(super) retired: Option<usize>,
    pub(super) key_retention_days: u16,
    pub(super) disruption: Disruption,
}

/// In each of these, two quorums share an honest node.
pub(super) const SETTINGS: [Setting; 9] = [
    Setting::of(2, 3),
    Setting { disruption: Disruption::LostStores, ..Setting::of(2, 3) },
    Setting { disruption: Disruption::LostStores, ..Setting::strict(2, 3) },
    Setting { hostile: 1, ..Setting::of(2, 4) },
    Setting::strict(3, 5),
    Setting { holders: 3, disruption: Disruption::NewHolders, ..Setting::of(2, 4) },
    Setting { members: 2, disruption: Disruption::Reshares, ..Setting::of(2, 4) },
    Setting { holders: 4, disruption: Disruption::NewHolders, ..Setting::strict(2, 5) },
    Setting { members: 2, disruption: Disruption::WithheldReshares, ..Setting::strict(2, 4) },
];

impl Setting {
    /// Returns an undisturbed cluster in which every node is an honest member and quota holder.
    pub(super) const fn of(threshold: u16, nodes: usize) -> Self {
        Self {
            schema: 4,
            nodes,
            threshold,
            members: nodes,
            holders: nodes,
            hostile: 0,
            is_strict: false,
            has_budget: false,
            retired: None,
            key_retention_days: 365,
            disruption: Disruption::None,
        }
    }

    /// Like [`Self::of`], with the strict default and as many hostile nodes as it tolerates.
    pub(super) const fn strict(threshold: u16, nodes: usize) -> Self {
        Self { hostile: threshold as usize - 1, is_strict: true, ..Self::of(threshold, nodes) }
    }

    /// Signs the policy version that follows `previous` and names these quota holders. It allows
    /// every payment of one initiator, and changes take effect without a delay.
    pub(super) fn policy(
        self,
        previous: Option<(u64, PolicyHash)>,
        holders: &[usize],
        now_ms: u64,
    ) -> SignedDocument {
        let public = |name| hex::encode(person_key(name).verifying_key().to_bytes());
        let retire = |node: usize| format!("retired_nodes = [{}]\n", node + 1);
        let schema = format!("schema = {}", self.schema);
        let mut text = format!(
            r#"{retired}{preamble}[ledger]
nodes = {holders:?}
names = "{retention}d"
{acknowledgements}
{unauthorised}{wallet}[[relayer]]
id = "{RELAYER}"
key = "{relayer_key}"
wallets = ["{WALLET}"]
retry_approvals = [{{ group = "treasury", min = 1 }}]
observers = 1
[[observer]]
id = "{OBSERVER}"
key = "{observer_key}"
[[rule]]
id = "pay"
effect = "allow"
match = {{ wallet = "{WALLET}", to = "any", initiator = ["{INITIATOR}"] }}
"#,
            retired = self.retired.map(retire).unwrap_or_default(),
            retention = self.key_retention_days,
            unauthorised = machine_table(UNAUTHORISED),
            preamble = treasury::preamble(previous, "0s").replace("schema = 1", &schema),
            holders = Vec::from_iter(holders.iter().map(|node| node + 1)),
            wallet = treasury::wallet(WALLET, &key_id(0), &CHAIN.to_string(), 5_000),
            relayer_key = public(RELAYER),
            observer_key = public(OBSERVER),
            acknowledgements = if self.is_strict { "" } else { "acknowledgements = \"majority\"" },
        );
        if self.has_budget {
            let max = BUDGET_TRANSFERS as u64 * AMOUNT;
            text += &treasury::bitcoin_budget(max, BUDGET_WINDOW_MS);
        }
        treasury::sign_policy(&text, previous.map_or(1, |(version, _)| version + 1), now_ms)
    }
}
