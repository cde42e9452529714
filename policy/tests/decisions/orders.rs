//! Authorisation of key operations and scheduled refreshes.

use std::assert_matches;

use quorate_policy::document::PolicyHash;
use quorate_policy::governance::{
    KeyOperation, KeyOperationError, SCHEDULED_ATTEMPTS, ScheduledRefreshError, authorise,
    classify, refresh_every, scheduled_refresh,
};
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_policy::statement::reshare::{LAST_ATTEMPT, ReshareKey};
use quorate_policy::statement::{
    KeyExport, Plan, Retirement, SignedStatement, Statement, StatementError,
};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;
use crate::statements::{key_ref, seat};

const RULE: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\" }\nlimits = [{ scope = \"tx\", asset = \"native\", max = \"1000\" }]\nrequire = [{ group = \"treasury\", min = 1 }]\n";

pub(crate) fn refresh() -> Plan {
    let holders = vec![seat(1, 1), seat(2, 2), seat(3, 3)];
    Plan {
        request: [8; 32],
        keys: vec![ReshareKey { key: key_ref(), first: 1, last: 3 }],
        members: holders.clone(),
        holders,
        threshold: 2,
        dealers: vec![1, 2, 3],
        new_threshold: 2,
        pair_setups: PairSetups::Kept,
    }
}

pub(crate) fn reshare() -> Plan {
    Plan {
        dealers: vec![1, 3],
        members: vec![seat(1, 1), seat(2, 3), seat(3, 4)],
        new_threshold: 3,
        pair_setups: PairSetups::Fresh,
        ..refresh()
    }
}

pub(crate) fn export() -> KeyOperation {
    KeyOperation::Export(KeyExport {
        request: [8; 32],
        key: key_ref(),
        recipient: [7; 32],
        reason: "we leave".into(),
    })
}

pub(crate) fn retire() -> KeyOperation {
    KeyOperation::Retire(Retirement {
        request: [8; 32],
        key: key_ref(),
        reason: "the product has ended".into(),
    })
}

pub(crate) fn signed(matter: &KeyOperation, names: &[&str]) -> Vec<SignedStatement> {
    let sign = |name: &&str| sign(&matter.clone().statement(common(name, "laptop", NOW)));
    names.iter().map(sign).collect()
}

fn text(matter: &KeyOperation) -> String {
    let statement = matter.clone().statement(common("erin", "laptop", NOW));
    String::from_utf8(statement.render()).unwrap()
}

/// A document with these lines after those of the governance table.
fn governed(more: &str) -> String {
    document_of(1, None, &[GOVERNANCE, more, "\n", &people(), &wallet(), RULE])
}

#[test]
fn a_reshare_statement_has_fields_and_a_description() {
    let text = text(&KeyOperation::Reshare(reshare()));
    let expected = [
        "quorate/reshare/v1\ncluster: ",
        &format!("request: {}\n", "08".repeat(32)),
        &format!(
            "key: {} name hot scheme ecdsa epoch 3 attempt 1 sharing {} next 1 to 3\n",
            "05".repeat(32),
            "06".repeat(32)
        ),
        &format!("holder: 2 node 2 {}\n", "02".repeat(32)),
        "threshold: 2\ndealer: node 1\ndealer: node 3\n",
        &format!("member: 3 node 4 {}\n", "04".repeat(32)),
        "new_threshold: 3\npair_setups: fresh\nperson: erin\n",
        "line: replace the shares of key hot (ecdsa, 0505050505050505...)\n",
        "line: before: nodes 1, 2, 3 hold them, any 2 of them sign\n",
        "line: after: nodes 1, 3, 4 hold them, any 3 of them sign\n",
        "line: node 2 can no longer take part\n",
        "line: node 4 can take part from then on\n",
        "line: nodes 1, 3 deal the new shares; the old ones are worth nothing once they are erased\n",
        "line: all pairs of nodes make new pair setups\n",
        "line: public keys and addresses stay as they are\n",
    ];
    let mut rest = text.as_str();
    for part in expected {
        let found = rest.split_once(part);
        rest = found.unwrap_or_else(|| panic!("{part} in {text}")).1;
    }
    assert!(rest.is_empty(), "{rest}");
}

#[test]
fn a_renewal_that_lifts_no_ban_has_one_text() {
    let plan = Plan {
        request: PairSetups::renewed_request([8; 32]),
        pair_setups: PairSetups::Renewed,
        ..reshare()
    };
    let matter = KeyOperation::Reshare(plan);
    let good = text(&matter);
    assert_eq!(KeyOperation::of(&Statement::parse(good.as_bytes()).unwrap()), Some(matter));

    for (from, to) in [
        ("pair_setups: renewed", "pair_setups: fresh"),
        ("pair_setups: renewed", "pair_setups: kept"),
        ("pair_setups: renewed", "pair_setups: other"),
        (
            "line: no ban on a poisoned pair is lifted, unless a restored node has forgotten it\n",
            "",
        ),
        ("2f72656e65776564\n", "0808080808080808\n"),
        ("ecdsa", "ed25519"),
    ] {
        assert!(Statement::parse(good.edit(from, to).as_bytes()).is_err(), "{from} -> {to}");
    }
}

