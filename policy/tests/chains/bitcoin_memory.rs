//! The decode cache: a transaction is decoded once for all its signatures, and never confused with
//! another.

use std::cell::Cell;

use bitcoin::consensus::serialize;
use bitcoin::{Witness, policy::MAX_STANDARD_TX_WEIGHT};
use quorate_policy::chain::{Chain, Network};
use quorate_policy::transaction::{
    CachingKeys, DecodeError, Memory, Scheme, Transaction, WalletKeys, decode,
};

use crate::chains::keys::Local;
use crate::chains::psbt::{CHAIN, Case, Input};

/// Keys that count their derivations, which every decoding needs.
#[derive(Clone, Copy, Debug)]
struct Counted<'c> {
    keys: &'c Local,
    derived: &'c Cell<usize>,
}

impl WalletKeys for Counted<'_> {
    fn scheme(&self) -> Option<Scheme> {
        self.keys.scheme()
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        self.derived.set(self.derived.get() + 1);
        self.keys.public_key_at(path)
    }
}

/// Returns the decoded transaction and the number of derivations that it took.
fn read(
    memory: &Memory,
    (keys, name): (&Local, u8),
    (chain, path): (Chain, &[u32]),
    raw: &[u8],
) -> (Result<Transaction, DecodeError>, usize) {
    let derived = Cell::new(0);
    let counted = Counted { keys, derived: &derived };
    let remembering = CachingKeys::new(counted, vec![name; 32], memory);
    let read = decode(chain, raw, &remembering, path);
    (read, derived.get())
}

/// A transaction with this many inputs, each at its own address.
fn coins(scheme: Scheme, inputs: u32) -> Case {
    let mut case = Case::new(scheme);
    let input =
        |number| Input { satoshi: 100_000, path: vec![3, 0, number], sequence: 0xffff_fffd };
    case.inputs = (0..inputs).map(input).collect();
    case.outputs[0].satoshi = u64::from(inputs) * 100_000 - 30_000;
    case
}

#[test]
fn every_further_signature_derives_no_key() {
    for scheme in [Scheme::Bip340, Scheme::Ecdsa] {
        let (case, memory) = (coins(scheme, 40), Memory::default());
        let raw = case.maps(2).write();
        let ask = || read(&memory, (&case.keys, 1), (CHAIN, &case.base), &raw);
        let (first, derived) = ask();
        assert!(derived >= 40, "{derived}");
        assert_eq!(first, decode(CHAIN, &raw, &case.keys, &case.base));
        for _ in 1..first.clone().unwrap().tasks.len() {
            assert_eq!(ask(), (first.clone(), 0));
        }
    }
}

#[test]
fn the_cache_key_covers_every_decoder_input() {
    let (case, memory) = (coins(Scheme::Bip340, 3), Memory::default());
    let (raw, here) = (case.maps(2).write(), (CHAIN, &case.base[..]));
    let ask = |who, at, raw: &[u8]| read(&memory, who, at, raw);
    assert!(ask((&case.keys, 1), here, &raw).0.is_ok());

    let mut other = coins(Scheme::Bip340, 3);
    other.outputs[1].satoshi -= 1;
    let (others, fewer) = (other.maps(2).write(), Local::new(Scheme::Bip340, 8));
    let mainnet = (Chain::Bitcoin(Network::Mainnet), here.1);
    let ecdsa = Local::new(Scheme::Ecdsa, 7);
    for (who, at, raw) in [
        ((&case.keys, 1), here, &others),
        ((&case.keys, 1), mainnet, &raw),
        ((&case.keys, 1), (CHAIN, &[4][..]), &raw),
        ((&fewer, 2), here, &raw),
        ((&ecdsa, 1), here, &raw),
    ] {
        let (read, derived) = ask(who, at, raw);
        assert!(derived > 0, "{read:?}");
        assert_eq!(read, decode(at.0, raw, who.0, at.1));
    }
    assert_eq!(ask((&case.keys, 1), here, &raw).1, 0, "it is still known");
}

#[test]
fn single_signature_transactions_evict_nothing() {
    let (many, memory) = (coins(Scheme::Bip340, 2), Memory::default());
    let raw = many.maps(2).write();
    let ask = |raw: &[u8]| read(&memory, (&many.keys, 1), (CHAIN, &many.base), raw).1;
    assert!(ask(&raw) > 0);
    for lock_time in 0..40 {
        let mut one = coins(Scheme::Bip340, 1);
        one.lock_time = lock_time;
        let raw = one.maps(2).write();
        assert!(ask(&raw) > 0 && ask(&raw) > 0, "one is not remembered");
    }
    assert_eq!(ask(&raw), 0);
}

#[test]
fn the_cache_is_bounded_and_evicts_the_oldest() {
    let large = |lock_time| {
        let mut case = coins(Scheme::Ecdsa, 2);
        case.lock_time = lock_time;
        let mut maps = case.maps(2);
        for (index, fields) in maps.inputs.iter_mut().enumerate() {
            let mut previous = case.previous(index);
            // A witness does not affect the transaction id.
            let witness = vec![7; MAX_STANDARD_TX_WEIGHT as usize];
            previous.input[0].witness = Witness::from_slice(&[witness]);
            let field = fields.iter_mut().find(|(key, _)| key == &[0]);
            field.unwrap().1 = serialize(&previous);
        }
        maps.write()
    };
    let small = |lock_time| {
        let mut case = coins(Scheme::Ecdsa, 2);
        case.lock_time = lock_time;
        case.maps(2).write()
    };
    let keys = Local::new(Scheme::Ecdsa, 7);
    // By number, and by size.
    for transactions in [(0..17).map(small).collect::<Vec<_>>(), (0..12).map(large).collect()] {
        let memory = Memory::default();
        let ask = |raw: &[u8]| read(&memory, (&keys, 1), (CHAIN, &[3]), raw).1;
        assert!(transactions.iter().all(|raw| ask(raw) > 0));
        assert_eq!(ask(transactions.last().unwrap()), 0);
        assert!(ask(&transactions[0]) > 0);
    }
}
