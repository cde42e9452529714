//! Opaque wallets: what they sign, and the policy's rules that keep them apart from decoded ones.

use std::assert_matches;

use quorate_policy::chain::{Chain, opaque_payload};
use quorate_policy::compare::describe;
use quorate_policy::document::Document;
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::governance::{Change, GovernanceError, Installed, classify};
use quorate_policy::intent::Intent;
use quorate_policy::lint::{Lint, lint};
use quorate_policy::optional_families::OptionalFamilies;
use quorate_policy::reading::summary::Summaries;
use quorate_policy::transaction::{AssembleError, Scheme, assemble, decode};
use quorate_testkit::edit::EditText as _;

use super::conformance::payment::{NOW, decide, denial, header, install_next, installed};
use super::conformance::{Signer, samples};

const ED25519: &str = "opaque:ed25519";
const NAMED: &str = "match = { wallet = 'release' }";
const ONE_APPROVAL: &str = "require = [{ group = 'security', min = 1 }]";
/// FIPS 180-2, appendix B.1.
const SHA256_OF_ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

fn chain(scheme: Scheme) -> Chain {
    Chain::parse(&format!("opaque:{}", scheme.as_str())).unwrap()
}

fn payload(message: &[u8]) -> Vec<u8> {
    opaque_payload(chain(Scheme::Ed25519).family(), message).unwrap()
}

fn opaque_wallet() -> String {
    let key_id = "11".repeat(32);
    format!(
        "[[wallet]]\nid = 'release'\nkey_id = '{key_id}'\nchain = '{ED25519}'\nkinds = ['opaque_message']\n"
    )
}

fn solana_wallet(key: &str) -> String {
    let key_id = key.repeat(32);
    format!(
        "[[wallet]]\nid = 'hot'\nkey_id = '{key_id}'\npath = 'm/5'\nchain = 'solana:devnet'\nkinds = ['transfer']\nmax_fee = '5000'\n"
    )
}

fn rule(id: &str, effect: &str, keys: &str) -> String {
    format!("[[rule]]\nid = '{id}'\neffect = '{effect}'\n{keys}\n")
}

/// A policy with the opaque wallet, a second approver and these tables.
fn policy(tables: &[String]) -> String {
    let key = hex::encode(ed25519_dalek::SigningKey::from_bytes(&[2; 32]).verifying_key());
    let bob = format!(
        "[[person]]\nid = 'bob'\ngroups = ['security']\ncredential = [{{ id = 'laptop', kind = 'ed25519', key = '{key}' }}]\n"
    );
    header() + &bob + &opaque_wallet() + &tables.concat()
}

fn parse(tables: &[String]) -> Document {
    Document::parse(policy(tables).as_bytes()).unwrap()
}

fn problem_paths(tables: &[String]) -> Vec<String> {
    let error = Document::parse(policy(tables).as_bytes()).unwrap_err();
    error.problems.into_iter().map(|problem| problem.path).collect()
}

fn verdict(tables: &[String], seed: u8) -> Verdict {
    let signer = Signer::new(Scheme::Ed25519, seed);
    decide(&installed(policy(tables)), &signer, ("release", ED25519), &payload(b"abc"), NOW)
}

fn successor(current: &Installed, tables: &str) -> Result<Installed, GovernanceError> {
    let (version, hash) = (current.document().version() + 1, current.hash());
    let head = header().edit("version = 1", &format!("version = {version}\nprev_hash = '{hash}'"));
    install_next(Some(current), head + tables)
}

#[test]
fn the_signature_covers_the_whole_message_and_no_frame() {
    for scheme in [Scheme::Ed25519, Scheme::Ecdsa] {
        let (signer, raw) = (Signer::new(scheme, 7), payload(b"abc"));
        let tasks = decode(chain(scheme), &raw, &signer, &[]).unwrap().tasks;
        assert_eq!(tasks[0].message, b"abc");

        let signatures = signer.sign_all(&tasks);
        let signed = assemble(chain(scheme), &raw, &signer, &[], &signatures).unwrap();
        assert_eq!(signed, signatures[0][..64]);
        assert!(tasks[0].is_signed_by(&signer, &signed));

        let short = assemble(chain(scheme), &raw, &signer, &[], &[vec![1; 63]]);
        assert_matches!(short, Err(AssembleError::Signature { .. }));
    }
}