#[test]
fn a91_a_description_that_contradicts_the_fields_is_refused() {
    let good = text(&KeyOperation::Reshare(reshare()));
    assert!(Statement::parse(good.as_bytes()).is_ok());
    for (from, to) in [
        ("line: node 2 can no longer take part\n", ""),
        ("any 3 of them sign", "any 2 of them sign"),
        ("line: replace", "line: refresh"),
        ("new_threshold: 3", "new_threshold: 2"),
        ("pair_setups: fresh", "pair_setups: kept"),
        ("member: 3 node 4", "member: 3 node 5"),
        ("dealer: node 3", "dealer: node 2"),
        ("name hot", "name cold"),
        ("next 1 to 3", "next 1 to 03"),
        ("next 1 to 3", "next 0 to 3"),
        ("next 1 to 3", "next 1 to 17"),
        ("next 1 to 3", "next 3 to 1"),
        ("epoch 3", "epoch +3"),
        ("holder: 1 node 1", "holder: 2 node 1"),
        ("member: 1 node 1", "member: 1 node 2"),
        ("member: 2 node 3", "member: 4 node 3"),
        ("threshold: 2\n", "threshold: 1\n"),
        ("new_threshold: 3", "new_threshold: 4"),
        ("dealer: node 1\n", ""),
    ] {
        assert!(good.contains(from), "{from}");
        let bad = good.edit(from, to);
        assert!(Statement::parse(bad.as_bytes()).is_err(), "{from} -> {to}");
    }
    let mut far = reshare();
    (far.keys[0].first, far.keys[0].last) = (LAST_ATTEMPT, LAST_ATTEMPT + 1);
    assert_eq!(far.check(), Err(StatementError::BadValue { key: "key" }));
    let mut twice = reshare();
    twice.keys.push(twice.keys[0].clone());
    assert_eq!(twice.check(), Err(StatementError::BadValue { key: "key" }));
}

#[test]
fn an_export_statement_describes_its_consequences() {
    let text = text(&export());
    assert!(text.contains(&format!("recipient: {}\nreason: we leave\n", "07".repeat(32))));
    assert!(text.contains("line: who has it signs alone, outside of every policy, for ever\n"));
    let other = text.edit(
        &format!("recipient: {}", "07".repeat(32)),
        &format!("recipient: {}", "09".repeat(32)),
    );
    assert!(
        Statement::parse(other.as_bytes()).is_err(),
        "the description also names the recipient"
    );
    assert_eq!((retire().word(), KeyOperation::Reshare(refresh()).word()), ("retire", "refresh"));
}

#[test]
fn each_key_operation_needs_its_quorum_of_matching_statements() {
    let document = parse(&governed(""));
    let quorum_of = |matter: &KeyOperation, names: &[&str]| {
        authorise(Some(&document), &cluster(), &signed(matter, names), NOW)
    };
    // Tightening takes one of security in this document, loosening two and one of the board.
    let mild = KeyOperation::Reshare(refresh());
    assert_eq!(quorum_of(&mild, &["erin"]), Ok(mild.clone()));
    for strong in [KeyOperation::Reshare(reshare()), retire()] {
        for names in
            [["erin", "grace"].as_slice(), &["erin", "erin", "grace"], &["erin", "frank", "alice"]]
        {
            let refused = quorum_of(&strong, names);
            assert_matches!(refused, Err(KeyOperationError::Quorum { .. }));
        }
        assert_eq!(quorum_of(&strong, &["erin", "frank", "grace"]), Ok(strong.clone()));
    }
    // Statements about other operations do not count.
    let mut other = reshare();
    other.new_threshold = 2;
    let mut mixed = signed(&KeyOperation::Reshare(reshare()), &["erin"]);
    mixed.extend(signed(&KeyOperation::Reshare(other), &["frank"]));
    let Err(KeyOperationError::Quorum { ignored, .. }) =
        authorise(Some(&document), &cluster(), &mixed, NOW)
    else {
        panic!("different operations must not form a quorum");
    };
    assert_eq!(ignored, ["frank (it is for a different operation)"]);
    // Nor do expired statements.
    let late = NOW + 40 * 24 * 3_600_000;
    let old = signed(&mild, &["erin"]);
    assert!(authorise(Some(&document), &cluster(), &old, late).is_err());
    assert_eq!(authorise(Some(&document), &cluster(), &[], NOW), Err(KeyOperationError::Empty));
    assert_eq!(
        authorise(Some(&document), &cluster(), &[freeze("erin", "laptop", NOW)], NOW),
        Err(KeyOperationError::Empty)
    );
}

