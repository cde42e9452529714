//! The grounds on which a restored node takes single records, in cases outside the search.

use quorate_policy::internal::catch_up::{CaughtUp, Obstacle};

use super::*;
use crate::orders::{retire, signed};

const FOUNDED: Moment = Moment::of_wall(FOUNDED_MS);

fn founded(first: &Item) -> Snapshot {
    Snapshot(Book::new(cluster()), FOUNDED).then(first, FOUNDED)
}

/// The knowledge of a restored node 1 whose only peer, unless it is lost too, is the survivor.
struct Case {
    base: Snapshot,
    provisional: Snapshot,
    survivor: Snapshot,
    is_running: bool,
    has_file: bool,
}

impl Case {
    fn new(base: &Snapshot, survivor: &Snapshot) -> Self {
        let (base, survivor) = (base.clone(), Snapshot(survivor.0.clone(), RESTORED));
        Self { provisional: base.clone(), base, survivor, is_running: true, has_file: false }
    }

    fn recover(&self, policy: RecordId) -> Result<CaughtUp, Vec<Obstacle>> {
        let reports = self.is_running.then(|| (HONEST, self.survivor.report()));
        let files = self.has_file.then(|| self.survivor.attested_by(&[HONEST]));
        let known = CatchUp {
            node: 1,
            base: &self.base.0,
            provisional: &self.provisional.0,
            reports: &reports.into_iter().collect(),
            attestations: &[],
            files: &files.unwrap_or_default(),
            records: &self.survivor.records(),
            lost: &(2..=5).filter(|node| *node != HONEST || !self.is_running).collect(),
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
    for has_file in [false, true] {
        let case =
            Case { provisional: provisional.clone(), has_file, ..Case::new(&base, &survivor) };
        assert_eq!(stops_of(&case.recover(base.policy()).unwrap().book), stops_of(&survivor.0));
    }
}

#[test]
fn a_key_retirement_needs_a_file_and_outlasts_its_signers() {
    let first = Item::first();
    let base = founded(&first);
    let retirement = Record::order(signed(&retire(), &["erin", "grace"])).unwrap();
    let retired = base.0.submit(retirement.clone(), Origin::Host, moment(0)).unwrap();
    let retired = Snapshot(retired, moment(0));
    let removed = retired.then(&first.next(BOTH, NOW, |next| next.has_grace = false), moment(0));
    for survivor in [retired, removed] {
        let case = Case::new(&base, &survivor);
        let refusal = case.recover(survivor.policy()).unwrap_err();
        assert!(
            matches!(refusal[..], [Obstacle::LackingStops { node: HONEST, .. }]),
            "{refusal:?}"
        );
        for is_running in [true, false] {
            let case = Case { is_running, has_file: true, ..Case::new(&base, &survivor) };
            assert!(case.recover(survivor.policy()).unwrap().book.follows(&retirement.id()));
        }
    }
}

#[test]
fn the_file_of_a_lost_node_refutes_an_older_policy() {
    let first = Item::first();
    let base = founded(&first);
    let survivor = base.then(&first.next(BOTH, NOW, |next| next.has_grace = false), moment(0));
    let case = Case { is_running: false, has_file: true, ..Case::new(&base, &survivor) };
    let later = Obstacle::LaterInFile { node: HONEST, version: 2 };
    assert_eq!(case.recover(base.policy()).unwrap_err(), [later]);
    assert_eq!(policy_of(&case.recover(survivor.policy()).unwrap().book), Some(survivor.policy()));
}

#[test]
fn restored_peers_do_not_show_that_a_cluster_never_had_a_policy() {
    let empty = Book::new(cluster());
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
