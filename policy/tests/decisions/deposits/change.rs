//! Bitcoin outputs to the wallet's key: which are free, which count, and which are denied.

use quorate_policy::address;
use quorate_policy::chain::Chain;
use quorate_policy::document::Document;
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::governance::{Change, check_tightening, classify};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::reading::summary::{Summaries, Summary};
use quorate_policy::transaction::{CachingKeys, Memory, Scheme, WalletKeys as _};
use quorate_testkit::edit::EditText as _;

use super::{approved, counted_amounts};
use crate::chains::keys::Local;
use crate::chains::psbt;
use crate::decisions::replacements::decide_after;
use crate::decisions::support::*;

const MAIN: &[u32] = &[3];
const DEPOSIT: &[u32] = &[3, 0, 7];
const REMOTE: &[u32] = &[3, 1_234_567_891, 1_987_654_321];
const CHILDREN: &str = "children = 'm/3/0/0-99'";

const LIMITED: &str = "match = { to = 'allowlist' }
limits = [{ scope = 'wallet', window = '24h', asset = 'native', max = '50000' }]";

/// Paths with amounts in satoshi.
type Coins<'a> = &'a [(&'a [u32], u64)];

fn keys() -> Local {
    Local::new(Scheme::Bip340, 7)
}

fn exchange(rule: &str) -> String {
    let key_id = "22".repeat(32);
    document(&format!(
        "[[wallet]]
id = 'btc'
key_id = '{key_id}'
path = 'm/3'
{CHILDREN}
chain = 'bitcoin:regtest'
kinds = ['transfer']
max_fee = '9000'
max_replacement_fee = '9000'
[[rule]]
id = 'btc'
effect = 'allow'
{rule}
"
    ))
}

fn spend(inputs: Coins<'_>, outputs: Coins<'_>) -> SignedIntent {
    let inputs = inputs.iter().map(|&(path, satoshi)| psbt::Input {
        satoshi,
        path: path.to_vec(),
        sequence: 0xffff_fffd,
    });
    let outputs = outputs.iter().map(|&(path, satoshi)| psbt::Output {
        script: psbt::script(&keys(), path),
        satoshi,
        hint: Some(path.to_vec()),
    });
    let case = psbt::Case {
        inputs: inputs.collect(),
        outputs: outputs.collect(),
        ..psbt::Case::new(Scheme::Bip340)
    };

    submit(Intent {
        wallet: "btc".to_owned(),
        chain: "bitcoin:regtest".to_owned(),
        key_id: [0x22; 32],
        ..intent_of(case.maps(0).write(), "svc:payout")
    })
}

fn decide(policy: &str, request: &SignedIntent) -> Verdict {
    Case::new(&installed(policy)).decide_with(&keys(), request, &[])
}

fn assert_denied(verdict: &Verdict, code: Code, words: &str) {
    assert_eq!(denied(verdict), [code]);
    assert!(sentences(verdict)[0].contains(words), "{:?}", sentences(verdict));
}

#[test]
fn change_outside_the_deposit_range_is_free_and_keeps_its_summary() {
    let policy = exchange(LIMITED);
    for path in [MAIN, &[3, 5], &[3, 0, 100], &[3, 1, 0], &[3, 1, 1_000_000]] {
        let request = spend(&[(DEPOSIT, 900_000)], &[(path, 899_000)]);
        assert!(counted_amounts(&approved(decide(&policy, &request))).is_empty());

        let current = Summaries::new(&parse(&policy), request.intent(), &keys()).unwrap();
        let released = Summary::superseded(&parse(&policy), request.intent(), &keys()).unwrap();
        assert_eq!(current.v2.lines, released.lines);
        assert!(current.v1.is_some());
    }
}

/// Returns the exchange's policy with schema 3 and this line in its wallet.
fn bounded(line: &str) -> String {
    exchange(LIMITED)
        .edit("schema = 1", "schema = 3")
        .edit(CHILDREN, &format!("{CHILDREN}\n{line}"))
}

#[test]
fn no_change_address_gains_above_max_change_index() {
    let policy = bounded("max_change_index = 500");
    for branch in [&[3][..], &[3, 0], &[3, 1]] {
        let [last, above] = [500, 501].map(|index| [branch, &[index]].concat());
        let pay = |inputs: Coins<'_>, outputs: Coins<'_>| decide(&policy, &spend(inputs, outputs));

        assert!(counted_amounts(&approved(pay(&[(MAIN, 9_000)], &[(&last, 8_000)]))).is_empty());
        let verdict = pay(&[(MAIN, 9_000)], &[(&above, 8_000)]);
        assert!(sentences(&verdict)[0].contains("max_change_index of 500"), "{verdict:?}");

        // Coins above the bound can be spent, and their address may lose but not gain.
        approved(pay(&[(&above, 9_000)], &[(MAIN, 8_000)]));
        approved(pay(&[(&above, 9_000)], &[(&above, 8_000)]));
        assert_eq!(denied(&pay(&[(&above, 900), (MAIN, 8_100)], &[(&above, 8_000)])).len(), 1);
    }
}

#[test]
fn schema_4_bounds_change_by_default() {
    let gain =
        |policy: &str, index| decide(policy, &spend(&[(MAIN, 9_000)], &[(&[3, 1, index], 8_000)]));
    approved(gain(&bounded(""), 20_000));

    let policy = bounded("").edit("schema = 3", "schema = 4");
    approved(gain(&policy, 19_999));
    assert!(sentences(&gain(&policy, 20_000))[0].contains("max_change_index of 19999"));

    let raised = policy.edit(CHILDREN, &format!("{CHILDREN}\nmax_change_index = 20000"));
    approved(gain(&raised, 20_000));
    assert_eq!(classify(&parse(&policy), &parse(&raised)).change, Change::Loosen);
}

#[test]
fn max_change_index_does_not_bound_deposit_addresses() {
    let request = spend(&[(MAIN, 9_000)], &[(&[3, 0, 99], 8_000)]);
    let verdict = decide(&bounded("max_change_index = 19"), &request);
    assert_eq!(counted_amounts(&approved(verdict)), [8_000]);
}

#[test]
fn raising_or_removing_max_change_index_loosens() {
    let lines = ["max_change_index = 19", "max_change_index = 999999", ""];
    let documents = lines.map(|line| parse(&bounded(line)));
    for (from, old) in documents.iter().enumerate() {
        for (to, new) in documents.iter().enumerate() {
            let expected = if to > from { Change::Loosen } else { Change::Tighten };
            assert_eq!(classify(old, new).change, expected, "{from} to {to}");
        }
    }
}

#[test]
fn an_invalid_max_change_index_is_refused_with_its_cause() {
    let valid = bounded("max_change_index = 19");
    for (old, new, cause) in [
        ("index = 19", "index = 18", "from 19 to 999999"),
        ("index = 19", "index = 1000000", "from 19 to 999999"),
        ("index = 19", "index = '19'", "a whole number"),
        ("bitcoin:regtest", "ethereum:1", "not supported on ethereum:1"),
        ("schema = 3", "schema = 2", "set schema = 5"),
    ] {
        let error = Document::parse(valid.edit(old, new).as_bytes()).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn a_deposit_address_counts_with_its_net_gain() {
    let policy = exchange(LIMITED);
    let pay = |outputs: Coins<'_>| {
        decide(&policy, &spend(&[(MAIN, 101_000), (DEPOSIT, 900_000)], outputs))
    };
    let counted = |outputs: Coins<'_>| counted_amounts(&approved(pay(outputs)));

    assert!(counted(&[(MAIN, 100_000), (DEPOSIT, 900_000)]).is_empty());
    assert_eq!(counted(&[(MAIN, 99_999), (DEPOSIT, 450_000), (DEPOSIT, 450_001)]), [1]);
    // One customer's loss does not offset another's gain.
    assert_eq!(counted(&[(MAIN, 970_000), (&[3, 0, 99], 30_000)]), [30_000]);

    let above_limit = pay(&[(MAIN, 50_000), (DEPOSIT, 950_000)]);
    assert_denied(&above_limit, Code::Limit, "output 1 counts as a payment to deposit address 7");
}

#[test]
fn a_gain_needs_approvals_of_a_summary_that_shows_it() {
    let policy = exchange(LIMITED)
        + "[[rule]]
id = 'large'
effect = 'allow'
match = { to = 'allowlist', asset = 'native', amount_over = '10000' }
require = [{ group = 'treasury', min = 1 }]
";
    let request = spend(&[(MAIN, 21_000)], &[(DEPOSIT, 20_000)]);
    assert!(!needs(&decide(&policy, &request)).is_empty());

    let summaries = Summaries::new(&parse(&policy), request.intent(), &keys()).unwrap();
    assert_eq!(summaries.v2.lines.headlines(), ["0.0002 BTC to deposit address 7"]);
    assert!(!summaries.v2.lines.details().concat().contains("only the fee"));
    assert!(summaries.v1.is_none());

    let batch = spend(&[(MAIN, 21_000)], &[(DEPOSIT, 10_000), (&[3, 0, 8], 10_000)]);
    let summary = Summary::v2(&parse(&policy), batch.intent(), &keys()).unwrap();
    assert!(summary.lines.headlines()[0].contains("2 that customers may be credited with"));
}

#[test]
fn a_cached_transaction_is_counted_under_the_policy_in_force() {
    let memory = Memory::default();
    let keys = CachingKeys::new(keys(), vec![1], &memory);
    let request = spend(&[(MAIN, 1_000), (MAIN, 900_000)], &[(DEPOSIT, 900_000)]);
    let decide = |policy: &str| Case::new(&installed(policy)).decide_with(&keys, &request, &[]);

    assert!(is_approved(&decide(&exchange(LIMITED).edit(CHILDREN, ""))));
    assert_eq!(denied(&decide(&exchange(LIMITED))), [Code::Limit]);
}

#[test]
fn a_remote_address_may_be_spent_from_but_may_not_gain() {
    let policy = exchange(LIMITED);
    let pay =
        |outputs: Coins<'_>| decide(&policy, &spend(&[(MAIN, 91_000), (REMOTE, 10_000)], outputs));

    assert!(is_approved(&pay(&[(MAIN, 100_000)])));
    assert!(is_approved(&pay(&[(MAIN, 90_000), (REMOTE, 10_000)])));

    let split = pay(&[(MAIN, 89_999), (REMOTE, 5_000), (REMOTE, 5_001)]);
    assert_denied(&split, Code::KindNotAllowed, "output 1 adds to the coins at m/3/1234567891/");
}

#[test]
fn a_rule_for_sweeps_allows_only_the_change_of_an_attempt() {
    let chain = Chain::parse("bitcoin:regtest").unwrap();
    let main = address::at(chain, Scheme::Bip340, &keys().public_key_at(MAIN).unwrap()).unwrap();
    let policy = exchange(&format!("match = {{ to = ['{main}'] }}"));
    let sweep = |path: &[u32]| spend(&[(DEPOSIT, 900_000)], &[(path, 899_000)]);

    for path in [MAIN, &[3, 1, 0], &[3, 1, 19]] {
        assert!(is_approved(&decide(&policy, &sweep(path))));
    }
    for path in [DEPOSIT, &[3, 0, 8], &[3, 0, 100], &[3, 1, 20], &[3, 1, 999_999], &[3, 5]] {
        assert_denied(&decide(&policy, &sweep(path)), Code::NoRule, "output 0 ");
    }

    let with_payments = format!("{policy}[[rule]]\nid = 'pay'\neffect = 'allow'\n{LIMITED}\n");
    assert!(is_approved(&decide(&with_payments, &sweep(&[3, 1, 20]))));
}

#[test]
fn a_replacement_that_raises_a_gain_needs_new_approvals() {
    let rule = format!("{LIMITED}\nrequire = [{{ group = 'treasury', min = 2 }}]");
    let policy = installed(&exchange(&rule));
    let version = |gain: u64, fee: u64| {
        let outputs = [(MAIN, 90_000 - gain - fee), (DEPOSIT, 10_000 + gain)];
        spend(&[(MAIN, 90_000), (DEPOSIT, 10_000)], &outputs)
    };

    for (before, after, inherits) in
        [(0, 0, true), (500, 500, true), (500, 0, true), (0, 1, false), (500, 501, false)]
    {
        let verdict =
            decide_after(&policy, &keys(), &version(before, 1_000), &version(after, 2_000), NOW);
        assert_eq!(is_approved(&verdict), inherits, "{before} to {after}");
        assert!(!matches!(verdict, Verdict::Denied(_)));
    }
}

#[test]
fn no_tightening_turns_a_deposit_address_into_change() {
    let policy = |children: &str| parse(&exchange(LIMITED).edit(CHILDREN, children));
    for (before, after, is_safe) in [
        (CHILDREN, CHILDREN, true),
        (CHILDREN, "", false),
        (CHILDREN, "children = 'm/3/0/1-99'", false),
        (CHILDREN, "children = 'm/3/0/0-98'", false),
        ("children = 'm/3/0/*'", "children = 'm/3/0/0-1000000'", true),
        ("children = 'm/3/2/*'", "children = 'm/3/2/5-9'", true),
    ] {
        assert_eq!(check_tightening(&policy(before), &policy(after)).is_ok(), is_safe, "{after}");
    }
}
