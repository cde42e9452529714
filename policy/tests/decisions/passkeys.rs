//! Passkeys in a policy, and groups' credential options.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64URL, Engine as _};
use quorate_policy::amount::Amount;
use quorate_policy::approval::Decision;
use quorate_policy::chain::Asset;
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::credential::CredentialKey;
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::evaluate::approval_times::{time_key_of, verified_approval_keys};
use quorate_policy::governance::{
    Change, KeyOperation, SignedDocument, authorise, classify, install,
};
use quorate_policy::id::CredentialId;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::lint::{self, Level};
use quorate_policy::passkey::{Assertion, Passkey, SoftwareAuthenticator};
use quorate_policy::payload::TransferIntent;
use quorate_policy::records::{GovernanceRecord, Moment, RecordSet};
use quorate_policy::statement::batch::{MAX_BATCH, batch_challenge};
use quorate_policy::statement::signing::sign_batch;
use quorate_policy::statement::{
    Freeze, PolicyConsent, Signature, SignedStatement, Statement, Suspend, Unfreeze, signed_hash,
};
use quorate_policy::transfers::initiation::{authorize, is_authorized, transfer_challenge};
use quorate_testkit::edit::EditText as _;

use crate::decisions::security_key::security_key_signature;
use crate::decisions::support::*;
use crate::decisions::webauthn::{
    BOUND, ORIGIN, RP_ID, SYNCED, answer, authenticator_data, client_data, passkey,
};

const RULE: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\", to = \"any\" }\nrequire = [{ group = \"treasury\", min = 2 }]\n";
pub(crate) const GOVERNORS: [&str; 3] = ["erin", "frank", "grace"];
const NO_SYNCED: &str = "synced_passkeys = false";
const NO_PASSKEYS: &str = "passkeys = false";
const VERIFY: &str = "user_verification = true";

fn group(id: &str, option: &str) -> String {
    format!("[[group]]\nid = \"{id}\"\n{option}\n")
}

pub(crate) fn table(id: &str, key: &CredentialKey) -> String {
    format!("[[person.credential]]\nid = \"{id}\"\n{}\n", key.toml_pairs().join("\n"))
}

pub(crate) fn laptop(name: &str) -> String {
    table("laptop", &CredentialKey::Ed25519(public(name, "laptop")))
}

fn enrolled(passkey: &Passkey) -> String {
    table("passkey", &passkey.into())
}

/// The usual document, in which Bob and the governors have a passkey too.
fn text(more: &str) -> String {
    with_passkeys(document(&format!("{RULE}{more}")))
}

pub(crate) fn with_passkeys(text: String) -> String {
    let names = GOVERNORS.into_iter().chain(["bob"]);
    names.fold(text, |text, name| {
        // A text may define only some of these people.
        text.replace(&laptop(name), &(laptop(name) + &enrolled(&passkey(name))))
    })
}

pub(crate) fn successor(text: &str) -> String {
    text.edit(
        "version = 1",
        &format!("version = 2\nprev_hash = \"{}\"", PolicyHash::of(text.as_bytes())),
    )
}

pub(crate) fn touch(statement: &Statement, flags: u8) -> SignedStatement {
    let body = statement.render();
    let json = client_data(&signed_hash(&body));
    let assertion =
        answer(&statement.common().person, &authenticator_data(RP_ID, flags), json.as_bytes());
    SignedStatement::with_assertion(body, &assertion.unwrap()).unwrap()
}

fn consented(text: &str, flags: u8) -> SignedDocument {
    let consent = |name| {
        Statement::Policy(PolicyConsent {
            common: common(name, "passkey", NOW),
            policy_id: "treasury".to_owned(),
            version: parse(text).version(),
            policy: *PolicyHash::of(text.as_bytes()).as_bytes(),
        })
    };
    SignedDocument {
        document: text.into(),
        signatures: GOVERNORS.map(|name| touch(&consent(name), flags)).into(),
    }
}

