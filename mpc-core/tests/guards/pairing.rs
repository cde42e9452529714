//! Pair setups that a ceremony reuses or creates.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::codec::{DecodeError, Problem};
use quorate_core::dkg::{KeyGeneration, PairStatus, Setup};
use quorate_core::envelope::{Kind, Recipient};
use quorate_core::id::{Attempt, Params, Purpose, RequestId};
use quorate_core::pair::PairRecord;
use quorate_core::reshare::{Prepared, Proposal, Request};
use quorate_core::session::WriteKind;
use quorate_core::testing::{Committee, Flight, Simulator, TIMEOUT_MS, rng};
use quorate_core::{Error, Fault, Misuse, Rejection};

use super::{abort, header};
use crate::reshare::world::World;

/// A setup of generation 1. Equal seeds give equal pair ids.
fn live(committee: &Committee, holder: u16, peer: u16, seed: u64) -> PairStatus {
    let nodes = [holder, peer].map(|number| committee.node(number));
    let [record, _] = PairRecord::deal(nodes, 1, &mut rng(seed));
    PairStatus { last_generation: 1, live: Some(Arc::new(record)) }
}

fn start(parties: u16, held: &[(u16, u16, u64)]) -> Simulator {
    let committee = Committee::new(parties, 1);
    let mut pairs = BTreeMap::<_, BTreeMap<_, _>>::new();
    for &(holder, peer, seed) in held {
        let own = pairs.entry(committee.node(holder)).or_default();
        own.insert(committee.node(peer), live(&committee, holder, peer, seed));
    }
    Simulator::start_paired(committee, Purpose::Ecdsa, 2, 1, pairs)
}

fn fault(run: &Simulator, number: u16) -> Fault {
    abort(&run.results[&run.committee.node(number)]).fault.clone()
}

#[test]
fn a_setup_of_another_peer_or_generation_is_not_taken() {
    let committee = Committee::new(3, 1);
    // In the last case, the setup is filed under a node that is not a peer.
    for (filed_under, peer, last_generation) in [(2, 3, 1), (2, 2, 2), (1, 2, 1)] {
        let status = PairStatus { last_generation, ..live(&committee, 1, peer, 1) };
        let setup = Setup {
            roster: committee.roster.clone(),
            me: committee.node(1),
            purpose: Purpose::Ecdsa,
            params: Params::new(2, 3).unwrap(),
            request_id: RequestId::from_bytes([1; 32]),
            attempt: Attempt(0),
            pairs: [(committee.node(filed_under), status)].into(),
        };
        let identity = Arc::clone(committee.identity(1));
        let started = KeyGeneration::start(setup, identity, &mut rng(1), 0, TIMEOUT_MS);
        assert_matches!(started, Err(Error::Misuse(Misuse::InvalidRoster(_))));
    }
}

#[test]
fn each_party_reports_its_own_stale_setup() {
    let lost = start(3, &[(1, 2, 1), (1, 3, 2)]);
    let different = start(2, &[(1, 2, 1), (2, 1, 2)]);
    for (mut run, others) in [(lost, 2..=3), (different, 2..=2)] {
        run.run();
        let peer = run.committee.node(1);
        for number in others {
            assert_eq!(fault(&run, number), Fault::StalePair { peer });
        }
    }
}

#[test]
fn a_reused_setup_has_no_offer() {
    let mut run = start(2, &[(1, 2, 1), (2, 1, 1)]);
    let flight = run.network.pop_front().unwrap();
    let bytes = run.committee.reseal(&flight.bytes, |_, body| *body.last_mut().unwrap() = 1);
    run.deliver(Flight { bytes, ..flight }).unwrap();
    let error = DecodeError::new("offer", Problem::NotCanonical);
    let message = Kind::DkgRound1;
    assert_eq!(fault(&run, 2), Fault::Malformed { message, error });
}

#[test]
fn a_reply_for_a_reused_setup_does_not_end_the_session() {
    let mut run = start(2, &[(1, 2, 1), (2, 1, 1)]);
    for flight in std::mem::take(&mut run.network) {
        run.deliver(flight).unwrap();
    }
    let (flight, kind) = (run.network[0].clone(), Kind::DkgReply);
    let bytes = run.committee.reseal(&flight.bytes, |header, _| {
        (header.kind, header.to) = (kind, Recipient::One(flight.to));
    });
    let refused = run.deliver(Flight { bytes, ..flight });
    assert_eq!(refused, Err(Rejection::Unexpected { kind }.into()));
    run.run();
    assert!(run.output(1).pairs.is_empty());
}

#[test]
fn no_share_is_stored_before_both_directions_have_been_tried() {
    let mut run = start(2, &[]);
    run.run_with(|committee, flight| {
        let place = (flight.to, header(committee, &flight.bytes).kind);
        let is_lost = place == (committee.node(1), Kind::DkgTrialExtension);
        if is_lost { vec![] } else { vec![flight] }
    });
    let mut stored = run.stores.values().flatten();
    assert!(stored.all(|stored| stored.kind == WriteKind::Replay));
}

#[test]
fn a_reshare_stores_the_next_generation_of_setups_only_if_asked_to() {
    let mut world = World::new(Purpose::Ecdsa, 2, 2, 2);
    for fresh_pairs in [false, true] {
        let request = Request::new(Proposal {
            active: world.active(),
            dealers: vec![world.identity(1), world.identity(2)],
            roster: world.roster(&[1, 2]),
            threshold: 2,
            attempt: Attempt(0),
            fresh_pairs,
            request_id: RequestId::from_bytes([1; 32]),
        });
        let mut stage = world.start(&request.unwrap());
        stage.run();
        let (me, peer) = (world.id(1), world.id(2));
        let certificate = &stage.results[&me].as_ref().unwrap().certificate;
        let name = certificate.pair(&me, &peer).unwrap();
        assert_eq!(name != world.node(1).pairs[&peer].name(), fresh_pairs);
        let prepared = Prepared::dangerous_from_bytes(&stage.stores[&me][1].bytes).unwrap();
        assert_eq!(
            prepared.pairs().first().map(ToString::to_string),
            fresh_pairs.then(|| format!("setup {name} with {peer}, generation 2"))
        );
    }
}
