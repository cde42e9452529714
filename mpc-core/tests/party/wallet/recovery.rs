//! The recovery state machine, with honest implementations at both ends.

use quorate_core::id::Purpose;
use quorate_core::party::RecordStore;
use quorate_core::party::wallet::{
    GuardianKey, GuardianPart, Guardians, RecoveryProgress, RecoveryRelease, RecoveryRequest,
    RecoverySetup, Rehearsal, WalletError, WalletEvent,
};
use quorate_core::transcript::{self, Tag};

use super::fixture::{
    DELAY_MS, Fixture, NEW_PHONE, PHONE, SERVER, THIRD_PHONE, approvals_of, refusal,
};
use crate::party::cluster::{KEY, now};

#[test]
fn a_plain_key_recovers_after_the_delay_and_is_replaced() {
    let (fixture, old, new) = (Fixture::new(), GuardianKey::generate(), GuardianKey::generate());
    let setup = RecoverySetup::new(Guardians::single(old.guardian()));
    let card = fixture.generate(Purpose::Ed25519, &setup).unwrap().card();
    let next = Guardians::single(new.guardian());
    let recover = |device, key| {
        fixture.call(device, async |party| party.recover_with_key(&card, key, &next).await)
    };
    assert_eq!(refusal(recover(NEW_PHONE, &new)), WalletError::TooFewGuardians);
    let ready_at_ms = fixture.cluster.network.borrow().now_ms + DELAY_MS;
    for duration_ms in [DELAY_MS - 1, 1] {
        let progress = recover(NEW_PHONE, &old).unwrap();
        assert_eq!(progress, RecoveryProgress::Waiting { ready_at_ms });
        assert_eq!(progress.into_wallet(), Err(WalletError::TooEarly));
        fixture.wait(duration_ms);
    }
    for _ in 0..2 {
        assert_eq!(recover(NEW_PHONE, &old).unwrap().into_wallet().unwrap().card(), card);
    }
    assert!(fixture.can_sign(NEW_PHONE));
    assert_eq!(fixture.backend.notified.borrow().len(), 1);
    assert_eq!(refusal(recover(THIRD_PHONE, &old)), WalletError::TooFewGuardians);
}

#[test]
fn a_start_needs_m_distinct_guardians_the_login_and_a_notification() {
    let (fixture, card) = Fixture::with_wallet();
    let before = fixture.snapshot(SERVER, "");
    let request = fixture.request(NEW_PHONE, &card, &fixture.guardians).unwrap();
    let approvals = fixture.approvals(&card, &request);
    let unknown = GuardianKey::generate().approve(&card, &request, &request.code()).unwrap();
    let too_few = [approvals[0].clone(), approvals[0].clone(), unknown];
    assert_eq!(refusal(fixture.start(NEW_PHONE, &request, &too_few)), WalletError::TooFewGuardians);

    let start = || refusal(fixture.start(NEW_PHONE, &request, &approvals));
    fixture.backend.is_mail_down.set(true);
    assert_eq!(start(), WalletError::ServerFailed);
    fixture.wait(7 * 24 * 3_600_000 + 1);
    assert_eq!(start(), WalletError::StaleRequest);
    fixture.cluster.network.borrow_mut().now_ms = 5000;
    assert_eq!(start(), WalletError::ClockNotSet);
    fixture.backend.is_logged_out.set(true);
    assert_eq!(start(), WalletError::LoginRequired);
    assert_eq!(fixture.snapshot(SERVER, ""), before);
}

