//! The split recovery key, read as docs/internals/wallet-recovery.md defines it.

use curve25519_dalek::ristretto::CompressedRistretto;
use curve25519_dalek::{RistrettoPoint, Scalar};
use quorate_core::id::Purpose;
use quorate_core::party::wallet::{GuardianKey, Guardians, RecoverySetup, Rehearsal, WalletCard};
use sha2::{Digest as _, Sha256};

use super::fixture::{Fixture, PHONE};
use crate::party::cluster::KEY;

/// The end of a rehearsal for one guardian: a list of one commitment, and a list of one seal.
const LISTS: usize = 1 + 32 + 1 + 96;

/// `H` of chapter 2 of the specification.
fn hash(tag: &str, fields: &[&[u8]]) -> [u8; 32] {
    let mut hash = Sha256::new_with_prefix(Sha256::digest(format!("TS1/v1/{tag}")).repeat(2));
    for field in fields {
        hash.update(u32::try_from(field.len()).unwrap().to_be_bytes());
        hash.update(field);
    }
    hash.finalize().into()
}

fn rehearsal_for(key: &GuardianKey) -> (WalletCard, Vec<u8>) {
    let (fixture, setup) = (Fixture::new(), RecoverySetup::new(Guardians::single(key.guardian())));
    let card = fixture.generate(Purpose::Ed25519, &setup).unwrap().card();
    (card, fixture.call(PHONE, async |party| party.rehearse_recovery(KEY).await).unwrap().encode())
}

#[test]
fn dalek_opens_a_sealed_part_with_the_guardians_seed() {
    let key = GuardianKey::generate();
    let (card, rehearsal) = rehearsal_for(&key);
    let lists = rehearsal.last_chunk::<LISTS>().unwrap();
    let [commitment, ephemeral, padded, mac] = [1, 34, 66, 98].map(|at| &lists[at..at + 32]);

    let wide = [0, 1].map(|lane| hash("wallet/exchange", &[&[lane], &*key.dangerous_to_seed()]));
    let secret = Scalar::from_bytes_mod_order_wide(wide.as_flattened().try_into().unwrap());
    let point = CompressedRistretto::from_slice(ephemeral).unwrap().decompress().unwrap();
    let [public, agreed] =
        [RistrettoPoint::mul_base(&secret), point * secret].map(|point| point.compress().0);
    let block = |number: u8, data: &[u8]| {
        let card = &card.encode()[1..];
        hash("wallet/seal", &[b"part", card, &public, ephemeral, &agreed, &[number], data])
    };
    assert_eq!(block(1, padded), mac);
    let pad = block(0, &[]);
    let part = Scalar::from_canonical_bytes(std::array::from_fn(|at| padded[at] ^ pad[at]));
    assert_eq!(RistrettoPoint::mul_base(&part.unwrap()).compress().0, commitment);
}

#[test]
fn a_split_key_has_m_commitments_and_n_parts() {
    let (_, rehearsal) = rehearsal_for(&GuardianKey::generate());
    let (start, lists) = rehearsal.split_last_chunk::<LISTS>().unwrap();
    let list = |count: u8, item: &[u8]| [vec![count], item.repeat(count.into())].concat();
    for counts in [(1, 1), (0, 1), (2, 1), (1, 0), (1, 2)] {
        let bytes = [start, &list(counts.0, &lists[1..33]), &list(counts.1, &lists[34..])].concat();
        assert_eq!(Rehearsal::decode(&bytes).is_ok(), counts == (1, 1), "{counts:?}");
    }
}
