//! A key serves a main network or its test networks, never both.

use quorate_policy::chain::Chain;
use quorate_policy::compare::describe;
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::SignedDocument;
use quorate_policy::installed::networks::{check_networks, check_test_wallet};
use quorate_policy::intent::Intent;
use quorate_policy::lint::limits::lint_limit_chains;
use quorate_policy::lint::wallets::lint_change_branches;
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, RecordSet, Role};

use crate::decisions::restrictions::at;
use crate::decisions::support::*;

/// The delay of a loosening.
const DELAY: u64 = 48 * HOUR;

const KEY: u8 = 0x11;
/// The negation of `KEY`, under another id.
const TWIN: u8 = 2;
/// The child `m/0/0` of `KEY`, under another id.
const CHILD: u8 = 3;
const UNRELATED: u8 = 4;

fn public_key(key_id: &[u8; 32], path: &[u32]) -> Option<Vec<u8>> {
    let (secret, sign, parent): (_, u8, &[u32]) = match key_id[0] {
        KEY => ("one", 2, &[]),
        TWIN => ("one", 3, &[]),
        CHILD => ("one", 2, &[0, 0]),
        UNRELATED => ("other", 2, &[]),
        _ => return None,
    };
    let point = public(secret, &format!("{:?}", [parent, path].concat()));
    Some([&[sign][..], &point[..]].concat())
}

fn wallet_on(chain: &str, key: u8, settings: &str) -> String {
    let id = chain.replace(':', "-");
    let key_id = hex::encode([key; 32]);
    format!(
        "[[wallet]]\nid = '{id}'\nkey_id = '{key_id}'\nchain = '{chain}'\nkinds = ['transfer']\nmax_fee = '1'\n{settings}\n"
    )
}

fn policy(version: u64, previous: Option<&PolicyHash>, wallets: &str) -> String {
    document_of(version, previous, &[GOVERNANCE, &people(), wallets])
}

/// Signs one version for each set of wallets, when its predecessor is in force.
fn history(versions: &[&str]) -> Vec<(SignedDocument, u64)> {
    let mut previous = None;
    Vec::from_iter(versions.iter().zip(1..).map(|(wallets, version)| {
        let text = policy(version, previous.as_ref(), wallets);
        previous = Some(PolicyHash::of(text.as_bytes()));
        let at_ms = NOW - (10 - version) * DELAY;
        (signed_document(&text, &["erin", "frank", "grace"], at_ms), at_ms)
    }))
}

fn accepts(earlier: &[&str], wallets: &str) -> bool {
    let row = |(signed, at_ms)| (GovernanceRecord::Policy(signed), at(at_ms), None);
    let book = RecordSet::restore(cluster(), history(earlier).into_iter().map(row));
    let current = book.in_force(&at(NOW));
    check_networks(current, &parse(&policy(1, None, wallets)), &public_key).is_ok()
}

#[test]
fn a_key_does_not_pass_between_a_main_network_and_its_test_networks() {
    let mut pairs = vec![
        ("bitcoin:mainnet", "bitcoin:regtest"),
        ("bitcoin:mainnet", "bitcoin:signet"),
        ("bitcoin:mainnet", "bitcoin:testnet"),
        ("solana:mainnet", "solana:devnet"),
        ("solana:mainnet", "solana:localnet"),
    ];
    if Chain::parse("tron:mainnet").is_ok() {
        pairs.extend([("tron:mainnet", "tron:nile"), ("tron:mainnet", "tron:shasta")]);
    }

    for (first, second) in pairs.into_iter().flat_map(|(main, test)| [(main, test), (test, main)]) {
        let first = wallet_on(first, KEY, "path = 'm/0/0'");
        for key in [KEY, TWIN, CHILD, UNRELATED] {
            let second = wallet_on(second, key, "path = 'm/7'");
            let both = format!("{first}{second}");
            assert_eq!(accepts(&[], &both), key == UNRELATED, "{both}");
            assert_eq!(accepts(&[&first], &both), key == UNRELATED, "{both}");
            assert_eq!(accepts(&[&first, ""], &second), key == UNRELATED, "{both}");
        }
    }
}

#[test]
fn first_addresses_and_the_ids_of_unknown_keys_are_compared() {
    let account = wallet_on("bitcoin:mainnet", KEY, "");
    assert!(!accepts(&[&account], &wallet_on("bitcoin:signet", CHILD, "")));

    let deposits = wallet_on("solana:mainnet", KEY, "children = 'm/0/*'");
    assert!(!accepts(&[&deposits], &wallet_on("solana:devnet", CHILD, "")));

    let unknown = wallet_on("solana:mainnet", 9, "");
    assert!(!accepts(&[&unknown], &wallet_on("solana:devnet", 9, "")));
}

#[test]
fn a_key_may_pass_where_no_signature_reaches_a_main_network() {
    for (first, second) in [
        ("ethereum:1", "ethereum:11155111"),
        ("ethereum:1", "bitcoin:signet"),
        ("bitcoin:regtest", "bitcoin:signet"),
    ] {
        assert!(accepts(&[&wallet_on(first, KEY, "")], &wallet_on(second, KEY, "")), "{second}");
    }
}

