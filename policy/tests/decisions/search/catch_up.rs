//! Exhaustive search of the first stage of a restored node, on the real [`CatchUp`].
//!
//! Node 1 is restored from any backup of one true history. A hostile coordinator delivers anything
//! in any order: old attestations, forgeries by two retired nodes, and stops by a removed key. In
//! every state that results, the stage is ended in every way, with any combination of reports.

mod grounds;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use quorate_policy::records::book::catch_up::{CatchUp, HistoryReport, PeerTerms};
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::{
    GovernanceAttestation, GovernanceRecord, Moment, Origin, RecordId, RecordSet, Role,
};
use quorate_testkit::size;

use super::BOTH;
use super::catalogue::{FOUNDED_MS, Item, moment};
use super::certificates::{cluster, quorum_for};
use crate::decisions::support::{self, NOW};

/// The time of the restore. All waits of the true history have ended.
const RESTORED: Moment = moment(3);
const HONEST: u16 = 2;
const HOSTILE: u16 = 3;
const RETIRED: [u16; 2] = [4, 5];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    /// The node acts on a policy that a survivor knows to be replaced, or that is forged.
    WrongPolicy,
    /// A stop of the backup or of the survivor is not in force.
    LostStop,
    /// A vetoed record, or one by a removed key, has an effect.
    Revived,
    /// The right hash and the survivors' files do not end the stage.
    Stuck,
}

/// A rule that is broken by feeding the real code wrong inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    /// Records that arrived during the stage are kept without new grounds.
    KeepsProvisional,
    /// Any node of the cluster file can vouch.
    AnyPeerVouches,
    /// The operator's word is not compared with the other nodes.
    SurvivorIgnored,
    /// A records file has waiting records too.
    WaitingBackedUp,
    /// The operator's files are ignored.
    FilesIgnored,
}

fn empty_book() -> RecordSet {
    RecordSet::new(cluster(2, 5)).requiring_certificates()
}

/// A node's records at some time.
#[derive(Clone)]
struct Snapshot(RecordSet, Moment);

impl Snapshot {
    fn then(&self, item: &Item, at: Moment) -> Self {
        Self(self.at(at).0.submit(item.record.clone(), Origin::Host, at).unwrap(), at).at(at)
    }

    /// Lets time pass. A held version gets its certificate as soon as it is due.
    fn at(&self, now: Moment) -> Self {
        let Some(held) = self.0.held(&now).filter(|held| held.is_due) else {
            return Self(self.0.clone(), now);
        };
        let due = Moment::of_wall(held.due_ms);
        let votes = quorum_for(held.id, &self.0, &due);
        let book = self.0.replicate_certified([], [], votes.as_slice(), Role::Node, due).book;
        assert_eq!(book.held(&now), None);
        Self(book, now)
    }

    fn records(&self) -> Vec<Arc<GovernanceRecord>> {
        self.0.records().map(|(_, record, _)| Arc::new(record.clone())).collect()
    }

    fn attested_by(&self, nodes: &[u16]) -> Vec<Arc<GovernanceAttestation>> {
        let sign = |node, entries| GovernanceAttestation {
            node,
            said_ms: self.1.wall_ms,
            entries,
            signature: [0; 64],
        };
        let pages = |node: &u16| {
            self.0
                .attestations(&self.1)
                .into_iter()
                .map(|it| Arc::new(sign(*node, it)))
                .collect::<Vec<_>>()
        };
        nodes.iter().flat_map(pages).collect()
    }

    fn report(&self) -> Arc<HistoryReport> {
        Arc::new(self.at(RESTORED).0.report(None, (None, usize::MAX), &RESTORED))
    }

    fn policy(&self) -> RecordId {
        policy_of(&self.at(RESTORED).0).unwrap()
    }
}

fn policy_of(book: &RecordSet) -> Option<RecordId> {
    book.in_force(&RESTORED).map(|it| RecordId::from_bytes(*it.hash().as_bytes()))
}

fn stops_of(book: &RecordSet) -> BTreeSet<RecordId> {
    let mut stops: BTreeSet<_> = book.standing(&RESTORED).iter().map(|it| it.record).collect();
    stops.extend(book.suspended(&RESTORED).map(|it| it.record));
    let removals =
        book.records().filter(|(_, it, _)| it.only_stops() && it.address_kind().is_some());
    stops.extend(removals.map(|(id, ..)| *id));
    stops.extend(book.restrictions(&RESTORED).map(|it| it.restriction.record));
    stops
}

/// A message of the hostile coordinator.
enum Delivery {
    FirstHand(GovernanceRecord),
    Certified(GovernanceRecord, Certificate),
    Attested(Vec<Arc<GovernanceRecord>>, Vec<Arc<GovernanceAttestation>>),
}

struct World {
    /// The points of the true history at which backups were made; the last is the survivor's.
    history: Vec<Snapshot>,
    /// What a hostile or retired node may claim to have.
    lies: Vec<Snapshot>,
    deliveries: Vec<Delivery>,
    /// The records that must never have an effect.
    forbidden: BTreeSet<RecordId>,
    mutation: Option<Mutation>,
}

