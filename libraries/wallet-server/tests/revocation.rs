//! Revoked devices, and the thawing of wallets after a restore.

use std::time::Duration;

use quorate_core::party::PartyError;
use quorate_core::party::remote::ServerRefusal;
use quorate_core::party::wallet::{WalletCard, WalletError};
use quorate_wallet_server::{ServerError, ServerSecret, Storage};

use crate::cluster::{Cluster, SECRET, TestDatabase, master_keys};
use crate::device::{Device, payment, refusal};
use crate::memory_store::MemoryStore;

on_both_databases!(
    a_revocation_ends_endless_vetoes,
    a_revocation_closes_connections_until_the_device_is_reinstated,
    accepting_a_lost_refresh_does_not_revive_a_copy,
    only_wallets_that_lost_charges_thaw,
    a_lost_start_or_veto_costs_the_owner_no_veto,
    the_revocation_of_a_frozen_wallet_outlasts_a_replay_of_the_log,
    undoing_a_rollbacks_revocation_keeps_the_operators,
    undoing_a_rollbacks_revocation_keeps_that_of_an_earlier_rollback,
    repeating_a_revocation_spares_the_recovery_and_the_new_device,
    a_new_vault_must_be_empty_and_cancels_pending_recoveries,
);

/// A thief's copy of the device's disk.
pub(crate) fn copy_of(device: &Device) -> Device {
    let mut copy = device.clone();
    copy.store = MemoryStore::default();
    *copy.store.records.lock().unwrap() = device.store.records.lock().unwrap().clone();
    copy
}

pub(crate) async fn veto(cluster: &Cluster, device: &Device) -> Result<(), PartyError> {
    Box::pin(device.party(cluster).await.veto_recovery(&device.wallet)).await.map(drop)
}

/// A change of state that needs no device.
async fn release_backup(cluster: &Cluster, card: &WalletCard) {
    let new = Device::new(cluster, card.name());
    let request = new.start_recovery(cluster, card).await.unwrap();
    new.collect_parts(cluster, card, &request).await.unwrap();
}

pub(crate) async fn assert_revoked(cluster: &Cluster, device: &Device) {
    assert_eq!(refusal(device.pay(cluster, "revoked", 1).await), ServerRefusal::WrongDevice);
}

