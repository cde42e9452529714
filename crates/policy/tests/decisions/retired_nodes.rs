//! Retiring a node: who may do it, and what stops counting.

use std::collections::BTreeSet;

use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::governance::{Change, check_keepers, classify};
use quorate_policy::internal::lint_semantics;
use quorate_policy::records::{Book, Origin, Record, Role, Testimony};

use crate::decisions::restrictions::{at, book};
use crate::decisions::support::*;

/// The quorum for a loosening.
const ALL: &[&str] = &["erin", "frank", "grace"];
/// A time after the loosening delay.
const LATER: u64 = NOW + 100 * HOUR;
const RETIRED: &str = "retired_nodes = [3]\n[ledger]\nnodes = [1, 2]\n";

fn after(previous: &str, keys: &str) -> String {
    let (version, hash) = (parse(previous).version() + 1, PolicyHash::of(previous.as_bytes()));
    document_of(version, Some(&hash), &[keys, GOVERNANCE, &people(), &wallet()])
}

fn record(text: &str, names: &[&str], at_ms: u64) -> Record {
    Record::Policy(signed_document(text, names, at_ms))
}

/// A book that accepted the retirement of node 3 at `NOW`, and that version's text.
fn retired() -> (Book, String) {
    let text = after(&document(""), RETIRED);
    (book(&document("")).with(record(&text, ALL, NOW), at(NOW)).unwrap(), text)
}

#[test]
fn a_retirement_is_a_loosening_and_waits() {
    let (accepted, text) = retired();
    assert!(parse(&text).needs_administration_support());
    let classification = classify(&parse(&document("")), &parse(&text));
    assert_eq!(classification.change, Change::Loosen);
    assert_eq!(classification.loosened, ["node 3 is retired, which cannot be undone"]);
    assert!(book(&document("")).with(record(&text, &["erin"], NOW), at(NOW)).is_err());
    assert_eq!(accepted.retired_nodes(&at(NOW + HOUR)), BTreeSet::new());
    assert_eq!(accepted.retired_nodes(&at(LATER)), [3].into());
    // While it waits, a tightening vetoes it.
    let veto = record(&after(&document(""), ""), &["erin"], NOW + HOUR);
    let vetoed = accepted.with(veto, at(NOW + HOUR)).unwrap();
    assert_eq!(vetoed.retired_nodes(&at(LATER)), BTreeSet::new());
}

#[test]
fn from_schema_3_one_governor_cannot_change_the_quota_holders() {
    for (schema, change) in [("schema = 1", Change::Tighten), ("schema = 3", Change::Loosen)] {
        let policy = |holders: &str| {
            parse(
                &format!("{}[ledger]\nnodes = {holders}\n", document(""))
                    .replace("schema = 1", schema),
            )
        };
        let old = policy("[1, 2, 3]");
        assert_eq!(classify(&old, &old).change, Change::Tighten);
        for holders in ["[1, 2]", "[1, 2, 4]", "[1, 2, 3, 4]"] {
            assert_eq!(classify(&old, &policy(holders)).change, change, "{schema}: {holders}");
        }
    }
}

#[test]
fn lint_says_when_one_governor_can_change_the_holders_of_a_rolling_limit() {
    let relayer = hex::encode(public("svc:relayer", "key"));
    let relayer =
        format!("[[relayer]]\nid = 'svc:relayer'\nkey = '{relayer}'\nwallets = ['hot-sol']\n");
    let rolling = "scope = 'wallet', window = '24h'";
    for (schema, scope, tables, is_noted) in [
        ("schema = 1", rolling, "", true),
        ("schema = 1", "scope = 'tx'", "", false),
        ("schema = 1", rolling, &relayer, true),
        ("schema = 3", rolling, "", false),
    ] {
        let rule = format!(
            "[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {{}}\n\
             limits = [{{ {scope}, asset = 'native', max = '1000' }}]\n"
        );
        let policy =
            |rest: &str| parse(&document(&(rule.clone() + rest)).replace("schema = 1", schema));
        let (old, new) = (policy(tables), policy("[ledger]\nnodes = [1, 2]\n"));
        assert_eq!(classify(&old, &new).change == Change::Tighten, schema == "schema = 1");
        let found = lint_semantics(&old);
        let has_note = found.iter().any(|it| it.message.contains("quota holders"));
        assert_eq!(has_note, is_noted, "{schema}: {rule}");
    }
}

#[test]
fn a_retirement_cannot_be_undone() {
    let (book, text) = retired();
    let other_branch = after(&after(&document(""), ""), "");
    for undoing in [after(&text, ""), other_branch] {
        let error = book.submit(record(&undoing, ALL, LATER), Origin::Host, at(LATER)).unwrap_err();
        assert!(error.to_string().contains("cannot be undone"), "{error}");
    }
    let kept = book.with(record(&after(&text, RETIRED), &["erin"], LATER), at(LATER)).unwrap();
    assert_eq!(kept.retired_nodes(&at(LATER)), [3].into());
}

#[test]
fn a_threshold_of_quota_holders_remains() {
    for holders in ["", "[ledger]\nnames = \"1d\"\n", "[ledger]\nnodes = [1, 2, 3]\n"] {
        let text = after(&document(""), &format!("retired_nodes = [3]\n{holders}"));
        let error = Document::parse(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("node 3 is retired but still a quota holder"), "{error}");
    }
    let check = |threshold, nodes: u16| {
        let node = |index| NodeEntry { index, identity: [0; 32], exchange: [0; 32] };
        let cluster =
            ClusterFile { threshold, nodes: (1..=nodes).map(node).collect(), ..cluster() };
        check_keepers(&parse(&retired().1), &cluster).map_err(|error| error.to_string())
    };
    assert_eq!(check(2, 3), Ok(()));
    assert!(check(3, 3).unwrap_err().contains("3 nodes must sign"));
    assert!(check(2, 2).unwrap_err().contains("the cluster has no node 3"));
}

#[test]
fn attestations_of_a_retired_node_do_not_count_whatever_their_date() {
    let (book, text) = retired();
    let next = record(&after(&text, RETIRED), &["erin"], LATER);
    let frozen = Record::Order(vec![freeze("erin", "laptop", LATER)]);
    let now = at(LATER + 2 * HOUR);
    for (shown, honest) in [(next, &[1][..]), (frozen, &[])] {
        let mut entries = book.with(shown.clone(), at(LATER)).unwrap().attestation(&now);
        // The second date is from before the retirement.
        for said_ms in [LATER, NOW - HOUR] {
            entries.insert(shown.id(), said_ms);
            for role in [Role::Node, Role::Coordinator] {
                let accepts = |last: u16| {
                    let by = |node| Testimony {
                        node,
                        said_ms,
                        entries: entries.clone(),
                        signature: [0; 64],
                    };
                    let all: Vec<_> = honest.iter().copied().chain([last]).map(by).collect();
                    book.replicate([shown.clone()], &all, role, now).book.follows(&shown.id())
                };
                assert!(!accepts(3), "{role:?} {said_ms}");
                assert!(accepts(2) || said_ms < LATER, "{role:?} {said_ms}");
            }
        }
    }
}
