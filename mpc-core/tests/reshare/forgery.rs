//! Certificates that are self-consistent but do not continue the key's history.

use std::sync::Arc;

use quorate_core::codec::Writer;
use quorate_core::group::{Ed25519, Point, Scalar};
use quorate_core::id::{Attempt, PartyIndex, Purpose, RequestId, SharingId};
use quorate_core::keys::{KeyFacts, KeyShare, PublicKeyPackage, PublicPoints};
use quorate_core::lineage::{Learned, Lineage, LineageRefusal};
use quorate_core::reshare::{Certificate, Proposal, Request, Resharing, Setup};
use quorate_core::secret::SecretScalar;
use quorate_core::testing::{Committee, Simulator, Stage, TIMEOUT_MS, rng};
use quorate_core::transcript::{self, Tag};

use super::world::World;

fn world() -> World {
    World::new(Purpose::Ed25519, 2, 3, 5)
}

/// Certifies this request without activating it at any node.
fn certify(world: &mut World, request: &Request) -> Certificate {
    world.certify(request).0
}

/// Encodes a certificate for a request of threshold 2 from the participants' identity keys alone,
/// following the specification, 9.1 and 9.2. Nobody knows the shares `x + i` that it names.
pub(super) fn forge_with_identity_keys(world: &World, request: &Request) -> Vec<u8> {
    let (parent, roster) = (request.active(), request.roster());
    let (epoch, attempt) = (request.epoch(), request.attempt());
    let group_key = parent.view::<Ed25519>().unwrap().group_key;
    let point = |index| group_key + Point::mul_base(&Scalar::from_index(index));
    let shares = roster.by_index().map(|(index, _)| (index, point(index)));
    let points = PublicPoints { group_key, verifying_shares: shares.collect() };
    let encoded = points.verifying_shares.values();
    let messages = [0; 32];
    let name = transcript::hash(Tag::DKG_TRANSCRIPT)
        .field("reshare")
        .field(parent.key_id())
        .field(parent.purpose().as_str())
        .u32(parent.epoch().0)
        .u32(epoch.0)
        .u32(attempt.0)
        .field(parent.sharing())
        .field(request.digest())
        .field(parent.public_key())
        .field(*parent.chain_code())
        .u16(2)
        .u16(request.params().parties())
        .field(roster.params_hash(parent.purpose(), 2))
        .list(encoded.map(|point| point.encode().as_slice().to_vec()))
        .field(messages)
        .digest();
    let facts =
        KeyFacts { sharing: SharingId::from_bytes(name), epoch, attempt, ..*parent.facts() };
    let package = PublicKeyPackage::new(facts, roster.by_index().collect(), points).unwrap();
    let mut out = Writer::default();
    out.u8(1).var(&request.encode()).var(&package.encode());
    out.bytes(&messages);
    let vote = |role: &str| {
        let hash = transcript::hash(Tag::CERT).field(role).field(name);
        hash.u32(epoch.0).u32(attempt.0)
    };
    let holding = vote("reshare").list(Vec::<Vec<u8>>::new()).digest();
    let members = roster.nodes().map(|node| (node, holding));
    let dealers = request.dealers().into_iter();
    for (node, digest) in members.chain(dealers.map(|node| (node, vote("dealer").digest()))) {
        out.bytes(&world.node(world.number(&node)).identity.sign(&digest));
    }
    out.finish()
}

/// A certificate that outsiders create on top of their own record, which merely carries the
/// victim's key id. No real holder takes part.
fn forged(victim: &PublicKeyPackage, attempt: u32) -> Certificate {
    let strangers = Committee::new(3, 4_321);
    let mut simulator = Simulator::start_with(strangers.clone(), Purpose::Ed25519, 2, 4_321);
    simulator.run();
    let own = simulator.output(1).share.public().clone();
    let facts = KeyFacts {
        key_id: victim.key_id(),
        epoch: victim.epoch(),
        attempt: victim.attempt(),
        sharing: victim.sharing(),
        ..*own.facts()
    };
    let points = own.view::<Ed25519>().unwrap().clone();
    let active = PublicKeyPackage::new(facts, own.nodes().clone(), points).unwrap();
    let request = Request::new(Proposal {
        active: active.clone(),
        dealers: vec![strangers.identity(1).public(), strangers.identity(2).public()],
        roster: strangers.roster.clone(),
        threshold: 2,
        attempt: Attempt(attempt),
        fresh_pairs: false,
        request_id: RequestId::from_bytes([9; 32]),
    })
    .unwrap();
    let mut stage: Stage<Resharing> = Stage::new(request.participants());
    for number in 1..=3 {
        let me = strangers.node(number);
        let index = PartyIndex::new(number).unwrap();
        let secret = {
            let share = &simulator.output(number).share;
            let (_, secret) = share.view::<Ed25519>().unwrap();
            SecretScalar::new(*secret.expose_secret())
        };
        let share = KeyShare::new(active.clone(), index, secret).unwrap();
        let setup = Setup {
            request: request.clone(),
            me,
            share: request.is_dealer(&me).then(|| Arc::new(share)),
            pairs: std::collections::BTreeMap::new(),
        };
        let identity = Arc::clone(strangers.identity(number));
        let rng = &mut rng(u64::from(number));
        let (session, step) = Resharing::start(setup, identity, rng, 0, TIMEOUT_MS).unwrap();
        stage.enter(me, session, step);
    }
    stage.run();
    let (_, result) = stage.results.into_iter().next().unwrap();
    let certificate = result.unwrap().certificate;
    // It is self-consistent; only the parent is invented.
    assert!(Certificate::decode(&certificate.encode()).is_ok());
    certificate
}

