//! Failed checks, and the secrets that must never repeat.

use std::collections::BTreeSet;

use quorate_core::Fault;
use quorate_core::id::Purpose;
use quorate_core::party::channel::{ChannelError, CloseReason};
use quorate_testkit::size::quick_or_full;

use super::loopback::{DEVICE, KEY, LoopbackParty, SERVER, TwoParties, deliver};
use super::{LEDGER, MESSAGE, NUMBER, attempt, channel_error, items, serve, unreleased};

/// An envelope kind, a byte of its body, and the check that a change of this byte fails.
const CHEATS: [(&str, usize, Fault); 4] = [
    ("SIG/P1P", 14_415, Fault::ExtensionCheck),
    ("SIG/P2", 73_823, Fault::MultiplicationCheck),
    ("SIG/S1", 160, Fault::ProductCheck { value: "Gk" }),
    ("SIG/S2", 31, Fault::InvalidSignature),
];

fn cheat(
    parties: &TwoParties,
    cheater: usize,
    (kind, byte, _): &(&str, usize, Fault),
) -> impl FnMut(usize, Vec<u8>) -> Vec<Vec<u8>> {
    move |side, mut frame| {
        if side == cheater {
            parties.forge_envelope(side, &mut frame, kind, |body| body[*byte] ^= 1);
        }
        vec![frame]
    }
}

#[track_caller]
fn assert_failed(error: &ChannelError, expected: &Fault) {
    let ChannelError::CheckFailed(abort) = error else { panic!("{error}") };
    assert_eq!(core::mem::discriminant(&abort.fault), core::mem::discriminant(expected), "{error}");
}

#[test]
fn a_hostile_server_never_meets_one_delta_twice_across_rollbacks() {
    let (backup, _) = TwoParties::with_key(Purpose::Ecdsa);
    let (items, mut deltas) = (items(Purpose::Ecdsa, 2), BTreeSet::new());

    for round in 0..quick_or_full(8, 200) {
        // Each check once, and then the one that leaks bits of delta.
        let (parties, method) = (backup.copy(), CHEATS.get(round).unwrap_or(&CHEATS[0]));
        let device = async |party: &mut LoopbackParty| {
            let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
            assert!(deltas.insert(channel.dangerous_delta().unwrap()));
            let result = channel.sign("a", &items).await.map_err(|error| error.cause);
            assert_failed(&channel_error(result), &method.2);
            assert_eq!((channel.dangerous_delta(), channel.prepared()), (None, 0));
            assert_eq!(unreleased(channel.sign("a", &items).await), ChannelError::Closed);
            let error = channel_error(party.connect(KEY, parties.id(SERVER)).await);
            assert_eq!(error, ChannelError::Stopped(CloseReason::Blocked));
        };
        parties.run(cheat(&parties, SERVER, method), device, serve).1.unwrap();
    }
}

#[test]
fn one_bad_item_ends_its_batch_and_three_failures_block_all_channels() {
    let (parties, _) = TwoParties::with_key(Purpose::Ecdsa);
    let items = items(Purpose::Ecdsa, 2);
    let blocked = ChannelError::Refused(CloseReason::Blocked);
    let device = async |party: &mut LoopbackParty| {
        let mut open = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        for method in &CHEATS[..3] {
            let result = attempt(&parties, "a", &items, &mut cheat(&parties, DEVICE, method));
            assert_failed(&channel_error(result.server), &method.2);
            assert_eq!(
                channel_error(result.device),
                ChannelError::Refused(CloseReason::CheckFailed)
            );
        }
        assert_eq!(unreleased(open.sign("a", &items).await), blocked);
    };
    parties.run(deliver, device, serve).1.unwrap_err();
    assert!(!parties.disk(SERVER).contains_key(LEDGER));
    assert_eq!(channel_error(attempt(&parties, "a", &items, &mut deliver).device), blocked);
    let unblock = async |party: &mut LoopbackParty| {
        assert!(party.is_device_blocked(KEY, parties.id(DEVICE)).await.unwrap());
        assert!(!party.is_device_blocked(KEY, parties.id(SERVER)).await.unwrap());
        party.unblock_channels(KEY).await.unwrap();
        assert!(!party.is_device_blocked(KEY, parties.id(DEVICE)).await.unwrap());
    };
    parties.run(deliver, async |_| (), unblock);
    attempt(&parties, "a", &items, &mut deliver).device.unwrap();
}

