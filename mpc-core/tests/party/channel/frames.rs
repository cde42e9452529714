//! Frames that are dropped, repeated, altered, reordered, oversized or misrouted.

use std::collections::BTreeSet;
use std::task::{Context, Waker};

use quorate_core::codec::{DecodeError, Problem};
use quorate_core::id::{NodeId, Purpose};
use quorate_core::party::MAX_FRAME;
use quorate_core::party::channel::{ChannelError, CloseReason, Outcome};
use quorate_core::session::{Outbound, Recipient};
use quorate_core::{Rejection, Transport as _};

use super::loopback::{DEVICE, KEY, LoopbackParty, SERVER, TwoParties, deliver};
use super::{LEDGER, MESSAGE, NUMBER, SUCCESS, attempt, channel_error, items, serve, unreleased};
use crate::party::cluster::Cluster;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Drop,
    Repeat,
    Alter,
    /// Delivers the frame, and then another validly signed one with its number.
    Equivocate,
    /// Delivers the frame of an earlier channel instead.
    Misroute,
}

fn fault_every_frame(purpose: Purpose) {
    let (base, _) = TwoParties::with_key(purpose);
    let (items, mut earlier) = (items(purpose, 1), Vec::new());
    attempt(&base.copy(), "a", &items, &mut |_, frame| {
        earlier.push(frame.clone());
        vec![frame]
    });
    let sign_number = earlier.last().unwrap()[NUMBER];
    for fault in [Fault::Drop, Fault::Repeat, Fault::Alter, Fault::Equivocate, Fault::Misroute] {
        for target in 0..earlier.len() {
            let (parties, mut numbers, mut has_left) = (base.copy(), BTreeSet::new(), false);
            let result = attempt(&parties, "a", &items, &mut |side, frame| {
                assert!(numbers.insert((side, frame[NUMBER])), "a request was answered twice");
                if (side, frame[NUMBER], frame[MESSAGE]) == (SERVER, sign_number, SUCCESS) {
                    has_left = true;
                    assert!(parties.disk(SERVER).contains_key(LEDGER));
                }
                let mut altered = frame.clone();
                altered[MESSAGE + 5] ^= 1;
                match fault {
                    _ if 2 * usize::from(frame[NUMBER]) + side != target => vec![frame],
                    Fault::Drop => vec![],
                    Fault::Repeat => vec![frame; 3],
                    Fault::Alter => vec![altered],
                    Fault::Equivocate => {
                        parties.forge(side, &mut altered, |_| ());
                        vec![frame, altered]
                    }
                    Fault::Misroute => vec![earlier[target].clone()],
                }
            });
            let case = format!("{fault:?} {target}: {result:?}");
            let is_too_late = fault == Fault::Equivocate && target + 2 >= earlier.len();
            assert_eq!(result.device.is_ok(), fault == Fault::Repeat || is_too_late, "{case}");
            assert!(!has_left || result.device.is_ok() || result.share_released, "{case}");
            assert_eq!(parties.disk(SERVER).contains_key(LEDGER), has_left, "{case}");
            assert!(!case.contains("CheckFailed"), "{case}");
            let rejection = match fault {
                Fault::Alter => Some(Rejection::BadSignature),
                Fault::Equivocate if target > 1 && target % 2 == DEVICE => {
                    Some(Rejection::Replayed)
                }
                Fault::Misroute if target > 1 => Some(Rejection::WrongSession),
                _ => None,
            };
            if let Some(rejection) = rejection {
                let results = [result.server.map(drop), result.device.map(drop)];
                let error = channel_error(results.into_iter().nth(target % 2).unwrap());
                assert_eq!(error, ChannelError::InvalidFrame(rejection), "{case}");
            }
            if purpose == Purpose::Ed25519 {
                let expected = if has_left { Outcome::Repeated } else { Outcome::Signed };
                let retry = attempt(&parties, "a", &items, &mut deliver);
                assert_eq!(retry.server.unwrap(), [expected], "{case}");
            }
        }
    }
}

#[test]
fn no_fault_makes_a_frost_nonce_answer_twice_or_a_share_leave_uncharged() {
    fault_every_frame(Purpose::Ed25519);
}

#[test]
fn no_fault_makes_an_ecdsa_nonce_answer_twice_or_a_share_leave_uncharged() {
    fault_every_frame(Purpose::Ecdsa);
}

fn malformed(field: &'static str, problem: Problem) -> ChannelError {
    ChannelError::InvalidFrame(Rejection::Malformed(DecodeError::new(field, problem)))
}

