//! Guardians and restrictions: what a guardian key can do, and the limits on a thief who has it.

use std::assert_matches;
use std::collections::BTreeSet;

use proptest::prelude::*;
use quorate_policy::document::Document;
use quorate_policy::document::restriction::Restriction;
use quorate_policy::draft;
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::governance::{
    Change, FreezeError, GovernanceError, Installed, Phase, SignedDocument, classify,
};
use quorate_policy::records::{
    GovernanceRecord, Moment, RESTRICTION_QUOTA, RecordError, RecordId, RecordSet, RestrictionError,
};
use quorate_policy::statement::{
    PolicyConsent, SignedStatement, Statement, StatementHeader, Suspend, Unfreeze,
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::size::quick_or_full;

use crate::decisions::support::*;

pub(crate) const SIEM: &str = "svc:siem";
const LOOSEN: [&str; 3] = ["erin", "frank", "grace"];
const PAY: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\" }\n";

pub(crate) fn guardian(name: &str) -> String {
    let key = hex::encode(public(name, "key"));
    format!("[[guardian]]\nid = \"{name}\"\nkey = \"{key}\"\n")
}

pub(crate) fn at(ms: u64) -> Moment {
    Moment::of_wall(ms)
}

fn first(text: &str) -> GovernanceRecord {
    GovernanceRecord::Policy(signed_document(text, &["erin", "frank"], NOW - HOUR))
}

/// Builds a party with this first document.
pub(crate) fn book(text: &str) -> RecordSet {
    let book = RecordSet::new(cluster());
    book.with(first(text), at(NOW - HOUR)).unwrap()
}

fn guarded(rules: &str) -> String {
    document(rules) + &guardian(SIEM) + &guardian("svc:other")
}

fn by(name: &str, statement: impl FnOnce(StatementHeader) -> Statement) -> SignedStatement {
    let credential = if name.contains(':') { "key" } else { "laptop" };
    sign(&statement(common(name, credential, NOW)))
}

pub(crate) fn restriction(measure: &str, signer: &str) -> SignedDocument {
    let text = format!(
        "restriction = 1\npolicy_id = \"treasury\"\ncluster_id = \"c-01\"\nissued = \"2026-12-01T00:00:00Z\"\n{measure}\n"
    );
    let consent = |common| {
        Statement::Policy(PolicyConsent {
            common,
            policy_id: "treasury".to_owned(),
            version: 0,
            policy: *RecordId::of_text(text.as_bytes()).as_bytes(),
        })
    };
    SignedDocument { signatures: vec![by(signer, consent)], document: text.into_bytes() }
}

pub(crate) fn restrict(book: &RecordSet, measure: &str) -> RecordSet {
    let after = book.with_restriction(&restriction(measure, SIEM), at(NOW));
    after.unwrap_or_else(|error| panic!("{error}\n{measure}"))
}

pub(crate) fn policy(book: &RecordSet) -> &Installed {
    book.in_force(&at(NOW)).unwrap()
}

pub(crate) fn suspension(holder: &str, credential: &str, name: &str) -> GovernanceRecord {
    let statement = by(name, |common| {
        Statement::Suspend(Suspend {
            common,
            holder: holder.to_owned(),
            suspended: credential.to_owned(),
        })
    });
    GovernanceRecord::action(vec![statement]).unwrap()
}

fn verdict(book: &RecordSet, now_ms: u64, lamports: u64) -> Verdict {
    let mut intent = intent_of(message(&[(place(1), lamports)], &[], 3), "svc:payout");
    (intent.created_ms, intent.expires_ms) = (now_ms, now_ms + HOUR * 3);
    let mut case = Case::new(book.in_force(&at(now_ms)).unwrap());
    case.now_ms = now_ms;
    case.decide(&submit(intent), &[])
}

const LIMIT: &str = "limit = { scope = \"tx\", asset = \"native\", max = \"100000\" }";

#[test]
fn a_guardian_lowers_a_limit_lengthens_a_delay_and_denies() {
    let open = book(&guarded(PAY));
    assert!(is_approved(&verdict(&open, NOW, SOL)));

    let limited = restrict(&open, LIMIT);
    assert!(is_approved(&verdict(&limited, NOW, 1_000)));
    let refused = verdict(&limited, NOW, SOL);
    assert_eq!(denied(&refused), [Code::Limit]);
    let record = RecordId::of_text(&restriction(LIMIT, SIEM).document).to_string();
    let (short, _) = record.split_at(16);
    assert!(sentences(&refused)[0].contains(&format!("(rule restriction:{short})")));

    let delayed = restrict(&open, "wallet = \"hot-sol\"\ndelay = \"2h\"");
    let Verdict::Needs(waits) = verdict(&delayed, NOW, 1) else { panic!("no wait") };
    assert_eq!(waits.not_before_ms, NOW + 2 * HOUR);

    let closed = restrict(&open, "deny = { initiator = \"svc:payout\" }");
    assert_eq!(denied(&verdict(&closed, NOW, 1)), [Code::DeniedByRule]);
}

#[test]
fn a_restriction_affects_no_version_number_approval_or_pending_version() {
    let text = guarded(&format!("{PAY}require = [{{ group = \"treasury\", min = 1 }}]\n"));
    let open = book(&text);
    let intent = pay(place(1), 1_000);
    let approval = approve(&intent, policy(&open), "alice");
    let next = draft::successor(text.as_bytes()).unwrap();
    let next = next.edit("max_fee = \"100000\"", "max_fee = \"200000\"");
    let next = GovernanceRecord::Policy(signed_document(&next, &LOOSEN, NOW));

    let after = restrict(&open, LIMIT);
    assert!(is_approved(&Case::new(policy(&after)).decide(&intent, &[approval])));
    // A version signed earlier is accepted and becomes active, whatever restrictions are added
    // meanwhile.
    let after = after.with(next, at(NOW)).unwrap();
    let after = restrict(&after, "delay = \"1m\"");
    let later = NOW + 48 * HOUR;
    assert_eq!(after.in_force(&at(later)).unwrap().document().version(), 2);
    assert_eq!(after.restrictions(&at(later)).count(), 2);
    assert_eq!(denied(&verdict(&after, later, SOL)), [Code::Limit]);
}

#[test]
fn a_guardian_does_nothing_else() {
    let text = guarded(&format!("{PAY}require = [{{ group = \"treasury\", min = 1 }}]\n"));
    let open = book(&text);
    let case = Case::new(policy(&open));
    let own = submit(intent_of(message(&[(place(1), 1)], &[], 3), SIEM));
    assert_eq!(denied(&case.decide(&own, &[])), [Code::Initiator]);
    let intent = pay(place(1), 1);
    let approval = approve(&intent, policy(&open), SIEM);
    let expected = [Code::ApprovalsMissing, Code::ApprovalIgnored];
    assert_eq!(needs(&case.decide(&intent, &[approval])), expected);

    // Not even a version that changes nothing.
    let next = draft::successor(text.as_bytes()).unwrap();
    let consent = by(SIEM, |common| {
        Statement::Policy(PolicyConsent {
            common,
            policy_id: "treasury".to_owned(),
            version: 2,
            policy: *RecordId::of_text(next.as_bytes()).as_bytes(),
        })
    });
    let next = GovernanceRecord::Policy(SignedDocument {
        document: next.into_bytes(),
        signatures: vec![consent],
    });
    assert_matches!(
        open.with(next, at(NOW)),
        Err(RecordError::Policy(GovernanceError::Unsigned { .. }))
    );
    assert_matches!(
        open.with(suspension("erin", "laptop", SIEM), at(NOW)),
        Err(RecordError::Freeze(FreezeError::NotEntitled { .. }))
    );

    let stop = |n: u64| GovernanceRecord::action(vec![freeze(SIEM, "key", NOW - n)]).unwrap();
    let frozen = (0..4).fold(open.clone(), |book, n| book.with(stop(n), at(NOW - 9)).unwrap());
    assert_matches!(frozen.phase(&at(NOW)), Phase::Frozen { .. });
    assert_eq!(frozen.with(stop(4), at(NOW)).unwrap_err(), RecordError::Full);
    let by_person = GovernanceRecord::action(vec![freeze("erin", "laptop", NOW)]).unwrap();
    assert!(frozen.with(by_person, at(NOW)).is_ok());
    let resume = by(SIEM, |common| Statement::Unfreeze(Unfreeze { common }));
    assert_matches!(
        frozen.with(GovernanceRecord::action(vec![resume]).unwrap(), at(NOW)),
        Err(RecordError::Freeze(FreezeError::Quorum { .. }))
    );
}

#[test]
fn people_suspend_a_stolen_guardian_then_lift_all_it_did_and_remove_it() {
    let text = guarded(PAY);
    let deny = |n: usize| restriction(&format!("reason = \"{n}\"\ndeny = {{}}"), SIEM);
    let full = (0..RESTRICTION_QUOTA.restrictions)
        .fold(book(&text), |book, n| book.with_restriction(&deny(n), at(NOW)).unwrap());
    let one_more = full.with_restriction(&deny(RESTRICTION_QUOTA.restrictions), at(NOW));
    assert_matches!(one_more, Err(RestrictionError::Full { .. }));
    for other in ["svc:other", "erin"] {
        assert!(full.with_restriction(&restriction(LIMIT, other), at(NOW)).is_ok());
    }

    let held = full.with(suspension(SIEM, "key", "erin"), at(NOW)).unwrap();
    let stop = GovernanceRecord::action(vec![freeze(SIEM, "key", NOW)]).unwrap();
    assert!(held.with(stop, at(NOW)).is_err());
    let refused = held.with_restriction(&restriction(LIMIT, SIEM), at(NOW));
    assert!(refused.unwrap_err().to_string().contains("suspended"));
    // One person can suspend, so that must loosen nothing.
    assert!(!is_approved(&verdict(&held, NOW, 1)));

    let now = at(NOW);
    let all = held.restrictions(&now).map(|one| one.restriction.record);
    let next = draft::successor(text.as_bytes()).unwrap();
    let lifting = draft::with_lifts(&next, &all.collect::<BTreeSet<_>>()).unwrap();
    let removing = next.edit(&guardian(SIEM), "");
    for alone in [&lifting, &removing] {
        assert_eq!(classify(&parse(&text), &parse(alone)).change, Change::Loosen);
    }
    let both = lifting.edit(&guardian(SIEM), "");
    let free = held.with(GovernanceRecord::Policy(signed_document(&both, &LOOSEN, NOW)), now);
    let (free, later) = (free.unwrap(), NOW + 48 * HOUR);
    assert!(!is_approved(&verdict(&free, later - 1, 1)));
    assert!(is_approved(&verdict(&free, later, 1)));
    let again = free.with_restriction(&deny(0), at(later));
    assert_eq!(again.unwrap_err(), RestrictionError::Lifted);
}

#[test]
fn a_late_party_gets_the_same_restrictions_in_any_order() {
    let text = guarded(PAY);
    let records = [
        (first(&text), NOW - HOUR),
        (GovernanceRecord::Policy(restriction(LIMIT, SIEM)), NOW + 2),
        // The suspension reached this party before the restriction that other nodes accepted.
        (suspension(SIEM, "key", "erin"), NOW + 1),
    ];
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [2, 1, 0]] {
        let late = delivered(&records, &order, NOW + 2);
        assert_eq!(late.left_out().count(), 0);
        assert_eq!(denied(&verdict(&late, NOW + 900 * HOUR, SOL)), [Code::Limit]);
    }
    let forged = GovernanceRecord::Policy(restriction(LIMIT, "svc:payout"));
    assert_eq!(replicated(&book(&text), &[(forged, NOW)], 2, NOW).accepted, []);
}