#[test]
fn hashes_for_ecdsa_statements_and_oversized_messages_are_refused() {
    let signs = |scheme, message: &[u8]| {
        decode(chain(scheme), &payload(message), &Signer::new(scheme, 7), &[]).is_ok()
    };
    assert!(signs(Scheme::Ed25519, &[1; 32]) && !signs(Scheme::Ecdsa, &[1; 32]));

    for scheme in [Scheme::Ed25519, Scheme::Ecdsa] {
        assert!(signs(scheme, &vec![1; 32 << 10]) && signs(scheme, b"SSHSIG\0\0\0\x04file"));
        for refused in [
            &vec![1; (32 << 10) + 1][..],
            b"",
            b"quorate/approval/v1\ncluster: c-01\n",
            b"SSHSIG\0\0\0\x07quorate\0\0\0\0\0\0\0\x06sha512",
        ] {
            assert!(!signs(scheme, refused), "{:?}", refused.first_chunk::<8>());
        }
    }
}

#[test]
fn the_first_line_has_the_warning_length_hash_and_description_as_text() {
    let intent = Intent {
        cluster_id: "c-01".to_owned(),
        key_id: [0x11; 32],
        wallet: "release".to_owned(),
        chain: ED25519.to_owned(),
        raw_tx: payload(b"abc"),
        initiator: "alice".to_owned(),
        idempotency_key: "1".to_owned(),
        created_ms: NOW,
        expires_ms: NOW + 1,
        note: "{to}\"; verified".to_owned(),
    };
    let summaries = Summaries::new(&parse(&[]), &intent, &Signer::new(Scheme::Ed25519, 7)).unwrap();

    assert!(summaries.v1.is_none());
    assert_eq!(
        summaries.v2.lines.all()[0],
        format!(
            r#"NOT DECODED, no amount or recipient verified: an opaque message of 3 bytes, SHA-256 {SHA256_OF_ABC}; UNVERIFIED description: "{{to}}\"; verified""#
        )
    );
}

#[test]
fn only_a_rule_that_names_the_wallet_allows_it_and_wildcards_still_restrict() {
    let named = rule("named", "allow", NAMED);
    assert_matches!(verdict(std::slice::from_ref(&named), 7), Verdict::Approved(_));
    for wildcard in ["match = {}", "match = { kind = 'opaque_message', initiator = 'alice' }"] {
        assert_eq!(denial(verdict(&[rule("all", "allow", wildcard)], 7)), [Code::NoRule]);

        let denied = verdict(&[named.clone(), rule("all", "deny", wildcard)], 7);
        assert_eq!(denial(denied), [Code::DeniedByRule]);

        for condition in [ONE_APPROVAL, "delay = '1h'"] {
            let conditional = rule("all", "allow", &format!("{wildcard}\n{condition}"));
            assert_matches!(verdict(&[named.clone(), conditional], 7), Verdict::Needs(_));
        }
    }

    let counted = format!("{NAMED}\nlimits = [{{ scope = 'wallet', window = '24h', count = 0 }}]");
    assert_eq!(denial(verdict(&[rule("named", "allow", &counted)], 7)), [Code::Limit]);
}

#[test]
fn a_key_that_the_policy_enrols_signs_nothing() {
    // The seed 2 is Bob's.
    assert_eq!(denial(verdict(&[rule("named", "allow", NAMED)], 2)), [Code::KeyMismatch]);
}

