//! Further devices, which import the copy of a share.

use std::assert_matches;
use std::sync::{Arc, Mutex};

use quorate_core::id::{Epoch, Purpose};
use quorate_core::party::channel::{ChannelError, CloseReason};
use quorate_core::party::wallet::{CopySecret, Wallet, WalletCard, WalletCopy, WalletError};
use quorate_core::party::{NodeKeys, PartyError, RecordStore as _};
use quorate_testkit::wait::eventually;

use crate::cluster::{Cluster, LIMIT};
use crate::device::{Device, DeviceParty, guardians};
use crate::memory_store::MemoryStore;

const SECRET: u8 = 1;
const NEW_SECRET: u8 = 2;
const NOW_MS: u64 = 1_800_000_000_000;

on_both_databases!(
    devices_share_the_wallet_and_its_limit_and_follow_a_refresh,
    a_copy_needs_the_login_the_policy_and_an_unrevoked_device,
    a_new_secret_or_disabling_shuts_other_devices_out,
    of_two_refreshes_one_commits_and_the_other_device_follows,
    a_copy_survives_a_rotation_and_ends_with_its_master_key,
);

async fn party(cluster: &Cluster, device: &Device, secret: u8) -> Box<DeviceParty> {
    let secret = CopySecret::from_bytes([secret; 32].into());
    Box::new(device.party(cluster).await.with_copy_secret(secret))
}

async fn enable(cluster: &Cluster, device: &Device, secret: u8) -> Result<Wallet, PartyError> {
    Box::pin(party(cluster, device, secret).await.enable_copy(&device.wallet)).await
}

async fn refresh(cluster: &Cluster, device: &Device, secret: u8) -> Result<Wallet, PartyError> {
    let mut party = party(cluster, device, secret).await;
    let Epoch(active) = party.wallet(&device.wallet).await?.public().epoch();
    Box::pin(party.refresh_wallet(&device.wallet, Epoch(active + 1))).await
}

async fn fetch(cluster: &Cluster, device: &Device, secret: u8) -> Result<WalletCopy, PartyError> {
    let mut party = party(cluster, device, secret).await;
    Box::pin(party.fetch_copy(&device.wallet, &device.server)).await
}

async fn import(cluster: &Cluster, device: &mut Device, secret: u8) -> Result<Wallet, PartyError> {
    let copy = fetch(cluster, device, secret).await?;
    Box::pin(device.party(cluster).await.store_copy(copy, NOW_MS)).await?;

    device.seed =
        *NodeKeys::load_or_generate(&mut device.store).await?.identity.dangerous_to_seed();
    Box::pin(device.party(cluster).await.activate_copy(&device.wallet, &device.server)).await
}

/// A wallet with a copy, on two devices.
async fn two_devices(cluster: &Cluster, wallet: &str) -> (Device, Device, WalletCard) {
    cluster.backend.state().allows_copies = true;
    let (phone, card) = Device::with_wallet(cluster, wallet).await;
    phone.store_identity();
    enable(cluster, &phone, SECRET).await.unwrap();

    let mut laptop = Device::new(cluster, wallet);
    assert_eq!(import(cluster, &mut laptop, SECRET).await.unwrap().card(), card);
    (phone, laptop, card)
}

fn records(device: &Device) -> Vec<(String, Vec<u8>)> {
    device.store.records.lock().unwrap().clone().into_iter().collect()
}

/// Returns the name and content of the server's only copy.
async fn stored_copy(cluster: &Cluster, wallet: &str) -> (String, Vec<u8>) {
    let mut store = cluster.storages[0].store(wallet).await.unwrap();
    let [name] = <[String; 1]>::try_from(store.list("wallet-copy.").await.unwrap()).unwrap();
    let copy = store.get(&name).await.unwrap().unwrap().to_vec();
    (name, copy)
}

#[track_caller]
fn wallet_error<T>(result: Result<T, PartyError>) -> WalletError {
    match result.err() {
        Some(PartyError::Wallet(error)) => error,
        other => panic!("{other:?}"),
    }
}

