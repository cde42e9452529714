//! Proofs of possession in votes and certificates, and recovery from a certificate without them.

use std::assert_matches;

use quorate_core::envelope::Kind;
use quorate_core::id::Purpose;
use quorate_core::lineage::{Learned, Lineage, LineageRefusal, Sharing};
use quorate_core::reshare::{Certificate, Prepared, Request};
use quorate_core::{Error, Fault, Rejection};

use super::forgery::forge_with_identity_keys;
use super::world::{World, reseal};

const NO_POSSESSION: Rejection =
    Rejection::InvalidCertificate("a member does not prove possession of its share");

fn proving(purpose: Purpose, all: u16) -> World {
    let mut world = World::new(purpose, 2, 3, all);
    world.with_proofs = true;
    world
}

/// A key that has moved from nodes 1 to 3 to nodes 4 to 6.
fn moved(with_proofs: bool) -> World {
    let mut world = World::new(Purpose::Ed25519, 2, 3, 6);
    world.with_proofs = with_proofs;
    world.reshare(&[1, 2, 3], &[4, 5, 6], 2);
    world
}

/// A first reshare as the identity keys of nodes 1 and 2 can forge it.
fn forged(world: &World, attempt: u32) -> Certificate {
    let request = world.plain_request(&world.base, &[1, 2], (&[1, 2], 2), attempt);
    Certificate::decode(&forge_with_identity_keys(world, &request)).unwrap()
}

#[test]
fn all_schemes_reshare_with_proofs_alone_and_in_batches() {
    for purpose in [Purpose::Ed25519, Purpose::Bip340, Purpose::Ecdsa] {
        let mut world = proving(purpose, 4);
        world.reshare(&[1, 2, 3], &[2, 3, 4], 2);
        world.batching = (1..=4).collect();
        let request = world.request(&[2, 3, 4], &[2, 3], 2, 0);
        let mut stages = [world.start(&request)];
        super::batch::run(&world, &mut stages, |_, flight| vec![flight]);
        world.activate_results(&mut stages[0]);
        world.assert_key_intact();
        let lineage = world.node(2).lineage.clone().unwrap();
        assert_eq!(Lineage::decode(&lineage.encode()).as_ref(), Ok(&lineage));
        for (certificate, form) in lineage.chain().iter().zip([1, 2]) {
            let (mut bytes, request) = (certificate.encode(), certificate.request());
            assert_eq!(bytes[0], form);
            assert_eq!(Request::decode(&request.encode()).as_ref(), Ok(request));
            assert_eq!(Certificate::decode(&bytes).as_ref(), Ok(certificate));
            let last = bytes.len() - 16;
            bytes[last] ^= 1;
            assert!(Certificate::decode(&bytes).is_err());
        }
    }
}

#[test]
fn proofs_cannot_be_stripped_swapped_or_reused() {
    let mut world = proving(Purpose::Ed25519, 3);
    let request = world.request(&[1, 2], &[1, 2], 2, 0);
    let bytes = world.certify(&request).0.encode();
    let (signed, proofs) = bytes.split_at(bytes.len() - 128);
    assert!(Certificate::decode(signed).is_err());
    // The version of the request follows the certificate's version and a length.
    let mut downgraded = signed.to_vec();
    downgraded[5] = 1;
    let uncovered = "the sharing id is not the hash of its content";
    assert_eq!(Certificate::decode(&downgraded), Err(Rejection::InvalidCertificate(uncovered)));
    let swapped = [signed, &proofs[64..], &proofs[..64]].concat();
    assert_eq!(Certificate::decode(&swapped), Err(NO_POSSESSION));
    let reused = [&forge_with_identity_keys(&world, &request), proofs].concat();
    assert_eq!(Certificate::decode(&reused), Err(NO_POSSESSION));
}

#[test]
fn a_wrong_proof_blames_its_author_and_completes_no_certificate() {
    let mut world = proving(Purpose::Ed25519, 3);
    let request = world.request(&[1, 2, 3], &[1, 2, 3], 2, 0);
    let mut stage = world.start(&request);
    let (cheat, mut votes) = (world.id(3), Vec::new());
    stage.run_with(|mut frame| {
        let mut is_vote = false;
        let changed = reseal(&world, &frame.bytes, |header, body| {
            is_vote = header.kind == Kind::ReshareRound3;
            let at = body.len() - 16;
            body[at] ^= 1;
        });
        if is_vote && frame.from == cheat {
            frame.bytes = changed;
        }
        votes.extend(is_vote.then(|| frame.bytes.clone()));
        vec![frame]
    });
    let fault = Fault::InvalidProof { proof: "possession", number: 0 };
    for number in [1, 2] {
        let id = world.id(number);
        let Err(Error::Aborted(abort)) = &stage.results[&id] else {
            panic!("node {number} accepts the proof");
        };
        let verdict = abort.evidence.as_ref().unwrap().judge(request.roster());
        assert_eq!(verdict.unwrap(), (cheat, fault.clone()));
        let prepared = Prepared::dangerous_from_bytes(&stage.stores[&id][1].bytes).unwrap();
        assert_eq!(prepared.finish(&votes).err(), Some(NO_POSSESSION.into()));
    }
}