/// Returns the records that a party accepts when `nodes` nodes attest them, with a threshold of
/// two.
fn accepted_on_attestations(
    book: &RecordSet,
    records: &[GovernanceRecord],
    nodes: u16,
    now_ms: u64,
) -> Vec<GovernanceRecord> {
    let dated: Vec<_> = records.iter().map(|one| (one.clone(), one.signed_ms())).collect();
    let accepted = replicated(book, &dated, nodes, now_ms).accepted;
    records.iter().filter(|one| accepted.contains(&one.id())).cloned().collect()
}

/// A freeze that has expired by `NOW`.
fn old_freeze(name: &str, credential: &str, number: u64) -> GovernanceRecord {
    GovernanceRecord::action(vec![freeze(name, credential, NOW - HOUR - number)]).unwrap()
}

#[test]
fn one_attestation_is_not_enough_for_a_suspended_removed_or_rekeyed_guardian() {
    let text = guarded(PAY);
    let (open, later) = (book(&text), NOW + 49 * HOUR);
    let suspend = suspension(SIEM, "key", "erin");
    let next = draft::successor(text.as_bytes()).unwrap();
    let version = |text: String| GovernanceRecord::Policy(signed_document(&text, &LOOSEN, NOW));
    let key = |name| hex::encode(public(name, "key"));
    let stop = [old_freeze(SIEM, "key", 0)];
    assert_eq!(accepted_on_attestations(&open, &stop, 1, later), stop);
    for end in [
        suspend.clone(),
        version(next.edit(&guardian(SIEM), "")),
        version(next.edit(&key(SIEM), &key("svc:new"))),
    ] {
        let after = open.with(end, at(NOW)).unwrap();
        assert_eq!(accepted_on_attestations(&after, &stop, 1, later), []);
        assert_eq!(accepted_on_attestations(&after, &stop, 2, later), stop);
        let limit = [GovernanceRecord::Policy(restriction(LIMIT, SIEM))];
        assert_eq!(accepted_on_attestations(&after, &limit, 1, later), []);
    }
    let together = [stop[0].clone(), suspend.clone()];
    assert!(accepted_on_attestations(&open, &together, 1, later).contains(&suspend));

    let held = open.with(suspension("frank", "laptop", "erin"), at(NOW));
    let of_person = [old_freeze("frank", "laptop", 0)];
    let held = held.unwrap();
    assert_eq!(accepted_on_attestations(&held, &of_person, 1, later), []);
    assert_eq!(accepted_on_attestations(&held, &of_person, 2, later), of_person);
}