pub(crate) fn book(text: &str) -> RecordSet {
    let first = GovernanceRecord::Policy(signed_document(text, &GOVERNORS, NOW));
    RecordSet::new(cluster()).with(first, Moment::of_wall(NOW)).unwrap()
}

pub(crate) fn suspend(book: &RecordSet, holder: &str, credential: &str) -> RecordSet {
    let order = Statement::Suspend(Suspend {
        common: common("frank", "passkey", NOW),
        holder: holder.to_owned(),
        suspended: credential.to_owned(),
    });
    book.with(GovernanceRecord::Action(vec![touch(&order, SYNCED)]), Moment::of_wall(NOW)).unwrap()
}

#[track_caller]
fn assert_contains(error: &impl ToString, expected: &str) {
    let said = error.to_string();
    assert!(said.contains(expected), "{said}");
}

#[track_caller]
fn refused(text: &str, expected: &str) {
    assert_contains(&Document::parse(text.as_bytes()).unwrap_err(), expected);
}

#[test]
fn a_passkey_round_trips_and_errors_name_their_key() {
    let id = CredentialId::parse("phone").unwrap();
    let full = passkey("heidi").with_credential_id(&[0xff; 1023]).unwrap().with_synced(true);
    let text = document(&format!(
        "[[person]]\nid = \"heidi\"\ncredential = [{{ id = \"{id}\", {} }}]\n",
        CredentialKey::from(&full).toml_pairs().join(", ")
    ));
    let key = CredentialKey::from(&full);
    assert_eq!(CredentialKey::parse(key.kind(), &key.to_string()).unwrap(), key);
    assert!(CredentialKey::parse("ssh", &key.to_string()).is_err());
    assert_eq!(parse(&text).passkeys("heidi"), [(&id, full)]);
    assert_eq!(parse(&text.edit("____", "////")), parse(&text));
    refused(&text.edit(ORIGIN, "https://example.com"), "credential[0].origins: the host");
    refused(&text.edit("rp_id", "rpid"), "credential[0].rp_id: this key is missing");
    refused(&document(&group("tresury", VERIFY)), "group[0].id: nobody is in group tresury");
    refused(&document(&group("risk", VERIFY).repeat(2)), "already defined by group[0]");
}

#[test]
fn a92_a_passkeys_key_is_unique_across_kinds_and_domains() {
    let es256 = |rp_id, origin| {
        CredentialKey::from(SoftwareAuthenticator::new(&[1; 32], rp_id, origin).unwrap().passkey())
    };
    let secret = p256::ecdsa::SigningKey::from_slice(&[1; 32]).unwrap();
    let point = secret.verifying_key().to_sec1_point(false);
    let ssh = ssh_key::public::EcdsaPublicKey::from_sec1_bytes(point.as_bytes()).unwrap();
    let ssh = ssh_key::PublicKey::from(ssh).to_openssh().unwrap();
    for (one, other) in [
        ((&passkey("bob")).into(), CredentialKey::Ed25519(public("bob", "passkey"))),
        (es256(RP_ID, ORIGIN), es256("example.com", "https://example.com")),
        (es256(RP_ID, ORIGIN), CredentialKey::parse("ssh", &ssh).unwrap()),
    ] {
        let text = document("")
            .edit(&laptop("bob"), &table("a", &one))
            .edit(&laptop("carol"), &table("b", &other));
        refused(&text, "each key must be unique");
    }
}

