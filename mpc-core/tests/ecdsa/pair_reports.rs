//! A failed pair setup names the pair at every honest participant, and a false report does no more
//! than that.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::dkg::{self, KeyGeneration, Pending};
use quorate_core::envelope::{Envelope, Header, Kind, Recipient, sign_drafts};
use quorate_core::group::{Point, Scalar, Secp256k1};
use quorate_core::id::{Attempt, NodeId, Params, PartyIndex, Purpose, RequestId, SessionId};
use quorate_core::import::{Announcement, Dealer};
use quorate_core::reshare::Resharing;
use quorate_core::roster::{Member, Roster};
use quorate_core::secret::SecretBytes;
use quorate_core::session::{Session, WriteKind};
use quorate_core::testing::{Committee, Flight, Simulator, Stage, TIMEOUT_MS, rng};
use quorate_core::{Abort, Error, Fault, Rejection, Strength};

use crate::reshare::batch;
use crate::reshare::world::World;

const CHEAT: u16 = 2;
const VICTIM: u16 = 4;
const BYSTANDERS: [u16; 2] = [1, 3];

/// The first byte of a report's body.
const OVERDUE: u8 = 1;
const FAILED: u8 = 2;

const DKG: [Kind; 3] = [Kind::DkgReply, Kind::DkgTrialExtension, Kind::DkgTrialMultiply];
const RESHARE: [Kind; 3] =
    [Kind::ReshareReply, Kind::ReshareTrialExtension, Kind::ReshareTrialMultiply];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tampering {
    Corrupt,
    Truncate,
    Withhold,
}

const TAMPERINGS: [Tampering; 3] = [Tampering::Corrupt, Tampering::Truncate, Tampering::Withhold];

/// A session among nodes 1 to 4.
struct Run<S: Session> {
    committee: Committee,
    stage: Stage<S>,
}

fn key_generation(purpose: Purpose) -> Run<KeyGeneration> {
    // Reports name the lowest node id first, so an honest node has to come before the cheat.
    let mut committees = (1..100).map(|seed| Committee::new(4, seed));
    let committee = committees.find(|committee| committee.node(1) < committee.node(CHEAT));
    let mut simulator = Simulator::start_with(committee.unwrap(), purpose, 2, 1);
    Run {
        committee: simulator.committee.clone(),
        stage: std::mem::replace(&mut *simulator, Stage::new([])),
    }
}

fn committee_of(world: &World) -> Committee {
    let identities = world.nodes.values().map(|node| Arc::clone(&node.identity));
    Committee { identities: identities.collect(), roster: world.roster(&[1, 2, 3, 4]) }
}

/// Node 1 only deals, so it has no pair setups of its own.
fn reshare(world: &mut World) -> Run<Resharing> {
    Run { committee: committee_of(world), stage: batch::begin(world, 1).1.swap_remove(0) }
}

fn header(committee: &Committee, flight: &Flight) -> Header {
    let envelope = Envelope::open(&committee.roster, &flight.bytes).unwrap();
    *envelope.header()
}

/// Whether this is a message of that kind from one node to another.
fn is(committee: &Committee, flight: &Flight, kind: Kind, from: u16, to: u16) -> bool {
    (flight.from, flight.to) == (committee.node(from), committee.node(to))
        && header(committee, flight).kind == kind
}

/// Tampers with the cheat's message of one kind for the victim.
fn tamper(committee: &Committee, mut flight: Flight, kind: Kind, how: Tampering) -> Vec<Flight> {
    if is(committee, &flight, kind, CHEAT, VICTIM) {
        if how == Tampering::Withhold {
            return Vec::new();
        }
        flight.bytes = committee.reseal(&flight.bytes, |_, body| match how {
            // Swapped points still decode.
            Tampering::Corrupt if body.len() == 8192 => body[..64].rotate_left(32),
            Tampering::Corrupt => *body.last_mut().unwrap() ^= 1,
            _ => body.truncate(body.len() - 1),
        });
    }
    vec![flight]
}

