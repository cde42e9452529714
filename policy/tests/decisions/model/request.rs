//! Generated requests with their votes and earlier spending. They serialise as the model's input.

use std::collections::BTreeMap;

use quorate_policy::amount::Amount;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::evaluate::attempt::FirstSeen;
use quorate_policy::evaluate::entry::evaluate_with;
use quorate_policy::evaluate::{Facts, Fraction};
use quorate_policy::governance::Installed;
use quorate_policy::id::WalletId;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::{Debit, Ledger, LedgerEntry};
use quorate_policy::reading::summary::Summary;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::transfers::initiation::{authorize, transfer_challenge};
use serde::Serialize;

use super::budget::ChargeSpec;
use super::fixture::{Fixture, Generator};
use super::outcome::Outcome;
use super::payload::{Payload, evm};
use super::policy::{INITIATORS, PASSKEY_OWNER, PRINCIPALS, PolicySpec, WALLETS, key_id};
use crate::decisions::passkeys::bobs_assertion;
use crate::decisions::quorums::time_key;
use crate::decisions::support::{HOUR, MINUTE, NOW, common, intent_of, sign, submit};
use crate::decisions::webauthn::BOUND;

/// A request and the facts under which it is evaluated.
#[derive(Serialize)]
pub(super) struct Scenario {
    request: RequestSpec,
    facts: FactsSpec,
    #[serde(skip)]
    signed: SignedIntent,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RequestSpec {
    wallet: &'static str,
    chain: &'static str,
    initiator: &'static str,
    names_child: bool,
    is_by_passkey: bool,
    expires_ms: u64,
    #[serde(flatten)]
    payload: Payload,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FactsSpec {
    now_ms: u64,
    first_seen_ms: Option<u64>,
    frozen: bool,
    share_numerator: u64,
    share_denominator: u64,
    approvals: Vec<ApprovalSpec>,
    rejecters: Vec<&'static str>,
    ledger: Vec<SpendingSpec>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SpendingSpec {
    at_ms: u64,
    debits: Vec<DebitSpec>,
    charges: Vec<ChargeSpec>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ApprovalSpec {
    approver: &'static str,
    held_ms: Option<u64>,
}

#[derive(Serialize)]
struct DebitSpec {
    wallet: &'static str,
    chain: &'static str,
    destination: Option<String>,
    asset: String,
    amount: u64,
}

impl Generator<'_> {
    pub(super) fn scenario(&self, policy: &PolicySpec) -> Scenario {
        let Self { fixture, random, .. } = self;
        let wallet = &policy.wallets[usize::from(random.percent(25))];
        let id = if random.percent(1) { "unknown" } else { wallet.id };
        let (mut selector, mut is_by_passkey) = (id.to_owned(), false);
        let mut payload = if wallet.has_relayer && (random.percent(25) || self.uses_vaults(35)) {
            is_by_passkey = random.percent(60);
            self.transfer_request()
        } else if wallet.has_children && fixture.family == "evm" && random.percent(15) {
            if random.percent(50) {
                selector.push_str("/to/1");
                evm::sweep(self, &[0, 1])
            } else {
                selector.push_str("/1");
                evm::sweep(self, &[])
            }
        } else if random.percent(8) {
            self.text_message()
        } else {
            (fixture.payload)(self)
        };
        payload.labels.extend(is_by_passkey.then_some("passkey"));
        let initiator = if is_by_passkey {
            PASSKEY_OWNER
        } else if random.percent(1) {
            "svc:unknown"
        } else {
            random.pick(&INITIATORS)
        };
        let chain = if random.percent(1) { fixture.other_chain } else { fixture.chain };
        let names_child = selector != id;
        let intent = Intent {
            wallet: selector,
            key_id: key_id(wallet.id),
            chain: chain.to_owned(),
            expires_ms: NOW + if random.percent(10) { 10 * MINUTE } else { 3 * HOUR },
            ..intent_of(payload.raw.clone(), initiator)
        };
        let expires_ms = intent.expires_ms.min(payload.expires_ms.unwrap_or(u64::MAX));
        let signed = if is_by_passkey {
            let assertion = bobs_assertion(&transfer_challenge(&intent), BOUND);
            authorize(intent, &assertion).unwrap()
        } else {
            submit(intent)
        };
        let request = RequestSpec {
            wallet: id,
            chain,
            initiator,
            names_child,
            is_by_passkey,
            expires_ms,
            payload,
        };
        Scenario { request, facts: self.facts(policy), signed }
    }

    fn facts(&self, policy: &PolicySpec) -> FactsSpec {
        let random = &self.random;
        // Half a step later, the start of a window has to be rounded.
        let now_ms = NOW + random.pick(&[0, MINUTE / 2]);
        let waited =
            [MINUTE, 10 * MINUTE - 1, 10 * MINUTE, 20 * MINUTE - 1, 20 * MINUTE, 30 * MINUTE];
        let ages = [MINUTE, MINUTE, HOUR, HOUR + 1, HOUR + MINUTE, 24 * HOUR, 25 * HOUR];
        let spending = |_| SpendingSpec {
            at_ms: NOW - random.pick(&ages),
            debits: (0..=random.below(2)).map(|_| self.debit()).collect(),
            charges: self.charges(policy),
        };
        // A party records one time for an approval, however often it arrives.
        let held = PRINCIPALS.into_iter().filter(|_| self.uses_budgets(85));
        let held: BTreeMap<_, _> = held.map(|id| (id, now_ms - random.pick(&waited))).collect();
        let approval = |approver: &'static str| ApprovalSpec {
            approver,
            held_ms: held.get(approver).copied(),
        };
        // Votes are slow, and a verdict without them shows every requirement of a tightening.
        let votes = if self.extends(75) { 0 } else { random.pick(&[0, 0, 2, 4, 6]) };
        FactsSpec {
            now_ms,
            first_seen_ms: random.percent(80).then(|| now_ms - random.pick(&waited)),
            frozen: random.percent(1),
            share_numerator: random.pick(&[2, 3, 3, 3]),
            share_denominator: 3,
            approvals: (0..votes).map(|_| approval(random.pick(&PRINCIPALS))).collect(),
            rejecters: Vec::from_iter(random.percent(5).then(|| random.pick(&PRINCIPALS))),
            ledger: (0..random.below(4)).map(spending).collect(),
        }
    }

    fn debit(&self) -> DebitSpec {
        let Self { fixture, random, .. } = self;
        DebitSpec {
            wallet: random.pick(&WALLETS),
            chain: if random.percent(10) { fixture.other_chain } else { fixture.chain },
            destination: random.percent(80).then(|| random.pick(&fixture.addresses)),
            asset: self.asset(),
            amount: self.amount(3),
        }
    }
}

impl Scenario {
    pub(super) fn labels(&self) -> &[&'static str] {
        &self.request.payload.labels
    }

    /// Runs the real evaluator.
    pub(super) fn evaluate(&self, fixture: &Fixture, policy: &Installed) -> Outcome {
        let FactsSpec { now_ms, first_seen_ms, frozen, .. } = self.facts;
        let share_of_limit =
            Fraction::new(self.facts.share_numerator, self.facts.share_denominator).unwrap();
        let ledger = self.ledger();
        let ledger = &ledger.view(self.signed.digest());
        let facts = Facts { now_ms, first_seen_ms, frozen, ledger, share_of_limit };

        // The approvals come first among the votes.
        let votes = self.votes(fixture, policy);
        let approvals = votes.iter().zip(&self.facts.approvals);
        let times: FirstSeen =
            approvals.filter_map(|(vote, it)| Some((time_key(vote), it.held_ms?))).collect();
        Outcome::of(evaluate_with(policy, &*fixture.keys, &self.signed, &votes, &facts, &times))
    }

    /// Signs the votes anew for each policy, because they name its hash.
    fn votes(&self, fixture: &Fixture, policy: &Installed) -> Vec<SignedStatement> {
        if self.facts.approvals.is_empty() && self.facts.rejecters.is_empty() {
            return Vec::new();
        }
        let (intent, hash) = (self.signed.intent(), *policy.hash().as_bytes());
        // A request without a summary is denied before votes are counted.
        let Ok(summary) = Summary::v2(policy.document(), intent, &*fixture.keys) else {
            return Vec::new();
        };
        let vote = |id: &str, decision| {
            let common = common(id, if id.starts_with("svc:") { "key" } else { "laptop" }, NOW);
            let lines = summary.lines.all().into();
            sign(&Statement::Approval(Approval::new(common, intent, hash, decision, lines)))
        };
        let approvals = self.facts.approvals.iter().map(|it| vote(it.approver, Decision::Approve));
        approvals.chain(self.facts.rejecters.iter().map(|id| vote(id, Decision::Reject))).collect()
    }

    fn ledger(&self) -> Ledger {
        let mut ledger = Ledger::new();
        for (number, SpendingSpec { at_ms, debits, charges }) in (0..).zip(&self.facts.ledger) {
            let debits = debits.iter().map(|it| Debit {
                wallet: WalletId::parse(it.wallet).unwrap(),
                chain: Chain::parse(it.chain).unwrap(),
                destination: it.destination.as_ref().map(|to| Address::parse(to).unwrap()),
                asset: Asset::parse(&it.asset).unwrap(),
                amount: Amount::from_u64(it.amount),
            });
            let entry =
                LedgerEntry { at_ms: *at_ms, raw_digest: [number; 32], debits: debits.collect() };
            ledger.record([number; 32], entry);
            ledger.charge([number; 32], &Vec::from_iter(charges.iter().map(ChargeSpec::demand)));
        }
        ledger
    }
}