#[test]
fn a95_a_synced_passkey_approves_only_where_accepted_and_can_always_reject() {
    let intent = pay(place(1), SOL);
    let decide = |text: &str, flags, decision, other| {
        let policy = installed(text);
        let bobs =
            Statement::Approval(vote(intent.intent(), policy.hash(), "bob", "passkey", decision));
        Case::new(&policy).decide(&intent, &[touch(&bobs, flags), approve(&intent, &policy, other)])
    };
    let with_alice = |text: &str, flags| decide(text, flags, Decision::Approve, "alice");
    let strict = text(&group("treasury", NO_SYNCED));
    assert!(is_approved(&with_alice(&text(""), SYNCED)));
    assert!(is_approved(&with_alice(&strict, BOUND)));
    assert!(
        !is_approved(&decide(&strict, BOUND, Decision::Approve, "bob")),
        "one person is one vote"
    );
    let declared = strict.edit("rp_id", "synced = true\nrp_id");
    // 0x0d: eligible for backup but not backed up yet.
    for (text, flags) in [(&strict, SYNCED), (&strict, 0x0d), (&declared, BOUND)] {
        assert_contains(
            &sentences(&with_alice(text, flags)).concat(),
            "group treasury does not accept synced passkeys",
        );
    }
    assert_contains(
        &sentences(&decide(&strict, SYNCED, Decision::Reject, "alice")).concat(),
        "bob rejected the request",
    );

    let none = text(&group("treasury", NO_PASSKEYS));
    assert_contains(
        &sentences(&with_alice(&none, BOUND)).concat(),
        "group treasury accepts no passkeys",
    );
    assert_contains(
        &sentences(&decide(&none, BOUND, Decision::Reject, "alice")).concat(),
        "bob rejected the request",
    );

    let both = strict
        .edit("\"bob\"\ngroups = [", "\"bob\"\ngroups = [\"risk\", ")
        .edit("require = [", "require = [{ group = \"risk\", min = 1 }, ");
    let missing = sentences(&with_alice(&both, SYNCED)).concat();
    assert_contains(&missing, "needs 1 more of treasury (bob, carol)");
    assert!(!missing.contains("risk"), "{missing}");
}

#[test]
fn a95_a_group_may_ask_security_keys_to_verify_their_user() {
    let token =
        |flags, body: &[u8]| security_key_signature(&key("bob", "token"), "ssh:", flags, body);
    let credential = table("token", &CredentialKey::parse("ssh", &token(0, b"").0).unwrap());
    let intent = pay(place(1), SOL);
    for (option, flags, counts) in [("", 0x01, true), (VERIFY, 0x01, false), (VERIFY, 0x05, true)] {
        let policy = installed(&text(&group("treasury", option)).edit(&laptop("bob"), &credential));
        let body = Statement::Approval(vote(
            intent.intent(),
            policy.hash(),
            "bob",
            "token",
            Decision::Approve,
        ))
        .render();
        let signature = Signature::Ssh(token(flags, &body).1);
        let votes =
            [SignedStatement::new(body, signature).unwrap(), approve(&intent, &policy, "alice")];
        assert_eq!(
            is_approved(&Case::new(&policy).decide(&intent, &votes)),
            counts,
            "{option} {flags}"
        );
    }
}

#[test]
fn signatures_with_and_without_the_pin_have_separate_times() {
    let token =
        |flags, body: &[u8]| security_key_signature(&key("bob", "token"), "ssh:", flags, body);
    let credential = table("token", &CredentialKey::parse("ssh", &token(0, b"").0).unwrap());
    let intent = pay(place(1), SOL);

    // The group accepts both signatures, but another group of the signer might not.
    let document = text("delay = '1h'\ndelay_from = 'approval'\n").edit("schema = 1", "schema = 3");
    let policy = installed(&document.edit(&laptop("bob"), &credential));
    let approval = vote(intent.intent(), policy.hash(), "bob", "token", Decision::Approve);
    let body = Statement::Approval(approval).render();

    let [without_pin, with_pin] = [0x01, 0x05].map(|flags| {
        let signature = Signature::Ssh(token(flags, &body).1);
        let votes = [SignedStatement::new(body.clone(), signature).unwrap()];
        let keys = verified_approval_keys(&policy, &root(wallet_key()), &intent, &votes, NOW);
        assert_eq!(Vec::from_iter(keys.clone()), [time_key_of(&votes[0]).unwrap()]);
        keys
    });
    assert_ne!(without_pin, with_pin);
}

