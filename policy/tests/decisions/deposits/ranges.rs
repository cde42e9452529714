//! The syntax of ranges and selectors, overlaps, and changes to a range.

use quorate_policy::child_range::ChildRange;
use quorate_policy::compare::compare;
use quorate_policy::document::Document;
use quorate_policy::governance::{Change, classify};
use quorate_policy::intent::Intent;
use quorate_policy::wallet_selector::WalletSelector;
use serde_json::Value;

use crate::decisions::support::*;

/// A wallet's chain, path and range; an empty range is left out.
type WalletKeyPaths<'a> = (&'a str, &'a str, &'a str);

fn with_wallets(wallets: &[WalletKeyPaths<'_>]) -> String {
    let tables = wallets.iter().enumerate().map(|(number, (chain, path, range))| {
        let children = if range.is_empty() { String::new() } else { format!("children = \"{range}\"\n") };
        format!(
            "[[wallet]]\nid = \"w{number}\"\nkey_id = \"{}\"\nchain = \"{chain}\"\npath = \"{path}\"\n{children}kinds = [\"transfer\"]\nmax_fee = \"1\"\n",
            "22".repeat(32)
        )
    });
    document(&tables.collect::<String>())
}

#[test]
fn selectors_have_one_spelling() {
    let vectors = include_str!("../../../../tests/vectors/client/deposits.json");
    let vectors: Value = serde_json::from_str(vectors).unwrap();
    for (group, is_valid) in [("valid", true), ("invalid", false)] {
        for text in vectors["selectors"][group].as_array().unwrap() {
            let text = text.as_str().unwrap();
            let parsed = WalletSelector::parse(text).map(|selector| selector.to_string());
            assert_eq!(parsed.ok().as_deref(), is_valid.then_some(text));
            let intent = Intent { wallet: text.to_owned(), ..intent_of(vec![1], "svc:payout") };
            assert_eq!(Intent::decode(&intent.encode()).is_ok(), is_valid, "{text}");
        }
    }
    let longest = format!("{}/2147483647/to/2147483647", "w".repeat(64));
    let intent = Intent { wallet: longest, ..intent_of(vec![1], "svc:payout") };
    assert_eq!(Intent::decode(&intent.encode()), Ok(intent));
}

#[test]
fn malformed_ranges_are_refused() {
    let deepest = format!("m{}/*", "/1".repeat(15));
    for text in ["m/*", "m/1/*", "m/1/5-5", "m/*/1", "m/44/60/1-9/0/0", &deepest] {
        assert_eq!(ChildRange::parse(text).unwrap().to_string(), text);
    }
    let too_deep = deepest.replace('*', "1/*");
    for text in [
        "",
        "m",
        "*",
        "m/1",
        "m/1'/*",
        "m/*/1'",
        "m/*/01",
        "m/*/",
        "m//*",
        "m/*/2147483648",
        "m/0-1/2/3-4",
        "m/9-1/0",
        "m/*/*",
        "m/9-1",
        "m/0-2147483648",
        "m/01-2",
        &too_deep,
        &format!("{deepest}/1"),
    ] {
        assert!(ChildRange::parse(text).is_err(), "{text}");
    }
}

#[test]
fn no_address_belongs_to_two_wallets() {
    const ETH: &str = "ethereum:1";
    const BTC: &str = "bitcoin:mainnet";
    let first = (ETH, "m/0", "m/1/10-19");
    let suffixed = (ETH, "m/0", "m/1/10-19/5");
    let cases: [(&[WalletKeyPaths<'_>], Option<&str>); 22] = [
        (&[first, (ETH, "m/2", "m/1/20-29")], None),
        (&[first, (ETH, "m/1/9", "")], None),
        (&[first, ("ethereum:8453", "m/0", "m/1/10-19")], None),
        (&[first, (ETH, "m/2", "m/1/19-29")], Some("overlaps with wallet w1")),
        (&[first, (ETH, "m/1/10", "")], Some("overlaps with wallet w1")),
        (&[(ETH, "m/1/19", ""), first], Some("overlaps with wallet w0")),
        (&[("solana:mainnet", "m/0", "m/1/*"), ("solana:devnet", "m/1/7", "")], Some("overlaps")),
        (&[(ETH, "m/1/0", "m/1/*")], Some("includes the wallet's own path")),
        (&[(BTC, "m/3", "m/3/0/*"), (BTC, "m/4", "m/4/*")], None),
        (&[(BTC, "m/3", "m/1/*")], Some("one or two steps below")),
        (&[(BTC, "m/3", "m/3/0/0/*")], Some("one or two steps below")),
        (&[(BTC, "m/3", "m/3/*/0")], Some("vary in the last step")),
        (&[(ETH, "m/1/7/0", "m/1/*/0")], Some("includes the wallet's own path")),
        (&[suffixed, (ETH, "m/2", "m/1/19-29/5")], Some("overlaps with wallet w1")),
        (&[suffixed, (ETH, "m/2", "m/1/12/*")], Some("overlaps with wallet w1")),
        (&[suffixed, (ETH, "m/2", "m/*/12/5")], Some("overlaps with wallet w1")),
        (&[suffixed, (ETH, "m/1/12/5", "")], Some("overlaps with wallet w1")),
        (&[suffixed, (ETH, "m/2", "m/1/10-19/6")], None),
        (&[suffixed, (ETH, "m/2", "m/1/12/6-9")], None),
        (&[suffixed, (ETH, "m/2", "m/1/20/*")], None),
        (&[suffixed, (ETH, "m/1/12", "m/1/13-19")], None),
        (&[suffixed, (ETH, "m/1/12/6", "m/1/*/5/0")], None),
    ];
    for (wallets, expected) in cases {
        match (Document::parse(with_wallets(wallets).as_bytes()), expected) {
            (Ok(_), None) => {}
            (Err(error), Some(text)) if error.to_string().contains(text) => {}
            (found, _) => panic!("{wallets:?}: {:?}", found.err()),
        }
    }
}

#[test]
fn new_children_loosen_the_policy_and_are_shown_to_signers() {
    let with = |range| parse(&with_wallets(&[("ethereum:1", "m/0", range)]));
    for (old, new, expected) in [
        ("", "m/1/0-9", Change::Loosen),
        ("m/1/0-9", "m/1/0-10", Change::Loosen),
        ("m/1/1-9", "m/1/0-5", Change::Loosen),
        ("m/1/*", "m/2/0-9", Change::Loosen),
        ("m/1/*", "m/1/0-9", Change::Tighten),
        ("m/1/*", "", Change::Tighten),
        ("m/1/*", "m/1/0-9/0", Change::Loosen),
        ("m/1/*/0", "m/1/0-9", Change::Loosen),
        ("m/1/*/0", "m/1/0-9/1", Change::Loosen),
        // The same address under another index.
        ("m/1/*/0", "m/1/7/0-0", Change::Loosen),
        ("m/1/*/0", "m/1/0-9/0", Change::Tighten),
    ] {
        assert_eq!(classify(&with(old), &with(new)).change, expected, "{old} to {new}");
        let differences = compare(&with(old), &with(new)).differences;
        let [difference] = differences.as_slice() else { panic!("{differences:?}") };
        let text = difference.to_string();
        assert!(text.contains("deposit addresses") && text.contains(new), "{text}");
        assert_eq!(difference.direction.as_str() == "loosens", expected == Change::Loosen);
    }
    assert!(!with("m/1/*").predates_nested_calls() && with("").predates_nested_calls());
}