fn reported(committee: &Committee, reporter: u16, peer: u16) -> Error {
    let pair = Box::new((committee.node(reporter), committee.node(peer)));
    Abort::unattributed(Fault::PairFailureReported { pair }).into()
}

/// The two nodes that an error at `me` names. Only a message that does not decode accuses its
/// sender.
fn named_pair(me: NodeId, error: &Error) -> BTreeSet<NodeId> {
    let Error::Aborted(abort) = error else { panic!("no pair is named: {error:?}") };
    assert!(abort.poisons().is_none() && abort.evidence.is_none());
    match (&abort.fault, &abort.culprits[..]) {
        (Fault::PairSetupFailed { peer } | Fault::StalePair { peer }, [])
        | (Fault::Malformed { .. }, [(peer, Strength::Local)]) => [me, *peer].into(),
        (Fault::PairFailureReported { pair } | Fault::PairsDiffer { pair }, []) => {
            [pair.0, pair.1].into()
        }
        _ => panic!("no pair is named: {abort:?}"),
    }
}

impl<S: Session> Run<S> {
    /// Delivers everything through `adversary`, without letting time pass.
    fn deliver(&mut self, mut adversary: impl FnMut(&Committee, Flight) -> Vec<Flight>) {
        let committee = &self.committee;
        self.stage.run_with(|mut flight| {
            sign_drafts(committee.identity_of(&flight.from), [&mut flight.bytes]);
            adversary(committee, flight)
        });
    }

    /// Runs until every session has ended, going from deadline to deadline as a driver does.
    fn finish(&mut self, mut adversary: impl FnMut(&Committee, Flight) -> Vec<Flight>) {
        self.deliver(&mut adversary);
        while let Some(next) = next_deadline(&self.stage) {
            self.stage.set_time(next);
            self.deliver(&mut adversary);
        }
    }

    fn error(&self, number: u16) -> &Error {
        let result = &self.stage.results[&self.committee.node(number)];
        result.as_ref().err().expect("the session has failed")
    }

    fn assert_all_succeeded(&self) {
        let results = self.stage.results.values();
        assert_eq!(results.filter(|result| result.is_ok()).count(), 4);
    }

    fn assert_pair_named(&self, case: &str) {
        let pair = [CHEAT, VICTIM].map(|number| self.committee.node(number));
        for number in BYSTANDERS.into_iter().chain([VICTIM]) {
            let named = named_pair(self.committee.node(number), self.error(number));
            assert_eq!(named, pair.into(), "{case}, node {number}");
        }
    }

    fn stored_share(&self, number: u16) -> Option<&[u8]> {
        let mut stored = self.stage.stores[&self.committee.node(number)].iter();
        let share = stored.find(|stored| stored.kind == WriteKind::Share);
        share.map(|stored| &stored.bytes[..])
    }

    /// A report that the cheat signs for one receiver.
    fn report(&self, session: SessionId, body: &[u8], to: u16) -> Flight {
        let from = self.committee.node(CHEAT);
        let header =
            Header { kind: Kind::PairReport, session, round: 1, from, to: Recipient::Everyone };
        Flight {
            from,
            to: self.committee.node(to),
            bytes: Envelope::seal(self.committee.identity(CHEAT), &header, body),
        }
    }

    fn body(&self, status: u8, peer: u16) -> Vec<u8> {
        [&[status], &self.committee.node(peer).as_bytes()[..]].concat()
    }
}

impl Run<KeyGeneration> {
    /// Delivers all messages except those that `hold` selects, and returns those with the session
    /// id.
    fn hold(&mut self, hold: impl Fn(&Committee, &Flight) -> bool) -> (Vec<Flight>, SessionId) {
        let mut held = Vec::new();
        self.deliver(|committee, flight| {
            if hold(committee, &flight) {
                held.push(flight);
                return Vec::new();
            }
            vec![flight]
        });
        let name = self.stage.sessions.values().find_map(KeyGeneration::session_id);
        (held, name.unwrap())
    }
}

