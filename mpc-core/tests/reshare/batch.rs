//! Batch-signed reshares. For the protocol, several attempts at one key behave like several keys.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use quorate_core::envelope::{Envelope, Kind, MAX_BATCH, MAX_BODY, sign_drafts};
use quorate_core::id::Purpose;
use quorate_core::known::Known;
use quorate_core::lineage::Lineage;
use quorate_core::reshare::{Certificate, Prepared, Request, Resharing};
use quorate_core::testing::{Flight, Stage};
use quorate_core::{Error, Fault, Rejection, evidence};
use sha2::{Digest as _, Sha256};

use super::world::{World, reseal};

const NODES: [u16; 4] = [1, 2, 3, 4];
/// Length of a round message's header, up to the body length.
const HEADER: usize = 2 + "RESHARE/R1".len() + 32 + 1 + 32 + 32;

/// A change to a message.
type Change = fn(&World, &[u8]) -> Vec<u8>;

/// Node 1 only deals, node 2 stays, nodes 3 and 4 only get shares.
pub(crate) fn begin(world: &mut World, count: u32) -> (Vec<Request>, Vec<Stage<Resharing>>) {
    let request = |attempt| world.request(&[1, 2], &NODES[1..], 2, attempt);
    let requests: Vec<_> = (0..count).map(request).collect();
    let stages = requests.iter().map(|one| world.start(one)).collect();
    (requests, stages)
}

pub(crate) fn all_batching(purpose: Purpose) -> World {
    let mut world = World::new(purpose, 2, 3, 4);
    world.batching = NODES.into();
    world
}

/// Runs round by round: every node batch-signs all its drafts, and each session's messages pass
/// through `adversary`.
pub(crate) fn run(
    world: &World,
    stages: &mut [Stage<Resharing>],
    mut adversary: impl FnMut(usize, Flight) -> Vec<Flight>,
) {
    deliver_all(world, stages, &mut adversary);
}

/// Is not generic, because each caller would compile its own copy of the map.
fn deliver_all(
    world: &World,
    stages: &mut [Stage<Resharing>],
    adversary: &mut dyn FnMut(usize, Flight) -> Vec<Flight>,
) {
    while stages.iter().any(|stage| !stage.network.is_empty()) {
        for node in world.nodes.values() {
            let flights = stages.iter().flat_map(|stage| &stage.network);
            let own = flights.filter(|flight| flight.from == node.id());
            let mut signed: BTreeMap<_, _> =
                own.map(|flight| (flight.bytes.clone(), flight.bytes.clone())).collect();
            sign_drafts(&node.identity, signed.values_mut());
            for stage in &mut *stages {
                for flight in stage.network.iter_mut().filter(|one| one.from == node.id()) {
                    flight.bytes = signed[&flight.bytes].clone();
                    let session = stage.sessions.get_mut(&node.id()).unwrap();
                    session.note_sent(&flight.bytes);
                }
            }
        }
        for (at, stage) in stages.iter_mut().enumerate() {
            let flights = std::mem::take(&mut stage.network).into_iter();
            for flight in flights.flat_map(|flight| adversary(at, flight)) {
                let _ = stage.deliver(flight);
            }
        }
    }
}

fn open(world: &World, bytes: &[u8]) -> Result<Envelope, Rejection> {
    Envelope::open(&world.roster(&NODES), bytes)
}

/// Whether it is a node's own message of this kind.
fn is(world: &World, flight: &Flight, node: u16, kind: Kind) -> bool {
    let header = *open(world, &flight.bytes).unwrap().header();
    (flight.from, header.from, header.kind) == (world.id(node), world.id(node), kind)
}

/// A draft with the header of a message of a round.
fn draft(message: &[u8], body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap().to_be_bytes();
    [&[0x81], &message[1..HEADER], &length, body].concat()
}

