//! Sender checks, duplicates, deadlines and termination of ECDSA's preprocessing.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::ecdsa::preprocess::recheck;
use quorate_core::ecdsa::{Payload, Preprocessing, SigningRequest};
use quorate_core::envelope::Kind::{self, EcdsaCommit, EcdsaExtend, EcdsaMultiply};
use quorate_core::envelope::{Envelope, sign_drafts};
use quorate_core::group::{Scalar, Secp256k1};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{PoolId, Purpose, RequestId};
use quorate_core::session::{Inbound, Session};
use quorate_core::testing::{Flight, Script, Signers, Stage, TIMEOUT_MS, bytes, rng, unhedged};
use quorate_core::{Error, Fault, Misuse, Rejection, polynomial};

use super::{abort, elsewhere, header};

const POOL: PoolId = PoolId::from_bytes([1; 32]);

/// Members 1 and 2 sign, member 3 does not.
fn signers() -> Signers {
    Signers::deal(Purpose::Ecdsa, 2, 3, 1)
}

fn preprocessing(signers: &Signers) -> Stage<Preprocessing> {
    let (set, rng) = (signers.set(&[1, 2]), &mut rng(1));
    let mut stage = Stage::new(set.clone());
    for me in &set {
        let identity = Arc::clone(signers.committee.identity_of(me));
        let (run, step) =
            Preprocessing::start(signers.setup(&set, *me, POOL), identity, rng, 0, TIMEOUT_MS)
                .unwrap();
        stage.enter(*me, run, step);
    }
    stage
}

/// Runs the stage to its end and returns the messages that member 1 received.
fn received(signers: &Signers, stage: &mut Stage<Preprocessing>) -> BTreeMap<Kind, Flight> {
    let mut received = BTreeMap::new();
    stage.run_with(|flight| {
        if flight.to == signers.committee.node(1) {
            received.insert(header(&signers.committee, &flight.bytes).kind, flight.clone());
        }
        vec![flight]
    });
    received
}

#[test]
fn preprocessing_accepts_messages_only_from_its_peer() {
    let signers = signers();
    let (committee, mut stage) = (&signers.committee, preprocessing(&signers));
    for (kind, flight) in received(&signers, &mut preprocessing(&signers)) {
        for (author, channel) in [(2, 3), (3, 2), (3, 3), (1, 1)] {
            let bytes = committee.reseal(&flight.bytes, |header, _| {
                header.from = committee.node(author);
            });
            let (from, to) = (committee.node(channel), flight.to);
            let refused = stage.deliver(Flight { from, to, bytes });
            assert_eq!(
                refused,
                Err(Rejection::WrongSender.into()),
                "{kind} of {author} by {channel}"
            );
        }
    }
}

#[test]
fn preprocessing_times_out_at_its_deadline_and_keeps_its_result() {
    let signers = signers();
    let (me, from) = (signers.committee.node(1), signers.committee.node(2));
    let junk = || Inbound { from, bytes: vec![] };
    let timed_out = Some(Error::TimedOut { missing: [from].into() });
    let [mut ticked, mut handled] =
        [(); 2].map(|()| preprocessing(&signers).sessions.remove(&me).unwrap());
    assert_eq!(ticked.deadline_ms(), Some(TIMEOUT_MS));
    assert_eq!(ticked.tick(TIMEOUT_MS - 1).err(), None);
    assert_eq!(ticked.tick(TIMEOUT_MS).err(), timed_out);
    assert_eq!(handled.handle(junk(), TIMEOUT_MS).err(), timed_out);
    assert_eq!(handled.handle(junk(), 0).err(), timed_out);

    let mut stage = preprocessing(&signers);
    stage.run();
    let finished = stage.sessions.get_mut(&me).unwrap();
    assert_eq!(finished.tick(TIMEOUT_MS).err(), None);
    assert_eq!(finished.handle(junk(), 0).err(), Some(Rejection::Finished.into()));
    assert_eq!(finished.waiting_for(), BTreeSet::new());
}

#[test]
fn a_first_round_signed_in_a_batch_gives_the_same_entry_at_both_ends() {
    let (signers, rng) = (signers(), &mut rng(1));
    let (set, committee) = (signers.set(&[1, 2]), &signers.committee);
    let mut stage = Stage::new(set.clone());
    for me in &set {
        let (setup, identity) = (signers.setup(&set, *me, POOL), committee.identity_of(me));
        let started = Preprocessing::start_batched(setup, Arc::clone(identity), rng, 0, TIMEOUT_MS);
        let (run, step) = started.unwrap();
        stage.enter(*me, run, step);
        let own = stage.network.iter_mut().filter(|flight| flight.from == *me);
        sign_drafts(identity, own.map(|flight| &mut flight.bytes));
    }
    let first = stage.network[0].clone();
    let opened = || Envelope::open_owned(&committee.roster, first.bytes.clone()).unwrap();
    let receiver = stage.sessions.get_mut(&first.to).unwrap();
    let misdirected = receiver.handle_opened(committee.node(3), opened(), 0);
    assert_eq!(misdirected.err(), Some(Rejection::WrongSender.into()));
    receiver.handle_opened(first.from, opened(), 0).map(drop).unwrap();
    stage.network.pop_front();
    stage.run();
    let names = stage.results.values().map(|entry| entry.as_ref().unwrap().name());
    let [one, two] = Vec::from_iter(names)[..] else { panic!("not both have finished") };
    assert_eq!(one, two);
}

