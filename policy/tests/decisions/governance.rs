//! Policy changes, freezes and unfreezes (attack A94).

use std::assert_matches;

use quorate_policy::document::PolicyHash;
use quorate_policy::governance::{
    Change, FreezeError, GovernanceError, Installed, Phase, SignedDocument, classify, install,
};
use quorate_policy::records::{GovernanceRecord, Moment, RecordError, RecordSet};
use quorate_policy::statement::{PolicyConsent, SignedStatement, Statement};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;

const RULE: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\" }\nlimits = [{ scope = \"tx\", asset = \"native\", max = \"1000\" }]\nrequire = [{ group = \"treasury\", min = 1 }]\n";

fn with_rules(version: u64, prev: &PolicyHash, rules: &str) -> String {
    document_of(version, Some(prev), &[GOVERNANCE, &people(), &wallet(), rules])
}

/// A party that gets policy versions directly.
#[derive(Clone)]
struct Party(RecordSet);

impl Party {
    fn start(first: &SignedDocument) -> Self {
        let mut party = Self(RecordSet::new(cluster()));
        party.install(first, NOW).unwrap();
        party
    }

    fn install(&mut self, signed: &SignedDocument, now_ms: u64) -> Result<(), GovernanceError> {
        match self.0.with(GovernanceRecord::Policy(signed.clone()), Moment::of_wall(now_ms)) {
            Ok(next) => self.0 = next,
            Err(RecordError::Policy(error)) => return Err(error),
            Err(other) => panic!("{other}"),
        }
        Ok(())
    }

    fn in_force(&self, now_ms: u64) -> &Installed {
        self.0.in_force(&Moment::of_wall(now_ms)).unwrap()
    }

    fn pending(&self, now_ms: u64) -> Option<&Installed> {
        self.0.pending(&Moment::of_wall(now_ms))
    }
}

fn looser() -> String {
    RULE.edit("\"1000\"", "\"2000\"")
}

fn tighter() -> String {
    RULE.edit("\"1000\"", "\"500\"")
}

#[test]
fn the_first_version_needs_the_genesis_governors() {
    let text = document(RULE);
    let one = install(None, &cluster(), &signed_document(&text, &["erin"], NOW), NOW).unwrap_err();
    let GovernanceError::Quorum { change: Change::Loosen, missing, ignored } = one else {
        panic!("{one}")
    };
    assert_eq!(missing, ["1 more of the governors (frank, grace)"]);
    assert!(ignored.is_empty());
    // A person of the document who is not a governor, and the same governor twice.
    for names in [["erin", "alice"], ["erin", "erin"]] {
        assert!(install(None, &cluster(), &signed_document(&text, &names, NOW), NOW).is_err());
    }
    let first =
        install(None, &cluster(), &signed_document(&text, &["erin", "grace"], NOW), NOW).unwrap();
    assert_eq!(first.effective_ms(), NOW);
    assert_eq!(*first.hash(), PolicyHash::of(text.as_bytes()));
    // A minimum of zero is read as one.
    let mut open = cluster();
    open.genesis.min = 0;
    assert!(install(None, &open, &signed_document(&text, &[], NOW), NOW).is_err());
}

#[test]
fn a_chain_starts_with_version_one() {
    let text = with_rules(2, &PolicyHash::from_bytes([1; 32]), RULE);
    let error =
        install(None, &cluster(), &signed_document(&text, &["erin", "frank", "grace"], NOW), NOW)
            .unwrap_err();
    assert_eq!(error, GovernanceError::NotFirst { version: 2 });
}

