//! The bounds on buffered frames, and hellos that arrive during a handshake. Node 0 is a real
//! party; its peers are scripted.

use quorate_core::id::{NodeId, Purpose};
use quorate_core::party::{MAX_FRAME, PartyError};
use quorate_core::{Error, Transport as _};

use super::cluster::{Cluster, FRAME_HEADER, KEY, TIMEOUT_MS};

const HELLO: u8 = 1;
const MESSAGE: u8 = 2;
/// Offsets in a hello.
const NONCE: usize = 38 + KEY.len();
const PREVIOUS: usize = NONCE + 32;

/// A frame of `length` bytes for a session that does not exist.
fn stray(session: u8, length: usize) -> Vec<u8> {
    let mut frame = vec![session; length];
    frame[..2].copy_from_slice(&[1, MESSAGE]);
    frame
}

fn send_as_outsiders(cluster: &Cluster, outsiders: impl IntoIterator<Item = u8>) {
    for outsider in outsiders {
        cluster.inject(NodeId::from_bytes([outsider; 32]), 0, stray(0, FRAME_HEADER));
    }
}

/// Whether node 0 completes a handshake with two peers that echo its frames. `between` gets the
/// hello and the session, after node 1 has confirmed and before node 2 does.
fn completes(cluster: &Cluster, between: &dyn Fn(&[u8], &[u8])) -> bool {
    drop(cluster.open(2));
    let deadline_ms = cluster.network.borrow().now_ms + TIMEOUT_MS;
    let next = async |kind: u8| loop {
        let frame = cluster.channel(2).receive(deadline_ms).await.unwrap().unwrap().bytes;
        if frame[1] == kind {
            return frame;
        }
    };
    let mut results = cluster.run(&[0, 1], async |node| {
        if node == 0 {
            return cluster.open(0).sync(KEY).await.map(drop);
        }
        let hello = next(HELLO).await;
        for peer in cluster.ids(&[1, 2]) {
            cluster.inject(peer, 0, hello.clone());
        }
        let confirmation = next(MESSAGE).await;
        cluster.inject(cluster.id(1), 0, confirmation.clone());
        between(&hello, &confirmation[2..]);
        cluster.inject(cluster.id(2), 0, confirmation);
        Ok(())
    });
    succeeded_in_time(results.remove(0))
}

fn succeeded_in_time(result: Result<(), PartyError>) -> bool {
    match result {
        Ok(()) => true,
        Err(PartyError::Protocol(Error::TimedOut { .. })) => false,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn a_peer_that_fills_its_buffer_loses_its_oldest_message() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    // The buffer counts bodies, so two full frames leave room for the length of their headers.
    let rest = 3 * FRAME_HEADER;
    for (lengths, is_kept) in [
        (&[FRAME_HEADER; 63][..], true),
        (&[FRAME_HEADER; 64], false),
        (&[MAX_FRAME, MAX_FRAME, rest], true),
        (&[MAX_FRAME, MAX_FRAME, rest + 1], false),
        // Oversized frames are never buffered.
        (&[MAX_FRAME + 1; 3], true),
    ] {
        let flood = |_: &[u8], _: &[u8]| {
            for (session, length) in (0..).zip(lengths) {
                cluster.inject(cluster.id(1), 0, stray(session, *length));
            }
        };
        assert_eq!(completes(&cluster, &flood), is_kept, "{lengths:?}");
    }
}

#[test]
fn more_than_128_peers_lose_their_frames_unless_they_are_participants() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    assert!(completes(&cluster, &|_, _| send_as_outsiders(&cluster, 0..=u8::MAX)));
    for (outsiders, is_kept) in [(127, true), (128, false)] {
        let idle = std::cell::Cell::new(Some(cluster.open(0)));
        cluster.call(&[1], async |party| party.sync(KEY).await.unwrap_err());
        send_as_outsiders(&cluster, (0..outsiders).chain([0]));
        let mut results = cluster.run(&[0], async |_| {
            let mut party = idle.take().unwrap();
            party.serve(TIMEOUT_MS).await.unwrap();
            party.decline(KEY, cluster.id(1), 7).await
        });
        assert_eq!(succeeded_in_time(results.remove(0)), is_kept);
    }
}

#[test]
fn a_new_hello_voids_a_confirmation_unless_its_sender_entered_that_session() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    for has_entered in [true, false] {
        let start_over = |hello: &[u8], session: &[u8]| {
            let mut hello = hello.to_vec();
            hello[NONCE] ^= 1;
            if has_entered {
                hello[PREVIOUS..][..32].copy_from_slice(session);
            }
            cluster.inject(cluster.id(1), 0, hello);
        };
        assert_eq!(completes(&cluster, &start_over), has_entered);
    }
}

#[test]
fn a_hello_with_an_invalid_key_name_is_ignored() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    assert!(completes(&cluster, &|hello, _| {
        let hello = [&hello[..6], b"../", &hello[9..]].concat();
        cluster.inject(NodeId::from_bytes([7; 32]), 0, hello);
    }));
}