#[test]
fn one_attestation_cannot_exceed_a_guardians_freeze_limit() {
    let book = book(&guarded(PAY));
    let flood: Vec<GovernanceRecord> = (0..300).map(|n| old_freeze(SIEM, "key", n)).collect();
    let of_people: Vec<GovernanceRecord> =
        (0..6).map(|n| old_freeze("erin", "laptop", n)).collect();
    let taken = accepted_on_attestations(&book, &[&flood[..], &of_people].concat(), 1, NOW);
    assert_eq!(taken.len(), 4 + of_people.len());
    assert!(of_people.iter().all(|one| taken.contains(one)));
    let taken: Vec<_> = taken.into_iter().map(|one| (one, NOW)).collect();
    let book = replicated(&book, &taken, 1, NOW).book;
    let more = [old_freeze(SIEM, "key", 300)];
    assert_eq!(accepted_on_attestations(&book, &more, 1, NOW), []);
    assert_eq!(accepted_on_attestations(&book, &more, 2, NOW), more);

    let resume = GovernanceRecord::action(LOOSEN.map(|name| unfreeze(name, NOW + 1)).to_vec());
    let book = book.with(resume.unwrap(), at(NOW + 1)).unwrap();
    assert_eq!(accepted_on_attestations(&book, &more, 1, NOW + 2), more);
    let of_person = [old_freeze("erin", "laptop", 300)];
    assert_eq!(accepted_on_attestations(&book, &of_person, 1, NOW + 2), of_person);
}

