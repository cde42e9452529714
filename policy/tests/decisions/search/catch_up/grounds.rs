//! The grounds on which a restored node takes single records, in cases outside the search.

use std::assert_matches;

use quorate_policy::records::book::catch_up::{CaughtUp, Obstacle};

use super::*;
use crate::decisions::orders::{retire, signed};

const FOUNDED: Moment = Moment::of_wall(FOUNDED_MS);

fn founded(first: &Item) -> Snapshot {
    Snapshot(empty_book(), FOUNDED).then(first, FOUNDED)
}

/// The knowledge of a restored node 1 whose only peer, unless it is lost too, is the survivor.
struct Case {
    base: Snapshot,
    provisional: Snapshot,
    survivor: Snapshot,
    is_running: bool,
    /// The node whose file lists the survivor's records.
    file_of: Option<u16>,
    /// The records that a further, hostile peer reports.
    hostile: Option<Snapshot>,
}

impl Case {
    fn new(base: &Snapshot, survivor: &Snapshot) -> Self {
        let (base, survivor) = (base.clone(), survivor.at(RESTORED));
        Self {
            provisional: base.clone(),
            base,
            survivor,
            is_running: true,
            file_of: None,
            hostile: None,
        }
    }

    fn recover(&self, policy: RecordId) -> Result<CaughtUp, Vec<Obstacle>> {
        let honest = self.is_running.then(|| (HONEST, self.survivor.report()));
        let hostile = self.hostile.as_ref().map(|it| (HOSTILE, it.report()));
        let reports: BTreeMap<_, _> = honest.into_iter().chain(hostile).collect();
        let files = self.file_of.map(|node| self.survivor.attested_by(&[node]));
        let known = CatchUp {
            node: 1,
            base: &self.base.0,
            provisional: &self.provisional.0,
            reports: &reports,
            attestations: &[],
            files: &files.unwrap_or_default(),
            records: &self.survivor.records(),
            lost: &(2..=5).filter(|node| !reports.contains_key(node)).collect(),
            now: RESTORED,
        };
        known.by_operator(policy)
    }
}

#[test]
fn a_suspended_key_cannot_back_date_a_suspension_of_its_suspender() {
    let base = founded(&Item::first());
    let survivor = base.then(&Item::suspend("grace", &["erin"]), moment(0));
    let provisional = base.then(&Item::back_dated_suspend("erin", &["grace"]), RESTORED);
    for file_of in [None, Some(HONEST)] {
        let case =
            Case { provisional: provisional.clone(), file_of, ..Case::new(&base, &survivor) };
        assert_eq!(stops_of(&case.recover(base.policy()).unwrap().book), stops_of(&survivor.0));
    }
}

#[test]
fn a_key_retirement_needs_a_file_and_only_the_own_one_outlasts_its_signers() {
    let first = Item::first();
    let base = founded(&first);
    let retirement = GovernanceRecord::action(signed(&retire(), &["erin", "grace"])).unwrap();
    let retired = base.0.submit(retirement.clone(), Origin::Host, moment(0)).unwrap();
    let retired = Snapshot(retired, moment(0));
    let removed = retired.then(&first.next(BOTH, NOW, |next| next.has_grace = false), moment(0));
    for (survivor, has_signers) in [(retired, true), (removed, false)] {
        let case = Case::new(&base, &survivor);
        let refusal = case.recover(survivor.policy()).unwrap_err();
        assert_matches!(refusal[..], [Obstacle::LackingStops { node: HONEST, .. }], "{refusal:?}");
        for is_running in [true, false] {
            for file_of in [1, HONEST] {
                let case =
                    Case { is_running, file_of: Some(file_of), ..Case::new(&base, &survivor) };
                let outcome = case.recover(survivor.policy()).ok();
                let outcome =
                    outcome.map(|it| (it.book.follows(&retirement.id()), it.refused.len()));
                let expected = match has_signers || file_of == 1 {
                    true => Some((true, 0)),
                    false => (!is_running).then_some((false, 1)),
                };
                assert_eq!(outcome, expected, "file of node {file_of}");
            }
        }
    }
}

#[test]
fn the_file_of_a_lost_node_refutes_an_older_policy() {
    let first = Item::first();
    let base = founded(&first);
    let survivor = base.then(&first.next(BOTH, NOW, |next| next.has_grace = false), moment(0));
    let case = Case { is_running: false, file_of: Some(HONEST), ..Case::new(&base, &survivor) };
    let later = Obstacle::LaterInFile { node: HONEST, version: 2 };
    assert_eq!(case.recover(base.policy()).unwrap_err(), [later]);
    assert_eq!(policy_of(&case.recover(survivor.policy()).unwrap().book), Some(survivor.policy()));
}

