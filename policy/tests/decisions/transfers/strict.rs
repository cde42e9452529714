//! Predicting strict acknowledgements from a transfer and the policy history.

use quorate_policy::compare::cautions;
use quorate_policy::document::Document;
use quorate_policy::draft::successor;
use quorate_policy::evaluate::entry::obligations;
use quorate_policy::evaluate::strict::may_be_strict;
use quorate_policy::governance::{Change, classify};
use quorate_policy::lint::Nodes;
use quorate_policy::lint::transfers::lint_transfers;
use quorate_policy::records::GovernanceRecord;
use quorate_policy::records::book::closing_terms::{closing_terms, was_authentic};
use quorate_policy::transfers::rounds::{acknowledgement_quorum, strict_closing_quorum};
use quorate_testkit::edit::EditText as _;

use super::semantics::{WRAPPED, allow, attempt, party, text, transfer};
use super::*;
use crate::decisions::restrictions::{at, book, suspension};

const STRICT: &str = "acknowledgements = 'strict'";

#[test]
fn a_transfer_may_be_strict_whenever_its_attempt_is() {
    let token = format!("spl:{}", place(9));
    let over = |asset: &str| format!("asset = '{asset}', amount_over = '{SOL}'");
    // The fee cap and rent count towards an amount of the coin.
    for (matches, asset, amount, expected) in [
        (over("native"), "native", SOL - 500_000, true),
        (over("native"), "native", SOL / 2, false),
        (over("native"), WRAPPED, SOL - 2_000_000, true),
        (over("native"), WRAPPED, SOL / 2, false),
        (over("native"), &token, 2 * SOL, false),
        (over(&token), &token, SOL + 1, true),
        (over(&token), &token, SOL, false),
        ("initiator = 'bob'".to_owned(), "native", SOL, false),
        ("wallet = 'hot', to = 'allowlist'".to_owned(), "native", SOL, true),
    ] {
        let party = party(&(allow("strict", &matches, STRICT) + ANYWHERE));
        let transfer = transfer(&party, asset, amount, 1);
        let approved = party.approved(&attempt(&party, &transfer), &[]);
        assert_eq!(obligations(&approved).unwrap().is_strict, expected, "{matches} {asset}");
        assert_eq!(
            may_be_strict(party.policy.document(), &transfer),
            expected,
            "{matches} {asset}"
        );
    }
}

#[test]
fn closing_uses_every_version_since_the_transfer() {
    let one = text(&allow("pay", "", STRICT)) + "[ledger]\nnames = '40d'\n";
    let two = successor(one.as_bytes()).unwrap().edit(STRICT, "").edit("'40d'", "'50d'");
    let two = two.edit(&machine("svc:payout", ""), "");
    let two = GovernanceRecord::Policy(signed_document(&two, &["erin", "frank", "grace"], NOW));
    let suspended = book(&one).with(suspension("svc:payout", "key", "erin"), at(NOW)).unwrap();
    let book = suspended.with(two, at(NOW)).unwrap();
    let transfer = transfer(&party(""), "native", SOL, 1);
    for (hours, is_under_first, days) in [(47, true, 40), (48, false, 50)] {
        let since_ms = NOW + hours * HOUR;
        let terms = closing_terms(&book, &transfer, since_ms);
        assert_eq!((terms.is_strict, terms.key_retention_ms), (is_under_first, days * 24 * HOUR));
        assert_eq!(was_authentic(&book, &transfer, since_ms), is_under_first);
    }
}

const MAJORITY: &str = "[ledger]\nacknowledgements = 'majority'\n";

/// Returns a policy of this schema whose only rule ends with `more`.
fn in_schema(schema: u8, more: &str) -> String {
    text(&(allow("pay", "", "") + more)).edit("schema = 1", &format!("schema = {schema}"))
}

fn parsed(schema: u8, more: &str) -> Document {
    Document::parse(in_schema(schema, more).as_bytes()).unwrap()
}

