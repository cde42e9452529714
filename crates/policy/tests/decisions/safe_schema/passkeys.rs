//! Passkeys alone grant nothing.

use quorate_policy::credential::CredentialKey;
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::governance::{Change, KeyOperation, SignedDocument, authorise, install};
use quorate_policy::id::CredentialId;
use quorate_policy::records::{GovernanceRecord, Moment, Origin, RecordSet};
use quorate_policy::statement::{
    PolicyConsent, SignedStatement, Statement, StatementHeader, Unfreeze,
};
use quorate_testkit::edit::EditText as _;

use super::{DENY, PAY, with_schema};
use crate::decisions::address_book::{addition, entry, list};
use crate::decisions::orders::{export, refresh, reshare, retire};
use crate::decisions::passkeys::{
    GOVERNORS, book, laptop, successor, suspend, touch, with_passkeys,
};
use crate::decisions::support::*;
use crate::decisions::webauthn::{BOUND, passkey};

const NEEDS_KEY: &str = "1 signature that is not a passkey's (erin, frank, grace)";

fn text(schema: u8) -> String {
    let export = "export = { quorum = [{ group = 'security', min = 2 }] }\n";
    let text = document_of(1, None, &[GOVERNANCE, export, &people(), &wallet(), PAY]);
    with_schema(schema, &with_passkeys(text))
}

/// Returns the signatures of all governors' passkeys, and of the keys of `with_key`.
fn signatures(
    with_key: &[&str],
    statement: impl Fn(StatementHeader) -> Statement,
) -> Vec<SignedStatement> {
    let passkeys = GOVERNORS.map(|name| touch(&statement(common(name, "passkey", NOW)), BOUND));
    let keys = with_key.iter().map(|name| sign(&statement(common(name, "laptop", NOW))));
    passkeys.into_iter().chain(keys).collect()
}

fn consents(text: &str, with_key: &[&str]) -> SignedDocument {
    let signatures = signatures(with_key, |common| {
        Statement::Policy(PolicyConsent {
            common,
            policy_id: "treasury".to_owned(),
            version: parse(text).version(),
            policy: *PolicyHash::of(text.as_bytes()).as_bytes(),
        })
    });
    SignedDocument { document: text.into(), signatures }
}

fn loosen(book: &RecordSet, text: &str, with_key: &[&str]) -> Result<(), String> {
    let next = successor(text).edit("max_fee = \"100000\"", "max_fee = \"200000\"");
    let record = GovernanceRecord::Policy(consents(&next, with_key));
    book.with(record, Moment::of_wall(NOW)).map(drop).map_err(|error| error.to_string())
}

#[test]
fn a_loosening_needs_the_key_of_a_governor() {
    assert_eq!(loosen(&book(&text(3)), &text(3), &[]), Ok(()));

    let text = text(4);
    let book = book(&text);
    let refusal = Err(format!("a loosening needs {NEEDS_KEY}"));
    assert_eq!(loosen(&book, &text, &[]), refusal);
    assert_eq!(loosen(&book, &text, &["alice"]), refusal);
    assert_eq!(loosen(&book, &text, &["grace"]), Ok(()));
}

#[test]
fn passkeys_alone_tighten_but_do_not_leave_schema_4() {
    let policy = installed(&text(4));
    let next = |text: &str| install(Some(&policy), &cluster(), &consents(text, &[]), NOW);

    let tighter = successor(&text(4)) + DENY;
    assert_eq!(next(&tighter).unwrap().change(), Change::Tighten);
    let refusal = next(&tighter.edit("schema = 4", "schema = 3")).unwrap_err();
    assert_eq!(refusal.to_string(), format!("a loosening needs {NEEDS_KEY}"));
}

#[test]
fn a_first_policy_needs_the_key_of_a_first_governor() {
    let mut cluster = cluster();
    for mut governor in cluster.genesis.governors.clone() {
        governor.credential = CredentialId::parse("passkey").unwrap();
        governor.key = CredentialKey::from(&passkey(governor.person.as_str()));
        cluster.genesis.governors.push(governor);
    }
    let first = |schema, with_key| install(None, &cluster, &consents(&text(schema), with_key), NOW);

    assert!(first(3, &[]).is_ok());
    assert!(first(4, &[]).unwrap_err().to_string().contains("not a passkey's"));
    assert!(first(4, &["erin"]).is_ok());
}

