//! Activation of sharings and erasure of shares.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::id::{Attempt, Epoch, NodeId, Purpose, RequestId, SharingId};
use quorate_core::lineage::{Learned, Lineage, LineageRefusal, Sharing};
use quorate_core::reshare::{Certificate, Prepared, Proposal, Request};
use quorate_core::{Error, Rejection};

use super::world::World;

fn world() -> World {
    World::new(Purpose::Ed25519, 2, 3, 5)
}

/// Certifies this request without activating it at any node.
fn certify(world: &mut World, request: &Request) -> Certificate {
    world.certify(request).0
}

fn lineage(world: &World, number: u16) -> Lineage {
    world.node(number).lineage.clone().unwrap()
}

fn activated(learned: Learned) -> quorate_core::lineage::Activation {
    match learned {
        Learned::Activated(activation) => activation,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a63_the_old_share_is_erased_only_when_the_certificate_activates_the_new_one() {
    let mut world = world();
    let request = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let certificate = certify(&mut world, &request);
    let now = certificate.sharing();
    for number in 1..=3 {
        let (mut lineage, me) = (lineage(&world, number), world.id(number));
        let old = lineage.sharing();
        lineage.prepare(now, &request, &me, true).unwrap();
        assert_eq!(lineage.sharing(), old, "prepared is not active");
        assert_eq!(lineage.held().len(), 2);
        let activation = activated(lineage.learn(certificate.clone(), &me).unwrap());
        assert_eq!((activation.now, activation.erase), (now, vec![old]));
        assert!(activation.member && !activation.share_lost && lineage.holds_active());
        assert_eq!(lineage.learn(certificate.clone(), &me), Ok(Learned::Known));
    }
}

#[test]
fn a_removed_holder_erases_its_share_and_a_member_reports_a_lost_one() {
    let mut world = world();
    let request = world.request(&[1, 2], &[1, 2, 4], 2, 0);
    let certificate = certify(&mut world, &request);
    let (mut removed, me) = (lineage(&world, 3), world.id(3));
    let activation = activated(removed.learn(certificate.clone(), &me).unwrap());
    assert!(!activation.member && !activation.share_lost && !removed.holds_active());
    assert_eq!(activation.erase, [Sharing::of(&world.base)]);
    let (mut lost, me) = (lineage(&world, 1), world.id(1));
    let activation = activated(lost.learn(certificate, &me).unwrap());
    assert!(activation.share_lost && !lost.holds_active());
    let next = world_after(&mut world, &lost, &[1, 2]);
    assert_eq!(lost.admit(&next, &me), Err(LineageRefusal::ShareLost { active: lost.sharing() }));
}

/// A request on top of what this lineage has.
fn world_after(world: &mut World, lineage: &Lineage, dealers: &[u16]) -> Request {
    let request_id = world.request(&[1, 2], &[1, 2, 3], 2, 0).request_id();
    Request::new(Proposal {
        active: lineage.active().clone(),
        dealers: dealers.iter().map(|number| world.identity(*number)).collect(),
        roster: world.roster(&[1, 2, 3]),
        threshold: 2,
        attempt: Attempt(0),
        fresh_pairs: false,
        request_id,
    })
    .unwrap()
}

#[test]
fn a68_one_signature_for_each_attempt_and_only_upward() {
    let mut world = world();
    let (mut one, me) = (lineage(&world, 1), world.id(1));
    let third = world.request(&[1, 2], &[1, 2, 3], 2, 3);
    let certificate = certify(&mut world, &third);
    let used = LineageRefusal::AttemptUsed { epoch: third.epoch(), attempt: third.attempt() };
    one.admit(&third, &me).unwrap();
    one.prepare(certificate.sharing(), &third, &me, true).unwrap();
    for attempt in [0, 2, 3] {
        let request = world.request(&[1, 2], &[1, 2, 3], 2, attempt);
        assert_eq!(one.admit(&request, &me), Err(used), "attempt {attempt}");
        let mut sharing = certificate.sharing();
        sharing.attempt = request.attempt();
        assert_eq!(one.prepare(sharing, &request, &me, true), Err(used));
    }
    let fourth = world.request(&[1, 2], &[1, 2, 3], 2, 4);
    one.admit(&fourth, &me).unwrap();
    // With the certificate the whole epoch is over, for higher attempts, too.
    one.learn(certificate.clone(), &me).unwrap();
    let certified = certificate.sharing();
    assert_eq!(one.admit(&fourth, &me), Err(LineageRefusal::Passed { certified }));
}

#[test]
fn a63_a_split_delivery_ends_with_the_highest_attempt_everywhere() {
    let mut world = world();
    let low = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let high = world.request(&[1, 2], &[1, 2, 3], 2, 1);
    let (first, second) = (certify(&mut world, &low), certify(&mut world, &high));
    let base = Sharing::of(&world.base);
    for order in [[&first, &second], [&second, &first]] {
        let (mut one, me) = (lineage(&world, 1), world.id(1));
        one.prepare(first.sharing(), &low, &me, true).unwrap();
        one.prepare(second.sharing(), &high, &me, true).unwrap();
        let mut erased = Vec::new();
        for certificate in order {
            match one.learn(certificate.clone(), &me).unwrap() {
                Learned::Activated(activation) => erased.extend(activation.erase),
                Learned::Noted => {}
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(one.sharing(), second.sharing());
        assert!(one.holds_active());
        assert_eq!(erased, [base, first.sharing()]);
        assert_eq!(one.chain(), std::slice::from_ref(&second));
    }
}

#[test]
fn a63_a_certificate_that_forks_off_below_is_refused() {
    let mut world = world();
    let first = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let fork = world.request(&[1, 2], &[1, 2, 3], 2, 9);
    let forked = certify(&mut world, &fork);
    let mut stage = world.start(&first);
    stage.run();
    world.activate_results(&mut stage);
    world.reshare(&[1, 2, 3], &[1, 2, 3], 2);
    let (mut one, me) = (lineage(&world, 1), world.id(1));
    assert_eq!(one.sharing().epoch.0, 2);
    // The active sharing stays; the certificate is kept in case others continue from it.
    assert_eq!(one.learn(forked.clone(), &me), Ok(Learned::Noted));
    // A successor of it continues no sharing that is known here.
    let mut other = World::new(Purpose::Ed25519, 2, 3, 5);
    let (mut two, two_id) = (lineage(&other, 2), other.id(2));
    two.prepare(forked.sharing(), &fork, &two_id, true).unwrap();
    two.learn(forked, &two_id).unwrap();
    let mut stage = other.start(&fork);
    stage.run();
    other.activate_results(&mut stage);
    let next = other.request(&[1, 2], &[1, 2, 3], 2, 5);
    let above = certify(&mut other, &next);
    let active = one.sharing();
    assert!(above.sharing() > active);
    assert_eq!(one.learn(above, &me), Err(LineageRefusal::Gap { active }));
    assert_eq!(one.sharing(), active, "a refusal changes nothing");
}

#[test]
fn a_node_follows_others_that_continued_from_a_lower_attempt() {
    let mut world = world();
    let low = world.request(&[1, 2], &[1, 2, 3], 2, 1);
    let high = world.request(&[1, 2], &[1, 2, 3], 2, 2);
    let certified = certify(&mut world, &high);
    let mut stage = world.start(&low);
    stage.run();
    world.activate_results(&mut stage);
    let first = world.node(1).lineage.clone().unwrap().chain()[0].clone();
    // Everybody knows 1.1 only, and prepares 2.0 on top of it.
    let next = world.request(&[1, 2, 3], &[1, 2, 3], 2, 0);
    let above = certify(&mut world, &next);
    let (mut three, me) = (lineage(&world, 3), world.id(3));
    three.prepare(above.sharing(), &next, &me, true).unwrap();
    // The higher attempt then arrives here, before the certificate of the sharing that the others
    // moved on to.
    let activation = activated(three.learn(certified.clone(), &me).unwrap());
    assert_eq!(
        (activation.now, activation.erase, three.retained()),
        (certified.sharing(), vec![], vec![first.sharing()])
    );
    let stored = Lineage::decode(&three.encode()).unwrap();
    assert_eq!(stored, three);
    let activation = activated(three.learn(above.clone(), &me).unwrap());
    assert!(!activation.share_lost && three.holds_active());
    assert_eq!(three.chain(), [first.clone(), above.clone()]);
    // The same for a node that skipped the lower attempt and must be sent its certificate.
    let mut one = Lineage::new(world.base.clone(), true);
    activated(one.learn(certified.clone(), &me).unwrap());
    let active = one.sharing();
    assert_eq!(one.learn(above.clone(), &me), Err(LineageRefusal::Gap { active }));
    assert_eq!(one.learn(first.clone(), &me), Ok(Learned::Noted));
    assert_eq!(one.learn(first, &me), Ok(Learned::Known));
    activated(one.learn(above, &me).unwrap());
    assert_eq!(one.learn(certified, &me), Ok(Learned::Known));
    assert_eq!(one.sharing(), three.sharing());
}

/// Node 3 withholds its vote in four refreshes, so that it alone has their certificates.
#[test]
fn one_dishonest_member_cannot_split_the_honest_ones() {
    let mut world = world();
    let mut honest = [1, 2].map(|number| (lineage(&world, number), world.id(number)));
    let mut refresh = |honest: &mut [(Lineage, NodeId); 2], shares: &BTreeMap<_, _>, attempt| {
        for (number, node) in &mut world.nodes {
            node.share = shares.get(number).cloned().or_else(|| node.share.take());
        }
        let (parent, all) = (honest[0].0.active(), [1, 2, 3]);
        let request = world.request_over(parent, &all, (&all, 2), attempt);
        let (certificate, shares) = world.certify(&request);
        for (lineage, me) in honest {
            let prepared = lineage.prepare(certificate.sharing(), &request, me, true);
            prepared.unwrap();
        }
        (certificate, shares)
    };
    let show = |nodes: &mut [(Lineage, NodeId)], certificate: &Certificate| {
        for (lineage, me) in nodes {
            lineage.learn(certificate.clone(), me).unwrap();
        }
    };
    let (low, low_shares) = refresh(&mut honest, &BTreeMap::new(), 0);
    let (high, high_shares) = refresh(&mut honest, &BTreeMap::new(), 1);
    show(&mut honest, &low);
    let (over_low, _) = refresh(&mut honest, &low_shares, 0);
    show(&mut honest, &high);
    let (over_high, _) = refresh(&mut honest, &high_shares, 1);
    show(&mut honest[..1], &over_low);
    show(&mut honest[1..], &over_high);
    show(&mut honest, &over_low);
    show(&mut honest, &over_high);
    for (lineage, _) in honest {
        assert_eq!(lineage.sharing(), over_high.sharing());
        assert_eq!(*lineage.held(), [over_high.sharing()].into());
    }
}

#[test]
fn a_node_that_was_away_follows_the_chain_from_its_lowest_certificate() {
    let mut world = world();
    let away = lineage(&world, 3);
    world.reshare(&[1, 2], &[1, 2], 2);
    world.reshare(&[1, 2], &[1, 2, 4], 2);
    let chain = lineage(&world, 4).chain().to_vec();
    let (mut lineage, me) = (away, world.id(3));
    let active = lineage.sharing();
    assert_eq!(lineage.learn(chain[1].clone(), &me), Err(LineageRefusal::Gap { active }));
    for certificate in chain {
        activated(lineage.learn(certificate, &me).unwrap());
    }
    assert!(!lineage.holds_active() && lineage.held().is_empty());
    assert_eq!(*lineage.active(), world.active());
}

#[test]
fn two_sharings_for_one_epoch_and_attempt_are_a_conflict() {
    let mut world = world();
    let one = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let other = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let (one, other) = (certify(&mut world, &one), certify(&mut world, &other));
    let (mut lineage, me) = (lineage(&world, 1), world.id(1));
    lineage.learn(one.clone(), &me).unwrap();
    let conflict = LineageRefusal::Conflict { one: one.sharing(), other: other.sharing() };
    assert_eq!(lineage.learn(other, &me), Err(conflict));
    assert_eq!(lineage.sharing(), one.sharing());
}

/// In a 3-of-5 key, the fifth node signs for two otherwise disjoint committees. Both reach the same
/// epoch and attempt.
#[test]
fn two_committees_that_share_one_cheater_detect_their_conflict() {
    let mut world = World::new(Purpose::Ed25519, 3, 5, 5);
    let sides = [[1, 2, 5], [3, 4, 5]];
    let mut attempts = 0_u32..;
    let first = sides.map(|side| {
        let attempt = attempts.next().unwrap();
        world.request(&side, &side, 2, attempt)
    });
    let mut stages = first.map(|request| {
        let mut stage = world.start(&request);
        stage.run();
        stage
    });
    let mut ends = Vec::new();
    for (side, stage) in sides.iter().zip(&mut stages) {
        let mut line = Lineage::new(world.base.clone(), true);
        let me = world.id(side[0]);
        let mut one = None;
        for (id, result) in std::mem::take(&mut stage.results) {
            let output = result.unwrap();
            let number = world.number(&id);
            world.nodes.get_mut(&number).unwrap().share = output.share.map(Arc::new);
            one = Some(output.certificate);
        }
        let one = one.unwrap();
        activated(line.learn(one.clone(), &me).unwrap());
        let next = Request::new(Proposal {
            active: line.active().clone(),
            dealers: side.iter().map(|number| world.identity(*number)).collect(),
            roster: world.roster(side),
            threshold: 2,
            attempt: Attempt(0),
            fresh_pairs: false,
            request_id: RequestId::from_bytes([7; 32]),
        });
        let two = certify(&mut world, &next.unwrap());
        activated(line.learn(two.clone(), &me).unwrap());
        ends.push((line, me, [one, two]));
    }
    for (mine, theirs) in [(0, 1), (1, 0)] {
        let (line, me, _) = &ends[mine];
        let (mut line, [one, two]) = (line.clone(), ends[theirs].2.clone());
        let active = line.sharing();
        // After the gap, the others supply the earlier certificate; the conflict then becomes
        // visible.
        assert_eq!(line.learn(two.clone(), me), Err(LineageRefusal::Gap { active }));
        assert_eq!(line.learn(one, me), Ok(Learned::Noted));
        let mut line = Lineage::decode(&line.encode()).unwrap();
        let (one, other) = (active, two.sharing());
        assert_eq!(one.epoch_and_attempt(), other.epoch_and_attempt());
        let conflict = Err(LineageRefusal::Conflict { one, other });
        assert_eq!(line.learn(two, me), conflict);
    }
}

#[test]
fn a_signed_attempt_stays_used_when_another_becomes_active() {
    let mut world = world();
    let (mut line, me) = (lineage(&world, 1), world.id(1));
    let requests = [0, 1].map(|attempt| world.request(&[1, 2], &[1, 2, 3], 2, attempt));
    let [low, high] = requests.map(|request| certify(&mut world, &request));
    let next = |world: &World, line: &Lineage| {
        let next = Request::new(Proposal {
            active: line.active().clone(),
            dealers: [2, 3].map(|number| world.identity(number)).into(),
            roster: world.roster(&[1, 2, 3]),
            threshold: 2,
            attempt: Attempt(0),
            fresh_pairs: false,
            request_id: RequestId::from_bytes([7; 32]),
        });
        next.unwrap()
    };
    let sharing =
        |id| Sharing { epoch: Epoch(2), attempt: Attempt(0), id: SharingId::from_bytes([id; 32]) };
    activated(line.learn(low, &me).unwrap());
    let over_low = next(&world, &line);
    line.prepare(sharing(1), &over_low, &me, true).unwrap();
    activated(line.learn(high, &me).unwrap());
    let over_high = next(&world, &line);
    let used = LineageRefusal::AttemptUsed { epoch: Epoch(2), attempt: Attempt(0) };
    assert_eq!(line.prepare(sharing(2), &over_high, &me, true), Err(used));
}

#[test]
fn a67_a_new_member_checks_the_chain_back_to_key_generation() {
    let mut world = world();
    world.reshare(&[1, 2], &[1, 2, 3], 2);
    world.reshare(&[1, 2], &[1, 2, 3], 2);
    let (source, me) = (lineage(&world, 1), world.id(5));
    let adopted = Lineage::adopt(source.base().clone(), source.chain().to_vec(), &me).unwrap();
    assert_eq!(adopted.active(), source.active());
    assert!(!adopted.holds_active());
    let from_the_middle = Lineage::adopt(source.active().clone(), [], &me);
    assert_eq!(from_the_middle, Err(LineageRefusal::NoOrigin));
    let gap = Lineage::adopt(source.base().clone(), source.chain()[1..].to_vec(), &me);
    assert_matches!(gap, Err(LineageRefusal::Gap { .. }));
    let unknown_party = World::new(Purpose::Bip340, 2, 3, 5);
    let other = Lineage::adopt(unknown_party.base, source.chain().to_vec(), &me);
    assert_eq!(other, Err(LineageRefusal::OtherKey));
}

#[test]
fn a67_no_certificate_without_every_signature_for_exactly_this_content() {
    let mut world = world();
    let request = world.request(&[1, 2], &[2, 3, 4], 2, 0);
    let certificate = certify(&mut world, &request);
    let bytes = certificate.encode();
    assert_eq!(Certificate::decode(&bytes).as_ref(), Ok(&certificate));
    // The request id is inside the request, just before the package: a request nobody approved.
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(Certificate::decode(&changed).is_err(), "byte {at}");
    }
    for len in 0..bytes.len() {
        assert!(Certificate::decode(&bytes[..len]).is_err(), "length {len}");
    }
    // Signatures of members in the place of dealers.
    let (members, dealers) = (bytes.len() - 5 * 64, bytes.len() - 2 * 64);
    let mut swapped = bytes;
    swapped.copy_within(members..members + 64, dealers);
    assert_eq!(Certificate::decode(&swapped), Err(Rejection::BadSignature));
    let continued = certificate.verify(&world.base).unwrap();
    assert_eq!(continued.public_key(), world.base.public_key());
    assert!(certificate.verify(&continued).is_err());
}

#[test]
fn a_lineage_round_trips() {
    let mut world = world();
    world.reshare(&[1, 2], &[1, 2, 3], 2);
    let request = world.request(&[1, 2], &[1, 2, 3], 2, 4);
    let certificate = certify(&mut world, &request);
    let (mut one, me) = (lineage(&world, 1), world.id(1));
    one.prepare(certificate.sharing(), &request, &me, true).unwrap();
    let bytes = one.encode();
    assert_eq!(Lineage::decode(&bytes).as_ref(), Ok(&one));
    for len in 0..bytes.len() {
        assert!(Lineage::decode(&bytes[..len]).is_err(), "length {len}");
    }
    assert!(Lineage::decode(&[&bytes[..], &[0]].concat()).is_err());
    one.lose(&certificate.sharing());
    assert_ne!(one.encode(), bytes);
}

#[test]
fn no_more_attempts_are_signed_than_can_be_stored() {
    let mut world = world();
    let (mut line, me) = (lineage(&world, 1), world.id(1));
    let template = world.request(&[1, 2], &[1, 2], 2, 0);
    let dealers = [1, 2].map(|number| world.identity(number));
    let refusal = (0..=u32::from(u16::MAX)).find_map(|attempt| {
        let request = Request::new(Proposal {
            active: world.base.clone(),
            dealers: dealers.into(),
            roster: template.roster().clone(),
            threshold: 2,
            attempt: Attempt(attempt),
            fresh_pairs: false,
            request_id: template.request_id(),
        });
        let sharing = Sharing {
            epoch: Epoch(1),
            attempt: Attempt(attempt),
            id: SharingId::from_bytes([1; 32]),
        };
        line.prepare(sharing, &request.unwrap(), &me, true).err()
    });
    assert_eq!(refusal, Some(LineageRefusal::TooManyAttempts));
    assert_eq!(Lineage::decode(&line.encode()), Ok(line));
}

#[test]
fn non_canonical_or_inconsistent_lineages_are_refused() {
    let mut world = world();
    let requests = [0, 1].map(|attempt| world.request(&[1, 2], &[1, 2, 3], 2, attempt));
    let [low, high] = requests.map(|request| certify(&mut world, &request));
    let (mut lineage, me) = (lineage(&world, 1), world.id(1));
    activated(lineage.learn(high.clone(), &me).unwrap());
    let alone = lineage.encode();
    assert_eq!(lineage.learn(low.clone(), &me), Ok(Learned::Noted));
    let bytes = lineage.encode();
    assert_eq!(Lineage::decode(&bytes).as_ref(), Ok(&lineage));
    let var = |certificate: &Certificate| {
        let bytes = certificate.encode();
        let length = u32::try_from(bytes.len()).unwrap().to_be_bytes();
        [&length[..], &bytes].concat()
    };
    // Invalid side branches: a duplicate, the wrong order, or a certificate that is on the chain.
    let piece = var(&low);
    let found = bytes.windows(piece.len()).position(|part| part == piece);
    let (before, after) = bytes.split_at(found.unwrap());
    let (before, _) = before.split_at(before.len() - 2);
    let after = &after[piece.len()..];
    let with = |pieces: &[&Certificate]| {
        let count = u16::try_from(pieces.len()).unwrap().to_be_bytes();
        let pieces = pieces.iter().flat_map(|certificate| var(certificate));
        [before, &count, &pieces.collect::<Vec<u8>>(), after].concat()
    };
    assert_eq!(with(&[&low]), bytes);
    for beside in [vec![&low, &low], vec![&high], vec![&low, &high]] {
        assert!(Lineage::decode(&with(&beside)).is_err(), "{}", beside.len());
    }
    // Two signatures for one epoch and attempt.
    let mut twice = bytes[..bytes.len() - 2].to_vec();
    twice.extend([0, 2]);
    for id in [1, 2] {
        twice.extend([0, 0, 0, 2, 0, 0, 0, 0]);
        twice.extend([id; 32]);
    }
    assert!(Lineage::decode(&twice).is_err());

    lineage.keep_chain();
    assert_eq!(lineage.encode(), alone);
    assert_eq!(lineage.learn(low, &me), Ok(Learned::Noted));
}

#[test]
fn a_prepared_share_is_activated_by_its_own_certificate_only() {
    let mut world = world();
    let request = world.request(&[1, 2], &[1, 2, 3], 2, 0);
    let mut stage = world.start(&request);
    stage.run();
    let me = world.id(1);
    let prepared = || Prepared::dangerous_from_bytes(&stage.stores[&me][1].bytes).unwrap();
    let next = world.request(&[1, 2], &[1, 2, 3], 2, 1);
    // Another run of the same request, and another attempt.
    for other in [request, next] {
        let refused = prepared().activate(&certify(&mut world, &other));
        assert_matches!(refused, Err(Error::Rejected(Rejection::InvalidCertificate(_))));
    }
    let own = &stage.results[&me].as_ref().unwrap().certificate;
    assert!(prepared().activate(own).unwrap().share.is_some());
}
