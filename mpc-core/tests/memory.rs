//! Searches the process's memory for secrets after all their owners have been dropped.
//!
//! The whole heap is read, freed blocks included. The stack is left out: arithmetic passes values
//! in registers and the compiler spills them where it likes. A program of its own, because other
//! tests keep secrets while they run.
#![cfg(target_os = "linux")]
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "helpers of a test may fail the test"
)]

use std::collections::BTreeMap;
use std::fs::File;
use std::hint::black_box;
use std::os::unix::fs::FileExt as _;

use quorate_core::ecdsa::Payload;
use quorate_core::envelope::{Envelope, Kind};
use quorate_core::frost::suite::{Ed25519Sha512, Suite as _};
use quorate_core::group::{Ed25519, Point, Ristretto255, Scalar, Secp256k1};
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::identity::ExchangeKey;
use quorate_core::keys::KeyShare;
use quorate_core::local::Committee;
use quorate_core::testing::{Signers, Simulator, rng};
use quorate_core::transcript::{self, Tag};
use quorate_core::{Error, Fault, backup, frost};
use zeroize::{Zeroize as _, Zeroizing};

const SEED: u64 = 5;
/// The search patterns are stored masked, or the search would find them.
const MASK: u8 = 0xA5;
const PART: usize = 1 << 16;
/// Only the second half of a secret is searched for. The allocator overwrites the first 16 bytes of
/// a freed block, and most secrets have a block of their own.
const HALF: usize = 16;

struct SecretPatterns(Vec<(&'static str, [u8; HALF])>);

impl SecretPatterns {
    /// Adds a secret in both byte orders, because integers are stored in the processor's order.
    fn add(&mut self, name: &'static str, secret: &[u8; 32]) {
        let mut masked = secret.map(|byte| byte ^ MASK);
        self.0.push((name, *masked.last_chunk().unwrap()));
        masked.reverse();
        self.0.push((name, *masked.last_chunk().unwrap()));
    }

    /// Counts the occurrences of each secret on the heap.
    fn count(&self) -> BTreeMap<&'static str, usize> {
        let mut found: BTreeMap<_, _> = self.0.iter().map(|(name, _)| (*name, 0)).collect();
        let mut first = [false; 256];
        for (_, masked) in &self.0 {
            first[usize::from(masked[0] ^ MASK)] = true;
        }
        let mut part = [0_u8; PART];
        let here = core::ptr::from_ref(&part).addr();
        let memory = File::open("/proc/self/mem").unwrap();
        for (start, end) in heap(here) {
            let mut at = start;
            while at + HALF <= end {
                let length = PART.min(end - at);
                // Some of what is mapped cannot be read.
                if memory.read_exact_at(&mut part[..length], at as u64).is_err() {
                    break;
                }
                for place in 0..=length - HALF {
                    if first[usize::from(part[place])] {
                        let block = &part[place..place + HALF];
                        let is = |masked: &[u8; HALF]| {
                            let mut pairs = block.iter().zip(masked);
                            pairs.all(|(byte, masked)| byte ^ MASK == *masked)
                        };
                        let names = self.0.iter().filter(|(_, masked)| is(masked));
                        for (name, _) in names {
                            *found.get_mut(name).unwrap() += 1;
                        }
                    }
                }
                at += length - HALF + 1;
            }
        }
        part.zeroize();
        found
    }
}

/// Writable memory that belongs to no file and is no stack; `here` is on the stack of this thread.
fn heap(here: usize) -> Vec<(usize, usize)> {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    let region = |line: &str| {
        let mut words = line.split_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let range = [start, end].map(|address| usize::from_str_radix(address, 16).unwrap());
        let [start, end] = range;
        let writable = words.next()?.starts_with("rw");
        let name = words.nth(3).unwrap_or_default();
        let is_heap = name.is_empty() || name == "[heap]";
        (writable && is_heap && !(start..end).contains(&here)).then_some((start, end))
    };
    maps.lines().filter_map(region).collect()
}

/// The bytes that a party draws one after the other.
fn draw(source: &mut impl rand_core::CryptoRng) -> Zeroizing<[u8; 32]> {
    let mut bytes = Zeroizing::new([0; 32]);
    source.fill_bytes(&mut *bytes);
    bytes
}

/// The first signer's nonce share and factors, as it draws them: contribution, nonce, blind,
/// choices, factors.
fn want_draws(patterns: &mut SecretPatterns) {
    let mut source = rng(SEED * 1000);
    let _contribution = draw(&mut source);
    patterns.add("nonce share", &draw(&mut source));
    let _blind = draw(&mut source);
    let mut choices = Zeroizing::new([0; 112]);
    rand_core::Rng::fill_bytes(&mut source, &mut *choices);
    patterns.add("factor for the nonce", &draw(&mut source));
    patterns.add("factor for the key", &draw(&mut source));
}

fn ecdsa(patterns: &mut SecretPatterns) {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 2, 7);
    let set = signers.set(&[1, 2]);
    let me = *set.first().unwrap();
    let share = signers.share(&me).dangerous_to_bytes();
    let secret: &[u8; 32] = share[3..35].try_into().unwrap();
    let point = Point::<Secp256k1>::mul_base(&Scalar::decode("share", secret).unwrap());
    let index = signers.committee.roster.index(&me).unwrap();
    let members = signers.public.members();
    let mut of_me = members.iter().filter(|member| member.index == index);
    assert_eq!(of_me.next().unwrap().verifying_share, point.encode().as_slice());
    patterns.add("key share", secret);
    want_draws(patterns);
    let entries = signers.preprocess(&set, SEED);
    let request = signers.request(&set, &DerivationPath::default(), &Payload::Sha256(b"m"));
    let _signature = signers.sign(entries, &request);
}