#[test]
fn governance_quorums_apply_group_options_and_records_verify_a_month_later() {
    let text = text(&group("security", NO_SYNCED));
    let objection = "erin (group security does not accept synced passkeys";
    let retire: KeyOperation = crate::decisions::orders::retire();
    let order = |flags| {
        GOVERNORS.map(|name| touch(&retire.clone().statement(common(name, "passkey", NOW)), flags))
    };
    let authorise_with =
        |text: &str, flags| authorise(Some(&parse(text)), &cluster(), &order(flags), NOW);
    assert!(authorise_with(&text, BOUND).is_ok());
    assert_contains(&authorise_with(&text, SYNCED).unwrap_err(), objection);
    let both = text.edit("groups = [\"security\"]", "groups = [\"security\", \"board\"]");
    assert_contains(
        &authorise_with(&both, SYNCED).unwrap_err(),
        "2 more of security (erin, frank)",
    );

    let stop = Statement::Freeze(Freeze { common: common("erin", "passkey", NOW) });
    let mut book = book(&text)
        .with(GovernanceRecord::Action(vec![touch(&stop, SYNCED)]), Moment::of_wall(NOW))
        .unwrap();
    let soon = Moment::of_wall(NOW + MINUTE);
    let resume =
        |name| Statement::Unfreeze(Unfreeze { common: common(name, "passkey", soon.wall_ms) });
    let records = |flags| {
        [
            GovernanceRecord::Action(GOVERNORS.map(|name| touch(&resume(name), flags)).into()),
            GovernanceRecord::Policy(consented(&successor(&text), flags)),
        ]
    };
    for (synced, bound) in records(SYNCED).into_iter().zip(records(BOUND)) {
        assert_contains(&book.with(synced, soon).unwrap_err(), objection);
        book = book.with(bound, soon).unwrap();
    }
    let rows = book.records().map(|(_, record, at)| (record.clone(), *at, None));
    let newcomer = RecordSet::restore(cluster(), rows);
    assert_eq!(newcomer.left_out().count(), 0);
    let later = Moment::of_wall(NOW + 31 * 24 * HOUR);
    assert_eq!(newcomer.in_force(&later).unwrap().document().version(), 2);
}

#[test]
fn first_governors_may_have_passkeys() {
    let mut cluster = cluster();
    for governor in &mut cluster.genesis.governors[..2] {
        governor.credential = CredentialId::parse("passkey").unwrap();
        governor.key = (&passkey(governor.person.as_str())).into();
    }
    cluster.nodes = (1..=3)
        .map(|index: u16| NodeEntry {
            index,
            identity: public(&index.to_string(), "identity"),
            exchange: public(&index.to_string(), "exchange"),
        })
        .collect();
    assert_eq!(ClusterFile::parse(cluster.render().as_bytes()).unwrap(), cluster);
    let first = |flags| {
        let mut signed = consented(&text(""), flags);
        signed.signatures.push(consent(&text(""), "grace", NOW));
        install(None, &cluster, &signed, NOW)
    };
    assert!(first(SYNCED).is_ok());
    assert_contains(&first(0x01).unwrap_err(), "did not verify its user");
}

#[test]
fn a_suspended_passkey_does_not_count() {
    let book = suspend(&book(&text("")), "bob", "passkey");
    let policy = book.in_force(&Moment::of_wall(NOW)).unwrap();
    assert_eq!(policy.document().passkeys("bob"), []);
    let intent = pay(place(1), SOL);
    let bobs = Statement::Approval(vote(
        intent.intent(),
        policy.hash(),
        "bob",
        "passkey",
        Decision::Approve,
    ));
    assert_contains(
        &sentences(&Case::new(policy).decide(&intent, &[touch(&bobs, BOUND)])).concat(),
        "is suspended",
    );
}

#[test]
fn passkeys_that_cannot_count_do_not_lock_governance() {
    let text = text(&group("security", NO_SYNCED)).edit("rp_id", "synced = true\nrp_id");
    refused(&text.edit(&laptop("erin"), ""), "it has 1 with credentials that the group accepts");
    // Erin has nothing else that counts, so her suspended key completes the quorum.
    let book = suspend(&book(&text), "erin", "laptop");
    let looser = signed_document(&successor(&text).edit(NO_SYNCED, ""), &GOVERNORS, NOW);
    book.with(GovernanceRecord::Policy(looser), Moment::of_wall(NOW)).unwrap();
}