#[test]
fn a_veto_needs_no_login_and_spends_the_approvals() {
    let (fixture, card) = Fixture::with_wallet();
    let request = fixture.started(NEW_PHONE, &card);
    fixture.wait(DELAY_MS - 1);
    assert_eq!(refusal(fixture.release(NEW_PHONE, &request)), WalletError::TooEarly);
    assert_eq!(refusal(fixture.refresh(PHONE, 1)), WalletError::RecoveryPending);
    assert!(!fixture.can_sign(PHONE));

    fixture.backend.is_logged_out.set(true);
    let pending = fixture.sync(PHONE).unwrap().pending_recovery().unwrap().clone();
    assert_eq!(pending.device(), fixture.identity(NEW_PHONE));
    assert_eq!(*fixture.backend.notified.borrow(), [pending]);
    fixture.veto(PHONE).unwrap();
    assert_eq!(refusal(fixture.refresh(PHONE, 1)), WalletError::LoginRequired);
    fixture.backend.is_logged_out.set(false);

    fixture.wait(1);
    assert!(fixture.can_sign(PHONE));
    assert_eq!(refusal(fixture.release(NEW_PHONE, &request)), WalletError::NotPending);
    fixture.refresh(PHONE, 1).unwrap();
    let replayed = fixture.start(NEW_PHONE, &request, &fixture.approvals(&card, &request));
    assert_eq!(refusal(replayed), WalletError::StaleRequest);
}

#[test]
fn a_device_with_a_stale_share_sees_a_pending_recovery_and_vetoes_it() {
    let (fixture, card) = Fixture::with_wallet();
    let before = fixture.snapshot(PHONE, "");
    fixture.refresh(PHONE, 1).unwrap();
    fixture.roll_back(PHONE, &before);
    fixture.started(NEW_PHONE, &card);
    assert_eq!(refusal(fixture.refresh(PHONE, 1)), WalletError::StaleShare);

    fixture.backend.is_logged_out.set(true);
    let wallet = fixture.sync(PHONE).unwrap();
    assert_eq!(wallet.pending_recovery().unwrap().device(), fixture.identity(NEW_PHONE));
    fixture.veto(PHONE).unwrap();
    fixture.backend.is_logged_out.set(false);
    assert_eq!(refusal(fixture.sync(PHONE)), WalletError::StaleShare);
    assert_eq!(fixture.snapshot(PHONE, ""), before);
}

#[test]
fn cancelling_after_a_rollback_voids_the_forgotten_approvals() {
    let (fixture, card) = Fixture::with_wallet();
    let before = fixture.snapshot(SERVER, "");
    let requests = [NEW_PHONE, THIRD_PHONE].map(|device| (device, fixture.started(device, &card)));
    fixture.wait(1000);
    fixture.roll_back(SERVER, &before);
    now(fixture.cluster.open(SERVER).cancel_recovery(KEY)).unwrap();
    for (device, request) in requests {
        let replayed = fixture.start(device, &request, &fixture.approvals(&card, &request));
        assert_eq!(refusal(replayed), WalletError::StaleRequest);
    }
}

#[test]
fn cancelling_after_a_rollback_stops_a_superseded_device_that_has_the_backup() {
    let (fixture, card) = Fixture::with_wallet();
    let (request, parts) = fixture.released(NEW_PHONE, &card);
    let before = fixture.snapshot(SERVER, "");
    fixture.started(THIRD_PHONE, &card);
    fixture.roll_back(SERVER, &before);
    now(fixture.cluster.open(SERVER).cancel_recovery(KEY)).unwrap();

    assert_eq!(refusal(fixture.restore(NEW_PHONE, &request, &parts)), WalletError::NotPending);
    let replayed = fixture.start(NEW_PHONE, &request, &fixture.approvals(&card, &request));
    assert_eq!(refusal(replayed), WalletError::StaleRequest);
    assert!(!fixture.can_sign(PHONE));
    fixture.recover(THIRD_PHONE, &card);
    assert!(fixture.can_sign(THIRD_PHONE));
}