#[test]
fn invalid_signed_requests_get_a_typed_error() {
    type Change = fn(&mut Vec<u8>);
    fn fill(frame: &mut Vec<u8>, part: u8) {
        frame.resize(MESSAGE + (1 << 20), 0);
        frame[NUMBER + 1..MESSAGE].copy_from_slice(&[part, 1]);
    }
    fn omit_commitment(frame: &mut Vec<u8>) {
        frame.truncate(frame.len() - 69);
        frame.push(0);
    }
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let cases: [(&[Change], _); 8] = [
        (&[|frame| frame[NUMBER] += 1], malformed("number", Problem::Unknown)),
        (&[|frame| fill(frame, 1), |frame| fill(frame, 0)], malformed("number", Problem::Unknown)),
        (&[|frame| fill(frame, 0), |frame| fill(frame, 1)], malformed("message", Problem::Length)),
        (&[|frame| frame.resize(MAX_FRAME, 0)], malformed("frame", Problem::Length)),
        (&[|frame| frame.push(0)], malformed("message", Problem::Trailing)),
        (&[|frame| frame[MESSAGE] = 2], malformed("type", Problem::Unknown)),
        // The scheme of the item.
        (&[|frame| frame[MESSAGE + 15] = 1], malformed("batch", Problem::Unknown)),
        (&[omit_commitment], malformed("count", Problem::Length)),
    ];
    for (changes, expected) in cases {
        let result = attempt(&parties, "a", &items(Purpose::Ed25519, 1), &mut |side, frame| {
            if (side, frame[NUMBER]) != (DEVICE, 1) {
                return vec![frame];
            }
            let mut frames = vec![frame; changes.len()];
            frames.iter_mut().zip(changes).for_each(|(it, change)| parties.forge(side, it, change));
            frames
        });
        assert_eq!(channel_error(result.server), expected);
        assert_eq!(
            channel_error(result.device),
            ChannelError::Refused(CloseReason::InvalidRequest)
        );
    }
}

#[test]
fn a_server_holds_at_most_sixteen_entries() {
    let (parties, _) = TwoParties::with_key(Purpose::Ecdsa);
    let ask_for_sixteen_more = |side, mut frame: Vec<u8>| {
        if (side, frame[NUMBER]) == (DEVICE, 3) {
            parties.forge(side, &mut frame, |frame| {
                frame[MESSAGE + 1] = 32;
                frame.extend(frame[MESSAGE + 2..].repeat(15));
            });
        }
        vec![frame]
    };
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        channel.prepare(1).await.unwrap();
        channel.prepare(2).await.unwrap_err();
    };
    let ((), server) = parties.run(ask_for_sixteen_more, device, serve);
    assert_eq!(channel_error(server), malformed("count", Problem::Length));
}

#[test]
fn a_hello_for_another_key_is_refused() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let generate = async |party: &mut LoopbackParty| {
        party.generate("other", Purpose::Ed25519, &parties.roster(), 2).await.unwrap()
    };
    parties.run(deliver, generate, generate);
    let device = async |party: &mut LoopbackParty| {
        channel_error(party.connect("other", parties.id(SERVER)).await)
    };
    let (error, _) = parties.run(deliver, device, serve);
    assert_eq!(error, ChannelError::Refused(CloseReason::WrongWallet));
}

#[test]
fn a_cancelled_call_closes_the_channel_and_the_same_transport_connects_again() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let items = items(Purpose::Ed25519, 1);
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        let context = &mut Context::from_waker(Waker::noop());
        assert!(Box::pin(channel.sign("a", &items)).as_mut().poll(context).is_pending());
        assert_eq!(unreleased(channel.sign("a", &items).await), ChannelError::Closed);
        party.connect(KEY, parties.id(SERVER)).await.unwrap().sign("a", &items).await.unwrap();
    };
    let server = async |party: &mut LoopbackParty| {
        [serve(party).await.unwrap(), serve(party).await.unwrap()]
    };
    assert_eq!(parties.run(deliver, device, server).1, [[Outcome::Signed], [Outcome::Repeated]]);
}

#[test]
fn a_recorded_channel_cannot_be_replayed_to_a_restored_server() {
    let ((parties, _), mut recorded) = (TwoParties::with_key(Purpose::Ed25519), Vec::new());
    let original =
        attempt(&parties.copy(), "a", &items(Purpose::Ed25519, 1), &mut |side, frame| {
            recorded.extend((side == DEVICE).then(|| frame.clone()));
            vec![frame]
        });
    assert_eq!(original.server.unwrap(), [Outcome::Signed]);
    let replay = async |party: &mut LoopbackParty| {
        for bytes in recorded {
            let to = Recipient::One(parties.id(SERVER));
            party.transport_mut().send(Outbound { to, bytes }).await.unwrap();
        }
    };
    let ((), server) = parties.run(deliver, replay, serve);
    assert_eq!(channel_error(server), ChannelError::InvalidFrame(Rejection::WrongSession));
}

#[test]
fn only_the_peer_can_end_a_channel_by_starting_another_operation() {
    let (cluster, _) = Cluster::two_of_two(Purpose::Ed25519);
    let hello = cluster.network.borrow().sent[0].bytes.clone();
    cluster.agree(&[SERVER, DEVICE], async |party| {
        if party.node_id() == cluster.id(SERVER) {
            let mut channel = party.accept(KEY).await?;
            channel.next().await?.unwrap().approve(&[], 0).await.unwrap();
            assert!(channel.next().await?.is_none());
        } else {
            let mut channel = party.connect(KEY, cluster.id(SERVER)).await?;
            let (wallet_frame, invalid_frame) = (vec![1, 17], Vec::new());
            for frame in [hello.clone(), wallet_frame, invalid_frame] {
                cluster.inject(NodeId::from_bytes([7; 32]), SERVER, frame);
            }
            channel.sign("a", &items(Purpose::Ed25519, 1)).await.unwrap();
        }
        party.sync(KEY).await
    });
    assert_eq!(cluster.network.borrow().now_ms, 0);
}