async fn a_revocation_ends_endless_vetoes(mut cluster: Cluster) {
    let (phone, card) = Device::with_wallet(&cluster, "alice").await;
    let (copy, new) = (copy_of(&phone), Device::new(&cluster, "alice"));
    phone.refresh(&cluster, 1).await.unwrap();
    new.start_recovery(&cluster, &card).await.unwrap();
    veto(&cluster, &copy).await.unwrap();

    let before = new.start_recovery(&cluster, &card).await.unwrap();
    cluster.storages[0].revoke_device("alice", copy.identity().public()).await.unwrap();
    let cancelled = new.finish_recovery(&cluster, &card, &before).await;
    assert_fails!(cancelled, PartyError::Wallet(WalletError::NotPending));

    cluster.restart(|config| config.recovery_delay = Duration::from_secs(1)).await;
    let request = new.start_recovery(&cluster, &card).await.unwrap();
    for is_logged_out in [true, false] {
        cluster.backend.state().is_logged_out = is_logged_out;
        refusal(veto(&cluster, &copy).await);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    new.finish_recovery(&cluster, &card, &request).await.unwrap();

    new.pay(&cluster, "one", 1).await.unwrap();
    assert_eq!(refusal(copy.start_recovery(&cluster, &card).await), ServerRefusal::WrongDevice);
}

async fn a_revocation_closes_connections_until_the_device_is_reinstated(cluster: Cluster) {
    let [a, b] = &cluster.storages;
    let other = a.identity();
    assert_fails!(
        a.revoke_device("alice", other).await,
        ServerError::Party(PartyError::Wallet(WalletError::NotFound))
    );
    assert_fails!(
        a.revoke_device("Alice", other).await,
        ServerError::Party(PartyError::InvalidName)
    );

    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let mut party = device.party(&cluster).await;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    assert_fails!(a.revoke_device("alice", other).await, ServerError::WrongDevice);
    // Whichever call loses the race repeats itself.
    let identity = device.identity().public();
    tokio::try_join!(a.revoke_device("alice", identity), b.revoke_device("alice", identity))
        .unwrap();
    assert_eq!(a.revoked_device("alice").await.unwrap(), Some(identity));

    assert!(!channel.sign("open", &payment(1)).await.unwrap_err().share_released);
    assert_revoked(&cluster, &device).await;
    assert_eq!(refusal(device.refresh(&cluster, 1).await), ServerRefusal::WrongDevice);

    b.reinstate_device("alice").await.unwrap();
    assert_eq!(a.revoked_device("alice").await.unwrap(), None);
    device.pay(&cluster, "one", 1).await.unwrap();
}

async fn accepting_a_lost_refresh_does_not_revive_a_copy(cluster: Cluster) {
    let (phone, card) = Device::with_wallet(&cluster, "alice").await;
    let copy = copy_of(&phone);
    cluster.back_up("old");
    phone.refresh(&cluster, 1).await.unwrap();

    // A second restore loses the revocation of the first.
    for storage in &cluster.storages {
        cluster.restore("old");
        assert_eq!(storage.thaw_all().await.unwrap().frozen, ["alice"]);
        storage.accept_rollback("alice").await.unwrap();
        assert_revoked(&cluster, &copy).await;
    }

    let new = Device::new(&cluster, "alice");
    new.recover(&cluster, &card).await.unwrap();
    new.pay(&cluster, "one", 1).await.unwrap();
}

async fn only_wallets_that_lost_charges_thaw(cluster: Cluster) {
    let storage = &cluster.storages[0];
    let (charged, charged_card) = Device::with_wallet(&cluster, "charged").await;
    let (released, card) = Device::with_wallet(&cluster, "released").await;
    let (revoked, _) = Device::with_wallet(&cluster, "revoked").await;
    let (unchanged, _) = Device::with_wallet(&cluster, "unchanged").await;
    let new = Device::new(&cluster, "released");
    let request = new.start_recovery(&cluster, &card).await.unwrap();
    // A change of guardians is pending, and signing goes on.
    charged.start_recovery(&cluster, &charged_card).await.unwrap();
    cluster.back_up("old");

    // None of these changes an epoch.
    charged.pay(&cluster, "one", 60).await.unwrap();
    new.collect_parts(&cluster, &card, &request).await.unwrap();
    storage.revoke_device("revoked", revoked.identity().public()).await.unwrap();
    Device::with_wallet(&cluster, "created").await;

    for _restore in 0..2 {
        cluster.restore("old");
        let report = storage.thaw_all().await.unwrap();
        assert_eq!(report.thawed, ["charged"]);
        assert_eq!(report.frozen, ["created", "released", "revoked"]);
    }
    assert!(storage.wallet("charged").await.unwrap().unwrap().pending_recovery().is_none());
    assert!(storage.thaw_all().await.unwrap().thawed.is_empty());
    for device in [&charged, &unchanged] {
        storage.accept_rollback(&device.wallet).await.unwrap();
        device.pay(&cluster, "two", 1).await.unwrap();
    }

    for device in [&released, &revoked] {
        assert_eq!(refusal(device.pay(&cluster, "two", 1).await), ServerRefusal::Frozen);
        assert_fails!(storage.reinstate_device(&device.wallet).await, ServerError::Frozen);
        storage.accept_rollback(&device.wallet).await.unwrap();
        assert_revoked(&cluster, device).await;
    }
}

async fn a_lost_start_or_veto_costs_the_owner_no_veto(cluster: Cluster) {
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    let thief = Device::new(&cluster, "alice");
    cluster.back_up("idle");
    let request = thief.start_recovery(&cluster, &card).await.unwrap();
    cluster.back_up("pending");
    veto(&cluster, &device).await.unwrap();

    for backup in ["idle", "pending"] {
        cluster.restore(backup);
        assert_eq!(cluster.storages[0].thaw_all().await.unwrap().thawed, ["alice"]);
        let revived = thief.finish_recovery(&cluster, &card, &request).await;
        assert_fails!(revived, PartyError::Wallet(WalletError::NotPending));
        device.pay(&cluster, backup, 1).await.unwrap();
    }
}

async fn the_revocation_of_a_frozen_wallet_outlasts_a_replay_of_the_log(cluster: Cluster) {
    let storage = &cluster.storages[0];
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.back_up("old");
    device.pay(&cluster, "one", 1).await.unwrap();

    // The state after crashes between the commits of two charges and their marks.
    cluster.back_up_vault("behind");
    for key in ["two", "three"] {
        device.pay(&cluster, key, 1).await.unwrap();
    }
    cluster.back_up("latest");
    cluster.restore_vault("behind");

    cluster.restore("old");
    storage.revoke_device("alice", device.identity().public()).await.unwrap();
    assert_fails!(storage.wallet("alice").await, ServerError::Frozen);

    // The second replay loses the revocation of `accept_rollback`.
    for _replay in 0..2 {
        cluster.restore("latest");
        assert_eq!(storage.thaw_all().await.unwrap().frozen, ["alice"]);
        storage.accept_rollback("alice").await.unwrap();
        assert_revoked(&cluster, &device).await;
    }
}

async fn undoing_a_rollbacks_revocation_keeps_the_operators(cluster: Cluster) {
    let storage = &cluster.storages[0];
    let (stolen, card) = Device::with_wallet(&cluster, "alice").await;
    let identity = stolen.identity().public();
    storage.revoke_device("alice", identity).await.unwrap();
    cluster.back_up("old");
    release_backup(&cluster, &card).await;

    cluster.restore("old");
    assert_eq!(storage.revoked_device("alice").await.unwrap(), Some(identity));
    storage.accept_rollback("alice").await.unwrap();
    storage.undo_rollback_revocation("alice").await.unwrap();

    assert_revoked(&cluster, &stolen).await;
}

async fn undoing_a_rollbacks_revocation_keeps_that_of_an_earlier_rollback(cluster: Cluster) {
    let storage = &cluster.storages[0];
    let (stolen, card) = Device::with_wallet(&cluster, "alice").await;
    for backup in ["first", "second"] {
        cluster.back_up(backup);
        release_backup(&cluster, &card).await;
        cluster.restore(backup);
        storage.accept_rollback("alice").await.unwrap();
    }

    storage.undo_rollback_revocation("alice").await.unwrap();
    assert_revoked(&cluster, &stolen).await;
}

async fn repeating_a_revocation_spares_the_recovery_and_the_new_device(cluster: Cluster) {
    let (stolen, card) = Device::with_wallet(&cluster, "alice").await;
    let revoke = || cluster.storages[0].revoke_device("alice", stolen.identity().public());
    let new = Device::new(&cluster, "alice");
    revoke().await.unwrap();

    let request = new.start_recovery(&cluster, &card).await.unwrap();
    revoke().await.unwrap();
    new.finish_recovery(&cluster, &card, &request).await.unwrap();

    revoke().await.unwrap();
    new.pay(&cluster, "one", 1).await.unwrap();
}

async fn a_new_vault_must_be_empty_and_cancels_pending_recoveries(mut cluster: Cluster) {
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    let replace = |database: &TestDatabase, vault: &TestDatabase, secret: [u8; 32]| {
        let secret = ServerSecret::from_bytes(secret.into());
        Storage::replace_vault(database.location(), vault.location(), secret, master_keys(&[1]))
    };
    let (empty, new) = (cluster.vault.another(), Device::new(&cluster, "alice"));
    let request = new.start_recovery(&cluster, &card).await.unwrap();
    assert_fails!(replace(&cluster.database, &empty, [1; 32]).await, ServerError::StorageMismatch);
    for (database, vault) in [
        (&cluster.database, &cluster.vault),
        (&cluster.database, &cluster.database),
        (&cluster.database.another(), &empty),
    ] {
        assert_fails!(replace(database, vault, SECRET).await, ServerError::Config(_));
    }

    for _repeat in 0..2 {
        replace(&cluster.database, &empty, SECRET).await.unwrap();
    }
    assert_fails!(cluster.open(master_keys(&[1])).await, ServerError::StorageMismatch);
    cluster.vault = empty;
    cluster.reopen(&[1]).await;

    let cancelled = new.finish_recovery(&cluster, &card, &request).await;
    assert_fails!(cancelled, PartyError::Wallet(WalletError::NotPending));
    cluster.back_up("old");
    device.pay(&cluster, "one", 1).await.unwrap();
    cluster.restore("old");
    assert_eq!(cluster.storages[0].thaw_all().await.unwrap().thawed, ["alice"]);
}