fn next_deadline<S: Session>(stage: &Stage<S>) -> Option<u64> {
    stage.sessions.values().filter_map(S::deadline_ms).min()
}

fn unchanged(_: &Committee, flight: Flight) -> Vec<Flight> {
    vec![flight]
}

fn check_every_message<S: Session>(kinds: [Kind; 3], mut start: impl FnMut() -> Run<S>) {
    for (kind, how) in kinds.into_iter().flat_map(|kind| TAMPERINGS.map(|how| (kind, how))) {
        let mut run = start();
        run.finish(|committee, flight| tamper(committee, flight, kind, how));
        run.assert_pair_named(&format!("{kind} {how:?}"));
        assert!(run.stored_share(VICTIM).is_none());
        let has_waited = run.stage.now_ms > 0;
        assert_eq!(has_waited, how == Tampering::Withhold, "{kind} {how:?}");
    }
}

#[test]
fn a_bad_pair_message_names_the_pair_in_key_generation() {
    check_every_message(DKG, || key_generation(Purpose::Ecdsa));
}

#[test]
fn a_bad_pair_message_names_the_pair_in_a_reshare() {
    let mut world = World::new(Purpose::Ecdsa, 2, 3, 4);
    check_every_message(RESHARE, || reshare(&mut world));
}

#[test]
fn a_bad_pair_message_ends_only_its_own_session_of_a_batch() {
    let mut world = batch::all_batching(Purpose::Ecdsa);
    let committee = committee_of(&world);
    let (_, mut stages) = batch::begin(&mut world, 4);
    let adversary = |at: usize, flight| match TAMPERINGS.get(at) {
        Some(how) => tamper(&committee, flight, RESHARE[at], *how),
        None => vec![flight],
    };
    batch::run(&world, &mut stages, adversary);
    while let Some(next) = stages.iter().filter_map(next_deadline).min() {
        stages.iter_mut().for_each(|stage| stage.set_time(next));
        batch::run(&world, &mut stages, adversary);
    }
    for (at, stage) in stages.into_iter().enumerate() {
        let committee = committee.clone();
        let run = Run { committee, stage };
        match TAMPERINGS.get(at) {
            Some(how) => run.assert_pair_named(&format!("{how:?}")),
            None => run.assert_all_succeeded(),
        }
    }
}

#[test]
fn a_bad_pair_message_names_the_pair_in_an_import() {
    let committee = Committee::new(4, 1);
    let dealer = committee.node(1);
    let members = (2..=4).map(|number| Member {
        index: PartyIndex::new(number - 1).unwrap(),
        ..*committee.roster.get(&committee.node(number)).unwrap()
    });
    let roster = Roster::new(members).unwrap();
    let setup = |number| dkg::Setup {
        roster: roster.clone(),
        me: committee.node(number),
        purpose: Purpose::Ecdsa,
        params: Params::new(2, 3).unwrap(),
        request_id: RequestId::from_bytes([1; 32]),
        attempt: Attempt(0),
        pairs: BTreeMap::new(),
    };
    let public_key = Point::<Secp256k1>::mul_base(&Scalar::from_u64(7)).encode();
    let announcement = Announcement {
        dealer: committee.identity(1).public(),
        public_key: public_key.as_slice().to_vec(),
        chain_code: [0; 32],
    };
    let identity = |number| Arc::clone(committee.identity(number));
    let mut secret = [0; 32];
    secret[31] = 7;
    let secret = SecretBytes::take(&mut secret);
    let (known, rng) = (announcement.clone(), &mut rng(2));
    let (session, step) =
        Dealer::start(setup(1), known, secret, identity(1), rng, 0, TIMEOUT_MS).unwrap();
    let mut dealing = Stage::new(committee.roster.nodes());
    dealing.enter(dealer, session, step);
    let mut stage = Stage::new(committee.roster.nodes());
    for number in 2..=4 {
        let (setup, known) = (setup(number), announcement.clone());
        let (session, step) =
            KeyGeneration::import(setup, known, identity(number), rng, 0, TIMEOUT_MS).unwrap();
        stage.enter(committee.node(number), session, step);
    }
    while let Some(flight) = dealing.network.pop_front().or_else(|| stage.network.pop_front()) {
        for flight in tamper(&committee, flight, DKG[2], Tampering::Corrupt) {
            let _in_the_results =
                if flight.to == dealer { dealing.deliver(flight) } else { stage.deliver(flight) };
        }
    }
    let expected = Some(reported(&committee, VICTIM, CHEAT));
    let at_dealer = dealing.results.remove(&dealer).and_then(Result::err);
    let at_member = stage.results.remove(&committee.node(3));
    assert_eq!(at_dealer, expected);
    assert_eq!(at_member.and_then(Result::err), expected);
}

