//! Fee-bump replacements of stuck payments: which approvals carry over.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{Address as EthereumAddress, TxKind, U256};
use quorate_policy::amount::Amount;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::Chain;
use quorate_policy::conflict::ConflictKey;
use quorate_policy::evaluate::entry::evaluate_with;
use quorate_policy::evaluate::{Code, Facts, Fraction, Verdict};
use quorate_policy::governance::{Change, Installed, classify};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::{EarlierRequest, LedgerView, ScopeKey};
use quorate_policy::reading::summary::Summaries;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::transaction::{Scheme, WalletKeys};
use quorate_testkit::edit::EditText as _;

use crate::chains::psbt;
use crate::decisions::quorums::time_key;
use crate::decisions::support::*;

const GAS: u64 = 21_000;
const PRICE: u64 = 50;
/// The highest fee for which approvals carry over, in wei.
const BOUND: u64 = GAS * PRICE * 2;

/// A ledger that knows of one earlier request and of nothing else.
#[derive(Clone)]
struct LedgerWithEarlier(EarlierRequest);

impl LedgerView for LedgerWithEarlier {
    fn sum(&self, _: &ScopeKey, _: u64) -> Amount {
        Amount::ZERO
    }

    fn count(&self, _: &ScopeKey, _: u64) -> u64 {
        0
    }