#[test]
fn an_accepted_test_wallet_may_stay_but_not_grow_and_the_main_wallet_may_return() {
    let main = wallet_on("solana:mainnet", KEY, "");
    let test = |settings| wallet_on("solana:devnet", KEY, settings);
    let accepted = test("path = 'm/7'\nchildren = 'm/1/0-9'");
    let earlier = [main.as_str(), &accepted];

    assert!(accepts(&earlier, &accepted));
    assert!(accepts(&earlier, &test("path = 'm/7'\nchildren = 'm/1/3-4'")));
    assert!(accepts(&earlier, &format!("{main}{accepted}")));

    assert!(!accepts(&earlier, &test("path = 'm/7'\nchildren = 'm/1/*'")));
    assert!(!accepts(&earlier, &test("")));
    assert!(!accepts(&[&main, &accepted, ""], &accepted));
}

#[test]
fn an_accepted_history_loads_replicates_and_keeps_its_verdicts() {
    let test =
        wallet() + "[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = { wallet = 'hot-sol' }\n";
    let main = wallet_on("solana:mainnet", KEY, "");
    assert!(!accepts(&[&main], &test));

    let history = history(&[&main, &test]);
    let record = |signed: &SignedDocument| GovernanceRecord::Policy(signed.clone());
    let rows = history.iter().map(|(signed, at_ms)| (record(signed), at(*at_ms), None));
    let restarted = RecordSet::restore(cluster(), rows);

    let attestations = [1, 2].map(|node| GovernanceAttestation {
        node,
        said_ms: NOW,
        entries: restarted.attestation(&at(NOW)),
        signature: [0; 64],
    });
    let records = history.iter().map(|(signed, _)| record(signed));
    let empty = RecordSet::restore(cluster(), Vec::new());
    let joined = empty.replicate(records, &attestations, Role::Node, at(NOW)).book;

    for book in [restarted, joined] {
        let policy = book.in_force(&at(NOW)).unwrap();
        assert!(is_approved(&Case::new(policy).decide(&pay(place(1), SOL), &[])));
    }
}

#[test]
fn only_a_test_wallet_whose_key_has_served_the_main_network_is_refused() {
    let signs = |versions: &[&str], wallet: &str| {
        let row = |(signed, at_ms)| (GovernanceRecord::Policy(signed), at(at_ms), None);
        let book = RecordSet::restore(cluster(), history(versions).into_iter().map(row));
        let intent = Intent { wallet: wallet.to_owned(), ..pay(place(1), SOL).intent().clone() };
        check_test_wallet(book.in_force(&at(NOW)).unwrap(), &intent, &public_key).is_ok()
    };

    let main = wallet_on("solana:mainnet", KEY, "path = 'm/0/0'");
    for key in [KEY, TWIN, CHILD, UNRELATED] {
        let test = wallet_on("solana:devnet", key, "path = 'm/7'\nchildren = 'm/1/*'");
        let both = format!("{main}{test}");
        for wallet in ["solana-devnet", "solana-devnet/3"] {
            assert!(signs(&[&test], wallet));
            assert_eq!(signs(&[&both], wallet), key == UNRELATED, "{both}");
            assert_eq!(signs(&[&main, &test], wallet), key == UNRELATED, "{both}");
        }
        assert!(signs(&[&both], "solana-mainnet"));
    }
}

#[test]
fn lint_warns_of_deposit_addresses_on_the_change_branch() {
    for (chain, settings, warnings) in [
        ("bitcoin:mainnet", "children = 'm/1/*'", 1),
        ("bitcoin:signet", "path = 'm/5'\nchildren = 'm/5/1/100-199'", 1),
        ("bitcoin:mainnet", "children = 'm/0/*'", 0),
        ("bitcoin:mainnet", "children = 'm/*'", 0),
        ("bitcoin:mainnet", "path = 'm/1'\nchildren = 'm/1/*'", 0),
        ("ethereum:1", "children = 'm/1/*'", 0),
    ] {
        let document = parse(&policy(1, None, &wallet_on(chain, KEY, settings)));
        assert_eq!(lint_change_branches(&document).len(), warnings, "{chain} {settings}");
    }
}

#[test]
fn signers_and_lint_say_that_a_limit_applies_on_each_chain() {
    for (scope, wallets, is_per_chain, warnings) in [
        ("asset", "'ethereum-1', 'ethereum-10'", true, 1),
        ("destination", "'ethereum-1', 'ethereum-10'", true, 1),
        ("asset", "'ethereum-1'", true, 0),
        ("wallet", "'ethereum-1', 'ethereum-10'", false, 0),
    ] {
        let text = format!(
            "{}{}[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {{ wallet = [{wallets}] }}\n\
             limits = [{{ scope = '{scope}', window = '24h', asset = 'native', max = '5' }}]\n",
            wallet_on("ethereum:1", KEY, ""),
            wallet_on("ethereum:10", UNRELATED, "")
        );
        let document = parse(&policy(1, None, &text));

        assert_eq!(lint_limit_chains(&document).len(), warnings, "{scope} {wallets}");
        let says_so = describe(&document).iter().any(|it| it.to_string().contains("on each chain"));
        assert_eq!(says_so, is_per_chain, "{scope}");
    }
}