#[test]
fn a_signature_is_for_one_document() {
    let text = document(RULE);
    let hash = PolicyHash::of(text.as_bytes());
    let good = PolicyConsent {
        common: common("frank", "laptop", NOW),
        policy_id: "treasury".to_owned(),
        version: 1,
        policy: *hash.as_bytes(),
    };
    let try_with = |second: SignedStatement, now_ms| {
        let signatures = vec![consent(&text, "erin", NOW), second];
        install(
            None,
            &cluster(),
            &SignedDocument { document: text.clone().into_bytes(), signatures },
            now_ms,
        )
    };
    assert!(try_with(sign(&Statement::Policy(good.clone())), NOW).is_ok());
    let mut altered = vec![good.clone(); 4];
    altered[0].policy[0] ^= 1;
    altered[1].version = 2;
    altered[2].policy_id = "other".to_owned();
    altered[3].common.cluster = "c-02".to_owned();
    for consent in altered {
        let error = try_with(sign(&Statement::Policy(consent)), NOW).unwrap_err();
        assert_matches!(&error, GovernanceError::Quorum { ignored, .. } if ignored.len() == 1);
    }
    let forged =
        SignedStatement::sign(&Statement::Policy(good.clone()), &key("erin", "laptop")).unwrap();
    assert!(try_with(forged, NOW).is_err());
    assert!(try_with(freeze("frank", "laptop", NOW), NOW).is_err());
    assert!(try_with(sign(&Statement::Policy(good)), NOW + HOUR).is_err());
    // Any changed byte, even in a comment, makes it a different document.
    let mut signed = signed_document(&text, &["erin", "frank"], NOW);
    signed.document.extend_from_slice(b"# harmless\n");
    assert!(install(None, &cluster(), &signed, NOW).is_err());
}

#[test]
fn a_tightening_is_immediate_and_a_loosening_needs_quorum_and_delay() {
    let first = installed(&document(RULE));
    let text = with_rules(2, first.hash(), &tighter());
    let next =
        install(Some(&first), &cluster(), &signed_document(&text, &["erin"], NOW), NOW).unwrap();
    assert_eq!((next.change(), next.effective_ms()), (Change::Tighten, NOW));

    let text = with_rules(2, first.hash(), &looser());
    for names in [&["erin"][..], &["erin", "frank"], &["erin", "grace"], &["alice", "bob", "grace"]]
    {
        let error = install(Some(&first), &cluster(), &signed_document(&text, names, NOW), NOW)
            .unwrap_err();
        assert_matches!(error, GovernanceError::Quorum { change: Change::Loosen, .. });
    }
    let strangers = signed_document(&text, &["alice", "dave"], NOW);
    let error = install(Some(&first), &cluster(), &strangers, NOW).unwrap_err();
    assert_eq!(error, GovernanceError::Unsigned { ignored: Vec::new() });
    let signed = signed_document(&text, &["erin", "frank", "grace"], NOW);
    let next = install(Some(&first), &cluster(), &signed, NOW).unwrap();
    assert_eq!((next.change(), next.effective_ms()), (Change::Loosen, NOW + 48 * HOUR));
    // A later not_before postpones activation; an earlier one does not advance it.
    let later = text.edit("2026-11-01T00:00:00Z\"\n[gov", "2027-01-01T00:00:00Z\"\n[gov");
    let signed = signed_document(&later, &["erin", "frank", "grace"], NOW);
    let next = install(Some(&first), &cluster(), &signed, NOW).unwrap();
    assert_eq!(quorate_policy::time::format_utc(next.effective_ms()), "2027-01-01T00:00:00Z");
}

#[test]
fn a94_an_older_version_cannot_be_reinstalled() {
    let mut all = vec![signed_document(&document(RULE), &["erin", "frank"], NOW)];
    let mut policies = Party::start(&all[0]);
    for version in 2..=4 {
        let rules = RULE.edit("\"1000\"", &format!("\"{}\"", 1000 - version));
        let text = with_rules(version, policies.in_force(NOW).hash(), &rules);
        let signed = signed_document(&text, &["erin", "frank", "grace"], NOW);
        policies.install(&signed, NOW).unwrap();
        all.push(signed);
    }
    let before = policies.clone();
    for old in &all {
        // A known record may be repeated, but changes nothing.
        let _ = policies.install(old, NOW);
        assert_eq!(policies.in_force(NOW).document().version(), 4);
    }
    // Skipping a version, another history, another chain, another cluster.
    let skip = with_rules(6, policies.in_force(NOW).hash(), &tighter());
    let other = PolicyHash::from_bytes([9; 32]);
    let fork = with_rules(5, &other, &tighter());
    let good = with_rules(5, policies.in_force(NOW).hash(), &tighter());
    let chain = good.edit("policy_id = \"treasury\"", "policy_id = \"another\"");
    let cluster_id = good.edit("cluster_id = \"c-01\"", "cluster_id = \"c-02\"");
    let mut errors = Vec::new();
    for text in [&skip, &fork, &chain, &cluster_id] {
        let signed = signed_document(text, &["erin", "frank", "grace"], NOW);
        errors.push(policies.install(&signed, NOW).unwrap_err());
    }
    assert_eq!(errors[0], GovernanceError::Version { expected: 5, found: 6 });
    assert_eq!(
        errors[1],
        GovernanceError::PrevHash { expected: *policies.in_force(NOW).hash(), found: other }
    );
    assert_matches!(errors[2], GovernanceError::WrongPolicy { .. });
    assert_matches!(errors[3], GovernanceError::WrongCluster { .. });
    assert_eq!(policies.0.summary(), before.0.summary());
    assert!(policies.install(&signed_document(&good, &["erin"], NOW), NOW).is_ok());
}

