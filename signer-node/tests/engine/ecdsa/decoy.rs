//! A peer that tries to get more than one guess: with decoys for the stored message, or many runs.

use std::sync::Arc;

use quorate_core::ecdsa::{Preprocessing, Setup};
use quorate_core::envelope::{Envelope, Header};
use quorate_core::id::PoolId;
use quorate_core::identity::IdentityKey;
use quorate_core::pair::PairRecord;
use quorate_core::session::{Ready, Recipient};
use quorate_tls::nested::{Tunnel, TunnelIdentity};
use signer_node::engine::FRAME_VERSION;
use signer_node::seal::{Kind, Label};

use super::*;

const CHEAT: usize = 0;
const VICTIM: usize = 1;
const POOL: [u8; 32] = [7; 32];

/// The attacker's two first messages to the victim in a run, and a wrong guess at the victim's
/// secret that can replace the body of the second.
fn first_round(
    cluster: &Cluster,
    identity: &Arc<IdentityKey>,
    signers: &[usize],
    pool: [u8; 32],
) -> ([Envelope; 2], Vec<u8>) {
    let pair = |peer: &usize| {
        let record = PairRecord::dangerous_from_bytes(&cluster.pair_bytes(CHEAT, *peer));
        (cluster.id(*peer), Arc::new(record.unwrap()))
    };
    let setup = Setup {
        roster: cluster.roster.clone(),
        me: cluster.id(CHEAT),
        signers: cluster.nodes_of(signers),
        pool_id: PoolId::from_bytes(pool),
        pairs: signers[1..].iter().map(pair).collect(),
    };
    let rng = &mut quorate_core::testing::rng(1);
    let (_, step) = Preprocessing::start(setup, Arc::clone(identity), rng, 0, 1).unwrap();
    let Ready::AfterWrite(write, held) = step.split() else { panic!("a write is due") };
    let mut sent = held.release(write.stored()).unwrap().send;
    sent.retain(|said| said.to == Recipient::One(cluster.id(VICTIM)));
    let messages = [0, 1].map(|at| Envelope::open(&cluster.roster, &sent[at].bytes).unwrap());

    let mut guess = messages[1].body().to_vec();
    // After the setup id: the first bit of each column.
    (0..128).for_each(|column| guess[32 + column * 112] ^= 1);
    (messages, guess)
}

/// The message of a run between nodes. `signers` is a bit mask.
fn run_message(pool: [u8; 32], signers: u32, envelope: &[u8]) -> Vec<u8> {
    let length = u32::try_from(envelope.len()).unwrap().to_be_bytes();
    [&[2][..], &pool, &signers.to_be_bytes(), &length, envelope].concat()
}

/// Returns the id of a run of all three nodes, and the attacker's messages in it: its commitment,
/// the decoys, and the guess.
fn decoys(cluster: &Cluster, identity: &Arc<IdentityKey>) -> (SessionId, Vec<Vec<u8>>) {
    let ([commit, extend], guess) = first_round(cluster, identity, &[0, 1, 2], POOL);
    let (session, to) = (SessionId::from_bytes([9; 32]), Recipient::One(cluster.id(2)));
    let (first, second) = (*commit.header(), *extend.header());
    let says = [
        (Header { session, ..first }, commit.body()),
        (first, commit.body()),
        (Header { session, ..second }, extend.body()),
        (Header { to, ..second }, extend.body()),
        (second, guess.as_slice()),
    ];
    let says =
        says.map(|(place, body)| run_message(POOL, 0b111, &Envelope::seal(identity, &place, body)));
    (first.session, says.into())
}

/// Sends these messages in a new session with the victim, whichever of the two dials.
async fn say(cluster: &Cluster, identity: &IdentityKey, messages: &[Vec<u8>]) {
    let (me, victim) = (cluster.id(CHEAT), cluster.id(VICTIM));
    let own = TunnelIdentity::from_seed(&identity.dangerous_to_seed()).unwrap();
    let theirs = *cluster.roster.get(&victim).unwrap().identity.as_bytes();
    let (inbox, mut incoming) = tokio::sync::mpsc::unbounded_channel();
    *cluster.relay.lock() = Box::new(move |piece| {
        if piece.from == victim.as_bytes().as_slice() && piece.to == me.as_bytes().as_slice() {
            let _gone = inbox.send(piece);
        }
        Vec::new()
    });
    let post = async |connection: &[u8], seq, data: &[u8]| {
        let body = Some(Call::Tunnel(v1::Tunnel {
            from: me.as_bytes().to_vec().into(),
            to: victim.as_bytes().to_vec().into(),
            connection: connection.to_vec().into(),
            seq,
            data: data.to_vec().into(),
            reset: data.is_empty(),
        }));
        let frame =
            v1::CoordinatorFrame { version: FRAME_VERSION, call_id: 0, body, ..Default::default() };
        cluster.send(VICTIM, frame).await;
    };
    let mut hear = async |seq| loop {
        let piece: v1::Tunnel = incoming.recv().await.unwrap();
        if piece.seq == seq && !piece.reset {
            return piece;
        }
    };
    let (mut tunnel, last) = if me < victim {
        let (tunnel, hello) = Tunnel::dial(&own, &theirs).unwrap();
        post(&[5; 16], 0, &hello).await;
        (tunnel, hear(0).await)
    } else {
        post(&[0; 16], 0, &[]).await;
        let (mut tunnel, hello) = (Tunnel::accept(&own, &theirs).unwrap(), hear(0).await);
        post(&hello.connection, 0, &tunnel.feed(&hello.data).unwrap().send).await;
        (tunnel, hear(1).await)
    };
    let mut bytes = tunnel.feed(&last.data).unwrap().send;
    bytes.extend(messages.iter().flat_map(|message| tunnel.send(message).unwrap()));
    for (seq, data) in (1..).zip(bytes.chunks(quorate_proto::limits::TUNNEL_DATA)) {
        post(&last.connection, seq, data).await;
    }
}