async fn devices_share_the_wallet_and_its_limit_and_follow_a_refresh(cluster: Cluster) {
    let (mut phone, laptop, _) = two_devices(&cluster, "alice").await;
    let payments = tokio::join!(phone.pay(&cluster, "a", 30), laptop.pay(&cluster, "b", 20));
    assert_matches!(payments, (Ok(()), Ok(())));
    eventually("the server's state", || {
        cluster.backend.state().events.contains(&"alice CopyFetched 1".to_owned())
    })
    .await;

    // A renewal needs the same secret, but no permission.
    assert_eq!(wallet_error(laptop.refresh(&cluster, 2).await), WalletError::CopySecretRequired);
    let other_secret = refresh(&cluster, &laptop, NEW_SECRET).await;
    assert_eq!(wallet_error(other_secret), WalletError::CopySecretRequired);
    cluster.backend.state().allows_copies = false;
    refresh(&cluster, &laptop, SECRET).await.unwrap();
    cluster.backend.state().allows_copies = true;

    assert!(phone.pay(&cluster, "stale", 1).await.is_err());
    assert_eq!(import(&cluster, &mut phone, SECRET).await.unwrap().public().epoch(), Epoch(2));
    phone.assert_remaining(&cluster, LIMIT - 50).await;

    let count = |prefix| records(&phone).iter().filter(|it| it.0.starts_with(prefix)).count();
    assert_eq!([count("wallet-share."), count("wallet-copy.")], [1, 1]);
    assert!(stored_copy(&cluster, "alice").await.0.starts_with("wallet-copy.alice.2."));
}

async fn a_copy_needs_the_login_the_policy_and_an_unrevoked_device(cluster: Cluster) {
    let (phone, _) = Device::with_wallet(&cluster, "alice").await;
    let laptop = Device::new(&cluster, "alice");
    assert_eq!(wallet_error(enable(&cluster, &phone, SECRET).await), WalletError::CopyRefused);
    phone.pay(&cluster, "unchanged", 1).await.unwrap();

    cluster.backend.state().allows_copies = true;
    assert_eq!(wallet_error(fetch(&cluster, &laptop, SECRET).await), WalletError::NoCopy);
    enable(&cluster, &phone, SECRET).await.unwrap();
    assert_eq!(wallet_error(fetch(&cluster, &laptop, NEW_SECRET).await), WalletError::InvalidCopy);

    cluster.backend.state().is_logged_out = true;
    assert!(fetch(&cluster, &laptop, SECRET).await.is_err());
    cluster.backend.state().is_logged_out = false;

    cluster.backend.state().allows_copies = false;
    for device in [&phone, &laptop] {
        assert_eq!(wallet_error(fetch(&cluster, device, SECRET).await), WalletError::CopyRefused);
    }
    cluster.backend.state().allows_copies = true;

    cluster.storages[0].revoke_device("alice", phone.identity().public()).await.unwrap();
    assert_eq!(wallet_error(fetch(&cluster, &laptop, SECRET).await), WalletError::CopyRefused);
    cluster.storages[0].reinstate_device("alice").await.unwrap();
    fetch(&cluster, &laptop, SECRET).await.unwrap();
    assert_eq!(records(&laptop), []);
}

async fn a_new_secret_or_disabling_shuts_other_devices_out(cluster: Cluster) {
    let (mut phone, mut stolen, _) = two_devices(&cluster, "alice").await;

    // The thief's refresh must not count as the owner's change of the secret.
    refresh(&cluster, &stolen, SECRET).await.unwrap();
    assert_eq!(wallet_error(enable(&cluster, &phone, NEW_SECRET).await), WalletError::StaleShare);
    import(&cluster, &mut phone, SECRET).await.unwrap();
    enable(&cluster, &phone, NEW_SECRET).await.unwrap();
    assert_eq!(wallet_error(import(&cluster, &mut stolen, SECRET).await), WalletError::InvalidCopy);
    assert!(stolen.pay(&cluster, "theft", 1).await.is_err());

    let mut tablet = Device::new(&cluster, "alice");
    import(&cluster, &mut tablet, NEW_SECRET).await.unwrap();
    let mut without_secret = Box::new(phone.party(&cluster).await);
    Box::pin(without_secret.disable_copy("alice")).await.unwrap();
    assert!(!without_secret.has_copy("alice").await.unwrap());
    assert_eq!(wallet_error(import(&cluster, &mut tablet, NEW_SECRET).await), WalletError::NoCopy);
    phone.assert_remaining(&cluster, LIMIT).await;
}

async fn of_two_refreshes_one_commits_and_the_other_device_follows(cluster: Cluster) {
    let (mut phone, mut laptop, _) = two_devices(&cluster, "alice").await;
    for round in 0..3 {
        let results =
            tokio::join!(refresh(&cluster, &phone, SECRET), refresh(&cluster, &laptop, SECRET));
        assert!(results.0.is_err() || results.1.is_err());

        for (name, device) in [("phone", &mut phone), ("laptop", &mut laptop)] {
            import(&cluster, device, SECRET).await.unwrap();
            device.pay(&cluster, &format!("{name}-{round}"), 1).await.unwrap();
        }
    }
}