#[test]
fn an_unfreeze_needs_a_key() {
    let unfreeze = |schema, with_key| {
        let stop = GovernanceRecord::Action(vec![freeze("erin", "laptop", NOW - MINUTE)]);
        let frozen = book(&text(schema)).with(stop, Moment::of_wall(NOW - MINUTE)).unwrap();
        let signed = signatures(with_key, |common| Statement::Unfreeze(Unfreeze { common }));
        let outcome = frozen.with(GovernanceRecord::Action(signed), Moment::of_wall(NOW));
        outcome.map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(unfreeze(3, &[]), Ok(()));
    assert_eq!(unfreeze(4, &[]), Err(format!("an unfreeze needs {NEEDS_KEY}")));
    assert_eq!(unfreeze(4, &["frank"]), Ok(()));
}

#[test]
fn every_key_operation_needs_a_key() {
    let [refresh, reshare] = [refresh(), reshare()].map(KeyOperation::Reshare);
    for operation in [refresh, reshare, retire(), export()] {
        let check = |schema, with_key| {
            let signed = signatures(with_key, |common| operation.clone().statement(common));
            authorise(Some(&parse(&text(schema))), &cluster(), &signed, NOW)
        };
        assert_eq!(check(3, &[]).as_ref(), Ok(&operation));
        assert!(check(4, &[]).unwrap_err().to_string().contains("not a passkey's (erin, frank"));
        assert_eq!(check(4, &["erin"]).as_ref(), Ok(&operation));
    }
}

#[test]
fn an_addition_to_an_address_list_needs_a_key() {
    let list = list().edit("treasury", "security");
    let add = |schema, with_key| {
        let book = book(&(text(schema) + &list));
        let record = addition(&book, vec![entry(place(1))], NOW);
        let signatures = signatures(with_key, |common| Statement::Policy(record.consent(common)));
        let signed = SignedDocument { document: record.render(), signatures };
        book.with_address_record(&signed, Origin::Coordinator, Moment::of_wall(NOW))
    };
    assert!(add(3, &[]).is_ok());
    for with_key in [&[][..], &["grace"]] {
        let refusal = add(4, with_key).unwrap_err().to_string();
        assert!(refusal.contains("1 signature that is not a passkey's (erin, frank)"), "{refusal}");
    }
    assert!(add(4, &["erin"]).is_ok());

    let by_board = list.edit("\"security\", min = 2", "\"board\", min = 1");
    let no_key = text(4).edit(&laptop("grace"), "") + &by_board;
    let refusal = Document::parse(no_key.as_bytes()).unwrap_err().to_string();
    assert!(refusal.contains("address_list[0].add"), "{refusal}");
}

#[test]
fn a_suspended_key_counts_only_once_no_other_is_left() {
    let text = text(4);
    let one_left = suspend(&suspend(&book(&text), "erin", "laptop"), "frank", "laptop");
    assert!(loosen(&one_left, &text, &["erin"]).unwrap_err().contains("not a passkey's (grace)"));

    let none_left = suspend(&one_left, "grace", "laptop");
    assert!(loosen(&none_left, &text, &[]).unwrap_err().contains("not a passkey's"));
    assert_eq!(loosen(&none_left, &text, &["erin"]), Ok(()));
}

#[test]
fn two_governors_have_keys_if_there_are_two() {
    let without = |schema, names: &[&str]| {
        names.iter().fold(text(schema), |text, name| text.edit(&laptop(name), ""))
    };
    let problems = |text: &str| Document::parse(text.as_bytes()).err().map(|it| it.to_string());

    assert_eq!(problems(&without(3, &GOVERNORS)), None);
    assert_eq!(problems(&without(4, &["erin"])), None);
    let refusal = problems(&without(4, &["erin", "grace"])).unwrap();
    assert!(refusal.contains("governance.loosen.quorum"), "{refusal}");
    assert!(refusal.contains("key for 1 more of erin, grace"), "{refusal}");

    let both = "loosen = { quorum = [{ group = \"security\", min = 2 }, ";
    let sole = |names| without(4, names).edit(both, "loosen = { quorum = [");
    assert_eq!(problems(&sole(&["erin"])), None);
    assert!(problems(&sole(&["grace"])).unwrap().contains("key for 1 more of grace"));

    let refusal = problems(&sole(&["erin", "frank"])).unwrap();
    assert!(refusal.contains("governance.export.quorum"), "{refusal}");
}