#[test]
fn a_passkey_that_turns_out_to_be_synced_does_not_lock_governance() {
    let text = text(&group("security", NO_SYNCED));
    let book = suspend(&book(&text), "erin", "laptop");
    let looser = successor(&text).edit(NO_SYNCED, "");
    let passes_with_passkey_of = |name: &str| {
        let mut signed = signed_document(&looser, &GOVERNORS, NOW);
        let touched = consented(&looser, SYNCED).signatures.into_iter();
        signed.signatures.extend(touched.filter(|one| one.person() == name));
        book.with(GovernanceRecord::Policy(signed), Moment::of_wall(NOW)).is_ok()
    };
    assert_eq!(["nobody", "frank", "erin"].map(passes_with_passkey_of), [false, false, true]);
}

#[test]
fn a_passkey_that_the_policy_rules_out_makes_no_suspended_key_count() {
    for (option, enrolment) in [(NO_PASSKEYS, "rp_id"), (NO_SYNCED, "synced = true\nrp_id")] {
        let spare = table("spare", &CredentialKey::Ed25519(public("erin", "spare")));
        let text = text(&group("security", option))
            .edit("rp_id", enrolment)
            .edit(&laptop("erin"), &(laptop("erin") + &spare));
        // Erin can still sign with her spare key. A thief has her other two credentials.
        let book = suspend(&book(&text), "erin", "laptop");
        let looser = successor(&text).edit(option, "");
        let mut signed = signed_document(&looser, &GOVERNORS, NOW);
        let touched = consented(&looser, SYNCED).signatures.into_iter();
        signed.signatures.extend(touched.filter(|one| one.person() == "erin"));
        let outcome = book.with(GovernanceRecord::Policy(signed), Moment::of_wall(NOW));
        assert_contains(&outcome.map(drop).unwrap_err(), "1 more of security");
    }
}

#[test]
fn stricter_approver_options_tighten_and_other_changes_loosen() {
    let change = |old: &str, new: &str| classify(&parse(old), &parse(new)).change;
    let plain = text("");
    for option in [NO_PASSKEYS, NO_SYNCED, VERIFY] {
        let strict = text(&group("treasury", option));
        assert_eq!(change(&plain, &strict), Change::Tighten);
        assert_eq!(change(&strict, &plain), Change::Loosen);
        assert_eq!(change(&plain, &text(&group("board", option))), Change::Loosen);
    }
    assert_eq!(change(&plain, &text(&group("board", "synced_passkeys = true"))), Change::Tighten);
    for other in [
        document(RULE),
        plain.edit("origins = [", "origins = [\"https://pay.example.org\", "),
        plain.edit("rp_id = \"example.", "rp_id = \""),
        plain.edit("rp_id", "credential_id = \"AA\"\nrp_id"),
        plain.edit("rp_id", "synced = true\nrp_id"),
    ] {
        assert_eq!([change(&plain, &other), change(&other, &plain)], [Change::Loosen; 2]);
    }
}

#[test]
fn lint_reports_single_points_of_credential_failure() {
    let level = |text: &str, message: &str| {
        let found = lint::credentials(&parse(text));
        found.iter().find(|one| one.message.contains(message)).map(|one| one.level)
    };
    let without_laptop = |more: &str, name| text(more).edit(&laptop(name), "");
    assert_eq!(
        level(&document(RULE), "only one credential is enrolled for bob, carol"),
        Some(Level::Note)
    );
    assert_eq!(
        level(&text(""), "only one credential is enrolled for carol, dave"),
        Some(Level::Warning)
    );
    assert_eq!(level(&text(""), RP_ID), None);
    assert_eq!(
        level(&without_laptop("", "bob"), "of bob are passkeys of example.org"),
        Some(Level::Note)
    );
    assert_eq!(
        level(&without_laptop("", "grace"), "of grace are passkeys of example.org"),
        Some(Level::Warning)
    );
    assert_eq!(
        level(&without_laptop(&group("treasury", VERIFY), "bob"), "plain key of alice, carol"),
        Some(Level::Warning)
    );
    let synced =
        without_laptop(&group("treasury", NO_SYNCED), "bob").edit("rp_id", "synced = true\nrp_id");
    assert_eq!(level(&synced, "no credential of bob counts"), Some(Level::Warning));
}

