//! Retention limits of a lineage, and validation of a stored one.

use quorate_core::codec::{DecodeError, Problem, Writer};
use quorate_core::id::{KeyId, Purpose};
use quorate_core::lineage::{Lineage, LineageRefusal};
use quorate_core::reshare::Certificate;

use super::with_facts;
use crate::reshare::world::World;

/// A key with `count` certified attempts at its first refresh.
fn attempts(count: u32) -> (World, Vec<Certificate>) {
    let mut world = World::new(Purpose::Ed25519, 2, 2, 2);
    let certify = |attempt| {
        let request = world.request(&[1, 2], &[1, 2], 2, attempt);
        let mut stage = world.start(&request);
        stage.run();
        stage.results.pop_first().unwrap().1.unwrap().certificate
    };
    let certificates = (0..count).map(certify).collect();
    (world, certificates)
}

fn stored(
    world: &World,
    chain: &[Certificate],
    beside: &[Certificate],
) -> Result<Lineage, DecodeError> {
    let mut out = Writer::default();
    out.u8(1).var(&world.base.encode()).u32(chain.len().try_into().unwrap());
    for certificate in chain {
        out.var(&certificate.encode());
    }
    out.u16(beside.len().try_into().unwrap());
    for certificate in beside {
        out.var(&certificate.encode());
    }
    out.u16(0).u16(0);
    Lineage::decode(&out.finish())
}

#[test]
fn the_first_sharing_has_epoch_zero_and_determines_the_key_id() {
    let (world, _) = attempts(0);
    for base in [
        with_facts(&world.base, |facts| {
            facts.key_id = KeyId::from_bytes([1; 32]);
        }),
        with_facts(&world.base, |facts| facts.attempt.0 = 1),
    ] {
        assert_eq!(Lineage::adopt(base, [], &world.id(1)), Err(LineageRefusal::NoOrigin));
    }
}

#[test]
fn the_highest_32_attempts_are_kept_as_side_branches() {
    let (world, all) = attempts(34);
    let lineage = Lineage::adopt(world.base.clone(), all.clone(), &world.id(1)).unwrap();
    assert_eq!(lineage.certificate_of(&all[0].sharing()), None);
    for kept in &all[1..] {
        assert_eq!(lineage.certificate_of(&kept.sharing()), Some(kept));
    }
    let (beside, chain) = all.split_at(33);
    assert_eq!(stored(&world, chain, &beside[1..]), Ok(lineage));
    assert_eq!(
        stored(&world, chain, beside),
        Err(DecodeError::new("beside", Problem::NotCanonical))
    );
}

#[test]
fn a_stored_chain_has_one_certificate_for_each_epoch() {
    let (world, both) = attempts(2);
    assert_eq!(stored(&world, &both, &[]), Err(DecodeError::new("chain", Problem::Unknown)));
}

#[test]
fn a_certificate_replaces_the_record_of_the_signed_attempt() {
    let (world, chain) = attempts(1);
    let (sharing, me) = (chain[0].sharing(), world.id(1));
    let mut lineage = Lineage::new(world.base.clone(), true);
    lineage.prepare(sharing, chain[0].request(), &me, false).unwrap();
    lineage.learn(chain[0].clone(), &me).unwrap();
    assert_eq!(lineage.sharing().to_string(), format!("1.0 ({})", sharing.id));
    assert_eq!(stored(&world, &chain, &[]), Ok(lineage));
}