/// A changed body, as a batch of one.
fn rebatch(world: &World, bytes: &[u8], change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let envelope = open(world, bytes).unwrap();
    let mut body = envelope.body().to_vec();
    change(&mut body);
    let mut bytes = draft(bytes, &body);
    let author = world.node(world.number(&envelope.header().from));
    sign_drafts(&author.identity, [&mut bytes]);
    bytes
}

fn signature(message: &[u8]) -> [u8; 64] {
    *message.last_chunk().unwrap()
}

/// The certificate, which must be byte-identical at all nodes.
fn certificate(stage: &Stage<Resharing>) -> Vec<u8> {
    let results = stage.results.values();
    let copies = results.map(|result| result.as_ref().unwrap().certificate.encode());
    let mut copies: BTreeSet<_> = copies.collect();
    assert_eq!((stage.results.len(), copies.len()), (NODES.len(), 1));
    copies.pop_first().unwrap()
}

/// Asserts that all others blame `cheat`, with evidence that anyone can verify.
fn assert_blamed(world: &World, stage: &Stage<Resharing>, cheat: u16, fault: &Fault) {
    for number in NODES.into_iter().filter(|number| *number != cheat) {
        let result = &stage.results[&world.id(number)];
        let Err(Error::Aborted(abort)) = result else { panic!("node {number}: {result:?}") };
        let proof = abort.evidence.as_ref().unwrap().encode();
        let verdict = evidence::verify(&world.roster(&NODES), &proof);
        assert_eq!(verdict, Ok((world.id(cheat), fault.clone())), "{number}");
    }
}

#[test]
fn a_node_signs_once_in_each_round_and_every_certificate_has_these_signatures() {
    for (purpose, count) in [(Purpose::Ed25519, 5), (Purpose::Ecdsa, 2)] {
        let mut world = all_batching(purpose);
        let (_, mut stages) = begin(&mut world, count);
        let mut signatures: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        run(&world, &mut stages, |_, flight| {
            if flight.bytes[0] == 0x81 {
                let round = open(&world, &flight.bytes).unwrap().header().round;
                let made = signatures.entry((round, flight.from)).or_default();
                made.insert(signature(&flight.bytes));
            }
            vec![flight]
        });
        assert_eq!(signatures.len(), 3 * NODES.len());
        assert!(signatures.values().all(|made| made.len() == 1));
        for stage in &stages {
            let bytes = certificate(stage);
            for number in NODES {
                let vote = signatures[&(3, world.id(number))].first().unwrap();
                assert!(bytes.windows(64).any(|window| window == vote));
            }
            let decoded = Certificate::decode(&bytes).unwrap();
            assert_eq!(decoded.encode(), bytes);
            let output = stage.results[&world.id(2)].as_ref().unwrap();
            let mut made = output.pairs.iter();
            assert_eq!(made.len(), if purpose.needs_pairs() { 2 } else { 0 });
            assert!(made.all(|pair| decoded.pair(&world.id(2), &pair.peer()) == Some(pair.name())));
        }
        world.activate_results(&mut stages[1]);
        world.assert_key_intact();
        let lineage = world.node(4).lineage.as_ref().unwrap();
        assert_eq!(Lineage::decode(&lineage.encode()).as_ref(), Ok(lineage));
    }
}

#[test]
fn every_byte_of_a_certificate_and_of_a_message_is_authenticated() {
    let mut world = all_batching(Purpose::Ed25519);
    let (_, mut stages) = begin(&mut world, 3);
    let mut last = Vec::new();
    run(&world, &mut stages, |_, flight| {
        last.clone_from(&flight.bytes);
        vec![flight]
    });
    let bytes = certificate(&stages[0]);
    let roster = world.roster(&NODES);
    let new = Certificate::decode(&bytes).unwrap().verify(&world.base);
    let new = new.unwrap();
    let known = Known::NOTHING.roster(&roster).package(&world.base);
    let known = known.package(&new);
    let refused = |good: &[u8], is_taken: &dyn Fn(&[u8]) -> bool| {
        assert!(is_taken(good) && !is_taken(&[good, &[0]].concat()));
        for at in 0..good.len() {
            let mut changed = good.to_vec();
            changed[at] ^= 1;
            assert!(!is_taken(&changed) && !is_taken(&good[..at]), "byte {at}");
        }
    };
    refused(&bytes, &|bytes| Certificate::decode_known(bytes, &known).is_ok());
    refused(&last, &|bytes| Envelope::open(&roster, bytes).is_ok());
    // The votes for another sharing of the batch have the same signatures.
    let other = certificate(&stages[1]);
    let (request, package) = (stages[0].results[&world.id(1)].as_ref(), new.encode());
    let request = request.unwrap().certificate.request().encode();
    let votes = 1 + 4 + request.len() + 4 + package.len() + 32;
    let spliced = [&bytes[..votes], &other[votes..]].concat();
    assert_eq!(Certificate::decode(&spliced), Err(Rejection::BadSignature));
}