#[test]
fn a_false_reuse_flag_names_the_pair() {
    fn check<S: Session>(mut run: Run<S>, kind: Kind, peers: &[u16]) {
        let victim = run.committee.node(VICTIM);
        let before = peers.iter().filter(|peer| run.committee.node(**peer) < victim);
        let flag = 96 + 37 * before.count() + 4;
        run.finish(|committee, mut flight| {
            if flight.from == committee.node(CHEAT) && header(committee, &flight).kind == kind {
                flight.bytes = committee.reseal(&flight.bytes, |_, body| {
                    body[flag] = 1;
                    body[flag + 1..flag + 33].fill(0);
                });
            }
            vec![flight]
        });
        run.assert_pair_named(kind.as_str());
    }
    check(key_generation(Purpose::Ecdsa), Kind::DkgRound1, &[1, 3]);
    let mut world = World::new(Purpose::Ecdsa, 2, 3, 4);
    check(reshare(&mut world), Kind::ReshareRound1, &[3]);
}

#[test]
fn reports_may_come_in_any_order_and_twice() {
    for seed in 0..6 {
        let (kind, how) = (DKG[seed % 3], TAMPERINGS[seed / 2]);
        let mut run = key_generation(Purpose::Ecdsa);
        let mut at = seed;
        loop {
            while !run.stage.network.is_empty() {
                at = at.wrapping_mul(31).wrapping_add(7);
                let flight = run.stage.network.remove(at % run.stage.network.len());
                for flight in tamper(&run.committee, flight.unwrap(), kind, how) {
                    let _in_the_results = run.stage.deliver(flight.clone());
                    let _in_the_results = run.stage.deliver(flight);
                }
            }
            let Some(next) = next_deadline(&run.stage) else {
                break;
            };
            run.stage.set_time(next);
        }
        run.assert_pair_named(&format!("{kind} {how:?}"));
    }
}

#[test]
fn a_slow_pair_setup_is_reported_and_still_succeeds() {
    let mut run = key_generation(Purpose::Ecdsa);
    let (late, _) = run.hold(|committee, flight| is(committee, flight, DKG[0], CHEAT, VICTIM));
    run.stage.set_time(TIMEOUT_MS - 1);
    assert!(!run.stage.network.is_empty(), "the setup is overdue");
    run.stage.network.extend(late);
    run.deliver(unchanged);
    run.assert_all_succeeded();
}