#[test]
fn a94_a_loosening_waits_and_can_be_vetoed_by_a_tightening() {
    let first = signed_document(&document(RULE), &["erin", "frank"], NOW);
    let mut policies = Party::start(&first);
    let hash = *policies.in_force(NOW).hash();
    let loosening =
        signed_document(&with_rules(2, &hash, &looser()), &["erin", "frank", "grace"], NOW);
    policies.install(&loosening, NOW).unwrap();
    assert_eq!(*policies.in_force(NOW).hash(), hash);
    assert_eq!(policies.in_force(NOW + 48 * HOUR - 1).document().version(), 1);
    assert_eq!(policies.in_force(NOW + 48 * HOUR).document().version(), 2);
    assert!(policies.pending(NOW + 48 * HOUR).is_none());

    // A tightening of the pending version would activate it early, and is not a successor of the
    // active version.
    let waiting = *policies.pending(NOW).unwrap().hash();
    let on_top = signed_document(&with_rules(3, &waiting, &tighter()), &["erin"], NOW);
    assert_matches!(
        policies.install(&on_top, NOW),
        Err(GovernanceError::Version { expected: 2, found: 3 })
    );
    // Another loosening cannot replace it.
    let other = RULE.edit("\"1000\"", "\"3000\"");
    let other = signed_document(&with_rules(2, &hash, &other), &["erin", "frank", "grace"], NOW);
    let pending = GovernanceError::Pending { version: 2, effective_ms: NOW + 48 * HOUR };
    assert_eq!(policies.install(&other, NOW).unwrap_err(), pending);
    // The veto.
    let at = NOW + HOUR;
    let veto = signed_document(&with_rules(2, &hash, &tighter()), &["frank"], at);
    policies.install(&veto, at).unwrap();
    assert!(policies.pending(at).is_none());
    assert_eq!(*policies.in_force(NOW + 1000 * HOUR).hash(), PolicyHash::of(&veto.document));
    // The vetoed document can no longer be installed.
    let _ = policies.install(&loosening, at);
    assert_eq!(*policies.in_force(NOW + 1000 * HOUR).hash(), PolicyHash::of(&veto.document));
}

#[test]
fn only_a_tighter_version_replaces_a_pending_tightening() {
    let first = signed_document(&document(RULE), &["erin", "frank"], NOW);
    let mut policies = Party::start(&first);
    let hash = *policies.in_force(NOW).hash();
    let version = |max: &str, from: &str| {
        let text = with_rules(2, &hash, &RULE.edit("\"1000\"", max));
        signed_document(&text.edit("2026-11-01", from), &["erin"], NOW)
    };
    policies.install(&version("\"500\"", "2026-12-05"), NOW).unwrap();
    // Neither a looser version nor a tighter one that starts later, which would postpone the
    // tightening.
    for other in [version("\"900\"", "2026-12-05"), version("\"400\"", "2026-12-06")] {
        assert_matches!(policies.install(&other, NOW), Err(GovernanceError::Pending { .. }));
    }
    for from in ["2026-12-05", "2026-12-04"] {
        assert!(policies.install(&version("\"400\"", from), NOW).is_ok());
    }
}

#[test]
fn signed_documents_have_one_encoding() {
    let signed = signed_document(&document(RULE), &["erin", "frank"], NOW);
    let bytes = signed.encode();
    assert_eq!(SignedDocument::decode(&bytes).unwrap(), signed);
    for length in 0..bytes.len() {
        assert!(SignedDocument::decode(&bytes[..length]).is_err(), "{length}");
    }
    let longer = [bytes.clone(), vec![0]].concat();
    assert!(SignedDocument::decode(&longer).is_err());
    let mut other = bytes;
    other[0] = 2;
    assert!(SignedDocument::decode(&other).is_err());
}