/// Each channel has its own pair setup, so only the items of one batch share a `delta`.
#[test]
fn a_failed_extension_check_withholds_the_results_of_its_whole_batch() {
    for cheater in [DEVICE, SERVER] {
        let (parties, _) = TwoParties::with_key(Purpose::Ecdsa);
        // Only the last item's message is changed, so the first has passed by then.
        let mut cheat = cheat(&parties, cheater, &CHEATS[0]);
        let result = attempt(&parties, "a", &items(Purpose::Ecdsa, 2), &mut |side, frame| {
            assert!(side == cheater || !frame.windows(6).any(|kind| kind == b"SIG/P2"));
            cheat(side, frame)
        });
        let victim =
            if cheater == DEVICE { result.server.map(drop) } else { result.device.map(drop) };
        assert_failed(&channel_error(victim), &Fault::ExtensionCheck);
    }
}

#[test]
fn a_wrong_frost_share_blocks_the_device_until_it_is_unblocked() {
    let (parties, _) = TwoParties::with_key(Purpose::Bip340);
    let items = items(Purpose::Bip340, 1);
    let result = attempt(&parties, "a", &items, &mut |side, mut frame| {
        if (side, frame[NUMBER]) == (SERVER, 1) {
            parties.forge(side, &mut frame, |frame| *frame.last_mut().unwrap() ^= 1);
        }
        vec![frame]
    });
    assert_failed(&channel_error(result.device), &Fault::InvalidSignatureShare);
    attempt(&parties, "a", &items, &mut deliver).device.unwrap_err();
    parties.run(deliver, async |party| party.unblock_channels(KEY).await.unwrap(), async |_| ());
    attempt(&parties, "a", &items, &mut deliver).device.unwrap();
}

#[test]
fn with_a_repeating_generator_the_counter_separates_deltas() {
    let (parties, _) = TwoParties::with_key(Purpose::Ecdsa);
    let delta = |parties: &TwoParties| {
        let device = async |party: &mut LoopbackParty| {
            let channel = party.dangerous_connect_without_entropy(KEY, parties.id(SERVER)).await;
            channel.unwrap().dangerous_delta().unwrap()
        };
        parties.run(deliver, device, serve).0
    };
    let rolled_back = parties.copy();
    let first = delta(&parties);
    assert_ne!(delta(&parties), first);
    // The documented limit, which also shows that the generator does repeat.
    assert_eq!(delta(&rolled_back), first);
}

#[test]
fn with_a_repeating_generator_and_a_rolled_back_peer_no_frost_nonce_repeats() {
    let (backup, _) = TwoParties::with_key(Purpose::Ed25519);
    let items = vec![items(Purpose::Ed25519, 1).remove(0); 2];
    for honest in [DEVICE, SERVER] {
        let (parties, mut points) = (backup.copy(), BTreeSet::new());
        for _ in 0..2 {
            parties.stores[1 - honest].disk.replace(backup.disk(1 - honest));
            let collect = |side, frame: Vec<u8>| {
                if side == honest && frame[NUMBER] > 0 {
                    let end = frame.len() - 64;
                    let starts = [[end - 132, end - 64], [MESSAGE + 6, MESSAGE + 110]][side];
                    for at in starts {
                        assert_eq!(frame[at - 4..at], 64_u32.to_be_bytes());
                        points.extend(frame[at..][..64].chunks(32).map(<[u8]>::to_vec));
                    }
                }
                vec![frame]
            };
            let device = async |party: &mut LoopbackParty| {
                let channel = party.dangerous_connect_without_entropy(KEY, parties.id(SERVER));
                let mut channel = channel.await.unwrap();
                channel.sign("a", &items).await.unwrap();
                channel.sign("a", &items).await.unwrap();
            };
            let server = async |party: &mut LoopbackParty| {
                let mut channel = party.dangerous_accept_without_entropy(KEY).await.unwrap();
                while let Some(proposal) = channel.next().await.unwrap() {
                    proposal.approve(&[], 0).await.unwrap();
                }
            };
            parties.run(collect, device, server);
        }
        assert_eq!(points.len(), 16);
    }
}

#[test]
fn one_failed_check_leaves_the_other_channels_open() {
    let ((parties, _), items) = (TwoParties::with_key(Purpose::Ecdsa), items(Purpose::Ecdsa, 1));
    let device = async |party: &mut LoopbackParty| {
        let mut open = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        let result = attempt(&parties, "a", &items, &mut cheat(&parties, DEVICE, &CHEATS[0]));
        assert_failed(&channel_error(result.server), &CHEATS[0].2);
        open.sign("b", &items).await.unwrap();
    };
    parties.run(deliver, device, serve).1.unwrap();
}
