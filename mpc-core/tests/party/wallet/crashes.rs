//! Crashes at every write, lost frames and rollbacks.

use quorate_core::id::Purpose;
use quorate_core::identity::ExchangeKey;
use quorate_core::os_rng;
use quorate_core::party::PartyError;
use quorate_core::party::wallet::WalletError;
use quorate_testkit::size::{is_full, sample};

use super::fixture::{DELAY_MS, Fixture, NEW_PHONE, PHONE, SERVER, THIRD_PHONE, refusal};
use crate::party::cluster::{Crash, KEY, now};

/// Crashes either end before and after each write of `operation`, then repeats it and calls
/// `check`.
fn crash_at_every_write<T>(
    fixture: &Fixture,
    device: usize,
    operation: impl Fn() -> Result<T, PartyError>,
    check: impl Fn(),
) {
    let snapshot = || [SERVER, device, THIRD_PHONE].map(|node| (node, fixture.snapshot(node, "")));
    let roll_back =
        |stores: &[_; 3]| stores.iter().for_each(|(node, store)| fixture.roll_back(*node, store));
    let (before, crashes) = (snapshot(), &fixture.cluster.crashes);
    for node in [SERVER, device] {
        crashes[node].replace(Some(Crash { write: usize::MAX, applied: false }));
    }
    operation().unwrap();
    let cases = [SERVER, device].into_iter().flat_map(|node| {
        let writes = 0..usize::MAX - crashes[node].take().unwrap().write;
        writes.flat_map(move |write| [false, true].map(|applied| (node, Crash { write, applied })))
    });
    for (node, crash) in sample(cases, 7) {
        roll_back(&before);
        crashes[node].replace(Some(crash));
        assert!(operation().is_err(), "{node} {crash:?}");
        if let Ok(wallet) = fixture.wallet(SERVER) {
            let holder = if wallet.device() == fixture.identity(device) { device } else { PHONE };
            let sharing = wallet.public().sharing().to_string();
            for (owner, kind) in [(holder, "share"), (SERVER, "share"), (SERVER, "backup")] {
                let records = fixture.cluster.records(owner, &format!("wallet-{kind}."));
                assert!(records.iter().any(|key| key.ends_with(&sharing)), "{node} {crash:?}");
            }
            // The device may never return from the crash.
            if is_full() {
                let crashed = snapshot();
                fixture.recover(THIRD_PHONE, &wallet.card());
                roll_back(&crashed);
            }
        }
        operation().unwrap();
        check();
    }
}

fn assert_usable(fixture: &Fixture, device: usize, epoch: u32) {
    assert_eq!(fixture.wallet(device).unwrap().public().epoch().0, epoch);
    fixture.assert_one_sharing(device);
    assert!(fixture.can_sign(device));
}

#[test]
fn a_generation_survives_a_crash_at_every_write() {
    let (fixture, exit_key) = (Fixture::new(), ExchangeKey::generate(&mut os_rng()).public());
    fixture.backend.exit_key.set(Some(exit_key));
    let generate = || fixture.generate(Purpose::Ed25519, &fixture.setup().with_exit_key(exit_key));
    crash_at_every_write(&fixture, PHONE, generate, || {
        assert_usable(&fixture, PHONE, 0);
        assert!(now(fixture.cluster.open(PHONE).exit_kit(KEY)).unwrap().is_some());
    });
}

#[test]
fn a_conversion_survives_a_crash_at_every_write() {
    let fixture = Fixture::new();
    fixture.generate_ordinary_key(&[SERVER, PHONE]);
    crash_at_every_write(
        &fixture,
        PHONE,
        || fixture.convert(),
        || assert_usable(&fixture, PHONE, 1),
    );
}

#[test]
fn a_refresh_survives_a_crash_at_every_write() {
    let (fixture, _) = Fixture::with_wallet();
    let refresh = || fixture.refresh(PHONE, 1);
    crash_at_every_write(&fixture, PHONE, refresh, || assert_usable(&fixture, PHONE, 1));
}