/// Classifies the change between two texts, with the reasons for a loosening.
fn change(old: &str, new: &str) -> (Change, Vec<String>) {
    let it = classify(&parse(old), &parse(new));
    (it.change, it.loosened)
}

#[test]
fn each_kind_of_edit_is_classified() {
    let list = [
        address("x", place(1), "2026-11-20T00:00:00Z"),
        address("y", place(2), "2026-11-20T00:00:00Z"),
    ]
    .concat();
    let rules = format!(
        "{RULE}delay = \"10m\"\nexpires = \"2h\"\n\
         [[rule]]\nid = \"list\"\neffect = \"allow\"\nmatch = {{ to = \"allowlist\", kind = \"transfer\" }}\nlimits = [{{ scope = \"wallet\", window = \"24h\", asset = \"native\", max = \"9\", count = 9 }}]\n\
         [[rule]]\nid = \"no\"\neffect = \"deny\"\nmatch = {{ to = [\"{}\", \"{}\"] }}\n",
        place(8),
        place(9)
    );
    let old = document_of(1, None, &[GOVERNANCE, &people(), &wallet(), &list, &rules]);
    let spl = "kinds = [\"transfer\"]";
    let address_y = address("y", place(2), "2026-11-20T00:00:00Z");
    let cases: Vec<(&str, String, Change)> = vec![
        ("nothing", old.clone(), Change::Tighten),
        ("a comment", format!("# why\n{old}"), Change::Tighten),
        ("a lower limit", old.edit("\"1000\"", "\"999\""), Change::Tighten),
        ("a higher limit", old.edit("\"1000\"", "\"1001\""), Change::Loosen),
        ("a lower count", old.edit("count = 9", "count = 8"), Change::Tighten),
        ("a higher count", old.edit("count = 9", "count = 10"), Change::Loosen),
        ("no count", old.edit(", count = 9", ""), Change::Loosen),
        ("no max", old.edit("max = \"9\", ", ""), Change::Loosen),
        ("a longer window", old.edit("window = \"24h\"", "window = \"25h\""), Change::Tighten),
        (
            "a window longer by less than a step",
            old.edit("window = \"24h\"", "window = \"86401s\""),
            Change::Loosen,
        ),
        ("a shorter window", old.edit("window = \"24h\"", "window = \"23h\""), Change::Loosen),
        (
            "another scope",
            old.edit("scope = \"wallet\"", "scope = \"destination\""),
            Change::Loosen,
        ),
        (
            "one more limit",
            old.edit(
                "limits = [{ scope = \"tx\"",
                "limits = [{ scope = \"wallet\", window = \"1h\", count = 1 }, { scope = \"tx\"",
            ),
            Change::Tighten,
        ),
        (
            "more approvals",
            old.edit("group = \"treasury\", min = 1", "group = \"treasury\", min = 2"),
            Change::Tighten,
        ),
        (
            "another group",
            old.edit("group = \"treasury\", min = 1", "group = \"risk\", min = 1"),
            Change::Loosen,
        ),
        (
            "one more group",
            old.edit(
                "require = [{ group = \"treasury\"",
                "require = [{ group = \"risk\", min = 1 }, { group = \"treasury\"",
            ),
            Change::Tighten,
        ),
        (
            "no approvals",
            old.edit("require = [{ group = \"treasury\", min = 1 }]\n", ""),
            Change::Loosen,
        ),
        ("a longer delay", old.edit("delay = \"10m\"", "delay = \"11m\""), Change::Tighten),
        ("a shorter delay", old.edit("delay = \"10m\"", "delay = \"9m\""), Change::Loosen),
        ("a shorter expiry", old.edit("expires = \"2h\"", "expires = \"1h\""), Change::Tighten),
        ("a longer expiry", old.edit("expires = \"2h\"", "expires = \"3h\""), Change::Loosen),
        ("no expiry", old.edit("expires = \"2h\"\n", ""), Change::Loosen),
        (
            "a wider deny rule",
            old.edit(
                &format!("to = [\"{}\", ", place(8)),
                &format!("to = [\"{}\", \"{}\", ", place(7), place(8)),
            ),
            Change::Tighten,
        ),
        (
            "a narrower deny rule",
            old.edit(&format!("\"{}\", \"{}\"", place(8), place(9)), &format!("\"{}\"", place(8))),
            Change::Loosen,
        ),
        (
            "a new deny rule",
            format!(
                "{old}[[rule]]\nid = \"more\"\neffect = \"deny\"\nmatch = {{ initiator = \"bob\" }}\n"
            ),
            Change::Tighten,
        ),
        (
            "a new rule within an old one",
            format!(
                "{old}[[rule]]\nid = \"more\"\neffect = \"allow\"\nmatch = {{ wallet = \"hot-sol\", initiator = \"bob\" }}\n"
            ),
            Change::Tighten,
        ),
        (
            "a wider rule",
            old.edit("match = { wallet = \"hot-sol\" }", "match = {}"),
            Change::Loosen,
        ),
        (
            "a narrower rule beside another",
            old.edit(
                "match = { wallet = \"hot-sol\" }",
                "match = { wallet = \"hot-sol\", initiator = \"svc:payout\" }",
            ),
            Change::Loosen,
        ),
        (
            "an entry that may be used later",
            old.edit(&address_y, &address("y", place(2), "2026-11-21T00:00:00Z")),
            Change::Loosen,
        ),
        (
            "an entry that may be used earlier",
            old.edit(&address_y, &address("y", place(2), "2026-11-19T00:00:00Z")),
            Change::Loosen,
        ),
        (
            "a new entry",
            old.edit(
                &address_y,
                &format!("{address_y}{}", address("z", place(3), "2026-11-20T00:00:00Z")),
            ),
            Change::Loosen,
        ),
        ("a renamed entry", old.edit("label = \"y\"", "label = \"z\""), Change::Loosen),
        (
            "one more kind",
            old.edit(spl, "kinds = [\"transfer\", \"spl_transfer\"]"),
            Change::Loosen,
        ),
        ("a lower fee", old.edit("max_fee = \"100000\"", "max_fee = \"99999\""), Change::Tighten),
        ("a higher fee", old.edit("max_fee = \"100000\"", "max_fee = \"100001\""), Change::Loosen),
        ("another key", old.edit(&"11".repeat(32), &"12".repeat(32)), Change::Loosen),
        (
            "somebody joins the approvers",
            old.edit("groups = [\"risk\"]", "groups = [\"risk\", \"treasury\"]"),
            Change::Loosen,
        ),
        (
            "somebody leaves the approvers",
            old.edit_first("groups = [\"treasury\"]", "groups = []"),
            Change::Tighten,
        ),
        (
            "somebody leaves security",
            old.edit("id = \"frank\"\ngroups = [\"security\"]", "id = \"frank\"\ngroups = []")
                .edit("min = 2", "min = 1"),
            Change::Loosen,
        ),
        ("one more machine", format!("{old}{}", machine("svc:new", "")), Change::Loosen),
        ("one machine less", old.edit(&machine("svc:payout", ""), ""), Change::Tighten),
        (
            "a machine that could freeze leaves",
            old.edit(&machine("siem-1", "\"siem\""), "")
                .edit("\"security\", \"siem\"", "\"security\""),
            Change::Loosen,
        ),
        (
            "more may freeze",
            old.edit(
                "any_of = [\"security\", \"siem\"]",
                "any_of = [\"security\", \"siem\", \"board\"]",
            ),
            Change::Tighten,
        ),
        ("a shorter unfreeze", old.edit("delay = \"4h\"", "delay = \"3h\""), Change::Loosen),
        ("a longer loosening", old.edit("delay = \"48h\"", "delay = \"49h\""), Change::Loosen),
        (
            "another key of a person",
            old.edit(&hex::encode(public("bob", "laptop")), &hex::encode(public("bob", "new"))),
            Change::Loosen,
        ),
        (
            "one credential less",
            old.edit_first(
                &format!(
                    "[[person.credential]]\nid = \"phone\"\nkind = \"ed25519\"\nkey = \"{}\"\n",
                    hex::encode(public("alice", "phone"))
                ),
                "",
            ),
            Change::Loosen,
        ),
        (
            "a removed person, who could have rejected",
            old.edit(&person("dave", "\"risk\"", &["laptop"]), ""),
            Change::Loosen,
        ),
        ("one more person", format!("{old}{}", person("heidi", "", &["laptop"])), Change::Loosen),
        (
            "another key of a machine",
            old.edit(&hex::encode(public("aml-1", "key")), &hex::encode(public("aml-1", "new"))),
            Change::Loosen,
        ),
        (
            "a machine that may count as a human",
            old.edit("id = \"aml-1\"\n", "id = \"aml-1\"\nmay_count_as_human = true\n"),
            Change::Loosen,
        ),
    ];
    for (what, new, expected) in cases {
        assert!(what == "nothing" || new != old, "{what} changes nothing");
        let (found, loosened) = change(&old, &new);
        assert_eq!(found, expected, "{what}: {loosened:?}");
        assert_eq!(loosened.is_empty(), found == Change::Tighten);
    }
}

