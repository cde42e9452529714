//! Retiring a node: who may do it, and what stops counting.

use std::collections::BTreeSet;

use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::governance::{Change, check_quota_holders, check_tightening, classify};
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, Origin, RecordSet, Role};
use quorate_testkit::edit::EditText as _;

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

fn record(text: &str, names: &[&str], at_ms: u64) -> GovernanceRecord {
    GovernanceRecord::Policy(signed_document(text, names, at_ms))
}

/// A book that accepted the retirement of node 3 at `NOW`, and that version's text.
fn retired() -> (RecordSet, String) {
    let text = after(&document(""), RETIRED);
    (book(&document("")).with(record(&text, ALL, NOW), at(NOW)).unwrap(), text)
}

#[test]
fn a_retirement_is_a_loosening_and_waits() {
    let (accepted, text) = retired();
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
fn a_tightening_cannot_change_the_quota_holders() {
    let policy = |tables: &str| document("") + tables;
    let holders = |nodes: &str| policy(&format!("[ledger]\nnodes = {nodes}\n"));
    let old = holders("[1, 2, 3]");
    assert_needs_schema_3(&old, &holders("[3, 1, 2]"), false);
    for new in [holders("[1, 2]"), holders("[1, 2, 4]"), holders("[1, 2, 3, 4]"), policy("")] {
        assert_needs_schema_3(&old, &new, true);
        let [old, new] = [&old, &new].map(|it| parse(&it.edit("schema = 1", "schema = 3")));
        assert_eq!(classify(&old, &new).change, Change::Loosen);
    }
    assert_needs_schema_3(&policy(""), &holders("[1, 2]"), true);

    let relayer = hex::encode(public("svc:relayer", "key"));
    let relayer =
        format!("[[relayer]]\nid = 'svc:relayer'\nkey = '{relayer}'\nwallets = ['hot-sol']\n");
    assert_needs_schema_3(&(old + &relayer), &holders("[1, 2]"), true);
}

#[test]
fn another_loosening_can_change_the_quota_holders_below_schema_3() {
    let (old, new) = (parse(&document("")), parse(&after(&document(""), RETIRED)));
    assert_eq!(classify(&old, &new).change, Change::Loosen);
    assert_eq!(check_tightening(&old, &new), Ok(()));
}

#[test]
fn quota_holders_that_older_builds_changed_by_a_tightening_need_a_threshold_of_attestations() {
    let book = book(&document(""));
    let shown = record(&after(&document(""), "[ledger]\nnodes = [1, 2]\n"), &["erin"], NOW);
    let now = at(LATER);
    let entries = book.with(shown.clone(), at(NOW)).unwrap().attestation(&now);
    let by = |node| GovernanceAttestation {
        node,
        said_ms: LATER,
        entries: entries.clone(),
        signature: [0; 64],
    };
    for (attested, holders) in [(vec![by(1)], None), (vec![by(1), by(2)], Some([1, 2].into()))] {
        let after = book.replicate([shown.clone()], &attested, Role::Node, now).book;
        assert_eq!(after.in_force(&now).unwrap().document().quota_holders(), holders.as_ref());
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
        check_quota_holders(&parse(&retired().1), &cluster).map_err(|error| error.to_string())
    };
    assert_eq!(check(2, 3), Ok(()));
    assert!(check(3, 3).unwrap_err().contains("3 nodes must sign"));
    assert!(check(2, 2).unwrap_err().contains("the cluster has no node 3"));
}

#[test]
fn schema_5_names_its_quota_holders_and_lets_only_them_sign() {
    let policy =
        |schema: &str, ledger: &str| parse(&(document("").edit("schema = 1", schema) + ledger));
    let named = "[ledger]\nnodes = [1, 2]\n";
    assert!(policy("schema = 4", named).may_sign(3));
    assert_eq!([2, 3].map(|node| policy("schema = 5", named).may_sign(node)), [true, false]);

    assert!(check_quota_holders(&policy("schema = 4", ""), &cluster()).is_ok());
    let refusal = check_quota_holders(&policy("schema = 5", ""), &cluster()).unwrap_err();
    assert!(refusal.to_string().contains("the quota holders are not named"), "{refusal}");
}

#[test]
fn attestations_of_a_retired_node_do_not_count_whatever_their_date() {
    let (book, text) = retired();
    let next = record(&after(&text, RETIRED), &["erin"], LATER);
    let frozen = GovernanceRecord::Action(vec![freeze("erin", "laptop", LATER)]);
    let now = at(LATER + 2 * HOUR);
    for (shown, honest) in [(next, &[1][..]), (frozen, &[])] {
        let mut entries = book.with(shown.clone(), at(LATER)).unwrap().attestation(&now);
        // The second date is from before the retirement.
        for said_ms in [LATER, NOW - HOUR] {
            entries.insert(shown.id(), said_ms);
            for role in [Role::Node, Role::Coordinator] {
                let accepts = |last: u16| {
                    let by = |node| GovernanceAttestation {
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