#[test]
fn trees_of_every_shape_match_the_specification() {
    let hash = |tag: &str, fields: &[&[u8]]| -> [u8; 32] {
        let tag = Sha256::digest(format!("TS1/v1/{tag}"));
        let mut hash = Sha256::new().chain_update(tag).chain_update(tag);
        for field in fields {
            hash.update(u32::try_from(field.len()).unwrap().to_be_bytes());
            hash.update(field);
        }
        hash.finalize().into()
    };
    let mut world = all_batching(Purpose::Ed25519);
    let (_, stages) = begin(&mut world, 1);
    let first = &stages[0].network[0];
    let author = world.node(world.number(&first.from));
    let key = ed25519_dalek::VerifyingKey::from_bytes(author.identity.public().as_bytes()).unwrap();
    for count in (0..10).chain([MAX_BATCH + 1]) {
        let numbered = |number: usize| draft(&first.bytes, &number.to_be_bytes());
        let drafts: Vec<_> = (0..count).map(numbered).collect();
        let mut messages = drafts.clone();
        sign_drafts(&author.identity, &mut messages);
        let signatures: BTreeSet<_> = messages.iter().map(|one| signature(one)).collect();
        assert_eq!(signatures.len(), count.div_ceil(MAX_BATCH));
        for (draft, message) in drafts.iter().zip(&messages) {
            let seal = message.strip_prefix(&draft[..]).unwrap();
            let body = Sha256::digest(&draft[HEADER + 4..]);
            let fields = [0..1, 2..12, 12..44, 44..45, 45..77, 77..109].map(|at| &draft[at]);
            let mut node = hash("env", &[&fields[..], &[&body[..]]].concat());
            assert_eq!(*open(&world, message).unwrap().digest(), node);
            assert_eq!(seal.len(), 1 + 32 * usize::from(seal[0]) + 64);
            for sibling in seal[1..seal.len() - 64].chunks(32) {
                node = hash("batch/node", &[sibling.min(&node), sibling.max(&node)]);
            }
            let signed = hash("batch/root", &[&node]);
            key.verify_strict(&signed, &(&signature(message)).into()).unwrap();
        }
    }
}

#[test]
fn only_own_drafts_are_signed_and_no_signature_changes_its_form() {
    let mut world = all_batching(Purpose::Ed25519);
    let (_, stages) = begin(&mut world, 1);
    let Flight { from, to, bytes } = stages[0].network[0].clone();
    let (author, other) = (world.number(&from), world.number(&to));
    let signed_by = |number: u16, bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        sign_drafts(&world.node(number).identity, [&mut bytes]);
        bytes
    };
    assert!(open(&world, &bytes).is_err());
    assert_eq!(signed_by(other, &bytes), bytes);
    let batched = signed_by(author, &bytes);
    let single = reseal(&world, &batched, |_, _| ());
    for whole in [&batched[..], &single, &single[..bytes.len()]] {
        assert_eq!(signed_by(author, whole), whole);
    }
    let as_single = [&single[..bytes.len()], &signature(&batched)].concat();
    let as_batched = [&bytes[..], &[0], &signature(&single)].concat();
    for forged in [as_single, as_batched] {
        assert_eq!(open(&world, &forged), Err(Rejection::BadSignature));
    }
    let mut of_dkg = reseal(&world, &batched, |header, _| header.kind = Kind::DkgRound3);
    of_dkg[0] = 0x81;
    let mismatch = Rejection::VersionMismatch { got: 0x81 };
    assert_eq!(open(&world, &of_dkg), Err(mismatch));
    // Evidence could not carry a longer message.
    let mut long: Vec<_> = (0..8).map(|byte| draft(&bytes, &[byte])).collect();
    long[0] = draft(&bytes, &vec![0; MAX_BODY]);
    sign_drafts(&world.node(author).identity, &mut long);
    assert_matches!(open(&world, &long[0]), Err(Rejection::Malformed(_)));
    let deep = [&bytes[..], &[9], &[0; 9 * 32 + 64]].concat();
    assert_matches!(open(&world, &deep), Err(Rejection::Malformed(_)));
}

