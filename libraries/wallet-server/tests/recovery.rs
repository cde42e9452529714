//! Recovery and exit through the server.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::id::Purpose;
use quorate_core::identity::ExchangeKey;
use quorate_core::party::PartyError::{Channel, Wallet};
use quorate_core::party::RecordStore as _;
use quorate_core::party::channel::{ChannelError::Refused, CloseReason, Item, Scheme};
use quorate_core::party::remote::ServerRefusal;
use quorate_core::party::wallet::{RecoverySetup, WalletError};
use quorate_testkit::size::quick_or_full;
use quorate_wallet_server::ServerConfig;
use sha2::{Digest as _, Sha256};

use crate::cluster::Cluster;
use crate::device::{Device, approvals, guardians, payment, refusal};
use crate::slow_link::slow_party;

on_both_databases!(
    repeated_releases_prevent_neither_a_veto_nor_a_cancellation,
    a_recovery_needs_guardians_a_notification_the_delay_and_no_veto,
    a_false_backup_is_refused_and_the_true_one_replaces_the_old_device,
    a_recovery_that_fails_after_its_release_leaves_a_working_wallet,
    a_veto_that_races_a_restore_succeeds_exactly_if_the_old_device_stays,
    the_exit_kit_gives_the_key_after_three_refreshes_without_the_server,
);

async fn a_recovery_needs_guardians_a_notification_the_delay_and_no_veto(mut cluster: Cluster) {
    cluster.restart(|config| config.recovery_delay = ServerConfig::default().recovery_delay).await;
    let (old, card) = Device::with_wallet(&cluster, "alice").await;
    let mut old_party = old.party(&cluster).await;
    let mut channel = old_party.connect("alice", old.peer()).await.unwrap();
    let mut new = Device::new(&cluster, "alice").party(&cluster).await;
    let request = new.request_recovery(&card, &guardians()).await.unwrap();
    let approvals = approvals(&card, &request);
    let too_few = new.start_recovery(&request, &approvals[..1]).await;
    assert_fails!(too_few, Wallet(WalletError::TooFewGuardians));

    let mut other = Device::new(&cluster, "alice").party(&cluster).await;
    let substituted = other.request_recovery(&card, &guardians()).await.unwrap();
    let substituted = other.start_recovery(&substituted, &approvals).await;
    assert_fails!(substituted, Wallet(WalletError::TooFewGuardians));
    cluster.backend.state().is_notifier_down = true;
    let unnotified = new.start_recovery(&request, &approvals).await;
    assert_fails!(unnotified, Wallet(WalletError::ServerFailed));
    channel.sign("one", &payment(1)).await.unwrap();

    cluster.backend.state().is_notifier_down = false;
    new.start_recovery(&request, &approvals).await.unwrap();
    assert_fails!(new.release_backup(&request).await, Wallet(WalletError::TooEarly));
    assert!(!channel.sign("two", &payment(1)).await.unwrap_err().share_released);
    assert_fails!(old.pay(&cluster, "two", 1).await, Channel(Refused(CloseReason::Paused)));

    cluster.backend.state().is_logged_out = true;
    assert_eq!(refusal(new.release_backup(&request).await), ServerRefusal::LoginRequired);
    old_party.veto_recovery("alice").await.unwrap();
    assert_eq!(refusal(old.pay(&cluster, "two", 1).await), ServerRefusal::LoginRequired);
    cluster.backend.state().is_logged_out = false;
    assert_fails!(new.release_backup(&request).await, Wallet(WalletError::NotPending));
    let replayed = new.start_recovery(&request, &approvals).await;
    assert_fails!(replayed, Wallet(WalletError::StaleRequest));

    Device::new(&cluster, "alice").start_recovery(&cluster, &card).await.unwrap();
    cluster.storages[0].cancel_recovery("alice").await.unwrap();
    old.assert_remaining(&cluster, 99).await;
}