#[test]
fn removing_a_wallet_and_its_rules_is_a_tightening() {
    let cold = wallet().edit("hot-sol", "cold-sol").edit(&"11".repeat(32), &"22".repeat(32));
    let both = RULE.edit("wallet = \"hot-sol\"", "wallet = [\"hot-sol\", \"cold-sol\"]");
    let deny = "[[rule]]\nid = \"no\"\neffect = \"deny\"\nmatch = { wallet = \"cold-sol\" }\n";
    let old = document_of(1, None, &[GOVERNANCE, &people(), &wallet(), &cold, &both, deny]);
    assert_eq!(change(&old, &document(RULE)), (Change::Tighten, Vec::new()));
    assert_eq!(change(&document(RULE), &old).0, Change::Loosen);
    // A machine that a rule requires cannot be removed by a tightening: it could have rejected.
    let asked = document(&RULE.edit("\"treasury\", min = 1", "\"aml\", min = 1")).edit(
        &machine("siem-1", "\"siem\""),
        &format!("{}{}", machine("siem-1", "\"siem\""), machine("aml-2", "\"aml\"")),
    );
    let fewer = asked.edit(&machine("aml-1", "\"aml\""), &machine("aml-1", ""));
    assert_ne!(asked, fewer);
    assert_eq!(change(&asked, &fewer).0, Change::Loosen);
}