#[test]
fn a_group_without_passkeys_governs_with_other_keys_and_still_freezes_with_them() {
    let text = text(&group("board", NO_PASSKEYS));
    let (book, next, now) =
        (book(&text), successor(&text).edit(NO_PASSKEYS, ""), Moment::of_wall(NOW));
    let touched = book.with(GovernanceRecord::Policy(consented(&next, BOUND)), now);
    assert_contains(&touched.unwrap_err(), "group board accepts no passkeys");
    book.with(GovernanceRecord::Policy(signed_document(&next, &GOVERNORS, NOW)), now).unwrap();
    refused(&text.edit(&laptop("grace"), ""), "it has 0 with credentials that the group accepts");

    let stop = Statement::Freeze(Freeze { common: common("erin", "passkey", NOW) });
    let strict = self::book(&self::text(&group("security", NO_PASSKEYS)));
    strict.with(GovernanceRecord::Action(vec![touch(&stop, BOUND)]), now).unwrap();
}

pub(crate) fn bobs_assertion(challenge: &[u8; 32], flags: u8) -> Assertion {
    answer("bob", &authenticator_data(RP_ID, flags), client_data(challenge).as_bytes()).unwrap()
}

fn batch_assertion(bodies: &[Vec<u8>]) -> Assertion {
    let hashes = Vec::from_iter(bodies.iter().map(|body| signed_hash(body)));
    bobs_assertion(&batch_challenge(&hashes), BOUND)
}

#[test]
fn one_assertion_approves_exactly_the_requests_that_it_lists() {
    let policy = installed(&text(""));
    let intents = Vec::from_iter((1..=33).map(|lamports| pay(place(1), lamports)));
    let approval = |intent: &SignedIntent| {
        let vote = vote(intent.intent(), policy.hash(), "bob", "passkey", Decision::Approve);
        Statement::Approval(vote).render()
    };
    let counts = |intent: &SignedIntent, bobs: &SignedStatement| {
        let bobs = SignedStatement::decode(&bobs.encode()).unwrap();
        is_approved(&Case::new(&policy).decide(intent, &[bobs, approve(intent, &policy, "alice")]))
    };
    let all = Vec::from_iter(intents.iter().map(approval));
    let (bodies, other) = (&all[..MAX_BATCH], &intents[MAX_BATCH]);
    let batch = sign_batch(bodies.to_vec(), &batch_assertion(bodies)).unwrap();
    assert!(intents.iter().zip(&batch).all(|(intent, bobs)| counts(intent, bobs)));

    let unlisted = SignedStatement::new(approval(other), batch[0].signature().clone()).unwrap();
    assert!(!counts(other, &unlisted));
    let swapped = sign_batch(all[1..].to_vec(), &batch_assertion(bodies)).unwrap();
    assert!(!counts(other, swapped.last().unwrap()));
    let alone = SignedStatement::with_assertion(approval(other), &batch_assertion(bodies));
    assert!(!counts(other, &alone.unwrap()));
    for size in [0, 1, MAX_BATCH + 1] {
        assert!(sign_batch(all[..size].to_vec(), &batch_assertion(&all[..size])).is_err());
    }
}