#[test]
fn a_certificate_of_outsiders_is_neither_a_conflict_nor_a_fork() {
    let mut world = world();
    let certificate = forged(&world.base, 0);
    world.reshare(&[1, 2], &[1, 2, 3], 2);
    let (mut lineage, me) = (world.node(1).lineage.clone().unwrap(), world.id(1));
    let active = lineage.sharing();
    assert_eq!(certificate.sharing().epoch_and_attempt(), active.epoch_and_attempt());
    // Key id, epoch and attempt are those of the active sharing. An attacker without shares must
    // not be able to make nodes or coordinators report a conflict among the holders.
    let refusal = lineage.learn(certificate, &me).unwrap_err();
    assert!(!matches!(refusal, LineageRefusal::Conflict { .. }), "{refusal}");
    let refusal = lineage.learn(forged(&world.base, 7), &me).unwrap_err();
    assert!(!matches!(refusal, LineageRefusal::Fork { .. }), "{refusal}");
    assert_eq!(lineage.sharing(), active);
}

#[test]
fn a_fork_two_epochs_deep_is_refused_even_through_a_side_branch() {
    let mut world = world();
    let low = world.request(&[1, 2], &[1, 2, 3], 2, 1);
    let high = world.request(&[1, 2], &[1, 2, 3], 2, 2);
    let mut over_high = world.start(&high);
    over_high.run();
    // Some nodes continue from 1.1 to 2.5.
    let mut over_low = world.start(&low);
    over_low.run();
    world.activate_results(&mut over_low);
    let first = world.node(1).lineage.clone().unwrap().chain()[0].clone();
    let fork = world.request(&[1, 2], &[1, 2, 3], 2, 5);
    let fork = certify(&mut world, &fork);
    // Others continue from 1.2 to 2.1.
    let mut second = None;
    for (id, result) in std::mem::take(&mut over_high.results) {
        let output = result.unwrap();
        let number = world.number(&id);
        let mut lineage = Lineage::new(world.base.clone(), true);
        lineage.learn(first.clone(), &id).unwrap();
        let _lost = lineage.learn(output.certificate.clone(), &id).unwrap();
        second = Some(output.certificate);
        let node = world.nodes.get_mut(&number).unwrap();
        (node.lineage, node.share) = (Some(lineage), output.share.map(Arc::new));
    }
    let request = world.request(&[1, 2], &[1, 2, 3], 2, 1);
    let next = certify(&mut world, &request);
    let me = world.id(1);
    let mut lineage = Lineage::new(world.base.clone(), true);
    for certificate in [first, second.unwrap(), next] {
        lineage.learn(certificate, &me).unwrap();
    }
    let active = lineage.sharing();
    assert_eq!((active.epoch.0, active.attempt.0), (2, 1));
    assert!(fork.sharing() > active);
    // 2.5 forks from this node's history at the first sharing, two epochs below 2.1.
    assert_eq!(lineage.learn(fork, &me), Err(LineageRefusal::Fork { active }));
    assert_eq!(lineage.sharing(), active, "a refusal changes nothing");
}

#[test]
fn a_newcomer_can_join_whatever_attempts_others_have_signed() {
    let mut world = world();
    let (mut holder, me) = (world.node(1).lineage.clone().unwrap(), world.id(1));
    // Two stuck attempts, each within what a bound on jumps would allow.
    for attempt in [1_000, 2_000] {
        let stuck = world.request(&[1, 2], &[1, 2, 3], 2, attempt);
        let sharing = certify(&mut world, &stuck).sharing();
        holder.prepare(sharing, &stuck, &me, true).unwrap();
    }
    // The holder accepts no lower attempt, so the newcomer must accept this one.
    let next = world.request(&[1, 2], &[1, 2, 4], 2, 2_001);
    assert_eq!(holder.admit(&next, &me), Ok(()));
    let newcomer = Lineage::adopt(world.base.clone(), [], &world.id(4)).unwrap();
    assert_eq!(newcomer.admit(&next, &world.id(4)), Ok(()));
}

#[test]
fn outsiders_cannot_continue_a_later_sharing_by_naming_it() {
    let mut world = world();
    let request = world.request(&[1, 2], &[1, 2, 3], 2, 1);
    let (chain, me) = ([certify(&mut world, &request)], world.id(1));
    let mut lineage = Lineage::adopt(world.base.clone(), chain, &me).unwrap();
    let active = lineage.sharing();
    let (above, below) = (forged(lineage.active(), 0), forged(&world.base, 0));
    assert_eq!(lineage.learn(above, &me), Err(LineageRefusal::Gap { active }));
    assert_eq!(lineage.learn(below, &me), Ok(Learned::Behind));
}