#[test]
fn lowering_amount_over_tightens_and_raising_it_loosens() {
    let with = |over: &str| {
        let large = format!(
            "[[rule]]\nid = \"large\"\neffect = \"allow\"\nmatch = {{ asset = \"native\"{over} }}\nrequire = [{{ group = \"risk\", min = 1 }}]\n"
        );
        document(&format!("{RULE}{large}")).edit("match = { wallet = \"hot-sol\" }", "match = { }")
    };
    let old = with(", amount_over = \"500\"");
    assert_eq!(change(&old, &with(", amount_over = \"499\"")).0, Change::Tighten);
    assert_eq!(change(&old, &with("")).0, Change::Tighten);
    assert_eq!(change(&old, &with(", amount_over = \"501\"")).0, Change::Loosen);
    assert_eq!(change(&with(""), &old).0, Change::Loosen);
}

#[test]
fn a_successor_never_comes_into_force_before_the_one_it_follows() {
    let text = document(RULE).edit("2026-11-01T00:00:00Z", "2026-12-09T00:00:00Z");
    let first =
        install(None, &cluster(), &signed_document(&text, &["erin", "frank"], NOW), NOW).unwrap();
    let next = with_rules(2, first.hash(), &tighter());
    let next =
        install(Some(&first), &cluster(), &signed_document(&next, &["erin"], NOW), NOW).unwrap();
    assert_eq!(quorate_policy::time::format_utc(next.effective_ms()), "2026-12-09T00:00:00Z");
}

#[test]
fn shrinking_the_allow_list_tightens_unless_another_rule_allows_the_address() {
    let list = [
        address("x", place(1), "2026-11-20T00:00:00Z"),
        address("y", place(2), "2026-11-20T00:00:00Z"),
    ]
    .concat();
    let short = address("x", place(1), "2026-11-21T00:00:00Z");
    let rule = "[[rule]]\nid = \"list\"\neffect = \"allow\"\nmatch = { to = \"allowlist\" }\nrequire = [{ group = \"treasury\", min = 2 }]\n";
    let with = |list: &str, rules: &str| {
        document_of(1, None, &[GOVERNANCE, &people(), &wallet(), list, rules])
    };
    assert_eq!(change(&with(&list, rule), &with(&short, rule)).0, Change::Tighten);
    // With a catch-all rule, an address that leaves the list would need fewer approvals than
    // before.
    let open = format!(
        "{rule}[[rule]]\nid = \"any\"\neffect = \"allow\"\nmatch = {{ }}\nrequire = [{{ group = \"treasury\", min = 1 }}]\n"
    );
    assert_eq!(change(&with(&list, &open), &with(&short, &open)).0, Change::Loosen);
}