async fn a_copy_survives_a_rotation_and_ends_with_its_master_key(mut cluster: Cluster) {
    two_devices(&cluster, "alice").await;
    let wrapped =
        "SELECT CAST(count(*) AS INTEGER) FROM quorate_records WHERE length(epoch_key) > 0";
    assert_eq!(cluster.database.integer(wrapped), 3, "the share, the backup and the copy");

    cluster.rotate_master_key().await;
    let mut tablet = Device::new(&cluster, "alice");
    import(&cluster, &mut tablet, SECRET).await.unwrap();
    tablet.pay(&cluster, "after", 1).await.unwrap();
}

#[tokio::test]
async fn old_foreign_and_altered_copies_change_nothing() {
    let cluster = Cluster::sqlite().await;
    let (phone, mut laptop, _) = two_devices(&cluster, "alice").await;
    two_devices(&cluster, "bob").await;
    let (old, foreign) = (stored_copy(&cluster, "alice").await, stored_copy(&cluster, "bob").await);
    let fetched_earlier = fetch(&cluster, &laptop, SECRET).await.unwrap();
    refresh(&cluster, &phone, SECRET).await.unwrap();

    let (name, genuine) = stored_copy(&cluster, "alice").await;
    let mut copies = vec![old.1, foreign.1, Vec::new(), genuine[..genuine.len() - 1].to_vec()];
    for position in [0, 24, genuine.len() - 1] {
        copies.push(genuine.clone());
        copies.last_mut().unwrap()[position] ^= 1;
    }
    let mut empty = Device::new(&cluster, "alice");
    for copy in copies {
        cluster.storages[0].store("alice").await.unwrap().put(&name, &copy).await.unwrap();
        for device in [&mut laptop, &mut empty] {
            let before = records(device);
            let imported = import(&cluster, device, SECRET).await;
            assert_eq!(wallet_error(imported), WalletError::InvalidCopy);
            assert_eq!(records(device), before);
        }
    }

    // As from a server that also announces the old sharing.
    let before = records(&phone);
    let stored = Box::pin(phone.party(&cluster).await.store_copy(fetched_earlier, NOW_MS)).await;
    assert_eq!(wallet_error(stored), WalletError::InvalidCopy);
    assert_eq!(records(&phone), before);
}

#[tokio::test]
async fn an_import_keeps_a_block_and_starts_a_new_counter_at_the_time() {
    let cluster = Cluster::sqlite().await;
    let (phone, mut laptop, _) = two_devices(&cluster, "alice").await;
    let channels = laptop.store.get("channels.alice").await.unwrap().unwrap();
    assert_eq!(channels[1..9], (NOW_MS << 20).to_be_bytes());

    // The count of failed checks follows the version, the counter and the peer.
    laptop.pay(&cluster, "first", 1).await.unwrap();
    laptop.store.records.lock().unwrap().get_mut("channels.alice").unwrap()[41] = 1;
    refresh(&cluster, &phone, SECRET).await.unwrap();
    import(&cluster, &mut laptop, SECRET).await.unwrap();
    assert_fails!(
        laptop.pay(&cluster, "blocked", 1).await,
        PartyError::Channel(ChannelError::Stopped(CloseReason::Blocked))
    );
}

#[tokio::test]
async fn a_crash_at_any_write_of_a_refresh_or_an_import_loses_nothing() {
    let cluster = Cluster::sqlite().await;
    let (mut phone, _, _) = two_devices(&cluster, "alice").await;
    let crashing = |device: &Device, writes: usize| {
        let mut device = device.clone();
        device.store.swaps_left = Some(Arc::new(Mutex::new(writes)));
        device
    };

    for writes in 0.. {
        let is_refreshed = refresh(&cluster, &crashing(&phone, writes), SECRET).await.is_ok();

        let mut tablet = Device::new(&cluster, "alice");
        let is_imported = import(&cluster, &mut crashing(&tablet, writes), SECRET).await.is_ok();
        for (name, device) in [("tablet", &mut tablet), ("phone", &mut phone)] {
            import(&cluster, device, SECRET).await.unwrap();
            device.pay(&cluster, &format!("{name}-{writes}"), 1).await.unwrap();
        }

        if is_refreshed && is_imported {
            assert!(writes > 4);
            return;
        }
    }
}

