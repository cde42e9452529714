//! The policy keys for transfers: validation, classification, lints and conversion of amounts.

use quorate_policy::compare::{cautions, compare};
use quorate_policy::document::Document;
use quorate_policy::governance::{Change, classify};
use quorate_policy::lint::Nodes;
use quorate_policy::lint::transfers::lint_transfers;
use quorate_policy::prepare::prepare;
use quorate_testkit::edit::EditText as _;

use super::ethereum::{text, usdc};
use super::*;
use crate::decisions::chains::{DESK, TOKEN, at};

const PAYOUT: &str = "id = \"svc:payout\"\n";

fn strict() -> String {
    text(&format!("{ANYWHERE}acknowledgements = 'strict'\n[ledger]\nnodes = [1, 2, 3]\n"))
}

fn edited(from: &str, to: &str) -> String {
    assert!(strict().contains(from), "{from}");
    strict().edit_first(from, to)
}

#[test]
fn invalid_relayers_and_observers_are_refused() {
    let key = |name| hex::encode(public(name, "key"));
    let second = format!("{}wallets = ['hot']\n[ledger]", service("relayer", "svc:second"));
    for (from, to, words) in [
        (key(RELAYER).as_str(), key("svc:payout").as_str(), "key is already used"),
        (&key("svc:observer-1"), &key(RELAYER), "key is already used"),
        ("id = 'svc:observer-1'", "id = 'alice'", "already taken"),
        ("id = 'svc:observer-1'", "id = 'svc:observer-2'", "already taken"),
        ("wallets = ['hot']", "wallets = ['cold']", "no wallet cold"),
        ("wallets = ['hot']", "wallets = []", "list is empty"),
        ("[ledger]", &second, "already has relayer"),
        ("group = 'treasury'", "group = 'aml'", "only people"),
        ("[{ group = 'treasury', min = 1 }]", "[]", "at least one group"),
        ("observers = 2", "observers = 3", "the policy has 2"),
        ("observers = 2", "observers = 0", "at least 1"),
        ("window = '1d'", "window = '0s'", "longer than zero"),
        (PAYOUT, &format!("{PAYOUT}top_ups_only = 1\n"), "true or false"),
        ("'strict'", "'all'", "\"majority\" or \"strict\""),
        ("effect = 'allow'", "effect = 'deny'", "belongs to allow rules"),
        ("match = {}", "match = { initiator = 'svc:relayer' }", "no person or machine"),
    ] {
        let error = Document::parse(edited(from, to).as_bytes()).unwrap_err().to_string();
        assert!(error.contains(words), "{to}: {error}");
    }
}

#[test]
fn a_change_that_makes_a_second_payment_easier_is_a_loosening() {
    let old = parse(&strict());
    let added = service("observer", "svc:observer-3") + "[ledger]";
    // Each edit loosens, and reverting it tightens.
    for (from, to) in [
        ("observers = 2", "observers = 1"),
        ("count = 2", "count = 3"),
        ("window = '1d'", "window = '1h'"),
        ("'strict'", "'majority'"),
        ("[ledger]", added.as_str()),
    ] {
        let new = parse(&edited(from, to));
        assert_eq!(classify(&old, &new).change, Change::Loosen, "{to}");
        assert_eq!(classify(&new, &old).change, Change::Tighten, "{to}");
        assert_eq!(compare(&old, &new).differences.len(), 1, "{to}");
    }
    for (from, to) in [
        ("retry_approvals =", "# "),
        ("'treasury', min = 1", "'treasury', min = 2"),
        ("observers =", "# "),
        ("cancellations =", "# "),
        (PAYOUT, &format!("{PAYOUT}top_ups_only = true\n")),
    ] {
        let new = parse(&edited(from, to));
        assert_eq!(classify(&old, &new).change, Change::Tighten, "{from}");
        assert_eq!(classify(&new, &old).change, Change::Loosen, "{from}");
        assert_eq!(compare(&old, &new).differences.len(), 1, "{from}");
    }
    let key = |name| hex::encode(public(name, "key"));
    let rekeyed = parse(&edited(&key(RELAYER), &key("svc:new")));
    assert_eq!(cautions(Some(&old), &rekeyed, None).new_keys[0].name, RELAYER);
    for new in [
        rekeyed,
        parse(&edited("nodes = [1, 2, 3]", "nodes = [1, 2]")),
        parse(&edited("nodes = [1, 2, 3]", "nodes = [1, 2, 3, 4, 5]")),
        parse(&edited("max_replacement_fee =", "# ")),
        parse(&edited("groups = [\"risk\"]", "groups = [\"risk\", \"treasury\"]")),
    ] {
        assert_eq!(classify(&old, &new).change, Change::Loosen);
    }
    let relayer = service("relayer", RELAYER) + "wallets = ['hot-sol']";
    let (without, with) = (parse(&document("")), parse(&document(&relayer)));
    assert_eq!(classify(&without, &with).change, Change::Loosen);
    assert_eq!(classify(&with, &without).change, Change::Tighten);
}

#[test]
fn the_lint_says_which_acknowledgements_hold() {
    let lint = |text: &str| {
        let found = lint_transfers(&parse(text), Some(Nodes { threshold: 2, parties: 3 }));
        found.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
    };
    assert_eq!(lint(&document(ANYWHERE)), "");
    for (text, mode, quorum) in
        [(text(ANYWHERE), "majority", "2 of 3"), (strict(), "strict", "3 of 3")]
    {
        let found = lint(&text);
        assert!(found.contains(&format!("use {mode} ")) && found.contains(quorum), "{found}");
    }
    assert!(lint(&edited("observers = 2", "observers = 1")).contains("trusts a single observer"));
}

#[test]
fn written_amounts_become_base_units() {
    let (policy, to) = (parse(&text(ANYWHERE)), at(DESK).to_string());
    let unnamed = format!("25000000 base units of {}", Asset::Erc20(TOKEN));
    for amount in ["25 USDC", &unnamed] {
        let prepared = prepare(&policy, "hot/7", amount, &to.to_lowercase(), "0.002 ETH").unwrap();
        let (stated_amount, fee_cap) = (amount.to_owned(), Some(2_000_000_000_000_000.into()));
        assert_eq!(
            prepared.transfer,
            TransferIntent { stated_amount, fee_cap, ..usdc(25_000_000) }
        );
    }
    let base = parse(&policy_text("ethereum:8453", "kinds = ['transfer']\nmax_fee = '1'", ""));
    assert_eq!(prepare(&base, "hot", "1 ETH", &to, "").unwrap().transfer.asset, Asset::Native);
    let solana = place(1).to_string();
    for (wallet, amount, to, cap, words) in [
        ("cold", "1 ETH", to.as_str(), "", "no wallet cold"),
        ("hot", "25", &to, "", "invalid amount"),
        ("hot", "25 DAI", &to, "", "invalid amount"),
        ("hot", "0.0000001 USDC", &to, "", "invalid amount"),
        ("hot", "0 USDC", &to, "", "above zero"),
        ("hot", "1 ETH", &to, "1 USDC", "invalid fee cap"),
        ("hot", "1 ETH", "bob", "", "invalid recipient"),
        ("hot", "1 ETH", &format!("eth:{to}"), "", "has a chain prefix"),
        ("hot", "1 ETH", &format!("{to} "), "", "has a space"),
        ("hot", "1 ETH", &solana, "", "not an address on"),
    ] {
        let error = prepare(&policy, wallet, amount, to, cap).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}