/// The cheat delays round 1 at an honest node, whose setups are then overdue too, and which gets
/// reports before it knows the session.
#[test]
fn a_delay_does_not_turn_a_report_against_an_honest_pair() {
    let mut was_corrected = false;
    for slow in BYSTANDERS {
        let mut run = key_generation(Purpose::Ecdsa);
        let is_late = |committee: &Committee, flight: &Flight| {
            is(committee, flight, Kind::DkgRound1, CHEAT, slow)
        };
        let (mut late, _) = run.hold(|committee, flight| {
            is_late(committee, flight) || is(committee, flight, DKG[2], CHEAT, VICTIM)
        });
        late.retain(|flight| is_late(&run.committee, flight));
        let mut signed = BTreeMap::new();
        let mut adversary = |committee: &Committee, flight: Flight| {
            let header = header(committee, &flight);
            if header.kind == Kind::PairReport {
                let first = signed.entry((header.from, header.round));
                let first = first.or_insert_with(|| flight.bytes.clone());
                assert_eq!(*first, flight.bytes, "two reports must not equivocate");
            }
            tamper(committee, flight, DKG[2], Tampering::Withhold)
        };
        run.stage.set_time(TIMEOUT_MS - 1);
        run.deliver(&mut adversary);
        run.stage.network.extend(late);
        run.finish(adversary);
        run.assert_pair_named(&format!("node {slow} is slow"));
        was_corrected |= signed.contains_key(&(run.committee.node(VICTIM), 2));
    }
    assert!(was_corrected, "the victim never named the slow node first");
}

#[test]
fn a_late_round_2_does_not_delay_the_report() {
    let mut run = key_generation(Purpose::Ecdsa);
    let is_late = |committee: &Committee, flight: &Flight| {
        is(committee, flight, Kind::DkgRound2, CHEAT, VICTIM)
    };
    let (mut late, _) = run.hold(|committee, flight| {
        is_late(committee, flight) || is(committee, flight, DKG[2], CHEAT, VICTIM)
    });
    late.retain(|flight| is_late(&run.committee, flight));
    run.stage.set_time(TIMEOUT_MS - 1);
    run.stage.network.extend(late);
    run.finish(unchanged);
    run.assert_pair_named("late round 2");
}

#[test]
fn a_node_that_stops_during_its_setups_is_still_listed_as_silent() {
    let mut run = key_generation(Purpose::Ecdsa);
    let crashed = run.committee.node(CHEAT);
    run.finish(|committee, flight| {
        let kind = header(committee, &flight).kind;
        let is_sent = flight.from != crashed || matches!(kind, Kind::DkgRound1 | Kind::DkgRound2);
        is_sent.then_some(flight).into_iter().collect()
    });
    let missing = BTreeSet::from([crashed]);
    let expected = Error::TimedOut { missing };
    for number in [1, 3, 4] {
        assert_eq!(*run.error(number), expected);
    }
}

/// Node 1 leaves without a vote. It passes the report on, or those who hold the cheat's vote would
/// list it as silent.
#[test]
fn a_false_report_to_one_node_names_the_pair_everywhere() {
    let mut run = key_generation(Purpose::Ecdsa);
    let (_, session) = run.hold(|committee, flight| {
        [DKG[2], Kind::DkgRound3].iter().any(|kind| is(committee, flight, *kind, CHEAT, 1))
    });
    let report = run.report(session, &run.body(FAILED, VICTIM), 1);
    run.stage.network.push_back(report);
    run.deliver(unchanged);
    for number in [1, 3, 4] {
        assert_eq!(*run.error(number), reported(&run.committee, CHEAT, VICTIM));
    }
    assert!(run.stored_share(1).is_none());
}

#[test]
fn a_report_from_a_node_that_has_voted_changes_nothing() {
    let mut run = key_generation(Purpose::Ecdsa);
    let (votes, session) =
        run.hold(|committee, flight| is(committee, flight, Kind::DkgRound3, 3, 1));
    for status in [OVERDUE, FAILED] {
        let body = run.body(status, VICTIM);
        assert_eq!(run.stage.deliver(run.report(session, &body, 1)), Ok(()));
        let finished = run.stage.deliver(run.report(session, &body, 3));
        assert_eq!(finished, Err(Rejection::Finished.into()));
    }
    run.stage.network.extend(votes);
    run.deliver(unchanged);
    run.assert_all_succeeded();
}