#[test]
fn a_released_share_never_signs_but_another_device_can_take_over() {
    let (fixture, card) = Fixture::with_wallet();
    let (request, parts) = fixture.released(NEW_PHONE, &card);
    let change = fixture.request(PHONE, &card, &fixture.guardians).unwrap();
    let started = fixture.start(PHONE, &change, &fixture.approvals(&card, &change));
    assert_eq!(refusal(started), WalletError::AlreadyReleased);

    let second = fixture.started(THIRD_PHONE, &card);
    assert_eq!(refusal(fixture.release(THIRD_PHONE, &second)), WalletError::TooEarly);
    assert_eq!(refusal(fixture.restore(NEW_PHONE, &request, &parts)), WalletError::NotPending);
    assert!(!fixture.can_sign(PHONE));
    fixture.recover(THIRD_PHONE, &card);
    assert!(fixture.can_sign(THIRD_PHONE));
}

#[test]
fn after_a_release_the_device_vetoes_and_signs_again_only_after_its_refresh() {
    let (fixture, card) = Fixture::with_wallet();
    let (request, parts) = fixture.released(NEW_PHONE, &card);
    assert_eq!(refusal(fixture.refresh(PHONE, 1)), WalletError::RecoveryPending);

    fixture.veto(PHONE).unwrap();
    assert_eq!(refusal(fixture.restore(NEW_PHONE, &request, &parts)), WalletError::NotPending);
    let wallet = fixture.sync(PHONE).unwrap();
    assert!(wallet.is_backup_released() && wallet.pending_recovery().is_none());
    assert!(!fixture.can_sign(PHONE));

    let wallet = fixture.refresh(PHONE, 1).unwrap();
    assert_eq!(fixture.sync(PHONE).unwrap(), wallet);
    assert!(fixture.can_sign(PHONE));
    fixture.recover(THIRD_PHONE, &card);
    assert!(fixture.can_sign(THIRD_PHONE));
}

#[test]
fn a_postdated_request_never_starts() {
    let (fixture, card) = Fixture::with_wallet();
    let (honest, year_ms) =
        (fixture.request(NEW_PHONE, &card, &fixture.guardians).unwrap(), 365 * 86_400_000);
    let mut bytes = honest.encode();
    let (expiry, mac) = (card.encode().len() + 8, bytes.len() - 32);
    assert_eq!(bytes[expiry..expiry + 8], honest.expires_at_ms().to_be_bytes());
    bytes[expiry..expiry + 8].copy_from_slice(&(honest.expires_at_ms() + year_ms).to_be_bytes());

    bytes[mac..].fill(0);
    let seed = fixture.cluster.keys[NEW_PHONE].identity.dangerous_to_seed();
    let digest = transcript::hash(Tag::WALLET_REQUEST_MAC).field(seed).field(&bytes[1..]).digest();
    bytes[mac..].copy_from_slice(&digest);
    let request = RecoveryRequest::decode(&bytes).unwrap();
    let approvals = fixture.approvals(&card, &request);

    fixture.wait(year_ms);
    assert_eq!(refusal(fixture.start(NEW_PHONE, &request, &approvals)), WalletError::StaleRequest);
}

#[test]
fn the_policy_learns_of_every_stored_change_and_of_no_refusal() {
    use WalletEvent::{
        BackupReleased, Created, GuardiansChanged, Recovered, RecoveryStarted, Refreshed, Vetoed,
    };

    let (fixture, card) = Fixture::with_wallet();
    fixture.refresh(PHONE, 1).unwrap();
    let request = fixture.started(NEW_PHONE, &card);
    fixture.start(NEW_PHONE, &request, &[]).unwrap();
    fixture.release(NEW_PHONE, &request).unwrap_err();
    fixture.veto(PHONE).unwrap();
    fixture.veto(PHONE).unwrap();
    assert_eq!(fixture.backend.events.take(), [Created, Refreshed, RecoveryStarted, Vetoed]);

    let request = fixture.started(PHONE, &card);
    fixture.wait(DELAY_MS);
    fixture.change_guardians(&request).unwrap();
    assert_eq!(fixture.backend.events.take(), [RecoveryStarted, GuardiansChanged]);

    fixture.recover(NEW_PHONE, &card);
    let expected = [RecoveryStarted, BackupReleased, BackupReleased, Recovered];
    assert_eq!(fixture.backend.events.take(), expected);
}