#[test]
fn before_the_first_policy_the_governors_decide_and_nobody_exports() {
    let matter = KeyOperation::Reshare(reshare());
    let by = |names: &[&str]| authorise(None, &cluster(), &signed(&matter, names), NOW);
    assert_matches!(by(&["erin"]), Err(KeyOperationError::Quorum { .. }));
    assert_eq!(by(&["erin", "grace"]), Ok(matter.clone()));
    let all = signed(&export(), &["erin", "frank", "grace"]);
    assert_eq!(authorise(None, &cluster(), &all, NOW), Err(KeyOperationError::Never));
    assert_eq!(
        authorise(Some(&parse(&governed(""))), &cluster(), &all, NOW),
        Err(KeyOperationError::Never)
    );
}

#[test]
fn an_export_needs_its_quorum_and_two_people() {
    let open = parse(&governed("export = { quorum = [{ group = \"security\", min = 1 }] }"));
    let by = |names: &[&str]| authorise(Some(&open), &cluster(), &signed(&export(), names), NOW);
    let Err(KeyOperationError::Quorum { missing, .. }) = by(&["erin"]) else {
        panic!("one person must not be able to export");
    };
    assert_eq!(missing, ["at least 2 people"]);
    assert_eq!(by(&["erin", "frank"]), Ok(export()));
    let clause = "reshare = { quorum = [{ group = \"treasury\", min = 1 }] }";
    let own = parse(&governed(clause));
    let by = |names: &[&str]| authorise(Some(&own), &cluster(), &signed(&retire(), names), NOW);
    assert!(by(&["erin", "frank"]).is_err() && by(&["alice"]) == Ok(retire()));
}

#[test]
fn changing_a_key_operation_quorum_is_a_loosening() {
    let change = |old: &str, new: &str| {
        let old = governed(old);
        let prev = PolicyHash::of(old.as_bytes());
        let new = document_of(2, Some(&prev), &[GOVERNANCE, new, "\n", &people(), &wallet(), RULE]);
        classify(&parse(&old), &parse(&new)).loosened
    };
    let (export, reshare) = (
        "export = { quorum = [{ group = \"security\", min = 2 }] }",
        "reshare = { quorum = [{ group = \"security\", min = 2 }] }",
    );
    assert!(change("", "").is_empty() && change(export, export).is_empty());
    assert!(change(export, "").is_empty(), "nobody exports any more");
    assert_eq!(change("", export).len(), 1);
    assert_eq!(change("", reshare).len(), 1);
    assert_eq!(change(reshare, "").len(), 1);
}

#[test]
fn a_scheduled_refresh_follows_its_interval_and_has_limited_attempts() {
    let every = |period: &str| wallet() + &format!("refresh_every = \"{period}\"\n");
    let with = |wallet: &str| parse(&document_of(1, None, &[GOVERNANCE, &people(), wallet, RULE]));
    let key = *with(&wallet()).wallets().values().next().map(|wallet| &wallet.key_id).unwrap();
    assert_eq!(refresh_every(&with(&wallet()), &key), None);
    assert_eq!(
        scheduled_refresh(&with(&wallet()), &key, 1, 0, NOW),
        Err(ScheduledRefreshError::NoInterval)
    );
    let daily = with(&every("1d"));
    let day = 86_400_000;
    assert_eq!(refresh_every(&daily, &key).map(|period| period.as_ms()), Some(day));
    assert_eq!(refresh_every(&daily, &[1; 32]), None);
    let at = |now_ms| scheduled_refresh(&daily, &key, 1, NOW, now_ms);
    assert_eq!(at(NOW), Err(ScheduledRefreshError::TooEarly { due_ms: NOW + day }));
    assert!(at(NOW + day - 5 * 60_000 - 1).is_err() && at(NOW + day - 5 * 60_000).is_ok());
    let hard = scheduled_refresh(&daily, &key, SCHEDULED_ATTEMPTS + 1, NOW, NOW + day);
    assert_eq!(hard, Err(ScheduledRefreshError::Attempts { attempt: SCHEDULED_ATTEMPTS + 1 }));
    let zero = document_of(1, None, &[GOVERNANCE, &people(), &every("0s"), RULE]);
    assert!(quorate_policy::document::Document::parse(zero.as_bytes()).is_err());
    assert_eq!(classify(&with(&wallet()), &daily).loosened.len(), 1);
}
