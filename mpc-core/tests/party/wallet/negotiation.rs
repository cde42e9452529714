//! Skipping the pair setup. The wallet server's tests cover a device that sends no marker.

use std::assert_matches;

use quorate_core::id::Purpose;
use quorate_core::party::wallet::WalletError;

use super::dishonest::with_edit;
use super::fixture::{Fixture, NEW_PHONE, PHONE, SERVER, refusal};

const MARKER: &[u8] = b"no-pairs";

/// Returns the number of requests that `call` makes, and the bytes in both directions.
fn traffic<T>(fixture: &Fixture, call: impl FnOnce() -> T) -> (usize, usize) {
    fixture.cluster.network.borrow_mut().sent.clear();
    call();
    let sent = &fixture.cluster.network.borrow().sent;
    (sent.len() / 2, sent.iter().map(|frame| frame.bytes.len()).sum())
}

#[test]
fn generation_refresh_and_recovery_send_no_pair_setup() {
    let fixture = Fixture::new();
    let generate = || fixture.generate(Purpose::Ecdsa, &fixture.setup()).unwrap();
    assert_matches!(traffic(&fixture, generate), (3, ..27_000));

    let refresh = || fixture.refresh(PHONE, 1).unwrap();
    assert_matches!(traffic(&fixture, refresh), (3, ..27_000));

    // A restore also fetches the old backup.
    let (request, parts) = fixture.released(NEW_PHONE, &fixture.wallet(PHONE).unwrap().card());
    let restore = || fixture.restore(NEW_PHONE, &request, &parts).unwrap();
    assert_matches!(traffic(&fixture, restore), (4, ..50_000));
    assert!(fixture.can_sign(NEW_PHONE));
}

#[test]
fn a_marker_cannot_be_removed_in_transit() {
    // The device's marker starts the exchange id, and the server's starts its hello.
    for (number, offset) in [(0, 2), (1, 41)] {
        let fixture = Fixture::new();
        fixture.cluster.network.borrow_mut().tamper = Some(Box::new(move |_, frame| {
            if frame[35] == number {
                assert!(frame[offset..].starts_with(MARKER));
                frame[offset] ^= 1;
            }
        }));

        let generate = || fixture.generate(Purpose::Ecdsa, &fixture.setup()).unwrap_err();
        assert_eq!(traffic(&fixture, generate).0, 1);
    }
}

#[test]
fn a_device_starts_no_ecdsa_ceremony_with_a_server_that_sends_no_marker() {
    let fixture = Fixture::new();
    let generate = || fixture.generate(Purpose::Ecdsa, &fixture.setup());
    let result = with_edit(&fixture, PHONE, 1, |hello| hello[1] ^= 1, generate);

    assert_eq!(refusal(result), WalletError::OutdatedPeer);
    for node in [SERVER, PHONE] {
        assert!(fixture.snapshot(node, "wallet").is_empty());
    }
}