#[test]
fn schema_4_is_strict_unless_the_ledger_accepts_a_majority() {
    let explicit = MAJORITY.edit("majority", "strict");
    for (schema, more, expected) in
        [(4, "", true), (4, &explicit, true), (4, MAJORITY, false), (3, "", false)]
    {
        let party = Party { policy: installed(&in_schema(schema, more)), ..party("") };
        let transfer = transfer(&party, "native", SOL, 1);
        let approved = party.approved(&attempt(&party, &transfer), &[]);
        assert_eq!(obligations(&approved).unwrap().is_strict, expected, "{schema} {more}");
        assert_eq!(may_be_strict(party.policy.document(), &transfer), expected);

        let nodes = Some(Nodes { threshold: 2, parties: 3 });
        let advice = lint_transfers(party.policy.document(), nodes)[0].to_string();
        assert_eq!(advice.contains("no node is spare"), expected, "{advice}");
        assert_eq!(advice.contains("one node together"), !expected, "{advice}");
    }
}

#[test]
fn each_schema_has_one_place_for_acknowledgements() {
    for (schema, more, remedy) in [
        (4, STRICT, "unless [ledger] has acknowledgements"),
        (4, "acknowledgements = 'majority'", "unless [ledger] has acknowledgements"),
        (3, MAJORITY, "quorate policy upgrade"),
        (4, "[ledger]\nacknowledgements = 'all'", "must be \"majority\" or \"strict\""),
    ] {
        let error = Document::parse(in_schema(schema, more).as_bytes()).unwrap_err();
        assert!(error.to_string().contains(remedy), "{error}");
    }
}

#[test]
fn choosing_a_majority_loosens() {
    let strict = parsed(4, "");
    let majority = parsed(4, MAJORITY);
    assert_eq!(classify(&strict, &majority).change, Change::Loosen);
    assert_eq!(classify(&majority, &strict).change, Change::Tighten);
    assert_eq!(classify(&majority, &majority).change, Change::Tighten);
    assert!(cautions(Some(&strict), &majority, None).accepts_majority);
    assert!(!cautions(Some(&majority), &majority, None).accepts_majority);

    let strict_rule = parsed(3, STRICT);
    for (new, expected) in [(&strict, false), (&majority, true)] {
        let reasons = classify(&strict_rule, new).loosened.join("; ");
        assert_eq!(reasons.contains("strict acknowledgements"), expected, "{reasons}");
    }
}

#[test]
fn a_strict_closing_shares_a_threshold_with_every_strict_quorum() {
    for holders in 2..=32_u16 {
        for threshold in 2..=holders {
            let all = usize::from(holders);
            let closing = strict_closing_quorum(all, threshold);
            let shared = closing + acknowledgement_quorum(all, threshold, true) - all;
            assert_eq!(shared, usize::from(threshold), "{threshold} of {holders}");
            assert!(closing > all / 2 && closing >= shared, "{threshold} of {holders}");
        }
    }
}

#[test]
fn closing_takes_the_largest_quorum_of_the_versions_since_the_transfer() {
    let transfer = transfer(&party(""), "native", SOL, 1);
    // The quorums of 2 of 3 and 3 of 5.
    for (first, second, expected) in [
        (in_schema(3, ""), "", [2, 4]),
        (in_schema(3, ""), MAJORITY, [2, 3]),
        (in_schema(4, ""), MAJORITY, [2, 4]),
        (in_schema(3, STRICT), "", [3, 4]),
    ] {
        let next = successor(first.as_bytes()).unwrap().replace("schema = 3", "schema = 4");
        let next = next.replace(STRICT, "") + second;
        let next = signed_document(&next, &["erin", "frank", "grace"], NOW);
        let book = book(&first).with(GovernanceRecord::Policy(next), at(NOW)).unwrap();
        let terms = closing_terms(&book, &transfer, NOW);
        assert_eq!([terms.quorum(3, 2), terms.quorum(5, 3)], expected, "{first}");
    }
}
