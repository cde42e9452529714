//! Predicting strict acknowledgements from a transfer and the policy history.

use quorate_policy::draft::successor;
use quorate_policy::evaluate::entry::obligations;
use quorate_policy::evaluate::strict::may_be_strict;
use quorate_policy::records::GovernanceRecord;
use quorate_policy::records::book::closing_terms::{closing_terms, was_authentic};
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