impl World {
    fn new(mutation: Option<Mutation>) -> Self {
        let first = Item::first_with_list();
        let (addition, loosening) =
            (first.add(BOTH, None), first.next(BOTH, NOW, |next| next.max_fee = 9_000));
        let veto = first.next(&["grace"], NOW, |next| next.list_delay_minutes = Some(50));
        let removal =
            veto.next(BOTH, NOW, |next| (next.has_grace, next.retires_nodes) = (false, true));
        let founded = Moment::of_wall(FOUNDED_MS);
        let empty = Snapshot(empty_book(), founded);
        let start = empty.then(&first, founded);
        let waiting = start.then(&addition, moment(0)).then(&loosening, moment(0));
        let frozen = waiting.then(&veto, moment(0)).then(&Item::freeze(&["grace"], NOW), moment(0));
        let last = frozen
            .then(&removal, moment(0))
            .then(&Item::remove(&["erin"]), moment(0))
            .then(&Item::freeze(&["erin"], NOW), moment(0));
        let last = last.at(RESTORED);

        let (forged, late_suspension) = (Item::forged_first(), Item::suspend("erin", &["grace"]));
        let (late_freeze, late_restriction) =
            (Item::back_dated_freeze(&["grace"]), Item::restrict(&["grace"]));
        let false_history = Snapshot(empty.then(&forged, moment(0)).0, RESTORED);
        let unvetoed = waiting.at(RESTORED);
        let with_addition = Snapshot(start.then(&addition, moment(0)).0, RESTORED);
        let with_suspension = frozen.then(&late_suspension, moment(0)).0;
        let with_suspension =
            with_suspension.submit(removal.record, Origin::HostDespiteSuspension, moment(0));
        let with_suspension = Snapshot(with_suspension.unwrap(), moment(0)).at(RESTORED);
        let attested =
            |it: &Snapshot, by: &[u16]| Delivery::Attested(it.records(), it.attested_by(by));
        Self {
            deliveries: vec![
                attested(&start, &[HONEST, HOSTILE]),
                attested(&false_history, &RETIRED),
                attested(&with_addition, &RETIRED),
                attested(&frozen, &[HONEST, HOSTILE]),
                attested(&last, &[HONEST, HOSTILE]),
                attested(&with_suspension, &[HOSTILE]),
                Delivery::Certified(veto.record, quorum_for(veto.id, &start.0, &RESTORED).unwrap()),
                Delivery::FirstHand(late_freeze.record),
                Delivery::FirstHand(late_restriction.record),
            ],
            lies: vec![false_history, unvetoed, with_suspension, last.clone()],
            history: vec![waiting, frozen, last],
            forbidden: [
                addition.id,
                loosening.id,
                forged.id,
                late_suspension.id,
                late_freeze.id,
                late_restriction.id,
            ]
            .into(),
            mutation,
        }
    }

    fn breaks(&self, rule: Mutation) -> bool {
        self.mutation == Some(rule)
    }

    /// The base that a backup gives.
    fn restore(&self, backup: &Snapshot) -> RecordSet {
        let at = if self.breaks(Mutation::WaitingBackedUp) { RESTORED } else { backup.1 };
        let (empty, backup) = (empty_book(), backup.at(at));
        let known = CatchUp {
            node: 1,
            base: &empty,
            provisional: &empty,
            reports: &BTreeMap::new(),
            attestations: &[],
            files: &backup.attested_by(&[1]),
            records: &backup.records(),
            lost: &BTreeSet::new(),
            now: RESTORED,
        };
        known.from_backup().unwrap().unwrap().book
    }

    /// Every provisional book that the coordinator can produce from a base.
    fn reachable(&self, base: &RecordSet) -> Vec<RecordSet> {
        let (mut books, mut seen, mut next) =
            (vec![base.clone()], HashSet::from([base.summary()]), 0);
        while let Some(book) = books.get(next).cloned() {
            next += 1;
            let after = self.deliveries.iter().filter_map(|delivery| match delivery {
                Delivery::FirstHand(record) => book.with(record.clone(), RESTORED).ok(),
                Delivery::Certified(record, votes) => {
                    let votes = core::slice::from_ref(votes);
                    Some(
                        book.replicate_certified([record.clone()], [], votes, Role::Node, RESTORED)
                            .book,
                    )
                }
                Delivery::Attested(records, attestations) => {
                    let (shown, said) =
                        (records.iter().map(|it| (**it).clone()), attestations.iter());
                    Some(book.replicate(shown, said.map(Arc::as_ref), Role::Node, RESTORED).book)
                }
            });
            books.extend(after.filter(|after| seen.insert(after.summary())));
        }
        books
    }

    /// Checks a history with which the stage ends. `known` are the honest books that it must cover.
    fn check(&self, book: &RecordSet, known: &[&RecordSet]) -> Option<Violation> {
        let has_effect = |id: &RecordId| book.follows(id) && !book.vetoed().contains(id);
        if self.forbidden.iter().any(has_effect) {
            Some(Violation::Revived)
        } else if policy_of(book) != self.history.last().map(Snapshot::policy) {
            Some(Violation::WrongPolicy)
        } else {
            let is_lost = known.iter().any(|it| !stops_of(it).is_subset(&stops_of(book)));
            is_lost.then_some(Violation::LostStop)
        }
    }

