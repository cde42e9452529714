//! A transfer has one sending address under all policy versions.

use quorate_policy::document::PolicyHash;
use quorate_policy::governance::SignedDocument;
use quorate_policy::installed::senders::check_senders_kept;
use quorate_policy::records::{
    GovernanceAttestation, GovernanceRecord, Moment, Origin, RecordSet, Role,
};
use quorate_policy::transaction::Scheme;
use quorate_testkit::edit::EditText as _;

use super::semantics::{WALLET, attempt, party};
use super::*;
use crate::decisions::restrictions::at;

/// The delay of a loosening.
const DELAY: u64 = 48 * HOUR;

/// Has another key at each path.
struct ChildKeys;

impl WalletKeys for ChildKeys {
    fn scheme(&self) -> Option<Scheme> {
        Some(Scheme::Ed25519)
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        Some(public("hot", &format!("{path:?}")).into())
    }
}

fn relayed(keys: &str) -> String {
    policy_text("solana:devnet", &format!("{WALLET}\n{keys}"), ANYWHERE)
}

fn unrelayed(keys: &str) -> String {
    relayed(keys).split("[[relayer]]").next().unwrap().to_owned()
}

/// Chains documents into versions, each signed when its predecessor is in force.
fn history(texts: &[String]) -> Vec<(SignedDocument, u64)> {
    let mut previous = String::new();
    Vec::from_iter(texts.iter().zip(0..).map(|(text, index)| {
        let text = text.edit("version = 1", &format!("version = {}{previous}", index + 1));
        previous = format!("\nprev_hash = '{}'", PolicyHash::of(text.as_bytes()));
        let at_ms = NOW + index * DELAY;
        (signed_document(&text, &["erin", "frank", "grace"], at_ms), at_ms)
    }))
}

/// Opens a history as a release stored it.
fn stored(history: &[(SignedDocument, u64)]) -> RecordSet {
    let rows =
        history.iter().map(|(it, at_ms)| (GovernanceRecord::Policy(it.clone()), at(*at_ms), None));
    RecordSet::restore(cluster(), rows)
}

#[test]
fn a_wallet_that_has_had_a_relayer_keeps_its_paths() {
    let (moved, first, second) = ("path = 'm/7'", "children = 'm/1/0-9'", "children = 'm/2/0-9'");
    let (path, children) = (Some("keep path = \"m\""), Some("children within m/1/*,"));
    let suffixed = |range: &str| relayed(&format!("children = 'm/1/{range}'"));
    let suffix = Some("children within m/1/*/0,");
    for (texts, refusal) in [
        (vec![relayed(""), relayed(moved)], path),
        (vec![relayed(""), unrelayed(moved)], path),
        (vec![relayed(""), unrelayed(""), unrelayed(moved)], path),
        (vec![relayed(""), document(""), document(""), relayed(moved)], path),
        (vec![relayed(first), relayed(second)], children),
        (vec![relayed(""), relayed(first), relayed(""), relayed(second)], children),
        (vec![relayed(first), suffixed("0-9/0")], children),
        (vec![suffixed("0-9/0"), relayed(first)], suffix),
        (vec![suffixed("0-9/0"), relayed(""), suffixed("0-9/1")], suffix),
        (vec![suffixed("0-9/0"), suffixed("*/0")], None),
        (vec![unrelayed(""), relayed(moved)], None),
        (vec![relayed(""), relayed(moved).edit("'hot'", "'new'")], None),
        (vec![relayed(""), relayed("").edit(&"22".repeat(32), &"33".repeat(32))], None),
        (vec![relayed(""), relayed(first), relayed("children = 'm/1/*'")], None),
        (vec![relayed(""), document(""), relayed("")], None),
        (vec![relayed(""), relayed(moved), relayed(moved)], None),
    ] {
        let mut history = history(&texts);
        let (next, at_ms) = history.pop().unwrap();
        for origin in [Origin::Coordinator, Origin::Host] {
            let outcome =
                stored(&history).submit(GovernanceRecord::Policy(next.clone()), origin, at(at_ms));
            match (outcome.err(), refusal) {
                (None, None) => {}
                (Some(error), Some(words)) if error.to_string().contains(words) => {}
                other => panic!("{other:?}\n{}", texts.concat()),
            }
        }
        if let [old, new] = &texts[..] {
            assert_eq!(check_senders_kept(&parse(old), &parse(new)).is_err(), refusal.is_some());
        }
    }
}

/// Returns whether a party would sign an attempt for a transfer with this creation time.
fn pays(book: &RecordSet, now: Moment, created_ms: u64) -> bool {
    let policy = book.in_force(&now).unwrap().clone();
    let party = Party { policy, keys: Box::new(ChildKeys), now_ms: now.wall_ms, ..party("") };
    let intent = party.intent(payment(Asset::Native, SOL, place(1)).encode(), "svc:payout", "1");
    let transfer = submit(Intent { created_ms, ..intent });
    let verdict = party.decide(&attempt(&party, &transfer), &[]);
    assert!(is_approved(&verdict) || denied(&verdict) == [Code::KeyMismatch], "{verdict:?}");
    assert_eq!(party.is_ready(&transfer, &[]), is_approved(&verdict));
    is_approved(&verdict)
}

#[test]
fn a_released_change_of_path_loads_and_pays_no_transfer_from_both_addresses() {
    let history = history(&[relayed(""), relayed("path = 'm/7'"), relayed("path = 'm/7'")]);
    assert_eq!(stored(&history).left_out().count(), 0);
    let (book, changed_ms) = (stored(&history[..2]), NOW + 2 * DELAY);
    let later = at(changed_ms + HOUR);
    let lagging = Moment { witnessed_ms: at(changed_ms - HOUR).witnessed_ms, ..later };
    for (minutes, is_new) in [(0, false), (5, false), (6, true)] {
        let created_ms = changed_ms + minutes * MINUTE;
        assert_eq!(pays(&book, lagging, created_ms), !is_new);
        assert_eq!(pays(&book, later, created_ms), is_new);
        assert_eq!(pays(&stored(&history), later, created_ms), is_new);
    }

    // A node that gets the version late may have paid from the old address until then.
    let entries = book.attestation(&later);
    let attestations = [1, 2].map(|node| GovernanceAttestation {
        node,
        said_ms: later.wall_ms,
        entries: entries.clone(),
        signature: [0; 64],
    });
    for behind in [stored(&[]), stored(&history[..1])] {
        let records = history.iter().map(|(signed, _)| GovernanceRecord::Policy(signed.clone()));
        let replica = behind.replicate(records, &attestations, Role::Node, later).book;
        assert_eq!(replica.in_force(&later).unwrap().document().version(), 2);
        let now = at(later.wall_ms + HOUR);
        assert!(!pays(&replica, now, later.wall_ms) && pays(&replica, now, now.wall_ms));
    }
}
