//! Secret values stay distinct and unpredictable when the generator repeats its output.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::ecdsa::{self, Payload, PoolEntry, Preprocessing, SigningRequest};
use quorate_core::envelope::Envelope;
use quorate_core::frost::{self, Pool};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{NodeId, Params, PoolId, Purpose, SessionId};
use quorate_core::identity::ExchangeKey;
use quorate_core::rand_core::{CryptoRng, Rng as _};
use quorate_core::testing::{Script, Signers, Stage, TIMEOUT_MS, rng, unhedged};
use quorate_core::transcript::{self, Tag};
use quorate_core::{backup, export};

/// Offsets in the body of S1: `R_i`, then the values for each peer.
const NONCE_POINT: usize = 64;
const FIRST_PEER: usize = 129;
/// Offset of `phi_i - beta` in the values for one peer, and their length among three signers.
const MASK: usize = 130;
const PER_PEER: usize = 195;

/// A generator that has been reset: every call gives the same stream.
fn repeating() -> impl CryptoRng {
    rng(1)
}

fn assert_distinct<T: Ord>(values: impl IntoIterator<Item = T>) {
    let values: Vec<T> = values.into_iter().collect();
    assert!(values.len() > 1);
    let distinct: BTreeSet<&T> = values.iter().collect();
    assert_eq!(distinct.len(), values.len(), "a value repeats");
}

fn request(signers: &Signers, set: &BTreeSet<NodeId>, message: &[u8]) -> SigningRequest {
    signers.request(set, &DerivationPath::default(), &Payload::Sha256(message))
}

fn start(signers: &Signers, set: &BTreeSet<NodeId>, pool: u8) -> Stage<Preprocessing> {
    let mut stage = Stage::new(set.clone());
    for me in set {
        let setup = signers.setup(set, *me, PoolId::from_bytes([pool; 32]));
        let identity = Arc::clone(signers.committee.identity_of(me));
        let (run, step) =
            Preprocessing::start(setup, identity, &mut repeating(), 0, TIMEOUT_MS).unwrap();
        stage.enter(*me, run, step);
    }
    stage
}

/// The body of S1 of every signer of a finished run.
fn openings(signers: &Signers, stage: Stage<Preprocessing>, message: &[u8]) -> Vec<Vec<u8>> {
    let open = |(node, entry): (NodeId, Result<PoolEntry, _>)| {
        let entry = entry.unwrap();
        let request = request(signers, entry.signers(), message);
        let (share, identity) = (signers.share(&node), signers.committee.identity_of(&node));
        let (write, held) = ecdsa::open(entry, share, request, identity, &mut repeating()).unwrap();
        let (_, bytes) = held.release(write.stored()).unwrap();
        let envelope = Envelope::open(&signers.committee.roster, &bytes).unwrap();
        envelope.body().to_vec()
    };
    stage.results.into_iter().map(open).collect()
}

#[test]
fn ecdsa_nonces_differ_by_signer_pool_id_and_signer_set() {
    for sets in [[&[1, 2][..], &[1, 3]], [&[1, 2, 3], &[1, 2, 4]]] {
        let threshold = u16::try_from(sets[0].len()).unwrap();
        let signers = Signers::deal(Purpose::Ecdsa, threshold, 4, 1);
        let runs = [(sets[0], 1), (sets[0], 2), (sets[1], 1)];
        let bodies = runs.into_iter().flat_map(|(set, pool)| {
            let mut stage = start(&signers, &signers.set(set), pool);
            stage.run();
            openings(&signers, stage, b"m")
        });
        assert_distinct(bodies.map(|body| body[NONCE_POINT..][..33].to_vec()));
    }
}

/// Connects the public function to the known answers, which start from the drawn values.
#[test]
fn preprocessing_draws_from_the_specified_stream() {
    let signers = Signers::deal(Purpose::Ecdsa, 2, 2, 1);
    let (set, [me, peer]) =
        (signers.set(&[1, 2]), [1, 2].map(|number| signers.committee.node(number)));
    let mut hedged = start(&signers, &set, 1);
    let (identity, name) =
        (signers.committee.identity_of(&me), hedged.sessions[&me].session_seed());
    let mut fresh = [0; 32];
    repeating().fill_bytes(&mut fresh);
    let seed = transcript::hash(Tag::HEDGE)
        .field("ecdsa/run")
        .field(fresh)
        .field(identity.dangerous_to_seed().as_slice())
        .list([&name.as_bytes()[..], signers.pair(&me, &peer).name().as_bytes(), &[]])
        .digest();
    // Contribution, nonce and blind; 112 bytes of choices; three factors.
    let lengths = [32, 32, 32, 32, 32, 32, 16, 32, 32, 32];
    let mut script = Script::default();
    for (number, length) in (0..).zip(lengths) {
        let block = transcript::hash(Tag::DKG_COINS).field(seed).u64(number);
        script = script.then(&block.digest()[..length]);
    }
    let mut replayed = Stage::new(set.clone());
    for node in &set {
        let setup = signers.setup(&set, *node, PoolId::from_bytes([1; 32]));
        let identity = Arc::clone(signers.committee.identity_of(node));
        let started = if *node == me {
            unhedged::start_preprocessing(setup, identity, &mut script, 0, TIMEOUT_MS)
        } else {
            Preprocessing::start(setup, identity, &mut repeating(), 0, TIMEOUT_MS)
        };
        let (run, step) = started.unwrap();
        replayed.enter(*node, run, step);
    }
    assert_eq!(script.remaining(), 0);
    hedged.run();
    replayed.run();
    assert_eq!(openings(&signers, hedged, b"m"), openings(&signers, replayed, b"m"));
}

