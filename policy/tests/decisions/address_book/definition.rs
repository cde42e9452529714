//! `[[address_list]]` in a policy: checks, classification, descriptions and lint.

use quorate_policy::compare::{compare, describe};
use quorate_policy::document::restriction::Restriction;
use quorate_policy::document::{Destinations, Document};
use quorate_policy::governance::Change::{Loosen, Tighten};
use quorate_policy::governance::classify;
use quorate_policy::lint::{Lint, lint};
use quorate_testkit::edit::EditText as _;

use super::*;
use crate::decisions::restrictions::restriction;

const TO_LIST: &str = "{ list = \"vendors\" }";

#[test]
fn a_list_without_a_delay_is_described_as_such() {
    let text = text(RULE).edit("delay = \"2h\"", "delay = \"0s\"");
    let entries = describe(&Document::parse(text.as_bytes()).unwrap());
    let line = entries.iter().find(|entry| entry.part == "address_list").unwrap().to_string();
    assert!(line.contains("delay of additions: 0"), "{line}");
}

#[test]
fn invalid_lists_and_references_are_refused() {
    for (old, new, expected) in [
        (TO_LIST, "{ list = \"other\" }", "there is no address list other"),
        (TO_LIST, "{ lists = \"vendors\" }", "unknown key"),
        ("\"allow\"", "\"deny\"", "a deny rule cannot name an address list"),
        ("\"treasury\", min = 2", "\"treasury\", min = 4", "must sign, but only 3 can"),
        ("\"treasury\", min = 2", "\"aml\", min = 1", "must sign, but only 0 can"),
        ("delay = \"2h\"\n", "", "this key is missing"),
        ("delay = \"2h\"", "delay = \"2h\"\nremove = \"nobody\"", "nobody is in group nobody"),
        ("delay = \"2h\"", "delay = \"2h\"\nremove = \"siem\"", "no person could remove"),
        ("[[rule]]", &(list() + "[[rule]]"), "address list vendors is already defined"),
    ] {
        let error = Document::parse(text(RULE).edit(old, new).as_bytes()).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    let deny = restriction(&format!("deny = {{ to = {TO_LIST} }}"), "erin");
    assert!(Restriction::parse(&deny.document).is_err());
}

#[test]
fn a_rule_names_its_list() {
    let document = parse(&text(RULE));
    let list = document.address_lists().keys().next().unwrap();
    assert_eq!(document.rules()[0].matches.to, Destinations::List(list.clone()));
}

#[test]
fn changes_to_a_list_are_classified() {
    let base = text(RULE);
    let second = list().edit("vendors", "second");
    let token = format!(", \"{MINT}\"");
    let fixed = format!("\"{}\"", place(1));
    // Each edit is a loosening. The last column is the classification of its reversal.
    for (old, new, reversed) in [
        ("[[rule]]", &*(second.clone() + "[[rule]]"), Tighten),
        ("\"ethereum:1\"", "\"ethereum:1\", \"ethereum:10\"", Tighten),
        (&token, &*format!("{token}, \"{}\"", Asset::SplMint([8; 32])), Tighten),
        ("\"treasury\", min = 2", "\"treasury\", min = 1", Tighten),
        ("\"treasury\", min = 2", "\"security\", min = 2", Loosen),
        ("\"2h\"", "\"1h\"", Tighten),
        ("[\"risk\"]", "[\"risk\", \"treasury\"]", Tighten),
        ("delay = \"2h\"", "delay = \"2h\"\nremove = \"risk\"", Loosen),
        (TO_LIST, "\"any\"", Tighten),
        (TO_LIST, "\"allowlist\"", Loosen),
        (TO_LIST, &fixed, Loosen),
    ] {
        let (before, after) = (parse(&base), parse(&base.edit_first(old, new)));
        assert_eq!(classify(&before, &after).change, Loosen, "{new}");
        assert_eq!(classify(&after, &before).change, reversed, "{new}");
        assert!(!compare(&before, &after).differences.is_empty(), "{new}");
    }
    let two_lists = text(&(second + RULE));
    let moved = parse(&two_lists.edit(TO_LIST, "{ list = \"second\" }"));
    let differences = compare(&parse(&two_lists), &moved).differences;
    assert_eq!(
        Vec::from_iter(differences.iter().map(|it| format!("{}: {it}", it.direction.as_str()))),
        ["loosens: rule vendors, recipients: was address list vendors; now address list second"]
    );
}

#[test]
fn new_recipients_tighten_when_a_list_rule_becomes_a_deny_rule() {
    let deny = RULE.edit("allow", "deny").edit(TO_LIST, &format!("\"{}\"", place(1)));
    let differences = compare(&parse(&text(RULE)), &parse(&text(&deny))).differences;
    let recipients = differences.iter().find(|difference| difference.fields[0].key == "match.to");
    assert_eq!(recipients.unwrap().direction.as_str(), "tightens");
}

#[test]
fn dropping_the_conditions_of_a_list_rule_loosens_if_another_rule_may_allow_its_entries() {
    let strict = format!("{RULE}delay = \"1h\"\n");
    let fixed = RULE.edit(TO_LIST, &format!("\"{}\"", place(1))).edit("vendors", "fixed");
    assert_eq!(classify(&parse(&text(&strict)), &parse(&text(""))).change, Tighten);
    let both = parse(&text(&(strict + &fixed)));
    assert_eq!(classify(&both, &parse(&text(&fixed))).change, Loosen);
    let strict_fixed = parse(&text(&format!("{RULE}{fixed}delay = \"1h\"\n")));
    assert_eq!(classify(&strict_fixed, &parse(&text(RULE))).change, Loosen);
}

#[test]
fn the_id_of_a_deleted_list_is_never_used_again() {
    let one = text("");
    let two = edited(&one, (&list(), "# deleted\n"));
    let deleted = restarted(&with_version(&book(&one), &two, NOW));
    let submit = |list: &str| {
        let three = edited(&two, ("# deleted\n", list));
        deleted
            .with(GovernanceRecord::Policy(signed_document(&three, LOOSEN, NOW + 1)), at(NOW + 1))
    };
    assert!(submit(&list()).unwrap_err().to_string().contains("vendors was deleted"));
    assert!(submit(&list().edit("vendors", "vendors-2")).is_ok());
}

#[test]
fn lint_knows_lists() {
    let has = |text: &str, wanted: Lint, part: &str| {
        let found = lint(&parse(text), None);
        found.iter().any(|it| it.lint == wanted && it.message.contains(part))
    };
    let base = text(RULE);
    assert!(has(&text(""), Lint::AllowlistUnused, "vendors"));
    assert!(has(
        &base.edit("\"treasury\", min = 2", "\"treasury\", min = 1"),
        Lint::OnePersonLoosens,
        "vendors"
    ));
    assert!(has(&base.edit("\"solana:devnet\", ", ""), Lint::RuleNeverMatches, "vendors"));
    let limited =
        format!("{base}limits = [{{ scope = \"tx\", asset = \"native\", max = \"1\" }}]\n");
    assert!(has(&limited, Lint::AssetWithoutLimit, "spl:"));
    assert!(!has(&base, Lint::GroupUnused, "treasury"));
    let deny =
        format!("[[rule]]\nid = \"no\"\neffect = \"deny\"\nmatch = {{ to = \"{}\" }}\n", place(1));
    assert!(!has(&(base + &deny), Lint::RuleNeverMatches, ""));
}