#[test]
fn one_participant_without_batches_keeps_the_certificate_in_its_first_form() {
    for without in NODES {
        let mut world = all_batching(Purpose::Ed25519);
        world.batching.remove(&without);
        let (_, mut stages) = begin(&mut world, 2);
        run(&world, &mut stages, |_, flight| vec![flight]);
        let bytes = certificate(&stages[1]);
        assert_eq!(bytes[0], 1);
        Certificate::decode(&bytes).unwrap();
    }
}

#[test]
fn a_wrong_share_of_one_key_blames_its_dealer_and_stops_no_other() {
    let mut world = all_batching(Purpose::Ed25519);
    let (_, mut stages) = begin(&mut world, 3);
    run(&world, &mut stages, |at, mut flight| {
        if at != 1 || flight.from != world.id(1) || is(&world, &flight, 1, Kind::ReshareRound1) {
            return vec![flight];
        }
        if !is(&world, &flight, 1, Kind::ReshareRound2) {
            return Vec::new();
        }
        flight.bytes = rebatch(&world, &flight.bytes, |body| {
            let at = body.len() - 32;
            body[at] ^= 1;
        });
        vec![flight]
    });
    assert_blamed(&world, &stages[1], 1, &Fault::InvalidShare);
    for at in [0, 2] {
        Certificate::decode(&certificate(&stages[at])).unwrap();
    }
}

#[test]
fn two_bodies_or_two_forms_under_one_header_are_equivocation() {
    let changes: [Change; 2] = [
        |world, bytes| rebatch(world, bytes, |body| body[70] ^= 1),
        |world, bytes| reseal(world, bytes, |_, _| ()),
    ];
    for change in changes {
        let mut world = all_batching(Purpose::Ed25519);
        let (_, mut stages) = begin(&mut world, 2);
        let message = Kind::ReshareRound1;
        run(&world, &mut stages, |at, mut flight| {
            if at == 0 && flight.to == world.id(3) && is(&world, &flight, 2, message) {
                flight.bytes = change(&world, &flight.bytes);
            }
            vec![flight]
        });
        assert_blamed(&world, &stages[0], 2, &Fault::Equivocated { message });
        certificate(&stages[1]);
    }
}

#[test]
fn a_message_under_two_roots_is_one_message() {
    let mut world = all_batching(Purpose::Ed25519);
    let (_, mut stages) = begin(&mut world, 2);
    run(&world, &mut stages, |_, flight| {
        let bytes = rebatch(&world, &flight.bytes, |_| ());
        let both = [&flight.bytes, &bytes].map(|one| open(&world, one).unwrap());
        assert_ne!(both[0], both[1]);
        let accusation = evidence::Evidence::equivocation(&both[0], &both[1]);
        assert!(accusation.judge(&world.roster(&NODES)).is_err());
        vec![flight.clone(), Flight { bytes, ..flight }]
    });
    certificate(&stages[0]);
}