#[test]
fn redrawn_factors_differ_by_run_and_peer() {
    // `x_i - alpha_x` shows repeats between runs of two signers, where `x_i` is constant.
    // `k_i - alpha_k` shows repeats between the peers of one run.
    for (indices, offsets) in [(&[1, 2][..], &[32][..]), (&[1, 2, 3], &[0, PER_PEER])] {
        let count = u16::try_from(indices.len()).unwrap();
        let signers = Signers::deal(Purpose::Ecdsa, count, count, 1);
        let mut masked = Vec::new();
        for pool in [1, 2] {
            let mut stage = start(&signers, &signers.set(indices), pool);
            while let Some(flight) = stage.network.pop_front() {
                let run = stage.sessions.get_mut(&flight.to).unwrap();
                run.redraw(&mut repeating());
                stage.deliver(flight).unwrap();
            }
            for body in openings(&signers, stage, b"m") {
                let value = |offset: &usize| body[FIRST_PEER + offset..][..32].to_vec();
                masked.extend(offsets.iter().map(value));
            }
        }
        assert_distinct(masked);
    }
}

#[test]
fn the_mask_of_three_signers_differs_by_request() {
    let signers = Signers::deal(Purpose::Ecdsa, 3, 3, 1);
    // Both runs give the same entry, so `beta` is constant.
    assert_distinct([b"a", b"b"].map(|message| {
        let mut stage = start(&signers, &signers.set(&[1, 2, 3]), 1);
        stage.run();
        openings(&signers, stage, message)[0][FIRST_PEER + MASK..][..32].to_vec()
    }));
}

#[test]
fn frost_nonces_differ_by_session_and_share() {
    let signers = Signers::deal(Purpose::Bip340, 2, 2, 1);
    let commitments = [(1, 1), (1, 2), (2, 1)].map(|(member, session)| {
        let share = signers.share(&signers.committee.node(member));
        let session = SessionId::from_bytes([session; 32]);
        let committed = frost::commit_for_session(share, session, &mut repeating());
        committed.unwrap().1.encode()
    });
    assert_distinct(commitments.iter().flat_map(|both| both.chunks(33)));
}

#[test]
fn a_frost_pool_never_regenerates_a_nonce_that_has_left_it() {
    let signers = Signers::deal(Purpose::Bip340, 2, 2, 1);
    let share = signers.share(&signers.committee.node(1));
    let mut pool = Pool::new();
    let generate = |pool: &mut Pool| pool.generate(share, 1, &mut repeating()).unwrap()[0];
    let taken = generate(&mut pool);
    assert!(pool.take(&taken).is_some());
    let cleared = generate(&mut pool);
    pool.clear();
    assert_distinct([taken, cleared, generate(&mut pool)].map(|commitment| commitment.encode()));
}

#[test]
fn backups_for_two_recovery_keys_reveal_no_common_seed() {
    let signers = Signers::deal(Purpose::Bip340, 2, 2, 1);
    let share = signers.share(&signers.committee.node(1));
    // With common seeds, a row that the two backups open on different sides reveals the share.
    let [one, other] = [2, 3].map(|seed| {
        let recovery = ExchangeKey::generate(&mut rng(seed)).public();
        let backup = backup::create(share, &recovery, &mut repeating());
        backup.unwrap().encode()
    });
    let seen: BTreeSet<&[u8]> = one.windows(32).collect();
    assert!(other.windows(32).all(|window| !seen.contains(window)));
}

#[test]
fn ephemeral_keys_of_exports_and_node_key_backups_differ_by_secret_and_recipient() {
    let signers = Signers::deal(Purpose::Bip340, 2, 2, 1);
    let exchange = ExchangeKey::generate(&mut rng(4));
    let (mut exports, mut backups) = (Vec::new(), Vec::new());
    for (member, seed) in [(1, 2), (2, 2), (1, 3)] {
        let recipient = ExchangeKey::generate(&mut rng(seed)).public();
        let share = signers.share(&signers.committee.node(member));
        let sealed = export::seal(share, &recipient, &[0; 32], &mut repeating());
        exports.push(sealed.unwrap()[67..99].to_vec());
        let identity = signers.committee.identity(member);
        let sealed = backup::seal_node_keys(identity, &exchange, &recipient, &mut repeating());
        backups.push(sealed.unwrap()[..32].to_vec());
    }
    assert_distinct(exports);
    assert_distinct(backups);
}

#[test]
fn splits_of_a_recovery_key_share_no_coefficient() {
    let key = ExchangeKey::generate(&mut rng(2));
    assert_distinct([3, 4].map(|count| {
        let parts = backup::split(&key, Params::new(2, count).unwrap(), &mut repeating());
        parts[0].dangerous_to_bytes().to_vec()
    }));
}