#[test]
fn a_false_report_leaves_a_certified_share_usable() {
    let mut run = key_generation(Purpose::Ecdsa);
    let (_, session) =
        run.hold(|committee, flight| is(committee, flight, Kind::DkgRound3, CHEAT, 1));
    let ended = run.stage.deliver(run.report(session, &run.body(FAILED, 1), 1));
    assert_eq!(ended, Err(reported(&run.committee, CHEAT, 1)));
    let certified = run.stage.results[&run.committee.node(3)].as_ref().unwrap();
    let pending = Pending::dangerous_from_bytes(run.stored_share(1).unwrap()).unwrap();
    let finished = pending.finish(certified.certificate.parts().values()).unwrap();
    assert_eq!(finished.share.public(), certified.share.public());
    assert_eq!(finished.pairs.len(), 3);
}

#[test]
fn a_malformed_pair_message_after_the_vote_changes_nothing() {
    let mut run = key_generation(Purpose::Ecdsa);
    let mut again = Vec::new();
    run.deliver(|committee, flight| {
        if is(committee, &flight, DKG[0], CHEAT, VICTIM) {
            again = tamper(committee, flight.clone(), DKG[0], Tampering::Truncate);
        }
        let is_vote = is(committee, &flight, Kind::DkgRound3, CHEAT, VICTIM);
        let mut flights = if is_vote { again.clone() } else { Vec::new() };
        flights.push(flight);
        flights
    });
    run.assert_all_succeeded();
}

#[test]
fn an_invalid_report_is_rejected() {
    let is_vote =
        |committee: &Committee, flight: &Flight| is(committee, flight, Kind::DkgRound3, CHEAT, 1);
    for purpose in [Purpose::Ecdsa, Purpose::Ed25519] {
        let mut run = key_generation(purpose);
        let (votes, session) = run.hold(is_vote);
        let valid = run.body(FAILED, VICTIM);
        let mut invalid = vec![
            run.report(SessionId::from_bytes([1; 32]), &valid, 1),
            run.report(session, &[], 1),
            run.report(session, &valid[..32], 1),
            run.report(session, &[&valid[..], &[0]].concat(), 1),
            run.report(session, &run.body(3, VICTIM), 1),
            run.report(session, &run.body(FAILED, CHEAT), 1),
            run.report(session, &[FAILED; 33], 1),
            // Only a failure is forwarded.
            Flight {
                from: run.committee.node(3),
                ..run.report(session, &run.body(OVERDUE, VICTIM), 1)
            },
        ];
        if !purpose.needs_pairs() {
            invalid.push(run.report(session, &valid, 1));
            invalid.push(run.report(session, &[0], 1));
        }
        for (at, flight) in invalid.into_iter().enumerate() {
            let result = run.stage.deliver(flight);
            assert_matches!(result, Err(Error::Rejected(_)), "{at}: {result:?}");
        }
        run.stage.network.extend(votes);
        run.deliver(unchanged);
        run.assert_all_succeeded();
    }
}

#[test]
fn an_early_report_of_another_session_changes_nothing() {
    let mut run = key_generation(Purpose::Ecdsa);
    let report = run.report(SessionId::from_bytes([1; 32]), &run.body(FAILED, VICTIM), 1);
    assert_eq!(run.stage.deliver(report), Ok(()));
    run.deliver(unchanged);
    run.assert_all_succeeded();
}

#[test]
fn a_failure_report_cannot_be_withdrawn() {
    let mut run = key_generation(Purpose::Ecdsa);
    // Node 1 acts on reports only after round 2, and on those of nodes that have not voted.
    let (held, session) = run.hold(|committee, flight| {
        is(committee, flight, Kind::DkgRound2, 3, 1)
            || is(committee, flight, Kind::DkgRound3, CHEAT, 1)
    });
    for body in [run.body(FAILED, VICTIM), vec![0]] {
        assert_eq!(run.stage.deliver(run.report(session, &body, 1)), Ok(()));
    }
    run.stage.network.extend(held.into_iter().take(1));
    run.finish(unchanged);
    assert_eq!(*run.error(1), reported(&run.committee, CHEAT, VICTIM));
}