fn act(
    book: &RecordSet,
    statements: &[SignedStatement],
    now_ms: u64,
) -> Result<RecordSet, FreezeError> {
    let action = GovernanceRecord::action(statements.to_vec()).unwrap();
    book.with(action, Moment::of_wall(now_ms)).map_err(|error| match error {
        RecordError::Freeze(error) => error,
        other => panic!("{other}"),
    })
}

fn running() -> RecordSet {
    Party::start(&signed_document(&document(RULE), &["erin", "frank"], NOW)).0
}

#[test]
fn freezing_takes_one_signer_and_unfreezing_a_quorum_and_delay() {
    let phase = |book: &RecordSet, now_ms| book.phase(&Moment::of_wall(now_ms));
    assert_eq!(phase(&running(), NOW), Phase::Running);
    let frozen = act(&running(), &[freeze("siem-1", "key", NOW)], NOW).unwrap();
    assert_eq!(phase(&frozen, NOW), Phase::Frozen { since_ms: NOW });

    let at = NOW + MINUTE;
    let quorum = |at_ms| ["erin", "frank", "grace"].map(|name| unfreeze(name, at_ms));
    for few in [&quorum(at)[..2], &quorum(at)[1..]] {
        assert_matches!(act(&frozen, few, at), Err(FreezeError::Quorum { .. }));
    }
    let thawing = act(&frozen, &quorum(at), at).unwrap();
    let resumes_ms = at + 4 * HOUR;
    assert_eq!(phase(&thawing, resumes_ms - 1), Phase::Thawing { since_ms: NOW, resumes_ms });
    assert_eq!(phase(&thawing, resumes_ms), Phase::Running);
    // Another unfreeze does not restart the delay.
    let later = at + HOUR / 2;
    let repeated = act(&thawing, &quorum(later), later).unwrap_err();
    assert_eq!(repeated, FreezeError::Thawing { resumes_ms });

    // A new freeze applies, and neither earlier nor post-dated consents lift it.
    let again = act(&thawing, &[freeze("erin", "laptop", at + 1)], at + MINUTE).unwrap();
    assert_matches!(phase(&again, resumes_ms), Phase::Frozen { .. });
    let error = act(&again, &quorum(at + 2), at + 2 * MINUTE).unwrap_err();
    assert_matches!(&error, FreezeError::Quorum { ignored, .. } if ignored.len() == 3);
    let ahead = quorum(at + 3 * MINUTE);
    assert!(act(&again, &ahead, at + 2 * MINUTE).is_err());
    assert!(act(&again, &ahead, at + 3 * MINUTE).is_ok());
}

#[test]
fn a_freeze_needs_an_authorised_signer() {
    let book = running();
    let check =
        |signed: &SignedStatement| act(&book, std::slice::from_ref(signed), NOW).unwrap_err();
    assert_eq!(
        check(&freeze("alice", "laptop", NOW)),
        FreezeError::NotEntitled { name: "alice".to_owned() }
    );
    assert_matches!(check(&freeze("mallory", "laptop", NOW)), FreezeError::UnknownSigner { .. });
    assert_matches!(check(&freeze("erin", "phone", NOW)), FreezeError::UnknownSigner { .. });
    let Statement::Freeze(inner) = freeze("erin", "laptop", NOW).statement().clone() else {
        panic!()
    };
    let forged =
        SignedStatement::sign(&Statement::Freeze(inner.clone()), &key("alice", "laptop")).unwrap();
    assert_matches!(check(&forged), FreezeError::Signature(_));
    let mut elsewhere = inner;
    elsewhere.common.cluster = "c-02".to_owned();
    assert_eq!(check(&sign(&Statement::Freeze(elsewhere))), FreezeError::WrongCluster);
    assert_matches!(check(&freeze("erin", "laptop", NOW + 2 * HOUR)), FreezeError::Timing(_));
}