#[test]
fn m_valid_parts_restore_and_shut_out_the_old_phone() {
    let (fixture, card) = Fixture::with_wallet();
    fixture.refresh(PHONE, 1).unwrap();
    let (request, parts) = fixture.released(NEW_PHONE, &card);
    // A part that decrypts, but is not the value at its index.
    let mut wrong = parts[0].encode();
    wrong[2] = 9;
    let mut offered =
        vec![GuardianPart::decode(&wrong).unwrap(), parts[0].clone(), parts[0].clone()];
    assert_eq!(
        refusal(fixture.restore(NEW_PHONE, &request, &offered)),
        WalletError::TooFewGuardians
    );
    offered.push(parts[1].clone());
    fixture.restore(NEW_PHONE, &request, &offered).unwrap();
    fixture.assert_one_sharing(NEW_PHONE);

    assert!(fixture.can_sign(NEW_PHONE) && !fixture.can_sign(PHONE));
    let errors = [
        refusal(fixture.sync(PHONE)),
        refusal(fixture.veto(PHONE)),
        refusal(fixture.refresh(PHONE, 2)),
    ];
    assert_eq!(errors, [WalletError::WrongDevice; 3]);
    // Copies of the old phone have its identity, so that must not get the wallet back.
    assert_eq!(refusal(fixture.request(PHONE, &card, &fixture.guardians)), WalletError::StaleShare);
}

#[test]
fn a_substituted_device_guardian_or_wallet_gets_nothing() {
    let ((fixture, card), (_, other_card)) = (Fixture::with_wallet(), Fixture::with_wallet());
    let (guardian, intruder) = (&fixture.keys[0], GuardianKey::generate());
    let genuine = fixture.request(NEW_PHONE, &card, &fixture.guardians).unwrap();
    let code = genuine.code();
    assert_eq!(guardian.approve(&other_card, &genuine, &code), Err(WalletError::WrongWallet));
    let other_guardians = Guardians::single(intruder.guardian());
    for (device, next) in [(THIRD_PHONE, &fixture.guardians), (NEW_PHONE, &other_guardians)] {
        let request = fixture.request(device, &card, next).unwrap();
        assert_eq!(guardian.approve(&card, &request, &code), Err(WalletError::CodeMismatch));
    }

    let (request, _) = fixture.released(THIRD_PHONE, &card);
    let release = fixture.release(THIRD_PHONE, &request).unwrap();
    assert_eq!(guardian.release(&card, &release, &code), Err(WalletError::CodeMismatch));
    assert_eq!(intruder.release(&card, &release, &request.code()), Err(WalletError::NotAGuardian));
    let unsigned = [&genuine.encode(), &release.encode()[request.encode().len()..]].concat();
    assert!(RecoveryRelease::decode(&unsigned).is_err());
}

#[test]
fn a_change_of_guardians_waits_and_shuts_out_the_former_ones() {
    let (mut fixture, card) = Fixture::with_wallet();
    let Fixture { keys, guardians, .. } = Fixture::new();
    let request = fixture.request(PHONE, &card, &guardians).unwrap();
    assert_eq!(refusal(fixture.change_guardians(&request)), WalletError::NotPending);
    let approvals = [fixture.approvals(&card, &request), approvals_of(&keys, &card, &request)];
    fixture.start(PHONE, &request, &approvals.concat()).unwrap();
    assert_eq!(refusal(fixture.change_guardians(&request)), WalletError::TooEarly);
    assert!(fixture.can_sign(PHONE));
    fixture.wait(DELAY_MS);
    assert_eq!(refusal(fixture.release(PHONE, &request)), WalletError::AlreadyRestored);
    let wallet = fixture.change_guardians(&request).unwrap();
    assert_eq!((wallet.public().epoch().0, &wallet.guardians().unwrap()), (1, &guardians));
    assert_eq!(fixture.change_guardians(&request).unwrap(), wallet);

    let request = fixture.request(NEW_PHONE, &card, &guardians).unwrap();
    let by_former = fixture.start(NEW_PHONE, &request, &fixture.approvals(&card, &request));
    assert_eq!(refusal(by_former), WalletError::TooFewGuardians);
    (fixture.keys, fixture.guardians) = (keys, guardians);
    fixture.recover(NEW_PHONE, &card);
}