    fn conflict(&self, _: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    fn holder(&self, _: &[u8; 32], _: u64) -> Option<[u8; 32]> {
        None
    }

    fn earlier(&self, _: &[ConflictKey], _: u64) -> Option<EarlierRequest> {
        Some(self.0.clone())
    }
}

fn document_with(chain: &str, bound: &str, rule: &str) -> String {
    let wallet = format!(
        "[[wallet]]\nid = \"w\"\nkey_id = \"{}\"\nchain = \"{chain}\"\nkinds = [\"transfer\"]\nmax_fee = \"{}\"\n{bound}",
        "22".repeat(32),
        BOUND * 10
    );
    let rule = format!(
        "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = {{ wallet = \"w\" }}\nrequire = [{{ group = \"treasury\", min = 2 }}]\n{rule}"
    );
    document_of(1, None, &[GOVERNANCE, &people(), &wallet, &rule])
}

fn bound() -> String {
    format!("max_replacement_fee = \"{BOUND}\"\n")
}

fn intent(chain: &str, raw_tx: Vec<u8>, name: &str) -> SignedIntent {
    submit(Intent {
        wallet: "w".to_owned(),
        chain: chain.to_owned(),
        key_id: [0x22; 32],
        idempotency_key: name.to_owned(),
        ..intent_of(raw_tx, "svc:payout")
    })
}

fn pay_wei(name: &str, nonce: u64, price: u64, (to, wei): (u8, u64), data: &[u8]) -> SignedIntent {
    let draft = TxEip1559 {
        chain_id: 1,
        nonce,
        gas_limit: GAS,
        max_fee_per_gas: price.into(),
        max_priority_fee_per_gas: 1,
        to: TxKind::Call(EthereumAddress::from([to; 20])),
        value: U256::from(wei),
        input: data.to_vec().into(),
        ..TxEip1559::default()
    };
    intent("ethereum:1", draft.encoded_for_signing(), name)
}

fn yes(
    policy: &Installed,
    keys: &dyn WalletKeys,
    signed: &SignedIntent,
    who: &str,
) -> SignedStatement {
    let asked = signed.intent();
    let summaries = Summaries::new(policy.document(), asked, keys).unwrap();
    let lines = summaries.v1.unwrap_or(summaries.v2).lines.details().to_vec();
    let hash = *policy.hash().as_bytes();
    let common = common(who, "laptop", NOW - MINUTE);
    let vote = Approval::new(common, asked, hash, Decision::Approve, lines);
    sign(&Statement::Approval(vote))
}

/// Evaluates a request that replaces one approved by alice and bob an hour before [`NOW`].
pub(crate) fn decide_after(
    policy: &Installed,
    keys: &dyn WalletKeys,
    first: &SignedIntent,
    next: &SignedIntent,
    now_ms: u64,
) -> Verdict {
    let approvals = ["alice", "bob"].map(|who| yes(policy, keys, first, who));
    let ledger = LedgerWithEarlier(EarlierRequest {
        signed: first.clone(),
        approvals: approvals.to_vec(),
        first_seen_ms: NOW - 2 * HOUR,
    });
    let facts = Facts {
        now_ms,
        first_seen_ms: None,
        frozen: false,
        ledger: &ledger,
        share_of_limit: Fraction::WHOLE,
    };
    let approval_times = approvals.map(|approval| (time_key(&approval), NOW - HOUR));
    evaluate_with(policy, keys, next, &[], &facts, &approval_times.into())
}

#[test]
fn an_inherited_approval_keeps_its_time() {
    let text = document_with("ethereum:1", &bound(), "delay = '90m'\ndelay_from = 'approval'");
    let policy = installed(&text.edit("schema = 1", "schema = 3"));
    let first = pay_wei("a", 4, PRICE, (7, 1_000), &[]);
    let bump = pay_wei("b", 4, 2 * PRICE, (7, 1_000), &[]);

    let at = |now_ms| decide_after(&policy, &keys(), &first, &bump, now_ms);
    assert_eq!(needs(&at(NOW + 30 * MINUTE - 1)), [Code::Delay]);
    assert!(is_approved(&at(NOW + 30 * MINUTE)));
}

#[test]
fn approvals_carry_over_only_to_a_fee_bump_within_the_bound() {
    let policy = installed(&document_with("ethereum:1", &bound(), ""));
    let first = pay_wei("a", 4, PRICE, (7, 1_000), &[]);
    let after = |next: &SignedIntent| decide_after(&policy, &keys(), &first, next, NOW);
    let Verdict::Approved(approved) = after(&pay_wei("b", 4, 2 * PRICE, (7, 1_000), &[])) else {
        panic!("the same payment at twice the price");
    };
    assert_eq!(approved.replaced(), Some(&first.digest()));
    // A cancellation (a zero payment to the wallet itself) is covered by the original approvals.
    let me =
        quorate_policy::address::at(Chain::Ethereum(1), Scheme::Ecdsa, &keys().public_key).unwrap();
    let quorate_policy::chain::Address::Ethereum(me) = me else {
        panic!("an ethereum address");
    };
    let cancel = TxEip1559 {
        chain_id: 1,
        nonce: 4,
        gas_limit: GAS,
        max_fee_per_gas: (2 * PRICE).into(),
        max_priority_fee_per_gas: 1,
        to: TxKind::Call(EthereumAddress::from(me)),
        ..TxEip1559::default()
    };
    let cancel = intent("ethereum:1", cancel.encoded_for_signing(), "c");
    assert!(is_approved(&after(&cancel)));

    for (why, next) in [
        ("a fee above the bound", pay_wei("d", 4, 2 * PRICE + 1, (7, 1_000), &[])),
        ("another nonce", pay_wei("d", 5, PRICE + 1, (7, 1_000), &[])),
        ("somebody else", pay_wei("d", 4, PRICE + 1, (8, 1_000), &[])),
        ("less", pay_wei("d", 4, PRICE + 1, (7, 999), &[])),
        ("more", pay_wei("d", 4, PRICE + 1, (7, 1_001), &[])),
        ("a zero payment to somebody else", pay_wei("d", 4, PRICE + 1, (8, 0), &[])),
    ] {
        let verdict = after(&next);
        assert_eq!(needs(&verdict)[0], Code::ApprovalsMissing, "{why}");
    }
    let said = sentences(&after(&pay_wei("d", 4, 2 * PRICE + 1, (7, 1_000), &[])));
    let expected = format!("carry over for a fee of at most {BOUND}");
    assert!(said.iter().any(|one| one.contains(&expected)), "{said:?}");
}

#[test]
fn without_a_replacement_bound_new_approvals_are_required() {
    let policy = installed(&document_with("ethereum:1", "", ""));
    let first = pay_wei("a", 4, PRICE, (7, 1_000), &[]);
    let next = pay_wei("b", 4, PRICE + 1, (7, 1_000), &[]);
    let verdict = decide_after(&policy, &keys(), &first, &next, NOW);
    assert_eq!(needs(&verdict), [Code::ApprovalsMissing, Code::ApprovalIgnored]);
}

#[test]
fn a_replacement_inherits_the_delay_and_the_expiry() {
    let delay = "delay = \"1h\"\nexpires = \"3h\"\n";
    let policy = installed(&document_with("ethereum:1", &bound(), delay));
    let first = pay_wei("a", 4, PRICE, (7, 1_000), &[]);
    let next = pay_wei("b", 4, PRICE + 1, (7, 1_000), &[]);
    let at = |now_ms| decide_after(&policy, &keys(), &first, &next, now_ms);
    // First seen two hours ago.
    assert!(is_approved(&at(NOW)));
    assert!(needs(&at(NOW + HOUR)).contains(&Code::ApprovalsMissing));

    let policy = installed(&document_with("ethereum:1", &bound(), ""));
    let mut short = first.intent().clone();
    short.expires_ms = NOW + MINUTE / 2;
    let short = submit(short);
    let at = |now_ms| decide_after(&policy, &keys(), &short, &next, now_ms);
    assert!(is_approved(&at(NOW)));
    assert_eq!(needs(&at(NOW + MINUTE / 2)), [Code::ApprovalsMissing]);
}

#[test]
fn a_bitcoin_payment_with_less_change_keeps_its_approvals() {
    for scheme in [Scheme::Bip340, Scheme::Ecdsa] {
        let text = document_with(&psbt::CHAIN.to_string(), &bound(), "");
        let policy = installed(&text.edit("kinds =", "path = \"m/3\"\nkinds ="));
        let ask =
            |case: &psbt::Case, name| intent(&psbt::CHAIN.to_string(), case.maps(2).write(), name);
        let first = psbt::Case::new(scheme);
        let mut raised = psbt::Case::new(scheme);
        raised.outputs[1].satoshi -= 1_000;
        let mut more = psbt::Case::new(scheme);
        more.outputs[0].satoshi += 1;
        let after = |next: &psbt::Case| {
            decide_after(&policy, &first.keys, &ask(&first, "a"), &ask(next, "b"), NOW)
        };
        assert!(is_approved(&after(&raised)));
        assert_eq!(needs(&after(&more)), [Code::ApprovalsMissing]);
    }
}

/// Two payments that each spend one of two outputs could both be confirmed, on the approvals of a
/// single one.
#[test]
fn approvals_do_not_carry_over_to_a_subset_of_the_inputs() {
    let text = document_with(&psbt::CHAIN.to_string(), &bound(), "");
    let policy = installed(&text.edit("kinds =", "path = \"m/3\"\nkinds ="));
    let first = psbt::Case::new(Scheme::Bip340);
    let ask = |raw, name| intent(&psbt::CHAIN.to_string(), raw, name);
    let whole = ask(first.maps(2).write(), "a");
    for (gone, satoshi) in [(0, 39_000), (1, 59_000)] {
        let mut part = psbt::Case::new(Scheme::Bip340);
        part.outputs.truncate(1);
        part.outputs[0].satoshi = satoshi;
        let mut approved = psbt::Case::new(Scheme::Bip340);
        approved.outputs[0].satoshi = satoshi;
        approved.outputs[1].satoshi = 99_000 - satoshi;
        let mut maps = part.maps(2);
        maps.inputs.remove(gone);
        let count = maps.global.iter_mut().find(|(kind, _)| kind == &[4]);
        count.unwrap().1 = vec![1];
        let part = ask(maps.write(), "b");
        for earlier in [&whole, &ask(approved.maps(2).write(), "c")] {
            let verdict = decide_after(&policy, &first.keys, earlier, &part, NOW);
            assert_eq!(needs(&verdict), [Code::ApprovalsMissing], "{gone}");
        }
    }
}

#[test]
fn a_higher_bound_is_a_loosening() {
    let of = |bound: &str| parse(&document_with("ethereum:1", bound, ""));
    let change = |old, new| classify(&of(old), &of(new)).change;
    let (low, high) = ("max_replacement_fee = \"1\"\n", "max_replacement_fee = \"2\"\n");
    assert_eq!(change("", low), Change::Loosen);
    assert_eq!(change(low, high), Change::Loosen);
    assert_eq!(change(high, low), Change::Tighten);
    assert_eq!(change(low, ""), Change::Tighten);
}

#[test]
fn a_replacement_must_be_a_new_request_of_the_same_initiator() {
    let policy = installed(&document_with("ethereum:1", &bound(), ""));
    let first = pay_wei("a", 4, PRICE, (7, 1_000), &[]);
    let mut by_dave = pay_wei("b", 4, PRICE + 1, (7, 1_000), &[]).intent().clone();
    by_dave.initiator = "dave".to_owned();
    for next in [&submit(by_dave), &first] {
        let verdict = decide_after(&policy, &keys(), &first, next, NOW);
        assert_eq!(needs(&verdict), [Code::ApprovalsMissing]);
    }
}

#[test]
fn bitcoin_approvals_hold_only_with_the_same_locks_and_change() {
    let text = document_with(&psbt::CHAIN.to_string(), &bound(), "");
    let policy = installed(&text.edit("kinds =", "path = \"m/3\"\nkinds ="));
    let ask =
        |case: &psbt::Case, name| intent(&psbt::CHAIN.to_string(), case.maps(2).write(), name);
    let case = |sequence| {
        let mut case = psbt::Case::new(Scheme::Bip340);
        (case.lock_time, case.inputs[0].sequence) = (2_000_000_000, sequence);
        case
    };
    let bump = |sequence, change: fn(&mut psbt::Case)| {
        let (first, mut next) = (case(sequence), case(sequence));
        next.outputs[1].satoshi -= 1_000;
        change(&mut next);
        decide_after(&policy, &first.keys, &ask(&first, "a"), &ask(&next, "b"), NOW)
    };
    fn add_input(case: &mut psbt::Case, sequence: u32) {
        let (satoshi, path) = (1_000, vec![3]);
        case.inputs.push(psbt::Input { satoshi, path, sequence });
    }
    fn move_change(case: &mut psbt::Case) {
        let path = vec![3, 1, 999_999];
        case.outputs[1].script = psbt::script(&case.keys, &path);
        case.outputs[1].hint = Some(path);
    }
    let cancel = |sequence, change: fn(&mut psbt::Case)| {
        let (first, mut next) = (case(sequence), case(sequence));
        change(&mut next);
        next.outputs.remove(0);
        next.outputs[0].satoshi = 97_000;
        let (earlier, later) = (ask(&first, "a"), ask(&next, "b"));
        decide_after(&policy, &first.keys, &earlier, &later, NOW)
    };
    const UNLOCKED: u32 = 0xffff_fffd;
    const BLOCKS: u32 = 1_000;

    for (term, verdict) in [
        ("lock time", bump(UNLOCKED, |it| it.lock_time = 0)),
        ("lock time", bump(UNLOCKED, |it| it.lock_time += 1)),
        ("lock time", bump(UNLOCKED, |it| it.inputs[0].sequence = u32::MAX)),
        ("relative lock time", bump(BLOCKS, |it| it.inputs[0].sequence = UNLOCKED)),
        ("relative lock time", bump(BLOCKS, |it| it.inputs[0].sequence -= 1)),
        ("relative lock time", bump(BLOCKS, |it| it.inputs[0].sequence |= 1 << 22)),
        (
            "relative lock time",
            bump(BLOCKS, |it| {
                (it.inputs[0].sequence, it.inputs[1].sequence) = (UNLOCKED, BLOCKS);
            }),
        ),
        ("relative lock time", bump(UNLOCKED, |it| add_input(it, BLOCKS))),
        ("transaction version", bump(BLOCKS, |it| it.version = 1)),
        ("change address", bump(UNLOCKED, move_change)),
        ("lock time", cancel(UNLOCKED, |it| it.lock_time += 1)),
        ("relative lock time", cancel(UNLOCKED, |it| it.inputs[0].sequence = BLOCKS)),
        ("relative lock time", cancel(BLOCKS, |it| it.inputs[0].sequence += 1)),
        ("change address", cancel(UNLOCKED, move_change)),
    ] {
        assert_eq!(needs(&verdict), [Code::ApprovalsMissing, Code::ApprovalIgnored]);
        let said = &sentences(&verdict)[1];
        assert!(said.ends_with(&format!("a different {term}")), "{said}");
    }
    assert!(is_approved(&bump(BLOCKS, |_| {})));
    assert!(is_approved(&bump(UNLOCKED, |it| it.inputs[1].sequence = UNLOCKED)));
    assert!(is_approved(&bump(BLOCKS, |it| add_input(it, UNLOCKED))));
    assert!(is_approved(&cancel(BLOCKS, |_| {})));
    assert!(is_approved(&cancel(BLOCKS, |it| {
        (it.lock_time, it.inputs[0].sequence) = (0, UNLOCKED);
    })));
}

#[test]
fn only_a_fee_bump_inherits_the_approvals_of_a_budget() {
    let budget = "[[budget]]\nid = \"b\"\neach = \"0 ETH\"\nabove = { require = [{ group = \"treasury\", min = 2 }] }\n";
    let text = document_with("ethereum:1", &bound(), budget)
        .edit("schema = 1", "schema = 3")
        .edit_first("require = [{ group = \"treasury\", min = 2 }]\n", "");
    let policy = installed(&text);
    let first = pay_wei("first", 7, PRICE, (1, 5), &[]);
    let decide = |next: SignedIntent| decide_after(&policy, &keys(), &first, &next, NOW);

    assert!(is_approved(&decide(pay_wei("bump", 7, PRICE * 2, (1, 5), &[]))));
    for (nonce, payment) in [(8, (1, 5)), (7, (1, 6)), (7, (2, 5))] {
        let other = pay_wei("other", nonce, PRICE * 2, payment, &[]);
        assert!(needs(&decide(other)).contains(&Code::ApprovalsMissing));
    }
}