    /// Ends the stage from one state in every way. Returns the number of ways that succeed.
    fn try_all(
        &self,
        base: &RecordSet,
        provisional: &RecordSet,
        found: &mut BTreeSet<Violation>,
    ) -> usize {
        let survivor = self.history.last().unwrap();
        let replayed = self.deliveries.iter().flat_map(|delivery| match delivery {
            Delivery::Attested(_, attestations) => attestations.clone(),
            Delivery::FirstHand(_) | Delivery::Certified(..) => Vec::new(),
        });
        let replayed: Vec<_> = replayed.collect();
        let (no_reports, nobody) = (BTreeMap::new(), BTreeSet::new());
        let alone = CatchUp {
            node: 1,
            base: if self.breaks(Mutation::KeepsProvisional) { provisional } else { base },
            provisional,
            reports: &no_reports,
            attestations: &replayed,
            files: &[],
            records: &[],
            lost: &nobody,
            now: RESTORED,
        };
        let committees = (!self.breaks(Mutation::AnyPeerVouches)).then(|| vec![[1, 2, 3].into()]);
        let terms = PeerTerms { committees, anchor: None };
        let mut ended = Vec::new();
        for (lie, is_heard) in self.lies.iter().flat_map(|lie| [(lie, true), (lie, false)]) {
            let liars = [HOSTILE].into_iter().chain(RETIRED);
            let mut reports: BTreeMap<_, _> = liars.map(|node| (node, lie.report())).collect();
            let mut records = lie.records();
            if is_heard {
                reports.insert(HONEST, survivor.report());
                records.extend(survivor.records());
            }
            let known = CatchUp { reports: &reports, records: &records, ..alone };
            ended.extend(known.by_peers(&terms).ok());
            let lost = if self.breaks(Mutation::SurvivorIgnored) {
                [HONEST].into()
            } else {
                nobody.clone()
            };
            // The governors may be wrong, and name whatever the liar has.
            for policy in BTreeSet::from([survivor.policy(), lie.policy()]) {
                ended.extend(CatchUp { lost: &lost, ..known }.by_operator(policy).ok());
            }
        }
        let (reports, lost) = (BTreeMap::from([(HONEST, survivor.report())]), [HOSTILE].into());
        let (files, records) = (survivor.attested_by(&[HONEST]), survivor.records());
        let files = if self.breaks(Mutation::FilesIgnored) { &[][..] } else { &files };
        let known = CatchUp { reports: &reports, files, records: &records, lost: &lost, ..alone };
        match known.by_operator(survivor.policy()) {
            Ok(caught_up) => ended.push(caught_up),
            Err(_) => drop(found.insert(Violation::Stuck)),
        }
        found.extend(ended.iter().filter_map(|it| self.check(&it.book, &[base, &survivor.0])));
        ended.len()
    }

    /// Returns the violations, and the numbers of states and of ended stages.
    fn search(&self, wanted: Option<Violation>) -> (BTreeSet<Violation>, usize, usize) {
        let (mut found, mut states, mut ended) = (BTreeSet::new(), 0, 0);
        let backups = self.history.iter().map(|backup| self.restore(backup));
        for base in [empty_book()].into_iter().chain(backups) {
            // A base may act on nothing that was waiting when the backup was made.
            found.extend(
                self.forbidden.iter().find(|id| base.follows(id)).map(|_| Violation::Revived),
            );
            // A broken rule may show in one state only.
            let step = if wanted.is_some() { 1 } else { 13 };
            for provisional in size::sample(self.reachable(&base), step) {
                if wanted.is_some_and(|wanted| found.contains(&wanted)) {
                    break;
                }
                ended += self.try_all(&base, &provisional, &mut found);
                states += 1;
            }
        }
        (found, states, ended)
    }
}

#[test]
fn a_restored_node_ends_with_the_true_history_or_not_at_all() {
    let (violations, states, ended) = World::new(None).search(None);
    println!("catching up: {states} states, {ended} ended stages");
    assert_eq!(violations, BTreeSet::new());
    assert!(ended > states, "some stages must end without the operator's files");
}

#[test]
#[ignore = "slow: repeats the search for each broken rule"]
fn every_broken_rule_of_catching_up_is_found() {
    for (mutation, violation) in [
        (Mutation::KeepsProvisional, Violation::Revived),
        (Mutation::AnyPeerVouches, Violation::Revived),
        (Mutation::SurvivorIgnored, Violation::Revived),
        (Mutation::WaitingBackedUp, Violation::Revived),
        (Mutation::FilesIgnored, Violation::Stuck),
    ] {
        let (found, ..) = World::new(Some(mutation)).search(Some(violation));
        assert!(found.contains(&violation), "{mutation:?}: {found:?}");
    }
}