#[test]
fn a_recovery_with_an_outdated_list_does_not_undo_a_change_of_guardians() {
    let (mut fixture, card) = Fixture::with_wallet();
    let [first, second, removed] = fixture.keys.each_ref().map(GuardianKey::guardian);
    let added = GuardianKey::generate().guardian();
    let kept = Guardians::new(2, [first.clone(), second.clone()]).unwrap();
    let current = Guardians::new(2, [first, second, added]).unwrap();
    let change = fixture.request(PHONE, &card, &current).unwrap();
    fixture.start(PHONE, &change, &fixture.approvals(&card, &change)).unwrap();
    fixture.wait(DELAY_MS);
    fixture.change_guardians(&change).unwrap();

    let before = fixture.snapshot(SERVER, "");
    let lower_threshold = Guardians::new(1, current.members().to_vec()).unwrap();
    assert!(fixture.guardians.members().contains(&removed));
    for outdated in [&fixture.guardians, &lower_threshold] {
        let request = fixture.request(NEW_PHONE, &card, outdated).unwrap();
        // Not even the removed guardian's own approval brings it back.
        for approvals in [approvals_of(&fixture.keys, &card, &request), Vec::new()] {
            let started = fixture.start(NEW_PHONE, &request, &approvals);
            assert_eq!(refusal(started), WalletError::OutdatedGuardians);
        }
    }
    assert_eq!(fixture.snapshot(SERVER, ""), before);

    fixture.guardians = kept;
    let request = fixture.started(NEW_PHONE, &card);
    fixture.wait(DELAY_MS);
    let release = fixture.release(NEW_PHONE, &request).unwrap();
    let part = |key: &GuardianKey| key.release(&card, &release, &request.code()).unwrap();
    let parts: Vec<_> = fixture.keys[..2].iter().map(part).collect();
    let wallet = fixture.restore(NEW_PHONE, &request, &parts).unwrap();
    assert_eq!(wallet.guardians().unwrap(), fixture.guardians);
}

#[test]
fn a_change_of_guardians_starts_only_once_the_new_ones_have_shown_their_keys() {
    let (fixture, card) = Fixture::with_wallet();
    let keys: Vec<_> = (0..16).map(|_| GuardianKey::generate()).collect();
    let next = Guardians::new(16, keys.iter().map(GuardianKey::guardian)).unwrap();
    let earlier = fixture.request(PHONE, &card, &next).unwrap();
    fixture.veto(PHONE).unwrap();
    let request = fixture.request(PHONE, &card, &next).unwrap();
    let by_current = fixture.approvals(&card, &request);
    let by_next = approvals_of(&keys, &card, &request);

    let repeated = [&by_next[1..], &by_next[1..]].concat();
    for too_few in [Vec::new(), repeated, approvals_of(&keys, &card, &earlier)] {
        let started = fixture.start(PHONE, &request, &[&by_current[..], &too_few].concat());
        assert_eq!(refusal(started), WalletError::TooFewNewGuardians);
    }
    assert_eq!(refusal(fixture.start(PHONE, &request, &by_next)), WalletError::TooFewGuardians);
    fixture.wait(DELAY_MS);
    assert_eq!(refusal(fixture.change_guardians(&request)), WalletError::NotPending);

    let ready_at_ms = fixture.start(PHONE, &request, &[by_current, by_next].concat()).unwrap();
    assert_eq!(fixture.start(PHONE, &request, &[]).unwrap(), ready_at_ms);
    fixture.wait(DELAY_MS);
    assert_eq!(fixture.change_guardians(&request).unwrap().guardians().unwrap(), next);
}