/// The check waits for the commitment of the third signer, which never comes: so the victim dies
/// between the write and the check.
#[tokio::test]
async fn a17_no_decoy_takes_the_record_of_a_check_that_a_crash_interrupts() {
    let mut cluster = Cluster::new().await;
    let order = v1::StartDkg { threshold: 3, ..Cluster::order("eth", "ecdsa") };
    for node in 0..3 {
        cluster.call(node, Call::StartDkg(order.clone())).await.unwrap();
    }
    cluster.finish(&order).await;
    cluster.filled(&[0, 1, 2], 2).await;
    let identity = cluster.identity(CHEAT);
    let (session, messages) = decoys(&cluster, &identity);
    cluster.stop(CHEAT).await;
    say(&cluster, &identity, &messages).await;

    let label = Label::new(Kind::Check, *session.as_bytes(), 1, 0);
    cluster.until(|| cluster.steal(VICTIM).0.sealed(&label).map(|_| ())).await;
    assert_eq!(cluster.pair(VICTIM, 1).status, "active", "not checked yet");
    cluster.restart(VICTIM).await;
    cluster.engine(VICTIM).tick().await.unwrap();
    assert_eq!(cluster.pair(VICTIM, 1).status, "poisoned");

    // Naming one of several stored checks would tell the peer that the earlier ones have passed.
    let (_, alarm) = cluster.until(|| cluster.alarms.lock().pop()).await;
    assert_eq!(alarm.session, [0; 32].as_slice());
}

/// The repeated run comes first and contains a guess, so its check would be the one that fails.
#[tokio::test]
async fn a19_a61_a_node_repeats_no_preprocessing_session_after_a_restart() {
    let (mut cluster, _) = ready().await;
    let identity = cluster.identity(CHEAT);
    let signers = [CHEAT, VICTIM];
    cluster.filled(&signers, 1).await;

    // A row of the replay log has the session seed as its key and the pool id as its body.
    let rows: Vec<([u8; 32], [u8; 32])> = cluster
        .database(VICTIM)
        .prepare("SELECT key, body FROM replay")
        .unwrap()
        .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    cluster.restart(VICTIM).await;
    cluster.filled(&signers, 1).await;

    let session_of = |pool| {
        let ([commit, _], _) = first_round(&cluster, &identity, &signers, pool);
        *commit.header().session.as_bytes()
    };
    let (_, used_pool) = *rows.iter().find(|(seed, pool)| session_of(*pool) == *seed).unwrap();
    let fresh_session = session_of(POOL);

    let mut messages = Vec::new();
    for pool in [used_pool, POOL] {
        let ([commit, extend], guess) = first_round(&cluster, &identity, &signers, pool);
        messages.push(run_message(pool, 0b11, commit.as_bytes()));
        messages.push(run_message(pool, 0b11, &Envelope::seal(&identity, extend.header(), &guess)));
    }
    cluster.stop(CHEAT).await;
    say(&cluster, &identity, &messages).await;

    let (_, alarm) = cluster.until(|| cluster.alarms.lock().pop()).await;
    assert_eq!(alarm.session, fresh_session.as_slice());
}

/// The first run is valid, and keeps the disk busy. The checks of the others then wait for the same
/// commit, and start on several threads at once.
#[tokio::test]
async fn concurrent_runs_report_one_failed_check() {
    let (mut cluster, _) = ready().await;
    let identity = cluster.identity(CHEAT);
    let mut messages = Vec::new();
    for run in 0..12 {
        let pool = [run; 32];
        let ([commit, extend], guess) = first_round(&cluster, &identity, &[CHEAT, VICTIM], pool);
        let body = if run == 0 { extend.body() } else { &guess };
        messages.push(run_message(pool, 0b11, commit.as_bytes()));
        messages.push(run_message(pool, 0b11, &Envelope::seal(&identity, extend.header(), body)));
    }

    cluster.workers = 8;
    cluster.restart(VICTIM).await;
    cluster.filled(&[CHEAT, VICTIM], 1).await;
    cluster.stop(CHEAT).await;

    let disk = cluster.block_disk(VICTIM);
    say(&cluster, &identity, &messages).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    drop(disk);

    cluster.until(|| (cluster.pair(VICTIM, 1).status == "poisoned").then_some(())).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(cluster.pair(VICTIM, 1).strikes, 1);
    assert!(cluster.alarms.lock().len() <= 1);
}