#[test]
fn restored_peers_do_not_show_that_a_cluster_never_had_a_policy() {
    let empty = empty_book();
    for is_restored in [false, true] {
        let mut report = empty.report(Some(&empty), (None, usize::MAX), &RESTORED);
        report.policy.is_restored = is_restored;
        let known = CatchUp {
            node: 1,
            base: &empty,
            provisional: &empty,
            reports: &(2..=5).map(|node| (node, Arc::new(report.clone()))).collect(),
            attestations: &[],
            files: &[],
            records: &[],
            lost: &BTreeSet::new(),
            now: RESTORED,
        };
        assert_eq!(known.by_peers(&PeerTerms::default()).is_err(), is_restored);
    }
}

#[test]
fn a_suspension_does_not_move_between_a_key_and_its_replacement() {
    let first = Item::first();
    let base = founded(&first);
    let [old, new] = ["laptop", "new"].map(|name| hex::encode(support::public("grace", name)));
    let replacement = first.next(BOTH, NOW, |_| ()).edited(&old, &new);
    let suspended = base.then(&Item::suspend("grace", &["erin"]), moment(0));
    let survivor = suspended.then(&replacement, moment(0)).at(RESTORED);
    let recovered = Case::new(&base, &survivor).recover(replacement.id).unwrap().book;
    let is_usable = |book: &RecordSet| {
        book.in_force(&RESTORED).unwrap().document().credential("grace", "laptop").is_some()
    };
    assert_eq!([&suspended.0, &survivor.0, &recovered].map(is_usable), [false, true, true]);
    assert_eq!(stops_of(&recovered), stops_of(&survivor.0));

    // The signer's clock dates the suspension of the old key after the replacement.
    let ahead = Item::suspend_at("grace", &["erin"], moment(1).wall_ms);
    let just_before = Moment::of_wall(moment(1).wall_ms - support::MINUTE);
    let survivor = base.then(&replacement, moment(0)).then(&ahead, just_before);
    let case = Case { file_of: Some(1), ..Case::new(&base, &survivor) };
    assert!(is_usable(&case.recover(replacement.id).unwrap().book));

    // A hostile peer dates the replacement after a suspension of the new key.
    let suspension = Item::suspend_at("grace", &["erin"], moment(1).wall_ms);
    let survivor = base.then(&replacement, moment(0)).then(&suspension, moment(1));
    let late = base.then(&replacement, Moment::of_wall(NOW + 59 * support::MINUTE));
    for file_of in [None, Some(HONEST)] {
        let case = Case { file_of, hostile: Some(late.clone()), ..Case::new(&base, &survivor) };
        assert!(!is_usable(&case.recover(replacement.id).unwrap().book));
    }
}

#[test]
fn a_key_retirement_from_before_the_first_policy_needs_only_the_first_governors() {
    let empty = Snapshot(empty_book(), moment(0));
    let retirement = GovernanceRecord::action(signed(&retire(), BOTH)).unwrap();
    let retired = empty.0.submit(retirement.clone(), Origin::Host, moment(0)).unwrap();
    let first = Item::first().edited("min = 2", "min = 3");
    let survivor = Snapshot(retired, moment(0)).then(&first, moment(1));
    let case = Case { file_of: Some(1), ..Case::new(&empty, &survivor) };
    assert!(case.recover(first.id).unwrap().book.follows(&retirement.id()));
}

#[test]
fn an_addition_of_the_base_is_vetoed_only_by_a_version_from_within_its_wait() {
    let first = Item::first_with_list();
    let addition = first.add(BOTH, None);
    let base = founded(&first).then(&addition, moment(0));
    let veto = first.next(BOTH, NOW, |next| next.list_delay_minutes = Some(80));
    for (tick, is_vetoed) in [(0, true), (1, false)] {
        let survivor = base.then(&veto, moment(tick));
        let recovered = Case::new(&base, &survivor).recover(veto.id).unwrap().book;
        for book in [&survivor.0, &recovered] {
            assert_eq!(book.vetoed().contains(&addition.id), is_vetoed, "at tick {tick}");
        }
    }
}

#[test]
fn an_addition_that_took_effect_while_a_version_waited_is_not_vetoed() {
    let slow = |item: Item| item.edited("delay = \"40m\" }", "delay = \"90m\" }");
    let first = slow(Item::first_with_list());
    let start = Snapshot(empty_book(), moment(0)).then(&first, moment(0));
    let looser = slow(first.next(BOTH, NOW, |next| next.list_delay_minutes = Some(20)));
    let addition = first.add(BOTH, None);
    let survivor = start.then(&looser, moment(0)).then(&addition, moment(1));
    let case = Case::new(&start.then(&addition, moment(1)), &survivor);
    assert!(survivor.0.vetoed().is_empty());
    assert!(case.recover(looser.id).unwrap().book.vetoed().is_empty());
}