#[test]
fn a_rehearsal_finds_a_bad_part_and_a_lost_backup() {
    let ((fixture, card), (_, other_card)) = (Fixture::with_wallet(), Fixture::with_wallet());
    let rehearse = || fixture.call(PHONE, async |party| party.rehearse_recovery(KEY).await);
    let answer = |card, bytes: &[u8]| -> Vec<_> {
        let rehearsal = Rehearsal::decode(bytes).unwrap();
        fixture.keys.iter().filter_map(|key| key.rehearse(card, &rehearsal).ok()).collect()
    };
    let rehearsal = rehearse().unwrap();
    let mut bytes = rehearsal.encode();
    let answers = answer(&card, &bytes);
    assert_eq!(rehearsal.confirmed_by(&answers).len(), 3);
    assert!(rehearse().unwrap().confirmed_by(&answers).is_empty());

    // Parts do not open under the card of another wallet with the same guardians.
    let moved = [&other_card.encode(), &bytes[card.encode().len()..]].concat();
    assert!(answer(&other_card, &moved).is_empty());
    *bytes.last_mut().unwrap() ^= 1;
    assert_eq!(answer(&card, &bytes).len(), 2);

    let backup = &fixture.cluster.records(SERVER, "wallet-backup.")[0];
    now(fixture.cluster.load(SERVER).1.erase(backup)).unwrap();
    assert_eq!(refusal(rehearse()), WalletError::InvalidBackup);
}

/// With an old escrow's sealed identity, M guardians could act as the device without a recovery.
#[test]
fn guardians_receive_their_parts_and_no_other_ciphertext() {
    let (fixture, card) = Fixture::with_wallet();
    let (commitments, parts) = (1 + 2 * 32, 1 + 3 * 96);
    let split_key = fixture.guardians.encode().len() - 1 + commitments + parts;
    let rehearsal = fixture.call(PHONE, async |party| party.rehearse_recovery(KEY).await).unwrap();
    assert_eq!(rehearsal.encode().len(), card.encode().len() + 32 + split_key);
    let (request, _) = fixture.released(NEW_PHONE, &card);
    let release = fixture.release(NEW_PHONE, &request).unwrap();
    assert_eq!(release.encode().len(), request.encode().len() + split_key + 64);
}

#[test]
fn a_start_skips_repeated_approvals_and_reports_its_times() {
    let (fixture, card) = Fixture::with_wallet();
    let now_ms = fixture.cluster.network.borrow().now_ms;
    let request = fixture.request(NEW_PHONE, &card, &fixture.guardians).unwrap();
    assert_eq!(request.expires_at_ms(), now_ms + 7 * 24 * 3_600_000);
    let repeated = vec![fixture.approvals(&card, &request); 10].concat();
    assert_eq!(fixture.start(NEW_PHONE, &request, &repeated).unwrap(), now_ms + DELAY_MS);
    assert_eq!(fixture.backend.notified.borrow()[0].ready_at_ms(), now_ms + DELAY_MS);
}

/// The counter separates the server's nonces if its generator repeats.
#[test]
fn the_connection_counter_continues_after_a_recovery() {
    let (fixture, card) = Fixture::with_wallet();
    assert!(fixture.can_sign(PHONE));
    fixture.recover(NEW_PHONE, &card);
    assert!(fixture.can_sign(NEW_PHONE));
    assert_eq!(fixture.snapshot(SERVER, "channels.")["channels.wallet"][1..9], 2_u64.to_be_bytes());
}