#[test]
fn former_identity_keys_cannot_stop_a_key_with_proofs() {
    let mut world = moved(true);
    let (mut lineage, me) = (world.node(4).lineage.clone().unwrap(), world.id(4));
    let (before, active) = (lineage.clone(), lineage.sharing());
    for attempt in [0, 1] {
        let refusal = lineage.learn(forged(&world, attempt), &me);
        assert_eq!(refusal, Err(LineageRefusal::Unproven { active }));
    }
    world.with_proofs = false;
    let downgrade = world.request(&[4, 5], &[4, 5], 2, 0);
    assert_eq!(lineage.admit(&downgrade, &me), Err(LineageRefusal::Unproven { active }));
    assert_eq!(lineage, before);
    let mut stored = lineage.encode();
    stored[0] = 1;
    assert!(Lineage::decode(&stored).is_err());
}

#[test]
fn a_forged_sibling_erases_nothing_and_an_operator_resumes_the_key() {
    let mut world = moved(false);
    let genuine = Sharing::of(&world.active());
    // More forgeries than the side-branch limit.
    let forgeries: Vec<_> = (1..40).map(|attempt| forged(&world, attempt)).collect();
    for number in 4..=6 {
        let me = world.id(number);
        let mut lineage = world.node(number).lineage.clone().unwrap();
        for forgery in &forgeries {
            let learned = lineage.learn(forgery.clone(), &me);
            assert_matches!(learned, Ok(Learned::Activated(moved)) if moved.erase.is_empty());
        }
        let mut lineage = Lineage::decode(&lineage.encode()).unwrap();
        assert_eq!(lineage.retained(), [genuine]);
        assert!(!lineage.requires_possession_proofs());
        for sharing in [lineage.sharing(), Sharing::of(&world.base)] {
            let refusal = LineageRefusal::NotResumable { sharing };
            assert_eq!(lineage.resume(&sharing), Err(refusal));
        }
        lineage.resume(&genuine).unwrap();
        let mut lineage = Lineage::decode(&lineage.encode()).unwrap();
        assert!(lineage.holds_active() && lineage.retained().is_empty());
        assert!(lineage.requires_possession_proofs());
        let replayed = lineage.learn(forgeries[0].clone(), &me);
        assert_eq!(replayed, Err(LineageRefusal::Unproven { active: genuine }));
        world.nodes.get_mut(&number).unwrap().lineage = Some(lineage);
    }
    world.with_proofs = true;
    world.reshare(&[4, 5, 6], &[4, 5, 6], 2);
    world.assert_key_intact();
}

#[test]
fn a_sharing_that_proofs_have_superseded_is_not_resumed() {
    let mut world = proving(Purpose::Ed25519, 4);
    let sibling = world.request(&[1, 2], &[1, 2], 2, 1);
    let (sibling, _) = world.certify(&sibling);
    world.reshare(&[1, 2], &[1, 2, 4], 2);
    let (mut lineage, me) = (world.node(4).lineage.clone().unwrap(), world.id(4));
    let (retained, certified) = (lineage.sharing(), sibling.sharing());
    lineage.learn(sibling, &me).unwrap();
    assert_eq!(lineage.retained(), [retained]);
    assert_eq!(lineage.resume(&retained), Err(LineageRefusal::Passed { certified }));
}

/// A node that is at attempt 1 without proofs, and has noted attempt 0 with them.
fn mixed_attempts() -> (World, Lineage, [Certificate; 2]) {
    let mut world = proving(Purpose::Ed25519, 3);
    let proven = world.request(&[1, 2], &[1, 2], 2, 0);
    let certificates = [world.certify(&proven).0, forged(&world, 1)];
    let mut lineage = Lineage::new(world.base.clone(), true);
    for certificate in certificates.iter().rev() {
        lineage.learn(certificate.clone(), &world.id(3)).unwrap();
    }
    (world, lineage, certificates)
}

