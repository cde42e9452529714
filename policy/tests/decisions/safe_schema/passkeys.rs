//! Passkeys alone grant nothing.

use quorate_policy::credential::CredentialKey;
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::governance::{Change, KeyOperation, Phase, SignedDocument, authorise, install};
use quorate_policy::id::CredentialId;
use quorate_policy::records::{GovernanceRecord, Moment, Origin, RecordSet};
use quorate_policy::statement::{
    Freeze, PolicyConsent, Signature, SignedStatement, Statement, StatementHeader, Unfreeze,
};
use quorate_testkit::edit::EditText as _;

use super::{DENY, PAY, with_schema};
use crate::decisions::address_book::{addition, entry, list};
use crate::decisions::orders::{export, refresh, reshare, retire};
use crate::decisions::passkeys::{
    GOVERNORS, book, laptop, successor, suspend, table, touch, with_passkeys,
};
use crate::decisions::security_key::security_key_signature;
use crate::decisions::support::*;
use crate::decisions::webauthn::{BOUND, passkey};

/// The flags of a security key's signature without its PIN.
const TOUCHED: u8 = 0x01;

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

    let retirement = signatures(&[], |common| retire().statement(common));
    assert!(authorise(None, &cluster, &retirement, NOW).is_err());
    for schema in [3, 4] {
        assert!(first(schema, &[]).unwrap_err().to_string().contains("not a passkey's"));
        assert!(first(schema, &["erin"]).is_ok());
    }

    // An earlier release may have stored such a policy.
    let stored = GovernanceRecord::Policy(consents(&text(3), &[]));
    let restored = RecordSet::restore(cluster.clone(), [(stored, Moment::of_wall(NOW), None)]);
    assert!(restored.in_force(&Moment::of_wall(NOW)).is_some());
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
fn a_passkey_ends_the_wait_only_for_a_freeze_by_a_passkey() {
    let phase = |credential, with_key| {
        let stop = Statement::Freeze(Freeze { common: common("erin", credential, NOW - MINUTE) });
        let stop = if credential == "passkey" { touch(&stop, BOUND) } else { sign(&stop) };
        let book = book(&text(4).edit("delay = \"4h\"", "delay = \"0s\""));
        let frozen = book.with(GovernanceRecord::Action(vec![stop]), Moment::of_wall(NOW - MINUTE));
        let signed = signatures(with_key, |common| Statement::Unfreeze(Unfreeze { common }));
        let after = frozen.unwrap().with(GovernanceRecord::Action(signed), Moment::of_wall(NOW));
        after.unwrap().phase(&Moment::of_wall(NOW))
    };
    assert_eq!(phase("passkey", &["frank"]), Phase::Running);
    assert_eq!(phase("laptop", &["erin"]), Phase::Running);
    let waiting = Phase::Thawing { since_ms: NOW - MINUTE, resumes_ms: NOW + HOUR };
    assert_eq!(phase("laptop", &["frank"]), waiting);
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
fn suspending_all_other_keys_does_not_revive_a_suspended_one() {
    let text = text(4);
    let one_left = suspend(&suspend(&book(&text), "erin", "laptop"), "frank", "laptop");
    assert!(loosen(&one_left, &text, &["erin"]).unwrap_err().contains("not a passkey's (grace)"));

    let none_left = suspend(&one_left, "grace", "laptop");
    assert!(
        loosen(&none_left, &text, &["erin"]).unwrap_err().contains("all such keys are suspended")
    );
}

#[test]
fn a_key_that_its_group_rejects_still_gives_that_signature() {
    let token = |body: &[u8]| security_key_signature(&key("erin", "token"), "ssh:", TOUCHED, body);
    let credential = table("token", &CredentialKey::parse("ssh", &token(b"").0).unwrap());
    let text = text(4).edit(&laptop("erin"), &credential)
        + "[[group]]\nid = 'security'\nuser_verification = true\n";
    let first = signed_document(&text, &["frank", "grace"], NOW);
    let policy = install(None, &cluster(), &first, NOW).unwrap();

    let next = successor(&text).edit("max_fee = \"100000\"", "max_fee = \"200000\"");
    let mut signed = consents(&next, &[]);
    let Statement::Policy(consent) = signed.signatures[0].statement().clone() else { panic!() };
    let common = common("erin", "token", NOW);
    let body = Statement::Policy(PolicyConsent { common, ..consent }).render();
    let signature = Signature::Ssh(token(&body).1);
    signed.signatures.push(SignedStatement::new(body, signature).unwrap());
    assert_eq!(install(Some(&policy), &cluster(), &signed, NOW).unwrap().change(), Change::Loosen);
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