#[test]
fn a_peer_is_waited_for_until_the_last_of_its_messages() {
    let signers = signers();
    let received = received(&signers, &mut preprocessing(&signers));
    for last in received.values() {
        let (mut stage, me, peer) = (preprocessing(&signers), last.to, last.from);
        for flight in received.values().filter(|flight| *flight != last) {
            stage.deliver(flight.clone()).unwrap();
        }
        assert_eq!(stage.sessions[&me].waiting_for(), [peer].into());
        stage.deliver(last.clone()).unwrap();
        let entry = stage.results[&me].as_ref().unwrap();
        assert_eq!(*entry.signers(), [me, peer].into());
        assert!(entry.pairs().eq([(peer, signers.pair(&me, &peer).name())]));
    }
}

#[test]
fn a_private_message_may_be_repeated_and_not_changed() {
    let signers = signers();
    let received = received(&signers, &mut preprocessing(&signers));
    let mut stage = preprocessing(&signers);
    for flight in [&received[&EcdsaExtend], &received[&EcdsaMultiply]] {
        for _ in 0..2 {
            assert_eq!(stage.deliver(flight.clone()), Ok(()));
        }
        let bytes = signers.committee.reseal(&flight.bytes, |_, body| body[0] ^= 1);
        assert_eq!(stage.deliver(Flight { bytes, ..*flight }), Err(Rejection::Replayed.into()));
    }
}

#[test]
fn preprocessing_needs_the_setup_of_the_right_peer() {
    let signers = signers();
    let [me, peer, other] = [1, 2, 3].map(|number| signers.committee.node(number));
    for filed_under in [peer, other] {
        let mut setup = signers.setup(&[me, peer].into(), me, POOL);
        setup.pairs = [(filed_under, Arc::clone(signers.pair(&me, &other)))].into();
        let identity = Arc::clone(signers.committee.identity(1));
        let started = Preprocessing::start(setup, identity, &mut rng(1), 0, TIMEOUT_MS);
        assert_matches!(started, Err(Error::Misuse(Misuse::InvalidSigners(_))));
    }
}

#[test]
fn a_repeated_check_poisons_for_a_wrong_extension_of_its_session_and_setup() {
    let signers = signers();
    let committee = &signers.committee;
    let received = received(&signers, &mut preprocessing(&signers));
    let (commit, extend) = (&received[&EcdsaCommit].bytes, &received[&EcdsaExtend].bytes);
    let [me, peer] = [1, 2].map(|number| committee.node(number));
    let (pair, set) = (signers.pair(&me, &peer), [me, peer].into());
    let check = |extend: &[u8]| recheck(&committee.roster, &me, pair, &set, commit, extend);
    let wrong = committee.reseal(extend, |_, body| *body.last_mut().unwrap() ^= 1);
    let of_other_setup = committee.reseal(&wrong, |_, body| body[0] ^= 1);
    assert_eq!(check(extend), Ok(()));
    assert_eq!(abort(&check(&wrong)).poisons(), Some(peer));
    assert_eq!(check(&of_other_setup), Ok(()));
    assert_eq!(check(&elsewhere(committee, &wrong)), Err(Rejection::WrongSession.into()));
}

#[test]
fn a_message_may_have_one_mebibyte() {
    let signers = signers();
    let (set, path, id) =
        (signers.set(&[1, 2]), DerivationPath::default(), RequestId::from_bytes([1; 32]));
    let request = |length| {
        SigningRequest::new(&signers.public, &set, &path, &Payload::Sha256(&vec![0; length]), id)
    };
    assert!(request(1 << 20).is_ok());
    assert!(request((1 << 20) + 1).is_err());
}

#[test]
fn zero_shares_that_cancel_one_signers_part_of_the_key_stop_every_signer() {
    let signers = Signers::deal(Purpose::Ecdsa, 3, 3, 1);
    let set = signers.set(&[1, 2, 3]);
    let first = signers.share(set.first().unwrap());
    let indices = signers.public.nodes().keys().copied().collect();
    let weight = polynomial::lagrange_at_zero::<Secp256k1>(&indices).unwrap()[&first.index()];
    let part = weight * *first.view::<Secp256k1>().unwrap().1.expose_secret();
    let one = Scalar::<Secp256k1>::from_u64(1);
    // A signer adds the zero shares that it draws, and takes away those that it gets.
    let zero_shares = [[one - part, one], [one, one], [one, one]];
    let mut stage = Stage::new(set.clone());
    for ((me, zeros), seed) in set.iter().zip(zero_shares).zip([0, 2, 4]) {
        let script = Script::default().then(&bytes(seed, 96));
        let script = script.then(&zeros.map(|zero| zero.encode()).concat());
        let script = &mut script.then(&bytes(seed + 1, 4096));
        let (setup, identity) =
            (signers.setup(&set, *me, POOL), Arc::clone(signers.committee.identity_of(me)));
        let (run, step) =
            unhedged::start_preprocessing(setup, identity, script, 0, TIMEOUT_MS).unwrap();
        stage.enter(*me, run, step);
    }
    stage.run();
    let request = signers.request(&set, &DerivationPath::default(), &Payload::Sha256(b"m"));
    let open = |(node, entry): (_, Result<_, _>)| {
        let opened = signers.open(&node, entry.unwrap(), &request, &mut rng(6));
        opened.unwrap()
    };
    let (states, openings): (Vec<_>, Vec<_>) = stage.results.into_iter().map(open).unzip();
    assert_eq!(states.len(), 3);
    for (node, state) in set.iter().zip(states) {
        let committee = &signers.committee;
        let response = state.respond(&committee.roster, committee.identity_of(node), &openings);
        let Err(Error::Aborted(stopped)) = response else { panic!("{response:?}") };
        assert_eq!(stopped.fault, Fault::IdentityResult);
    }
}