#[tokio::test]
async fn a_failed_write_of_the_server_leaves_the_copy_of_the_active_sharing() {
    let cluster = Cluster::sqlite().await;
    let (mut phone, _, _) = two_devices(&cluster, "alice").await;

    for record in ["wallet-copy.", "wallet-backup.", "wallet-share.", "wallet."] {
        cluster.database.execute(&format!(
            "CREATE TRIGGER crash BEFORE INSERT ON quorate_records
             WHEN CAST(NEW.name AS TEXT) LIKE '{record}%' BEGIN SELECT RAISE(ABORT, 'crash'); END"
        ));
        assert!(refresh(&cluster, &phone, SECRET).await.is_err(), "{record}");
        cluster.database.execute("DROP TRIGGER crash");

        let mut tablet = Device::new(&cluster, "alice");
        for (name, device) in [("tablet", &mut tablet), ("phone", &mut phone)] {
            assert_eq!(import(&cluster, device, SECRET).await.unwrap().public().epoch(), Epoch(1));
            device.pay(&cluster, &format!("{name}-{record}"), 1).await.unwrap();
        }
    }
}

#[tokio::test]
async fn an_imported_device_can_veto_and_a_recovery_ends_the_copy() {
    let cluster = Cluster::sqlite().await;
    let (_, _, card) = two_devices(&cluster, "alice").await;
    let mut requester = Device::new(&cluster, "alice");
    requester.store_identity();
    requester.start_recovery(&cluster, &card).await.unwrap();
    let own_recovery = import(&cluster, &mut requester, SECRET).await;
    assert_eq!(wallet_error(own_recovery), WalletError::RecoveryPending);

    let mut owner = Device::new(&cluster, "alice");
    import(&cluster, &mut owner, SECRET).await.unwrap();
    Box::pin(owner.party(&cluster).await.veto_recovery("alice")).await.unwrap();
    owner.pay(&cluster, "after the veto", 1).await.unwrap();

    requester.recover(&cluster, &card).await.unwrap();
    assert_eq!(wallet_error(fetch(&cluster, &requester, SECRET).await), WalletError::NoCopy);
    enable(&cluster, &requester, SECRET).await.unwrap();
    assert_eq!(wallet_error(import(&cluster, &mut owner, SECRET).await), WalletError::NameTaken);
}

#[tokio::test]
async fn a_change_of_guardians_that_another_device_finished_is_reported() {
    let cluster = Cluster::sqlite().await;
    let (mut phone, thief, card) = two_devices(&cluster, "alice").await;
    let request = phone.start_recovery(&cluster, &card).await.unwrap();
    Box::pin(party(&cluster, &thief, SECRET).await.change_guardians(&request)).await.unwrap();

    assert!(fetch(&cluster, &phone, SECRET).await.unwrap().has_new_guardians());
    import(&cluster, &mut phone, SECRET).await.unwrap();
    let repeated = Box::pin(party(&cluster, &phone, SECRET).await.change_guardians(&request)).await;
    assert_eq!(wallet_error(repeated), WalletError::NotPending);

    let mut noting = party(&cluster, &thief, SECRET).await.with_copy_note(b"note");
    Box::pin(noting.refresh_wallet("alice", Epoch(3))).await.unwrap();
    let copy = fetch(&cluster, &phone, SECRET).await.unwrap();
    assert_eq!((copy.has_new_guardians(), copy.note()), (false, &b"note"[..]));
}

#[tokio::test]
async fn a_copied_identity_serves_no_other_wallet_and_no_recovery() {
    let cluster = Cluster::sqlite().await;
    let (phone, mut interrupted, card) = two_devices(&cluster, "alice").await;
    let under_name = |device: &Device, wallet: &str| {
        let mut device = device.clone();
        wallet.clone_into(&mut device.wallet);
        device
    };
    let second = under_name(&phone, "second").generate(&cluster, Purpose::Ed25519).await;
    assert_eq!(wallet_error(second), WalletError::SharedIdentity);

    let (shared, _) = Device::with_wallet(&cluster, "bob").await;
    under_name(&shared, "carol").generate(&cluster, Purpose::Ed25519).await.unwrap();
    assert_eq!(wallet_error(enable(&cluster, &shared, SECRET).await), WalletError::SharedIdentity);
    let imported = fetch(&cluster, &under_name(&shared, "alice"), SECRET).await;
    assert_eq!(wallet_error(imported), WalletError::SharedIdentity);

    // An import stopped before it stored the share, and the wallet has moved since.
    let mut kept = interrupted.store.records.lock().unwrap().clone();
    kept.retain(|name, _| !name.starts_with("wallet"));
    interrupted.store = MemoryStore { records: Arc::new(kept.into()), ..MemoryStore::default() };
    Device::new(&cluster, "alice").recover(&cluster, &card).await.unwrap();
    let mut party = interrupted.party(&cluster).await;
    let request = Box::pin(party.request_recovery(&card, &guardians())).await;
    assert_eq!(wallet_error(request), WalletError::SharedIdentity);
}