async fn a_false_backup_is_refused_and_the_true_one_replaces_the_old_device(cluster: Cluster) {
    let (old, card) = Device::with_wallet(&cluster, "alice").await;
    let mut store = cluster.storages[0].store("alice").await.unwrap();
    let mut read_backup = async || {
        let name = store.list("wallet-backup.").await.unwrap().remove(0);
        (store.get(&name).await.unwrap().unwrap(), name)
    };
    let (outdated, _) = read_backup().await;
    old.refresh(&cluster, 1).await.unwrap();
    let (backup, name) = read_backup().await;

    let new = Device::new(&cluster, "alice");
    let request = new.start_recovery(&cluster, &card).await.unwrap();
    store.put(&name, &outdated).await.unwrap();
    let result = new.finish_recovery(&cluster, &card, &request).await;
    assert_fails!(result, Wallet(WalletError::InvalidBackup));
    store.put(&name, &backup).await.unwrap();
    assert_eq!(new.finish_recovery(&cluster, &card, &request).await.unwrap().card(), card);
    new.pay(&cluster, "one", 1).await.unwrap();
    assert_eq!(refusal(old.pay(&cluster, "two", 1).await), ServerRefusal::WrongDevice);
    assert_fails!(old.refresh(&cluster, 2).await, Wallet(_));
}

async fn a_recovery_that_fails_after_its_release_leaves_a_working_wallet(cluster: Cluster) {
    let (old, card) = Device::with_wallet(&cluster, "alice").await;
    let new = Device::new(&cluster, "alice");
    let request = new.start_recovery(&cluster, &card).await.unwrap();
    let parts = new.collect_parts(&cluster, &card, &request).await.unwrap();
    let mut new = new.party(&cluster).await;
    assert_fails!(new.restore(&request, &parts[..1]).await, Wallet(WalletError::TooFewGuardians));

    cluster.backend.state().is_logged_out = true;
    old.party(&cluster).await.veto_recovery("alice").await.unwrap();
    cluster.backend.state().is_logged_out = false;
    assert_fails!(new.restore(&request, &parts).await, Wallet(WalletError::NotPending));
    assert_fails!(old.pay(&cluster, "one", 1).await, Channel(Refused(CloseReason::Paused)));

    old.refresh(&cluster, 1).await.unwrap();
    old.pay(&cluster, "one", 1).await.unwrap();
}

