//! Stores that crash, roll back, or are shared with other channels.

use std::assert_matches;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;

use quorate_core::id::Purpose;
use quorate_core::party::PartyError;
use quorate_core::party::channel::{ChannelError, CloseReason, Decline, MAX_CHANNELS, Outcome};

use super::loopback::{DEVICE, KEY, LoopbackParty, SERVER, TwoParties, deliver};
use super::{LEDGER, MESSAGE, NUMBER, SUCCESS, attempt, channel_error, items, serve, unreleased};

#[test]
fn a_crash_at_any_write_releases_no_share_and_the_retry_is_charged_once() {
    let (base, _) = TwoParties::with_key(Purpose::Ed25519);
    let items = items(Purpose::Ed25519, 1);
    attempt(&base, "earlier", &items, &mut deliver).device.unwrap();
    for (side, write) in [(DEVICE, 0), (SERVER, 0), (SERVER, 1), (SERVER, 2), (SERVER, 3)] {
        for is_applied in [false, true] {
            let parties = base.copy();
            let (disk, mut writes) = (Rc::clone(&parties.stores[side].disk), 0..);
            parties.stores[side].before_swap.replace(Some(Box::new(move |key, value| {
                if writes.next() != Some(write) {
                    return Ok(());
                }
                if is_applied {
                    disk.borrow_mut().insert(key.to_owned(), value.to_vec());
                }
                Err(io::ErrorKind::Interrupted.into())
            })));
            let result = attempt(&parties, "a", &items, &mut |_, frame| {
                assert_eq!(side, SERVER, "the hello left before the counter was stored");
                assert!(frame[MESSAGE] != SUCCESS || (frame[NUMBER] == 0 && write > 0));
                vec![frame]
            });
            assert!(result.device.is_err() && !result.share_released);
            let expected =
                if write == 3 && is_applied { Outcome::Repeated } else { Outcome::Signed };
            assert_eq!(attempt(&parties, "a", &items, &mut deliver).server.unwrap(), [expected]);
            let earlier = attempt(&parties, "earlier", &items, &mut deliver);
            assert_eq!(earlier.server.unwrap(), [Outcome::Repeated]);
        }
    }
}

#[test]
fn restored_stores_reuse_no_nonce() {
    for purpose in [Purpose::Ed25519, Purpose::Ecdsa] {
        let (backup, _) = TwoParties::with_key(purpose);
        let sign = |_| attempt(&backup.copy(), "a", &items(purpose, 1), &mut deliver).device;
        let nonces = (0..2).map(sign).map(|signed| signed.unwrap()[0].to_bytes()[..32].to_vec());
        assert_eq!(nonces.collect::<BTreeSet<_>>().len(), 2);
    }
}

#[test]
fn a_spend_record_that_is_missing_behind_or_ahead_closes_the_channel() {
    let (base, _) = TwoParties::with_key(Purpose::Ed25519);
    let items = items(Purpose::Ed25519, 1);
    // 0 is a rollback of the store. 2 is the write of another copy of the server's memory.
    for stored_number in [None, Some(0), Some(2)] {
        let parties = base.copy();
        let device = async |party: &mut LoopbackParty| {
            let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
            channel.sign("a", &items).await.unwrap();
            let disk = &parties.stores[SERVER].disk;
            if let Some(number) = stored_number {
                *disk.borrow_mut().get_mut("channels.wallet").unwrap().last_mut().unwrap() = number;
            } else {
                // Another channel gets the same counter and request number after the rollback.
                disk.replace(base.disk(SERVER));
                attempt(&parties, "a", &items, &mut deliver).device.unwrap();
            }
            unreleased(channel.sign("b", &items).await)
        };
        let (error, _) = parties.run(deliver, device, serve);
        assert_eq!(error, ChannelError::Refused(CloseReason::Expired));
    }
}

#[test]
fn channels_run_side_by_side_until_one_is_evicted() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let items = items(Purpose::Ed25519, 1);
    let open_others = |count| {
        (0..count).for_each(|_| drop(attempt(&parties, "a", &items, &mut deliver).device.unwrap()));
    };
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        for _ in 0..2 {
            open_others(MAX_CHANNELS - 1);
            channel.sign("a", &items).await.unwrap();
        }
        open_others(MAX_CHANNELS);
        unreleased(channel.sign("a", &items).await)
    };
    assert_eq!(parties.run(deliver, device, serve).0, ChannelError::Refused(CloseReason::Expired));
}

#[test]
fn two_replicas_cannot_both_use_the_rest_of_a_limit() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let sign = |parties: &TwoParties, key| {
        attempt(parties, key, &items(Purpose::Ed25519, 1), &mut deliver).device
    };
    assert!(sign(&parties, "a").is_ok() && sign(&parties, "b").is_ok());
    let mut replica = Some(parties.clone());
    parties.stores[SERVER].before_swap.replace(Some(Box::new(move |key, _| {
        if let Some(replica) = replica.take_if(|_| key == LEDGER) {
            sign(&replica, "c").unwrap();
        }
        Ok(())
    })));
    let exceeded = ChannelError::Declined(Decline::LimitExceeded("batches".into()));
    assert_eq!(channel_error(sign(&parties, "d")), exceeded);
}

#[test]
fn two_replicas_cannot_bind_one_idempotency_key_to_different_items() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let mut replica = Some(parties.clone());
    parties.stores[SERVER].before_swap.replace(Some(Box::new(move |key, _| {
        if let Some(replica) = replica.take_if(|_| key == LEDGER) {
            for key in ["a", "displaces-a"] {
                attempt(&replica, key, &items(Purpose::Ed25519, 2), &mut deliver).device.unwrap();
            }
        }
        Ok(())
    })));
    let result = attempt(&parties, "a", &items(Purpose::Ed25519, 1), &mut deliver).device;
    assert_eq!(channel_error(result), ChannelError::Declined(Decline::IdempotencyMismatch));
}

#[test]
fn a_corrupt_record_stops_signing() {
    let (base, _) = TwoParties::with_key(Purpose::Ed25519);
    let items = items(Purpose::Ed25519, 1);
    attempt(&base, "a", &items, &mut deliver).device.unwrap();
    for record in ["channels.wallet", LEDGER] {
        let parties = base.copy();
        parties.stores[SERVER].disk.borrow_mut().get_mut(record).unwrap().pop();
        let result = attempt(&parties, "a", &items, &mut deliver);
        assert_matches!(result.server, Err(PartyError::CorruptRecord { .. }));
        assert_eq!(channel_error(result.device), ChannelError::Refused(CloseReason::Unavailable));
    }
}