#[test]
fn invalid_or_unauthorised_restrictions_are_refused() {
    let open = book(&guarded(PAY));
    let said = |book: &RecordSet, signed: SignedDocument| {
        let refused = book.with_restriction(&signed, at(NOW));
        refused.unwrap_err().to_string()
    };
    for (measure, why) in [
        ("", "exactly one of"),
        ("deny = {}\ndelay = \"1h\"", "exactly one of"),
        ("wallet = \"hot-sol\"\ndeny = {}", "exactly one of"),
        ("delay = \"0s\"", "longer than zero"),
        ("deny = { to = \"allowlist\" }", "allow-list"),
        ("deny = { wallet = \"cold\" }", "no wallet cold"),
        ("deny = { initiator = \"nobody\" }", "no person or machine"),
        (&format!("deny = {{}}\n{PAY}"), "unknown key"),
        (&format!("deny = {{}}\n#{}", "x".repeat(5_000)), "at most 4096"),
    ] {
        let said = said(&open, restriction(measure, SIEM));
        assert!(said.contains(why), "{measure}: {said}");
    }
    for unknown_party in ["alice", "svc:payout", "svc:nobody"] {
        assert!(
            said(&open, restriction(LIMIT, unknown_party))
                .contains("no governor of the active policy")
        );
    }
    let mut other_text = restriction(LIMIT, SIEM);
    other_text.document = restriction("deny = {}", SIEM).document;
    assert!(said(&open, other_text).contains("not a consent to this restriction"));
    let mut padded = restriction(LIMIT, SIEM);
    padded.signatures.push(freeze("alice", "laptop", NOW));
    assert!(said(&open, padded).contains("does not count here"));

    let slow = guarded(PAY).edit_first("min = 1 }] }", "min = 1 }], delay = \"1h\" }");
    assert!(said(&book(&slow), restriction(LIMIT, "erin")).contains("has a delay of 1h"));
    assert!(Document::parse(&restriction(LIMIT, SIEM).document).is_err());
    assert!(Restriction::parse(guarded(PAY).as_bytes()).is_err());
    let twice = document(PAY) + &guardian("svc:payout");
    let faults = Document::parse(twice.as_bytes()).unwrap_err().to_string();
    assert!(faults.contains("already taken") && faults.contains("each key must be unique"));
}