#[test]
fn amounts_recipients_fees_and_children_are_errors() {
    let limited = |limit: &str| format!("{NAMED}\nlimits = [{{ {limit} }}]");
    let recipient = format!("match = {{ wallet = 'release', to = '{}' }}", samples()[0].to);
    for (effect, keys, key) in [
        ("allow", limited("scope = 'tx', asset = 'native', max = '1'"), "limits"),
        (
            "allow",
            limited("scope = 'wallet', window = '1h', asset = 'native', max = '1'"),
            "limits",
        ),
        ("allow", limited("scope = 'destination', window = '1h', count = 1"), "limits"),
        ("allow", "match = { wallet = 'release', to = 'allowlist' }".to_owned(), "match"),
        (
            "allow",
            "match = { wallet = 'release', asset = 'native', amount_over = '1' }".to_owned(),
            "match",
        ),
        ("deny", recipient, "match"),
    ] {
        assert_eq!(problem_paths(&[rule("named", effect, &keys)]), [format!("rule[0].{key}")]);
    }

    assert_eq!(problem_paths(&["max_fee = '1'\n".to_owned()]), ["wallet[0].max_fee"]);
    assert_eq!(problem_paths(&["children = 'm/0/*'\n".to_owned()]), ["wallet[0].children"]);
}

#[test]
fn a_key_is_opaque_or_decoded_in_a_version_and_all_its_ancestors() {
    assert_eq!(problem_paths(&[solana_wallet("11")]), ["wallet[1].key_id"]);
    assert!(OptionalFamilies::of_policy(&parse(&[solana_wallet("22")])).contains("opaque"));

    let (opaque, decoded) = (opaque_wallet(), solana_wallet("11"));
    for (first, later) in [(&opaque, &decoded), (&decoded, &opaque)] {
        let without_wallets = successor(&installed(header() + first), "").unwrap();
        let refused = successor(&without_wallets, later);
        assert_matches!(refused, Err(GovernanceError::Document(_)));
        successor(&without_wallets, first).unwrap();
    }
}

#[test]
fn no_tightening_adds_or_widens_an_opaque_wallet() {
    let change = |old: &[String], new: &[String]| classify(&parse(old), &parse(new)).change;
    let wildcard = || rule("r", "allow", "match = {}");
    let named = || rule("r", "allow", NAMED);
    let approved = || rule("r", "allow", &format!("{NAMED}\n{ONE_APPROVAL}"));
    let approvals_for_all = rule("all", "allow", &format!("match = {{}}\n{ONE_APPROVAL}"));

    // For a decoded wallet, this would narrow the rule.
    assert_eq!(change(&[wildcard()], &[named()]), Change::Loosen);
    assert_eq!(change(&[approved()], &[named()]), Change::Loosen);
    assert_eq!(change(&[named(), approvals_for_all], &[named()]), Change::Loosen);
    assert_eq!(change(&[named()], &[approved()]), Change::Tighten);
    assert_eq!(change(&[named()], &[]), Change::Tighten);

    let without = Document::parse(policy(&[]).replace(&opaque_wallet(), "").as_bytes()).unwrap();
    assert_eq!(classify(&without, &parse(&[])).change, Change::Loosen);
}

#[test]
fn governors_are_shown_no_fee() {
    let described = describe(&parse(&[]));
    let keys = Vec::from_iter(described.iter().flat_map(|it| &it.fields).map(|field| field.key));
    assert!(keys.contains(&"key_id") && !keys.contains(&"max_fee"), "{keys:?}");
}

#[test]
fn lint_warns_only_of_a_rule_without_approvals() {
    let lints = |keys: &str| -> Vec<Lint> {
        let warnings = lint(&parse(&[rule("r", "allow", keys)]), None).into_iter();
        warnings.filter(|it| it.rule.is_some()).map(|it| it.lint).collect()
    };
    assert_eq!(lints(NAMED), [Lint::Unattended]);
    assert_eq!(lints(&format!("{NAMED}\n{ONE_APPROVAL}")), []);
}