/// A run in which both signers fail the multiplication check, while they hold all their secrets.
fn aborted_ecdsa(patterns: &mut SecretPatterns) {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 2, 7);
    let [one, two] = [1, 2].map(|index| signers.committee.node(index));
    let delta = signers.pair(&one, &two).sender_seeds().delta();
    patterns.add("delta", &core::array::from_fn(|at| delta[at % HALF]));
    want_draws(patterns);

    let results = signers.preprocess_with(&signers.set(&[1, 2]), SEED, |mut letter| {
        letter.bytes = signers.committee.reseal(&letter.bytes, |header, body| {
            if header.kind == Kind::EcdsaMultiply {
                *body.last_mut().unwrap() ^= 1;
            }
        });
        vec![letter]
    });
    for result in results.into_values() {
        assert_eq!(fault(&result.unwrap().unwrap_err()), Some(&Fault::MultiplicationCheck));
    }
}

const fn fault(error: &Error) -> Option<&Fault> {
    if let Error::Aborted(abort) = error { Some(&abort.fault) } else { None }
}

fn frost_nonces(patterns: &mut SecretPatterns) {
    let committee = Committee::generate(Purpose::Ed25519, 2, 2, &mut rng(SEED + 2)).unwrap();
    let shares = [1, 2].map(|member| committee.share(member).unwrap());
    let secret = shares[0].view::<Ed25519>().unwrap().1.dangerous_to_bytes();
    let mut source = rng(SEED);
    for name in ["hiding nonce", "binding nonce"] {
        patterns.add(name, &Ed25519Sha512::h3(&draw(&mut source), &secret).unwrap().encode());
    }

    let [(nonces, own), (_, other)] =
        shares.map(|share| frost::commit(share, &mut rng(SEED)).unwrap());
    assert!(patterns.count().values().all(|count| *count == 1), "the nonces are in use");

    let commitments = BTreeMap::from([(shares[0].index(), own), (shares[1].index(), other)]);
    let request = frost::SigningRequest::new(Purpose::Ed25519, vec![1], frost::Tweak::None);
    let package = frost::Package::new(committee.public(), commitments, &request.unwrap()).unwrap();
    frost::sign(nonces, shares[0], &package).unwrap();
}

/// The hedged seed of node 1 in the key generation whose first message is `first`, and the first
/// blocks of its stream.
fn hedged_stream(simulator: &Simulator, first: &Envelope) -> ([u8; 32], Zeroizing<[u8; 2048]>) {
    let mut source = rng(!SEED);
    let _request = draw(&mut source);
    let identity = simulator.committee.identity(1);
    let seed = transcript::hash(Tag::DKG_SEED)
        .field(draw(&mut source).as_slice())
        .field(identity.dangerous_to_seed().as_slice())
        .field([])
        .field(first.header().session)
        .list([[0_u8; 32]; 0])
        .digest();
    let mut drawn = Zeroizing::new([0; 2048]);
    for (number, block) in (0_u64..).zip(drawn.chunks_mut(32)) {
        let hash = transcript::hash(Tag::DKG_COINS).field(seed);
        block.copy_from_slice(&hash.field(number.to_be_bytes()).digest());
    }
    (seed, drawn)
}

/// The random points of the base OTs, in their in-memory form; they reveal the choice bits.
fn base_transfers(patterns: &mut SecretPatterns) {
    let simulator = Simulator::start(Purpose::Ecdsa, 2, 2, SEED);
    let first = Envelope::open(&simulator.committee.roster, &simulator.network[0].bytes).unwrap();
    let (_, drawn) = hedged_stream(&simulator, &first);
    let memory = File::open("/proc/self/mem").unwrap();
    // Behind the offer and the choices, every column has an exponent and a point.
    for column in drawn[96..].chunks(128).skip(10).take(4) {
        let point = Point::<Ristretto255>::from_uniform(column[64..].try_into().unwrap());
        let address = core::ptr::from_ref(black_box(&point)).addr();
        let mut image = [0; 32];
        memory.read_exact_at(&mut image, address as u64).unwrap();
        black_box(&point);
        patterns.add("point of a base transfer", &image);
    }
    assert_eq!(patterns.count()["point of a base transfer"], 4);
}