fn limit() -> impl Strategy<Value = String> {
    let scope = prop::sample::select(vec![
        "scope = \"tx\"",
        "scope = \"wallet\", window = \"1h\"",
        "scope = \"asset\", window = \"24h\"",
        "scope = \"destination\", window = \"1h\"",
    ]);
    (scope, 0..8 * SOL)
        .prop_map(|(scope, max)| format!("{{ {scope}, asset = \"native\", max = \"{max}\" }}"))
}

fn rule() -> impl Strategy<Value = String> {
    (1_u8..4, limit(), 0_u8..3, any::<bool>()).prop_map(|(to, limit, delay, asks)| {
        let require = if asks { "{ group = \"treasury\", min = 1 }" } else { "" };
        format!(
            "effect = \"allow\"\nmatch = {{ to = \"{}\" }}\nlimits = [{limit}]\ndelay = \"{delay}m\"\nrequire = [{require}]\n",
            place(to)
        )
    })
}

fn measure() -> impl Strategy<Value = String> {
    prop_oneof![
        limit().prop_map(|limit| format!("limit = {limit}")),
        (1_u8..4).prop_map(|delay| format!("delay = \"{delay}m\"")),
        (1_u8..6).prop_map(|to| format!("deny = {{ to = \"{}\" }}", place(to))),
        (1_u8..6).prop_map(|to| crate::decisions::block_lists::list(&[place(to)])),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(12, 48)))]

    #[test]
    fn restrictions_never_allow_anything_new(
        rules in prop::collection::vec(rule(), 1..5),
        measures in prop::collection::vec(measure(), 1..4),
        payments in prop::collection::vec((1_u8..5, 0..3 * SOL, 0..5 * MINUTE, any::<bool>()), 12),
    ) {
        let rules = rules.iter().enumerate();
        let rules: String = rules.map(|(n, rule)| format!("[[rule]]\nid = \"r{n}\"\n{rule}")).collect();
        let open = book(&guarded(&rules));
        let closed = measures.iter().fold(open.clone(), |book, measure| restrict(&book, measure));
        // Restrictions do not affect the classification of versions, in either direction.
        let (old, new) = (policy(&open).document(), policy(&closed).document());
        prop_assert_eq!(classify(old, new).change, Change::Tighten);
        prop_assert_eq!(classify(new, old).change, Change::Tighten);
        let (mut before, mut after) = (Case::new(policy(&open)), Case::new(policy(&closed)));
        for (salt, (to, lamports, waited_ms, is_approved)) in payments.into_iter().enumerate() {
            let intent = submit(intent_of(message(&[(place(to), lamports)], &[], salt as u8 + 1), "svc:payout"));
            let approvals = Vec::from_iter(is_approved.then(|| approve(&intent, policy(&open), "alice")));
            (before.first_seen_ms, after.first_seen_ms) = (Some(NOW - waited_ms), Some(NOW - waited_ms));
            if after.spend(&intent, &approvals) {
                prop_assert!(before.spend(&intent, &approvals));
            }
        }
    }
}

#[cfg(feature = "opaque")]
#[test]
fn a_restriction_that_needs_an_amount_stops_the_opaque_wallet_that_it_names() {
    let key_id = [0x77; 32];
    let tables = format!(
        "[[wallet]]\nid = 'release'\nkey_id = '{}'\nchain = 'opaque:ed25519'\nkinds = ['opaque_message']\n\
         [[rule]]\nid = 'sign'\neffect = 'allow'\nmatch = {{ wallet = 'release' }}\n",
        hex::encode(key_id)
    );
    let decide = |book: &RecordSet| {
        let mut intent = intent_of(b"\0quorate/opaque/v1\0abc".to_vec(), "svc:payout");
        (intent.wallet, intent.chain) = ("release".to_owned(), "opaque:ed25519".to_owned());
        intent.key_id = key_id;
        Case::new(policy(book)).decide(&submit(intent), &[])
    };

    let open = book(&guarded(&tables));
    assert!(is_approved(&decide(&restrict(&open, LIMIT))));
    let named = restrict(&open, &format!("wallet = \"release\"\n{LIMIT}"));
    assert_eq!(denied(&decide(&named)), [Code::DeniedByRule]);
}