#[test]
fn a_vote_of_the_wrong_form_blames_its_author() {
    let signed: Change = |world, bytes| {
        rebatch(world, bytes, |body| {
            body[0] = 1;
            body.extend([0; 64]);
        })
    };
    let bare: Change = |world, bytes| {
        rebatch(world, bytes, |body| {
            body[0] = 3;
            body.truncate(73);
        })
    };
    let single: Change = |world, bytes| reseal(world, bytes, |_, _| ());
    let malformed = Fault::Malformed {
        message: Kind::ReshareRound3,
        error: quorate_core::codec::DecodeError::new("form", quorate_core::codec::Problem::Unknown),
    };
    let cases = [
        (&NODES[..], signed, Fault::CertificateMismatch),
        (&NODES[1..], bare, Fault::CertificateMismatch),
        (&NODES[..], single, malformed),
    ];
    for (batching, change, fault) in cases {
        let mut world = all_batching(Purpose::Ed25519);
        world.batching = batching.iter().copied().collect();
        let (_, mut stages) = begin(&mut world, 1);
        run(&world, &mut stages, |_, mut flight| {
            if is(&world, &flight, 4, Kind::ReshareRound3) {
                flight.bytes = change(&world, &flight.bytes);
            }
            vec![flight]
        });
        assert_blamed(&world, &stages[0], 4, &fault);
    }
}

#[test]
fn another_form_of_round_1_signed_afterwards_blames_no_honest_voter() {
    let mut world = all_batching(Purpose::Ed25519);
    let (requests, mut stages) = begin(&mut world, 1);
    let mut said = BTreeMap::new();
    run(&world, &mut stages, |_, flight| {
        let round = open(&world, &flight.bytes).unwrap().header().round;
        said.insert((round, world.number(&flight.from)), flight.bytes.clone());
        vec![flight]
    });
    let var = |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
    let context = [var(b"reshare"), requests[0].encode()].concat();
    let judge = |said: &BTreeMap<(u8, u16), Vec<u8>>| {
        let shown = said.iter().filter(|(at, _)| at.0 < 3 || at.1 == 2);
        let messages = shown.flat_map(|(_, bytes)| var(bytes)).collect();
        let evidence = [vec![1, 4], var(&context), vec![0, 9], messages].concat();
        evidence::verify(&world.roster(&NODES), &evidence)
    };
    let not_proven = |why| Err(evidence::EvidenceError::NotProven(why));
    assert_eq!(judge(&said), not_proven("the certificate is valid"));
    let single = reseal(&world, &said[&(1, 4)], |_, _| ());
    said.insert((1, 4), single);
    let another = not_proven("the accused had seen another round 1");
    assert_eq!(judge(&said), another);
}

#[test]
fn a_stored_vote_is_not_signed_and_finishes_the_certificate_once_it_is() {
    let mut world = all_batching(Purpose::Ed25519);
    let (_, mut stages) = begin(&mut world, 2);
    run(&world, &mut stages, |_, flight| {
        let is_vote = open(&world, &flight.bytes).unwrap().header().round == 3;
        if is_vote { Vec::new() } else { vec![flight] }
    });
    let prepared = |at: usize, number: u16| {
        Prepared::dangerous_from_bytes(&stages[at].stores[&world.id(number)][1].bytes).unwrap()
    };
    let part = |at: usize, number: u16| {
        let mut part = prepared(at, number).own_part().to_vec();
        assert!(open(&world, &part).is_err());
        sign_drafts(&world.node(number).identity, [&mut part]);
        part
    };
    let parts = NODES.map(|number| part(0, number));
    assert!(prepared(0, 4).finish(&parts[..3]).is_err());
    assert!(prepared(0, 4).finish(&parts[1..]).is_err());
    let foreign = [part(1, 1)];
    assert!(prepared(0, 4).finish(foreign.iter().chain(&parts[1..])).is_err());
    let output = prepared(0, 4).finish(&parts).unwrap();
    let certificate = Certificate::decode(&output.certificate.encode()).unwrap();
    assert!(prepared(0, 3).activate(&certificate).unwrap().share.is_some());
}