#[test]
fn a_batch_signs_nothing_but_approvals() {
    let (policy, intent) = (installed(&text("")), pay(place(1), SOL));
    let vote = |decision| {
        Statement::Approval(vote(intent.intent(), policy.hash(), "bob", "passkey", decision))
    };
    let freeze = Statement::Freeze(Freeze { common: common("bob", "passkey", NOW) });
    for other in [freeze, vote(Decision::Reject)] {
        let bodies = vec![vote(Decision::Approve).render(), other.render()];
        let assertion = batch_assertion(&bodies);
        let hashes = Vec::from_iter(bodies.iter().flat_map(|body| signed_hash(body)));
        let (data, json) = (assertion.authenticator_data(), assertion.client_data_json());
        let words = [&hashes, data, json, assertion.signature()].map(|it| BASE64URL.encode(it));
        let signature = Signature::Passkey(format!("webauthn-batch {}", words.join(" ")));
        let verifies = |body: &Vec<u8>| {
            let signed = SignedStatement::new(body.clone(), signature.clone()).unwrap();
            signed.verify(&(&passkey("bob")).into()).is_ok()
        };
        assert!(verifies(&bodies[0]) && !verifies(&bodies[1]));
        assert!(sign_batch(bodies, &assertion).is_err());
    }
}

#[test]
fn a_passkey_authorizes_one_whole_transfer() {
    let transfer = |lamports| TransferIntent {
        asset: Asset::Native,
        amount: Amount::from_u64(lamports),
        stated_amount: String::new(),
        recipient: place(1),
        memo: String::new(),
        fee_cap: None,
        authorization: Vec::new(),
    };
    let intent = intent_of(transfer(7).encode(), "bob");
    let assertion = |flags| bobs_assertion(&transfer_challenge(&intent), flags);
    let signed = |flags| authorize(intent.clone(), &assertion(flags)).unwrap();
    let document = parse(&text(""));
    assert!(is_authorized(&document, &signed(SYNCED)));

    let base = || intent.clone();
    for other in [
        Intent { raw_tx: transfer(8).encode(), ..base() },
        Intent { initiator: "erin".to_owned(), ..base() },
        Intent { idempotency_key: "payout 2".to_owned(), ..base() },
        Intent { expires_ms: intent.expires_ms + 1, ..base() },
        Intent { wallet: "cold".to_owned(), ..base() },
    ] {
        assert!(!is_authorized(&document, &authorize(other, &assertion(BOUND)).unwrap()));
    }
    // 0x01: the user is present but not verified.
    assert!(!is_authorized(&document, &signed(0x01)));
    assert!(!is_authorized(&document, &submit(signed(BOUND).intent().clone())));
    assert!(authorize(signed(BOUND).intent().clone(), &assertion(BOUND)).is_none());
    let strict = parse(&text(&group("treasury", NO_SYNCED)));
    assert!(is_authorized(&strict, &signed(BOUND)) && !is_authorized(&strict, &signed(SYNCED)));
    assert!(!is_authorized(&parse(&bob_in("", &text(""))), &signed(BOUND)));
}

fn bob_in(groups: &str, text: &str) -> String {
    text.edit("\"bob\"\ngroups = [\"treasury\"]", &format!("\"bob\"\ngroups = [{groups}]"))
}

fn relayer() -> String {
    let key = hex::encode(public("relayer-1", "key"));
    format!("[[relayer]]\nid = 'relayer-1'\nkey = '{key}'\nwallets = ['hot-sol']\n")
}

#[test]
fn a_group_that_lets_a_passkey_initiate_transfers_is_a_loosening() {
    let reasons = |more: &str, before, after| {
        let text = text(&format!("{more}{}", group("treasury", NO_SYNCED)));
        classify(&parse(&bob_in(before, &text)), &parse(&bob_in(after, &text))).loosened
    };
    for (before, after) in [("", "'clerks'"), ("'treasury'", "'treasury', 'clerks'")] {
        assert_eq!(
            reasons(&relayer(), before, after),
            ["bob can initiate transfers with a passkey"]
        );
        assert!(reasons("", before, after).is_empty());
    }
    assert!(reasons(&relayer(), "'treasury'", "").is_empty());
}
