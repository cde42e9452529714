//! A peer that tries to have a decoy stored in place of the message that is checked.

use std::sync::Arc;

use quorate_core::ecdsa::{Preprocessing, Setup};
use quorate_core::envelope::{Envelope, Header};
use quorate_core::id::PoolId;
use quorate_core::identity::IdentityKey;
use quorate_core::pair::PairRecord;
use quorate_core::session::{Ready, Recipient};
use quorate_proto::channel::nested::{Tunnel, TunnelIdentity};
use signer_node::engine::FRAME_VERSION;
use signer_node::seal::{Kind, Label};

use super::*;

const CHEAT: usize = 0;
const VICTIM: usize = 1;
const POOL: [u8; 32] = [7; 32];

/// Returns the id of a run of all three nodes, and the attacker's messages in it: its commitment,
/// the decoys, and a guess at the victim's secret.
fn first_round(cluster: &Cluster, identity: &Arc<IdentityKey>) -> (SessionId, Vec<Vec<u8>>) {
    let pair = |peer| {
        let record = PairRecord::dangerous_from_bytes(&cluster.pair_bytes(CHEAT, peer));
        (cluster.id(peer), Arc::new(record.unwrap()))
    };
    let setup = Setup {
        roster: cluster.roster.clone(),
        me: cluster.id(CHEAT),
        signers: cluster.nodes_of(&[0, 1, 2]),
        pool_id: PoolId::from_bytes(POOL),
        pairs: [1, 2].map(pair).into(),
    };
    let rng = &mut quorate_core::testing::rng(1);
    let (run, step) = Preprocessing::start(setup, Arc::clone(identity), rng, 0, 1).unwrap();
    let Ready::AfterWrite(write, held) = step.split() else { panic!("a write is due") };
    let mut sent = held.release(write.stored()).unwrap().send;
    sent.retain(|said| said.to == Recipient::One(cluster.id(VICTIM)));
    let [commit, extend] =
        [0, 1].map(|at| Envelope::open(&cluster.roster, &sent[at].bytes).unwrap());
    let mut guess = extend.body().to_vec();
    // After the setup id: the first bit of each column.
    (0..128).for_each(|column| guess[32 + column * 112] ^= 1);
    let (session, to) = (SessionId::from_bytes([9; 32]), Recipient::One(cluster.id(2)));
    let (first, second) = (*commit.header(), *extend.header());
    let says = [
        (Header { session, ..first }, commit.body()),
        (first, commit.body()),
        (Header { session, ..second }, extend.body()),
        (Header { to, ..second }, extend.body()),
        (second, guess.as_slice()),
    ];
    let says = says.map(|(place, body)| {
        let envelope = Envelope::seal(identity, &place, body);
        let length = u32::try_from(envelope.len()).unwrap().to_be_bytes();
        [&[2][..], &POOL, &0b111_u32.to_be_bytes(), &length, &envelope].concat()
    });
    (run.first_name(), says.into())
}

/// Sends these messages in a new session with the victim, whichever of the two dials.
async fn say(cluster: &Cluster, identity: &IdentityKey, messages: &[Vec<u8>]) {
    let (me, victim) = (cluster.id(CHEAT), cluster.id(VICTIM));
    let own = TunnelIdentity::from_seed(&identity.dangerous_to_seed()).unwrap();
    let theirs = *cluster.roster.get(&victim).unwrap().identity.as_bytes();
    let (inbox, mut incoming) = tokio::sync::mpsc::unbounded_channel();
    *cluster.relay.lock().unwrap() = Box::new(move |piece| {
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
        let frame = v1::CoordinatorFrame { version: FRAME_VERSION, call_id: 0, body };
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
    let (session, messages) = first_round(&cluster, &identity);
    cluster.stop(CHEAT).await;
    say(&cluster, &identity, &messages).await;

    let label = Label::new(Kind::Check, *session.as_bytes(), 1, 0);
    cluster.until(|| cluster.steal(VICTIM).0.sealed(&label).map(|_| ())).await;
    assert_eq!(cluster.pair(VICTIM, 1).status, "active", "not checked yet");
    cluster.restart(VICTIM).await;
    cluster.engine(VICTIM).tick().await.unwrap();
    assert_eq!(cluster.pair(VICTIM, 1).status, "poisoned");
}
