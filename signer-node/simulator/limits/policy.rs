//! The policy of the limits model, and requests under it. Two Bitcoin wallets share one rolling
//! limit per destination, so a request can ask a different amount of each limit counter.

use quorate_cluster_testkit::people::{machine_table, sign_intent};
use quorate_core::keys::PublicKeyPackage;
use quorate_node_state::id::RequestDigest;
use quorate_policy::chain::{Asset, Chain, Network};
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::SignedDocument;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::ScopeKey;
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter};
use quorate_policy::time::Period;

use crate::simulator::dealer::key_id;
use crate::simulator::treasury::{self, BUDGET_UNITS, CLUSTER, INITIATOR, bitcoin_address};

const CHAIN: Chain = Chain::Bitcoin(Network::Regtest);
/// The number of wallets, each with its own key.
const WALLETS: usize = 2;
/// The number of limit counters.
pub(super) const LIMIT_COUNTERS: usize = 2;
/// Satoshi per unit of the model's amounts, so that no output is dust.
pub(super) const UNIT: u64 = 1_000;

/// An initiator whose rule has no limit.
const RESCUER: &str = "svc:rescue";

/// The rolling limit of every destination, or one budget for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Limit {
    pub(super) amount: u64,
    pub(super) window_ms: u64,
    /// Whether it is a budget. That replaces the first limit counter, and nobody approves.
    pub(super) is_budget: bool,
}

impl Limit {
    pub(super) const fn new(amount: u64, window_ms: u64) -> Self {
        Self { amount, window_ms, is_budget: false }
    }

    /// Converts an amount to the unit of the counters: satoshi, or 10^-18 BTC for a budget.
    pub(super) const fn counted(self, amount: u64) -> u64 {
        amount * UNIT * if self.is_budget { BUDGET_UNITS } else { 1 }
    }

    /// Returns the limit in the unit of its counters.
    pub(super) const fn counted_amount(self) -> u64 {
        self.counted(self.amount)
    }

    pub(super) fn limit_counters(self) -> [LimitCounter; LIMIT_COUNTERS] {
        let window = Period::from_ms(self.window_ms);
        core::array::from_fn(|number| {
            if self.is_budget && number == 0 {
                return treasury::budget_counter(self.window_ms);
            }
            let (to, asset) = (bitcoin_address(number as u8), Some(Asset::Native));
            let scope = ScopeKey::Destination { chain: CHAIN, to, asset };
            LimitCounter::new(&scope, window, CountedQuantity::Amounts)
        })
    }

    /// Signs the policy version that follows `previous` and names these quota holders. Changes take
    /// effect without a delay.
    pub(super) fn policy(
        self,
        schema: u8,
        previous: Option<(u64, PolicyHash)>,
        holders: &[usize],
        now_ms: u64,
    ) -> SignedDocument {
        let mut text =
            treasury::preamble(previous, "0s").replace("schema = 1", &format!("schema = {schema}"));
        let holders: Vec<usize> = holders.iter().map(|node| node + 1).collect();
        text += &format!("[ledger]\nnodes = {holders:?}\n");
        text += &machine_table(RESCUER);
        for key in 0..WALLETS {
            text += &treasury::wallet(&format!("w{key}"), &key_id(key), &CHAIN.to_string(), 5_000);
        }
        let (max, minutes) = (self.amount * UNIT, self.window_ms / 60_000);
        text += &format!(
            r#"[[rule]]
id = "rescue"
effect = "allow"
match = {{ wallet = ["w0", "w1"], to = "any", initiator = ["{RESCUER}"] }}
[[rule]]
id = "pay"
effect = "allow"
match = {{ wallet = ["w0", "w1"], to = "any", initiator = ["{INITIATOR}"] }}
"#
        );
        text += &if self.is_budget {
            treasury::bitcoin_budget(max, self.window_ms)
        } else {
            format!(
                r#"limits = [{{ scope = "destination", window = "{minutes}m", asset = "native", max = "{max}" }}]
"#
            )
        };
        treasury::sign_policy(&text, previous.map_or(1, |(version, _)| version + 1), now_ms)
    }
}

/// The contents of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Payment {
    /// Unique among the requests of a run.
    pub(super) number: u64,
    /// Identifies the output that is spent. Payments that share it are mutually exclusive on chain.
    pub(super) input: u64,
    pub(super) key: usize,
    /// The amount on each limit counter. At least one is positive.
    pub(super) amounts: [u64; LIMIT_COUNTERS],
}

/// A signed request.
pub(super) struct Request {
    pub(super) payment: Payment,
    pub(super) intent: SignedIntent,
    pub(super) digest: RequestDigest,
}

impl Request {
    pub(super) fn new(
        payment: Payment,
        public: &PublicKeyPackage,
        (created_ms, expires_ms): (u64, u64),
    ) -> Self {
        let outputs = (0..)
            .zip(payment.amounts.map(|amount| amount * UNIT))
            .filter(|(_, amount)| *amount > 0);
        let outputs: Vec<(u8, u64)> = outputs.collect();
        // The fee makes versions with equal amounts differ.
        let fee = 1_000 + payment.number;
        let intent = sign_intent(Intent {
            cluster_id: CLUSTER.to_owned(),
            key_id: *public.key_id().as_bytes(),
            wallet: format!("w{}", payment.key),
            chain: CHAIN.to_string(),
            raw_tx: treasury::bitcoin(public, &[payment.input], &outputs, fee),
            initiator: INITIATOR.to_owned(),
            idempotency_key: format!("payout {}", payment.number),
            created_ms,
            expires_ms,
            note: String::new(),
        });
        Self { payment, digest: RequestDigest::of(&intent), intent }
    }

    /// Returns the same payment as a request of [`RESCUER`].
    pub(super) fn into_rescue(self) -> Self {
        let initiator = RESCUER.to_owned();
        let intent = sign_intent(Intent { initiator, ..self.intent.intent().clone() });
        Self { digest: RequestDigest::of(&intent), intent, ..self }
    }
}