#[test]
fn no_share_from_before_a_refresh_signs_after_it() {
    let (fixture, _) = Fixture::with_wallet();
    let refresh = || fixture.call(PHONE, async |party| party.refresh_wallet_now(KEY).await);
    let before = [SERVER, PHONE].map(|node| (node, fixture.snapshot(node, "")));
    let mut was_committed_by_server_only = false;

    for write in 0.. {
        before.iter().for_each(|(node, store)| fixture.roll_back(*node, store));
        fixture.cluster.crashes[PHONE].replace(Some(Crash { write, applied: false }));
        if refresh().is_ok() {
            break;
        }
        let stolen = fixture.snapshot(PHONE, "");
        let epoch_at = |node| fixture.wallet(node).unwrap().public().epoch().0;
        let committed = epoch_at(SERVER);
        was_committed_by_server_only |= committed > epoch_at(PHONE);

        refresh().unwrap();
        assert_usable(&fixture, PHONE, committed + 1);

        fixture.roll_back(PHONE, &stolen);
        assert_eq!(refusal(fixture.sync(PHONE)), WalletError::StaleShare, "write {write}");
        assert!(!fixture.can_sign(PHONE), "write {write}");
    }
    assert!(was_committed_by_server_only);
}

#[test]
fn a_change_of_guardians_survives_a_crash_at_every_write() {
    let (fixture, card) = Fixture::with_wallet();
    let request = fixture.started(PHONE, &card);
    fixture.wait(DELAY_MS);
    let change = || fixture.change_guardians(&request);
    crash_at_every_write(&fixture, PHONE, change, || assert_usable(&fixture, PHONE, 1));
}

#[test]
fn a_recovery_survives_a_crash_at_every_write() {
    let (fixture, card) = Fixture::with_wallet();
    let start = || {
        let request = fixture.request(NEW_PHONE, &card, &fixture.guardians)?;
        fixture.start(NEW_PHONE, &request, &fixture.approvals(&card, &request))
    };
    crash_at_every_write(&fixture, NEW_PHONE, start, || assert!(!fixture.can_sign(PHONE)));
    crash_at_every_write(
        &fixture,
        PHONE,
        || fixture.veto(PHONE),
        || assert_usable(&fixture, PHONE, 0),
    );

    let request = fixture.started(NEW_PHONE, &card);
    fixture.wait(DELAY_MS);
    let is_released = || assert!(fixture.wallet(SERVER).unwrap().is_backup_released());
    crash_at_every_write(&fixture, NEW_PHONE, || fixture.release(NEW_PHONE, &request), is_released);
    crash_at_every_write(&fixture, PHONE, || fixture.veto(PHONE), is_released);
    let refresh = || fixture.refresh(PHONE, 1);
    crash_at_every_write(&fixture, PHONE, refresh, || assert_usable(&fixture, PHONE, 1));

    let (request, parts) = fixture.released(NEW_PHONE, &card);
    let restore = || fixture.restore(NEW_PHONE, &request, &parts);
    crash_at_every_write(&fixture, NEW_PHONE, restore, || assert_usable(&fixture, NEW_PHONE, 2));
}

#[test]
fn a_lost_or_altered_frame_fails_only_that_call() {
    let (fixture, _) = Fixture::with_wallet();
    let cases = (0..6).flat_map(|number| [(number, false), (number, true)]);
    for (epoch, (number, is_lost)) in (1..).zip(sample(cases, 3)) {
        let mut numbers = 0..;
        fixture.cluster.network.borrow_mut().tamper =
            Some(Box::new(move |_, frame| match (numbers.next() == Some(number), is_lost) {
                (true, true) => frame.clear(),
                (true, false) => *frame.last_mut().unwrap() ^= 1,
                (false, _) => {}
            }));
        let error = fixture.refresh(PHONE, epoch).unwrap_err();
        assert!(is_lost || matches!(error, PartyError::Wallet(WalletError::InvalidFrame)));
        fixture.refresh(PHONE, epoch).unwrap();
        assert_usable(&fixture, PHONE, epoch);
    }
}

#[test]
fn a_rollback_of_either_store_across_a_refresh_is_recoverable() {
    for node in [PHONE, SERVER] {
        let (fixture, card) = Fixture::with_wallet();
        let before = fixture.snapshot(node, "");
        fixture.refresh(PHONE, 1).unwrap();
        fixture.roll_back(node, &before);
        let phone = fixture.snapshot(PHONE, "");
        assert_eq!(refusal(fixture.sync(PHONE)), WalletError::StaleShare);
        assert_eq!(
            refusal(fixture.request(PHONE, &card, &fixture.guardians)),
            WalletError::StaleShare
        );
        assert_eq!(fixture.snapshot(PHONE, ""), phone);
        fixture.recover(NEW_PHONE, &card);
        assert!(fixture.can_sign(NEW_PHONE));
    }
}