/// Starts a key generation, and adds the secrets that node 1 has drawn.
fn start_key_generation(patterns: &mut SecretPatterns) -> Simulator {
    let simulator = Simulator::start(Purpose::Ed25519, 2, 3, SEED);
    let one = simulator.committee.node(1);
    let mut flights = simulator.network.iter();
    let first = flights.find(|flight| flight.from == one).unwrap();
    let envelope = Envelope::open(&simulator.committee.roster, &first.bytes).unwrap();
    let receiving = envelope.body()[32..64].to_vec();

    // The secret receiving key is among the first values drawn (specification, 4.2).
    let (seed, drawn) = hedged_stream(&simulator, &envelope);
    patterns.add("seed of all that is drawn", &seed);
    let secrets = drawn.windows(64).map(|bytes| {
        let wide = Zeroizing::new(<[u8; 64]>::try_from(bytes).unwrap());
        Scalar::<Ristretto255>::from_wide_le(&wide)
    });
    let is =
        |secret: &Scalar<Ristretto255>| Point::mul_base(secret).encode().as_slice() == receiving;
    let mut secret = secrets.step_by(4).find(is).unwrap();
    patterns.add("receiving key", &secret.encode());
    secret.zeroize();
    assert_eq!(patterns.count()["receiving key"], 1, "the key is in use");
    simulator
}

fn key_generation(patterns: &mut SecretPatterns) {
    let mut simulator = start_key_generation(patterns);
    simulator.run();
    let share = simulator.output(1).share.dangerous_to_bytes();
    patterns.add("new share", share[3..35].try_into().unwrap());
    // The test stands in for the disks.
    let stored = simulator.stores.values_mut().flatten();
    stored.for_each(|stored| stored.bytes.zeroize());
}

/// A key generation that node 1 aborts in round 2, while it holds its receiving key.
fn aborted_key_generation(patterns: &mut SecretPatterns) {
    let mut simulator = start_key_generation(patterns);
    let cheater = simulator.committee.node(3);
    simulator.run_with(|committee, mut flight| {
        flight.bytes = committee.reseal(&flight.bytes, |header, body| {
            if header.from == cheater && header.kind == Kind::DkgRound2 {
                // The chain code follows the echo, two coefficients and the sending key.
                body[128] ^= 1;
            }
        });
        vec![flight]
    });
    assert_eq!(fault(simulator.error(1)), Some(&Fault::CommitmentMismatch));
}

/// The shares before and after a refresh, and the secrets that create and open a backup of the
/// second.
fn refresh_and_backup(patterns: &mut SecretPatterns) {
    let rng = &mut rng(SEED + 1);
    let secret = |share: &KeyShare| *share.view::<Secp256k1>().unwrap().1.expose_secret();
    let mut committee = Committee::generate(Purpose::Bip340, 2, 2, rng).unwrap();
    let old = secret(committee.share(1).unwrap());
    patterns.add("share before a refresh", &old.encode());
    // The Lagrange coefficient of 1 among 1 and 2 is 2.
    patterns.add("dealt constant term", &(old + old).encode());
    committee.refresh(rng).unwrap();
    let share = committee.share(1).unwrap();
    patterns.add("share that was backed up", &secret(share).encode());
    let recovery = ExchangeKey::generate(rng);
    patterns.add("recovery key", &recovery.dangerous_to_bytes());
    let backup = backup::create(share, &recovery.public(), rng).unwrap();
    backup.restore(share.public(), share.index(), &recovery).unwrap();
}

/// Control case: leaves a secret in freed blocks of its own size, more of them than later
/// allocations can reuse.
fn forgotten(patterns: &mut SecretPatterns) {
    let secret = draw(&mut rng(99));
    patterns.add("forgotten", &secret);
    let blocks: Vec<_> = (0..1024).map(|_| Box::new(*secret)).collect();
    drop(black_box(blocks));
}

#[test]
fn a82_nothing_secret_is_left_on_the_heap() {
    let found_after = |work: fn(&mut SecretPatterns)| {
        let mut patterns = SecretPatterns(Vec::with_capacity(16));
        work(&mut patterns);
        let mut found = patterns.count();
        found.retain(|_, count| *count > 0);
        found
    };
    // Checked separately, because later work would overwrite what earlier work left.
    for work in [
        ecdsa,
        aborted_ecdsa,
        frost_nonces,
        base_transfers,
        key_generation,
        aborted_key_generation,
        refresh_and_backup,
    ] {
        assert_eq!(found_after(work), BTreeMap::new());
    }
    assert!(!found_after(forgotten).is_empty(), "the search finds a secret that was not wiped");
}