async fn a_veto_that_races_a_restore_succeeds_exactly_if_the_old_device_stays(cluster: Cluster) {
    // A restore takes four requests. The veto starts with each of them in turn.
    for sent in 1..=4 {
        let name = format!("w{sent}");
        let (old, card) = Device::with_wallet(&cluster, &name).await;
        let new = Device::new(&cluster, &name);
        let request = new.start_recovery(&cluster, &card).await.unwrap();
        let parts = new.collect_parts(&cluster, &card, &request).await.unwrap();
        let (mut old_party, mut new_party) = (old.party(&cluster).await, new.party(&cluster).await);
        new.take_requests();

        let veto = async {
            while new.traffic.lock().unwrap().requests.len() < sent {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            old_party.veto_recovery(&name).await
        };
        let (vetoed, _) =
            tokio::join!(Box::pin(veto), Box::pin(new_party.restore(&request, &parts)));

        let repeated = Box::pin(new_party.restore(&request, &parts)).await;
        if vetoed.is_ok() {
            assert_fails!(repeated, Wallet(WalletError::NotPending));
            old.refresh(&cluster, 1).await.unwrap();
            old.pay(&cluster, "one", 1).await.unwrap();
        } else {
            repeated.unwrap();
            new.pay(&cluster, "one", 1).await.unwrap();
            assert_eq!(refusal(old.pay(&cluster, "two", 1).await), ServerRefusal::WrongDevice);
        }
    }
}

async fn the_exit_kit_gives_the_key_after_three_refreshes_without_the_server(cluster: Cluster) {
    let device = Device::new(&cluster, "alice");
    let exit_key = ExchangeKey::generate(&mut quorate_core::os_rng());
    let setup = RecoverySetup::new(guardians()).with_exit_key(exit_key.public());
    let mut party = device.party(&cluster).await;
    let mut generate =
        async || party.generate_wallet("alice", Purpose::Ed25519, &device.server, &setup).await;
    assert_fails!(generate().await, Wallet(WalletError::ExitKeyUnconfirmed));
    cluster.backend.state().exit_key = Some(exit_key.public());
    let public = generate().await.unwrap().public().public_key();
    let kit = party.exit_kit("alice").await.unwrap().unwrap();
    for epoch in 1..=3 {
        device.refresh(&cluster, epoch).await.unwrap();
    }
    drop(cluster);
    let secret = curve25519_dalek::Scalar::from_bytes_mod_order(
        *kit.open(&exit_key).unwrap().expose_secret(),
    );
    assert_eq!(public, curve25519_dalek::EdwardsPoint::mul_base(&secret).compress().as_bytes());
}

#[tokio::test]
async fn a_recovered_taproot_wallet_signs_for_its_old_output_key() {
    let tagged = |tag: &str, data: &[u8]| -> [u8; 32] {
        let tag = Sha256::digest(tag);
        Sha256::digest([&tag[..], &tag[..], data].concat()).into()
    };
    let cluster = Cluster::sqlite().await;
    // BIP 340 negates a key with an odd y, so a full run continues until it has had both parities.
    let mut parities = BTreeSet::new();
    for name in (0..64).map(|number| format!("w{number}")) {
        let [old, new] = [(); 2].map(|()| Device::new(&cluster, &name));
        let wallet = old.generate(&cluster, Purpose::Bip340).await.unwrap();
        new.recover(&cluster, &wallet.card()).await.unwrap();
        let mut party = new.party(&cluster).await;
        let mut channel = party.connect(&name, new.peer()).await.unwrap();
        for path in ["m", "m/0/7"] {
            let items = [Scheme::TaprootScriptPath, Scheme::TaprootKeyPath { merkle_root: None }]
                .map(|scheme| Item::new(scheme, path.parse().unwrap(), "1"));
            let child = wallet.public().derive(&items[0].path).unwrap().public_key;
            let internal = secp256k1::PublicKey::from_slice(&child).unwrap().x_only_public_key().0;
            let tweak =
                secp256k1::Scalar::from_be_bytes(tagged("TapTweak", &internal.to_byte_array()));
            let output = internal.add_tweak(&tweak.unwrap()).unwrap().0;
            let signed = channel.sign(path, &items).await.unwrap();
            for (signed, key) in [(signed[0], internal), (signed[1], output)] {
                let signature = secp256k1::schnorr::Signature::from_byte_array(signed.to_bytes());
                signature.verify(&tagged("TapSighash", b"1"), &key).unwrap();
            }
        }
        parities.insert(wallet.public().public_key()[0]);
        if parities.len() == quick_or_full(1, 2) {
            break;
        }
    }
}

#[tokio::test]
async fn every_step_of_a_finished_recovery_reports_that_the_device_holds_the_wallet() {
    let cluster = Cluster::sqlite().await;
    let (_, card) = Device::with_wallet(&cluster, "alice").await;
    let new = Device::new(&cluster, "alice");
    let request = new.start_recovery(&cluster, &card).await.unwrap();
    new.finish_recovery(&cluster, &card, &request).await.unwrap();
    let before_last_write = new.store.history.as_ref().unwrap().lock().unwrap().pop().unwrap();
    let crashed = async || {
        new.store.records.lock().unwrap().clone_from(&before_last_write);
        new.party(&cluster).await
    };
    let errors = [
        crashed().await.request_recovery(&card, &guardians()).await.err(),
        crashed().await.start_recovery(&request, &approvals(&card, &request)).await.err(),
        crashed().await.release_backup(&request).await.err(),
        // After the last write, a new request is a change of guardians.
        new.recover(&cluster, &card).await.err(),
    ];
    let is_expected = |error: &_| matches!(error, Some(Wallet(WalletError::AlreadyRestored)));
    assert!(errors.iter().all(is_expected), "{errors:?}");
    new.pay(&cluster, "one", 1).await.unwrap();
}

async fn repeated_releases_prevent_neither_a_veto_nor_a_cancellation(cluster: Cluster) {
    let (owner, card) = Device::with_wallet(&cluster, "alice").await;
    let (requester, storage) = (Device::new(&cluster, "alice"), &cluster.storages[1]);

    for is_veto in [true, false] {
        let request = requester.start_recovery(&cluster, &card).await.unwrap();
        requester.collect_parts(&cluster, &card, &request).await.unwrap();
        let is_done = Cell::new(false);

        let releases = async {
            let mut party = requester.party(&cluster).await;
            while !is_done.get() {
                drop(Box::pin(party.release_backup(&request)).await);
                requester.take_requests();
            }
        };
        let cancellation = async {
            if is_veto {
                let mut party = slow_party(&cluster, &owner).await;
                Box::pin(party.veto_recovery("alice")).await.unwrap();
            } else {
                for _ in 0..50 {
                    storage.wallet("alice").await.unwrap();
                }
                storage.cancel_recovery("alice").await.unwrap();
            }
            is_done.set(true);
        };
        tokio::join!(Box::pin(releases), Box::pin(cancellation));

        assert!(storage.wallet("alice").await.unwrap().unwrap().pending_recovery().is_none());
    }
}