#[test]
fn a_sharing_with_proofs_has_no_successor_without_them() {
    let (world, mut lineage, [proven, _]) = mixed_attempts();
    let parent = proven.verify(&world.base).unwrap();
    let request = world.plain_request(&parent, &[1, 2], (&[1, 2], 2), 0);
    let successor = Certificate::decode(&forge_with_identity_keys(&world, &request)).unwrap();
    let active = lineage.sharing();
    let refusal = lineage.learn(successor.clone(), &world.id(3));
    assert_eq!(refusal, Err(LineageRefusal::Unproven { active }));
    let (active, certified) = (proven.sharing(), proven.sharing());
    let refusal = lineage.resume_chain(vec![proven, successor]);
    assert_eq!(refusal, Err(LineageRefusal::Unproven { active }));
    let refusal = lineage.resume_chain(vec![forged(&world, 0)]);
    assert_eq!(refusal, Err(LineageRefusal::Passed { certified }));
}

#[test]
fn a_signed_attempt_stays_used_through_a_forgery_and_its_recovery() {
    let mut world = World::new(Purpose::Ed25519, 2, 3, 3);
    let (mut lineage, me) = (world.node(3).lineage.clone().unwrap(), world.id(3));
    let leaving = world.request(&[1, 2, 3], &[1, 2], 2, 0);
    let signed = world.certify(&leaving).0.sharing();
    lineage.prepare(signed, &leaving, &me, false).unwrap();
    lineage.learn(forged(&world, 5), &me).unwrap();
    lineage.resume_chain(Vec::new()).unwrap();
    world.with_proofs = true;
    let again = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let (epoch, attempt) = signed.epoch_and_attempt();
    let refusal = LineageRefusal::AttemptUsed { epoch, attempt };
    assert_eq!(lineage.admit(&again, &me), Err(refusal));
}

#[test]
fn stored_certificates_replay_to_the_same_sharing() {
    let (world, lineage, certificates) = mixed_attempts();
    let mut restarted = Lineage::new(world.base.clone(), false);
    for certificate in certificates {
        restarted.replay(certificate, &world.id(3)).unwrap();
    }
    assert_eq!(restarted, lineage);
}

#[test]
fn an_operator_brings_a_stranded_node_back_with_the_chain() {
    let mut world = proving(Purpose::Ed25519, 3);
    let (mut lineage, me) = (world.node(3).lineage.clone().unwrap(), world.id(3));
    let aborted = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let prepared = world.certify(&aborted).0.sharing();
    lineage.prepare(prepared, &aborted, &me, true).unwrap();
    for with_proofs in [false, true] {
        world.with_proofs = with_proofs;
        world.reshare(&[1, 2], &[1, 2], 2);
    }
    let chain = world.node(1).lineage.as_ref().unwrap().chain().to_vec();
    let active = lineage.sharing();
    let refusal = lineage.learn(chain[0].clone(), &me);
    assert_eq!(refusal, Err(LineageRefusal::Unproven { active }));
    let refusal = lineage.resume_chain(chain[1..].to_vec());
    assert_eq!(refusal, Err(LineageRefusal::Gap { active }));
    lineage.resume_chain(chain).unwrap();
    assert_eq!(*lineage.active(), world.active());
    assert_eq!(lineage.retained(), [active, prepared]);
}

#[test]
fn a_node_follows_a_fork_of_many_epochs_with_proofs() {
    let branch = |attempt: u32, epochs: usize| {
        // Worlds are deterministic, so both branches are of one key.
        let mut world = proving(Purpose::Ed25519, 3);
        for _ in 0..epochs {
            let request = world.request(&[1, 2], &[1, 2, 3], 2, attempt);
            let mut stage = world.start(&request);
            stage.run();
            world.activate_results(&mut stage);
        }
        (world.node(3).lineage.clone().unwrap(), world.id(3))
    };
    let ((mut lineage, me), (higher, _)) = (branch(0, 4), branch(1, 5));
    let held = lineage.sharing();
    for certificate in higher.chain() {
        lineage = Lineage::decode(&lineage.encode()).unwrap();
        let learned = lineage.learn(certificate.clone(), &me);
        assert_matches!(learned, Ok(Learned::Noted | Learned::Activated(_)));
    }
    assert_eq!(lineage.chain(), higher.chain());
    assert_eq!(lineage.retained(), [held]);
}

#[test]
fn a_second_sharing_for_an_old_epoch_does_not_stop_the_key() {
    let mut world = proving(Purpose::Ed25519, 3);
    let withheld = world.request(&[1, 2], &[1, 2], 2, 0);
    let (withheld, _) = world.certify(&withheld);
    for expected_conflict in [true, true, false] {
        world.reshare(&[1, 2], &[1, 2, 3], 2);
        let mut lineage = world.node(3).lineage.clone().unwrap();
        match lineage.learn(withheld.clone(), &world.id(3)) {
            Err(LineageRefusal::Conflict { .. }) => assert!(expected_conflict),
            other => assert_eq!((other, expected_conflict), (Ok(Learned::Behind), false)),
        }
    }
}
