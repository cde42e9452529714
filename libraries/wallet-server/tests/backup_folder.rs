//! The loss of the database and the vault, and their restore from the backup folder.

use std::fs;
use std::mem::replace;
use std::path::PathBuf;

use quorate_core::id::{KeyId, Purpose};
use quorate_core::party::channel::{ChannelError, Decline};
use quorate_core::party::remote::ServerRefusal;
use quorate_core::party::wallet::WalletError;
use quorate_core::party::{PartyError, RecordStore as _};
use quorate_wallet_server::{
    ServerConfig, ServerError, ServerSecret, Storage, ThawReport, WalletServer,
};
use tempfile::TempDir;

use crate::cluster::{Cluster, LIMIT, SECRET, TestDatabase, master_keys, open_storage};
use crate::device::{Device, refusal};
use crate::durability::fail_writes;
use crate::revocation::{assert_revoked, copy_of, veto};

on_both_databases!(
    new_and_existing_wallets_sign_and_recover_after_a_restore,
    a_refresh_that_is_aborted_at_any_write_leaves_a_wallet_that_signs,
    a_rotation_succeeds_only_once_the_folder_needs_no_earlier_key,
    devices_that_were_shut_out_stay_out,
    a_restore_keeps_charges_and_cancels_recoveries,
    a_restore_keeps_every_idempotency_key_and_the_last_charge,
    a_restore_gives_each_wallet_of_a_name_its_own_idempotency_keys,
    a_restore_takes_an_earlier_databases_idempotency_keys_from_their_former_wallet,
    a_restore_freezes_a_wallet_whose_idempotency_keys_may_be_lost,
    a_restore_binds_no_key_whose_charge_missed_the_folder,
    signatures_only_append_to_the_idempotency_keys,
    no_signature_leaves_before_the_folder_has_its_charge,
    a_torn_idempotency_key_is_repaired_and_a_damaged_one_is_refused,
    a_default_replica_starts_only_with_a_backup_folder_elsewhere,
    only_an_operator_gives_wallets_a_new_folder,
    a_folder_without_an_id_gets_one_at_the_next_start,
    without_the_folder_a_wallet_vetoes_and_keeps_its_share,
    no_reply_shows_a_commit_that_the_folder_lacks,
    an_earlier_database_never_overwrites_the_folder,
    a_surviving_vault_detects_an_earlier_copy_of_the_folder,
    a_damaged_or_foreign_folder_is_refused,
    a_snapshot_of_the_machine_undoes_no_veto_and_no_charge,
    an_operators_veto_reaches_the_folder_before_the_command_ends,
    a_restore_cancels_the_recovery_of_a_wallet_without_a_file,
    a_restore_updates_a_database_whose_key_is_in_the_vault,
    interrupted_ceremonies_cannot_fill_a_wallets_file,
    no_backup_is_written_through_a_link,
);

/// A backup folder on a volume that can be unmounted.
pub(crate) struct Volume(TempDir);

impl Volume {
    /// Restarts the cluster with a new backup folder.
    pub(crate) async fn attach(cluster: &mut Cluster) -> Self {
        let volume = Self::empty();
        volume.adopt(cluster, &[1]).await;
        volume
    }

    /// Restarts the cluster with this folder and these master keys.
    pub(crate) async fn adopt(&self, cluster: &mut Cluster, numbers: &[u8]) {
        cluster.backup_folder = Some(self.folder());
        let (database, vault) = (cluster.database_location(), cluster.vault.location());
        let secret = ServerSecret::from_bytes(SECRET.into());
        Storage::adopt_backup_folder(database, vault, secret, master_keys(numbers)).await.unwrap();
        cluster.reopen(numbers).await;
    }

    fn empty() -> Self {
        let volume = Self(tempfile::tempdir().unwrap());
        fs::create_dir(volume.folder()).unwrap();
        volume
    }

    fn folder(&self) -> PathBuf {
        self.0.path().join("mount")
    }

    fn file(&self, wallet: &str) -> PathBuf {
        self.folder().join(format!("{wallet}.wallet"))
    }

    fn idempotency_files(&self) -> Vec<PathBuf> {
        let files = fs::read_dir(self.folder()).unwrap().map(|entry| entry.unwrap().path());
        files.filter(|file| file.extension() == Some("idempotency".as_ref())).collect()
    }

    /// Leaves an empty mount point, until the result is called.
    fn unmount(&self) -> impl FnOnce() {
        let aside = self.0.path().join("unmounted");
        fs::rename(self.folder(), &aside).unwrap();
        fs::create_dir(self.folder()).unwrap();
        move || {
            fs::rename(self.folder(), self.0.path().join("mount point")).unwrap();
            fs::rename(aside, self.folder()).unwrap();
        }
    }

    /// Moves the cluster to empty databases, and to a copy of the folder as it is now, which the
    /// lost replicas cannot write.
    pub(crate) fn lose_disk(&self, cluster: &mut Cluster) -> Self {
        let copy = Self::empty();
        for entry in fs::read_dir(self.folder()).unwrap().map(Result::unwrap) {
            if entry.path().extension().is_none_or(|extension| extension != "part") {
                fs::copy(entry.path(), copy.folder().join(entry.file_name())).unwrap();
            }
        }

        cluster.replicas.clear();
        cluster.backup_folder = Some(copy.folder());
        take_databases(cluster);
        copy
    }
}

/// Gives the cluster an empty database and vault, and returns the earlier ones.
fn take_databases(cluster: &mut Cluster) -> [TestDatabase; 2] {
    [&mut cluster.database, &mut cluster.vault].map(|it| replace(it, it.another()))
}

/// Restores with these master keys, and starts the replicas.
pub(crate) async fn restore(
    cluster: &mut Cluster,
    numbers: &[u8],
) -> Result<ThawReport, ServerError> {
    let (database, vault) = (cluster.database_location(), cluster.vault.location());
    let secret = ServerSecret::from_bytes(SECRET.into());
    let (_, report) = Storage::restore(database, vault, secret, master_keys(numbers)).await?;
    cluster.reopen(numbers).await;
    Ok(report)
}

async fn new_and_existing_wallets_sign_and_recover_after_a_restore(mut cluster: Cluster) {
    let existing = Device::with_wallet(&cluster, "existing").await;
    let volume = Volume::attach(&mut cluster).await;
    let new = Device::with_wallet(&cluster, "new").await;

    let _volume = volume.lose_disk(&mut cluster);
    for _repeat in 0..2 {
        assert_eq!(restore(&mut cluster, &[1]).await.unwrap(), ThawReport::default());
    }

    for (device, card) in [existing, new] {
        device.pay(&cluster, "one", 1).await.unwrap();
        let next = Device::new(&cluster, &device.wallet);
        next.recover(&cluster, &card).await.unwrap();
        next.pay(&cluster, "two", 1).await.unwrap();
    }
}

async fn no_backup_is_written_through_a_link(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let outside = volume.0.path().join("outside");
    fs::write(&outside, "another file").unwrap();
    std::os::unix::fs::symlink(&outside, volume.folder().join("alice.part")).unwrap();

    Device::with_wallet(&cluster, "alice").await;

    assert_eq!(fs::read(&outside).unwrap(), b"another file");
    assert!(volume.file("alice").symlink_metadata().unwrap().is_file());
}

async fn a_refresh_that_is_aborted_at_any_write_leaves_a_wallet_that_signs(mut cluster: Cluster) {
    const SEQUENCE: &str = "SELECT CAST(min(sequence) AS INTEGER) FROM quorate_wallets";
    let volume = Volume::attach(&mut cluster).await;

    // The writes are the session's id, the backup, the share, the certificate and two erasures.
    let mut devices = Vec::new();
    for writes in 0..6 {
        let (device, _) = Device::with_wallet(&cluster, &format!("w{writes}")).await;
        let created = usize::try_from(cluster.database.integer(SEQUENCE)).unwrap();
        let repair = fail_writes(&cluster.database, "quorate_wallets", created + writes);
        device.refresh(&cluster, 1).await.unwrap_err();
        repair();
        devices.push(device);
    }

    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();

    let mut epochs = Vec::new();
    for device in devices {
        let mut party = device.party(&cluster).await;
        Box::pin(party.sync_wallet(&device.wallet)).await.unwrap();
        epochs.push(party.wallet(&device.wallet).await.unwrap().public().epoch().0);
        device.pay(&cluster, "one", 1).await.unwrap();
    }
    assert_eq!(epochs, [0, 0, 0, 0, 1, 1]);
}

async fn a_rotation_succeeds_only_once_the_folder_needs_no_earlier_key(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let operator = cluster.open(master_keys(&[1, 2])).await.unwrap();
    operator.activate_master_key(2).await.unwrap();

    let mount = volume.unmount();
    assert_fails!(operator.rewrap_shares().await, ServerError::BackupFolder(_));
    assert_fails!(cluster.open(master_keys(&[2])).await, ServerError::MasterKeyMissing(1));
    mount();

    // The disk is lost before the rewrap is repeated.
    let _original = take_databases(&mut cluster);
    let _volume = volume.lose_disk(&mut cluster);
    assert_fails!(restore(&mut cluster, &[2]).await, ServerError::BackupMismatch(_));
    restore(&mut cluster, &[1, 2]).await.unwrap();
    cluster.reopen(&[2]).await;
    device.pay(&cluster, "one", 1).await.unwrap();

    // The disk is lost after it.
    assert_eq!(operator.rewrap_shares().await.unwrap(), 0);
    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[2]).await.unwrap();
    device.pay(&cluster, "two", 1).await.unwrap();
}

async fn devices_that_were_shut_out_stay_out(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let storage = cluster.storages[0].clone();

    let (refreshed, _) = Device::with_wallet(&cluster, "refreshed").await;
    let stolen_copy = copy_of(&refreshed);
    refreshed.refresh(&cluster, 1).await.unwrap();

    let (replaced, card) = Device::with_wallet(&cluster, "replaced").await;
    Device::new(&cluster, "replaced").recover(&cluster, &card).await.unwrap();

    let (released, card) = Device::with_wallet(&cluster, "released").await;
    let next = Device::new(&cluster, "released");
    let request = next.start_recovery(&cluster, &card).await.unwrap();
    next.collect_parts(&cluster, &card, &request).await.unwrap();

    let (revoked, _) = Device::with_wallet(&cluster, "revoked").await;
    storage.revoke_device("revoked", revoked.identity().public()).await.unwrap();

    let (retired, _) = Device::with_wallet(&cluster, "retired").await;
    let retired_key = key_of(&cluster, "retired").await;
    storage.retire_wallet("retired", retired_key).await.unwrap();

    let (erased, _) = Device::with_wallet(&cluster, "erased").await;
    let erased_key = key_of(&cluster, "erased").await;
    storage.freeze_wallet("erased").await.unwrap();
    storage.erase_wallets("erased", &[erased_key]).await.unwrap();

    let (frozen, _) = Device::with_wallet(&cluster, "frozen").await;
    storage.freeze_wallet("frozen").await.unwrap();

    let _volume = volume.lose_disk(&mut cluster);
    assert_eq!(restore(&mut cluster, &[1]).await.unwrap().frozen, ["erased", "frozen"]);

    for device in [&replaced, &revoked, &retired] {
        assert_revoked(&cluster, device).await;
    }
    for device in [&frozen, &erased] {
        assert_eq!(refusal(device.pay(&cluster, "one", 1).await), ServerRefusal::Frozen);
    }
    for device in [&stolen_copy, &released] {
        device.pay(&cluster, "one", 1).await.unwrap_err();
    }
    refreshed.pay(&cluster, "one", 1).await.unwrap();

    let storage = &cluster.storages[0];
    assert!(storage.wallet_even_if_frozen("erased").await.unwrap().is_none());
    storage.undo_retirement("retired", retired_key).await.unwrap();
    retired.pay(&cluster, "one", 1).await.unwrap();
}

async fn a_restore_keeps_charges_and_cancels_recoveries(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    // A change of guardians is pending, and signing goes on.
    let request = device.start_recovery(&cluster, &card).await.unwrap();
    device.pay(&cluster, "one", 60).await.unwrap();

    // Failed checks are in this record.
    let channels = async |cluster: &Cluster| {
        let mut store = cluster.storages[0].store("alice").await.unwrap();
        store.get("channels.alice").await.unwrap().unwrap()
    };
    let before = channels(&cluster).await;

    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();

    assert_eq!(channels(&cluster).await, before);
    let revived = device.finish_recovery(&cluster, &card, &request).await;
    assert_fails!(revived, PartyError::Wallet(WalletError::NotPending));
    device.assert_remaining(&cluster, 40).await;
}

/// Checks that each key was approved for its amount, and for no other.
async fn assert_bound(cluster: &Cluster, device: &Device, payments: &[(&str, u128)]) {
    for &(key, amount) in payments {
        assert_fails!(
            device.pay(cluster, key, amount + 1).await,
            PartyError::Channel(ChannelError::Declined(Decline::IdempotencyMismatch))
        );
        device.pay(cluster, key, amount).await.unwrap();
    }
}

async fn a_restore_keeps_every_idempotency_key_and_the_last_charge(mut cluster: Cluster) {
    let payments = [("a", 1), ("b", 2), ("c", 3), ("d", 4), ("e", 5), ("f", 6), ("g", 7), ("h", 8)];
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let pay = async |cluster: &Cluster, index: usize| {
        let (key, amount) = payments[index];
        device.pay(cluster, key, amount).await.unwrap();
    };
    pay(&cluster, 0).await;
    let volume = Volume::attach(&mut cluster).await;

    // As during an upgrade, replicas without the folder sign after it was filled.
    cluster.backup_folder = None;
    cluster.reopen(&[1]).await;
    pay(&cluster, 1).await;
    pay(&cluster, 2).await;
    cluster.backup_folder = Some(volume.folder());
    cluster.reopen(&[1]).await;

    tokio::join!(pay(&cluster, 3), pay(&cluster, 4), pay(&cluster, 5));
    pay(&cluster, 6).await;
    pay(&cluster, 7).await;

    // The second restore shows that the first has left the folder whole.
    let volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();
    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();

    assert_bound(&cluster, &device, &payments).await;
    device.assert_remaining(&cluster, LIMIT - 36).await;
}

async fn a_restore_gives_each_wallet_of_a_name_its_own_idempotency_keys(mut cluster: Cluster) {
    let (first, _) = Device::with_wallet(&cluster, "alice").await;
    let first_key = key_of(&cluster, "alice").await;
    first.pay(&cluster, "one", 1).await.unwrap();
    first.pay(&cluster, "two", 2).await.unwrap();
    cluster.storages[0].retire_wallet("alice", first_key).await.unwrap();

    let volume = Volume::attach(&mut cluster).await;
    let (second, _) = Device::with_wallet(&cluster, "alice").await;
    second.pay(&cluster, "one", 10).await.unwrap();
    second.pay(&cluster, "three", 30).await.unwrap();

    let volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();
    second.pay(&cluster, "two", 20).await.unwrap();
    assert_bound(&cluster, &second, &[("one", 10), ("three", 30)]).await;

    let storage = &cluster.storages[0];
    assert_eq!(volume.idempotency_files().len(), 2);
    storage.erase_wallets("alice", &[key_of(&cluster, "alice").await]).await.unwrap();
    assert_eq!(volume.idempotency_files().len(), 1);
    storage.undo_retirement("alice", first_key).await.unwrap();
    assert_bound(&cluster, &first, &[("one", 1), ("two", 2)]).await;
}

async fn key_of(cluster: &Cluster, wallet: &str) -> KeyId {
    cluster.storages[0].wallet(wallet).await.unwrap().unwrap().public().key_id()
}

async fn a_restore_takes_an_earlier_databases_idempotency_keys_from_their_former_wallet(
    mut cluster: Cluster,
) {
    let _volume = Volume::attach(&mut cluster).await;
    let storage = cluster.storages[0].clone();
    let (erased, _) = Device::with_wallet(&cluster, "alice").await;
    let (returned, _) = Device::with_wallet(&cluster, "bob").await;
    for device in [&erased, &returned] {
        device.pay(&cluster, "one", 1).await.unwrap();
        device.pay(&cluster, "two", 2).await.unwrap();
    }
    let returned_key = key_of(&cluster, "bob").await;
    storage.retire_wallet("bob", returned_key).await.unwrap();
    cluster.back_up("old");

    storage.erase_wallets("alice", &[key_of(&cluster, "alice").await]).await.unwrap();
    let (next, _) = Device::with_wallet(&cluster, "alice").await;
    storage.undo_retirement("bob", returned_key).await.unwrap();

    cluster.restore("old");
    restore(&mut cluster, &[1]).await.unwrap();

    assert_bound(&cluster, &returned, &[("one", 1), ("two", 2)]).await;
    let retired = storage.retire_wallet("bob", returned_key).await;
    let paid = next.pay(&cluster, "one", 1).await;
    assert!(retired.is_ok() && paid.is_ok(), "{retired:?} {paid:?}");
}

/// A copy of a folder that is in use has files from different moments.
async fn a_restore_freezes_a_wallet_whose_idempotency_keys_may_be_lost(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (missing, _) = Device::with_wallet(&cluster, "missing").await;
    let (short, _) = Device::with_wallet(&cluster, "short").await;
    let (whole, _) = Device::with_wallet(&cluster, "whole").await;
    let file_of = |volume: &Volume, wallet: &str| {
        let mut files = volume.idempotency_files().into_iter();
        files.find(|file| file.file_prefix() == Some(wallet.as_ref())).unwrap()
    };
    for device in [&missing, &short, &whole] {
        device.pay(&cluster, "one", 1).await.unwrap();
    }
    let earlier = fs::read(file_of(&volume, "short")).unwrap();
    short.pay(&cluster, "two", 2).await.unwrap();

    // A database that is up to date has the keys itself.
    fs::remove_file(file_of(&volume, "whole")).unwrap();
    assert_eq!(restore(&mut cluster, &[1]).await.unwrap(), ThawReport::default());

    let volume = volume.lose_disk(&mut cluster);
    fs::remove_file(file_of(&volume, "missing")).unwrap();
    fs::write(file_of(&volume, "short"), earlier).unwrap();
    for _repeat in 0..2 {
        assert_eq!(restore(&mut cluster, &[1]).await.unwrap().frozen, ["missing", "short"]);
    }
    for device in [&missing, &short] {
        assert_eq!(refusal(device.pay(&cluster, "one", 5).await), ServerRefusal::Frozen);
    }
    assert_bound(&cluster, &whole, &[("one", 1)]).await;

    cluster.storages[0].accept_rollback("short").await.unwrap();
    cluster.storages[0].undo_rollback_revocation("short").await.unwrap();
    assert_bound(&cluster, &short, &[("one", 1), ("two", 2)]).await;
}

async fn a_restore_binds_no_key_whose_charge_missed_the_folder(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    device.pay(&cluster, "one", 1).await.unwrap();
    let earlier = fs::read(volume.file("alice")).unwrap();
    device.pay(&cluster, "two", 2).await.unwrap();

    // The state after a crash between the two files.
    let volume = volume.lose_disk(&mut cluster);
    fs::write(volume.file("alice"), earlier).unwrap();
    restore(&mut cluster, &[1]).await.unwrap();

    assert_bound(&cluster, &device, &[("one", 1)]).await;
    device.pay(&cluster, "two", 2).await.unwrap();
    device.assert_remaining(&cluster, LIMIT - 3).await;
}

async fn signatures_only_append_to_the_idempotency_keys(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let assert_appended = async |[first, second, third]: [&str; 3]| {
        device.pay(&cluster, first, 1).await.unwrap();
        let before = fs::read(&volume.idempotency_files()[0]).unwrap();
        tokio::try_join!(device.pay(&cluster, second, 1), device.pay(&cluster, third, 1)).unwrap();

        let after = fs::read(&volume.idempotency_files()[0]).unwrap();
        assert_eq!(after.strip_prefix(&before[..]).map(<[u8]>::len), Some(2 * 136), "{first}");
    };
    assert_appended(["a", "b", "c"]).await;

    // As a second migration does, this brings a key back while it is retired.
    let storage = &cluster.storages[0];
    let mut store = storage.store("alice").await.unwrap();
    let mut records = Vec::new();
    for name in store.list("wallet").await.unwrap() {
        records.push((store.get(&name).await.unwrap().unwrap(), name));
    }
    storage.retire_wallet("alice", key_of(&cluster, "alice").await).await.unwrap();
    for (value, name) in records {
        store.put(&name, &value).await.unwrap();
    }
    assert_appended(["d", "e", "f"]).await;
}

async fn no_signature_leaves_before_the_folder_has_its_charge(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;

    // The wallet's file can be read but not replaced, so the charge is committed and not copied.
    let draft = volume.folder().join("alice.part");
    fs::create_dir(&draft).unwrap();
    for _repeat in 0..2 {
        device.pay(&cluster, "one", 60).await.unwrap_err();
    }
    let remaining = cluster.storages[0].remaining_limit("alice", "daily", LIMIT).await;
    assert_eq!(remaining.unwrap(), 40);

    fs::remove_dir(draft).unwrap();
    device.pay(&cluster, "one", 60).await.unwrap();

    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();
    device.assert_remaining(&cluster, 40).await;
}

async fn a_torn_idempotency_key_is_repaired_and_a_damaged_one_is_refused(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let tear = |volume: &Volume| {
        let file = volume.idempotency_files().remove(0);
        fs::write(&file, [fs::read(&file).unwrap(), vec![0; 50]].concat()).unwrap();
    };
    device.pay(&cluster, "one", 1).await.unwrap();
    tear(&volume);
    device.pay(&cluster, "two", 2).await.unwrap();

    let volume = volume.lose_disk(&mut cluster);
    tear(&volume);
    let file = volume.idempotency_files().remove(0);
    let torn = fs::read(&file).unwrap();
    fs::write(&file, [&[!torn[0]], &torn[1..]].concat()).unwrap();
    let error = restore(&mut cluster, &[1]).await.unwrap_err();
    assert!(error.to_string().contains(".idempotency is damaged"), "{error}");

    fs::write(&file, torn).unwrap();
    restore(&mut cluster, &[1]).await.unwrap();
    assert_bound(&cluster, &device, &[("one", 1), ("two", 2)]).await;
}

async fn a_default_replica_starts_only_with_a_backup_folder_elsewhere(cluster: Cluster) {
    let start = async |database| {
        let storage = open_storage(database, cluster.vault.location(), master_keys(&[1])).await?;
        WalletServer::new(storage, cluster.backend.clone(), ServerConfig::default()).await
    };
    let database = cluster.database.default_location();
    assert_fails!(start(database.clone()).await, ServerError::Config(_));

    if let TestDatabase::Sqlite(_) = cluster.database {
        let mount_point = tempfile::tempdir().unwrap();
        let beside = database.clone().with_backup_folder(mount_point.path());
        assert_fails!(start(beside).await, ServerError::Config(_));
        assert_eq!(fs::read_dir(mount_point.path()).unwrap().count(), 0);
    }

    let elsewhere = tempfile::tempdir_in("/dev/shm").unwrap();
    start(database.with_backup_folder(elsewhere.path())).await.unwrap();
}

/// Does what a replica does to the folder when it starts.
async fn start_on(cluster: &mut Cluster, volume: &Volume) -> Result<(), ServerError> {
    cluster.backup_folder = Some(volume.folder());
    cluster.open(master_keys(&[1])).await?.update_backup_folder().await
}

async fn only_an_operator_gives_wallets_a_new_folder(mut cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let first = Volume::empty();
    assert_fails!(start_on(&mut cluster, &first).await, ServerError::BackupFolder(_));
    first.adopt(&mut cluster, &[1]).await;

    let mount = first.unmount();
    assert_fails!(start_on(&mut cluster, &first).await, ServerError::BackupFolder(_));
    assert_eq!(fs::read_dir(first.folder()).unwrap().count(), 0);
    mount();
    start_on(&mut cluster, &first).await.unwrap();

    // A mount point can have been the folder once, during an outage of its volume.
    let second = Volume::attach(&mut cluster).await;
    assert_fails!(start_on(&mut cluster, &first).await, ServerError::BackupMismatch(_));
    assert_fails!(restore(&mut cluster, &[1]).await, ServerError::BackupMismatch(_));
    let command = cluster.open(master_keys(&[1])).await.unwrap();
    let key = key_of(&cluster, "alice").await;
    assert_fails!(command.retire_wallet("alice", key).await, ServerError::BackupMismatch(_));

    let _volume = second.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();
    device.pay(&cluster, "one", 1).await.unwrap();
    assert_fails!(start_on(&mut cluster, &first).await, ServerError::BackupMismatch(_));
}

async fn a_folder_without_an_id_gets_one_at_the_next_start(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    Device::with_wallet(&cluster, "alice").await;
    let id = volume.folder().join("id");
    fs::remove_file(&id).unwrap();
    assert_fails!(start_on(&mut cluster, &volume).await, ServerError::BackupMismatch(_));

    // This is the state that release 0.2.0 leaves.
    cluster.database.execute("DELETE FROM quorate_backup_folder");
    let mount = volume.unmount();
    assert_fails!(start_on(&mut cluster, &volume).await, ServerError::BackupFolder(_));
    mount();
    start_on(&mut cluster, &volume).await.unwrap();

    let stored = cluster.database.bytes("SELECT value FROM quorate_backup_folder");
    assert_eq!(fs::read(id).unwrap(), stored);
}

async fn without_the_folder_a_wallet_vetoes_and_keeps_its_share(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let storage = &cluster.storages[0];
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    let mount = volume.unmount();

    let new = Device::new(&cluster, "bob");
    new.generate(&cluster, Purpose::Ed25519).await.unwrap_err();
    device.refresh(&cluster, 1).await.unwrap_err();
    let key = storage.wallet("alice").await.unwrap().unwrap().public().key_id();
    assert_fails!(storage.retire_wallet("alice", key).await, ServerError::BackupFolder(_));
    assert_fails!(storage.erase_wallets("alice", &[key]).await, ServerError::BackupFolder(_));

    let thief = Device::new(&cluster, "alice");
    let request = thief.start_recovery(&cluster, &card).await.unwrap();
    thief.collect_parts(&cluster, &card, &request).await.map(drop).unwrap_err();
    veto(&cluster, &device).await.unwrap();
    device.pay(&cluster, "one", 1).await.unwrap_err();
    assert_eq!(storage.remaining_limit("alice", "daily", LIMIT).await.unwrap(), LIMIT);

    // A revocation stops the device at once, but succeeds only with the folder.
    let revoke = || storage.revoke_device("alice", device.identity().public());
    assert_fails!(revoke().await, ServerError::BackupFolder(_));
    mount();
    device.pay(&cluster, "two", 1).await.unwrap_err();
    revoke().await.unwrap();
    new.generate(&cluster, Purpose::Ed25519).await.unwrap();

    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();
    assert_revoked(&cluster, &device).await;
    new.pay(&cluster, "one", 1).await.unwrap();
}

async fn no_reply_shows_a_commit_that_the_folder_lacks(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let created = fs::read(volume.file("alice")).unwrap();
    cluster.back_up_vault("created");
    let interrupted = copy_of(&device);
    device.refresh(&cluster, 1).await.unwrap();

    // The state after a crash between the commit and its copy.
    fs::write(volume.file("alice"), created).unwrap();
    cluster.restore_vault("created");
    let mount = volume.unmount();
    let sync = Box::pin(interrupted.party(&cluster).await.sync_wallet("alice")).await;
    assert_eq!(refusal(sync), ServerRefusal::Unavailable);

    mount();
    cluster.storages[0].wallet("alice").await.unwrap();
    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();
    device.pay(&cluster, "one", 1).await.unwrap();
}

async fn an_earlier_database_never_overwrites_the_folder(mut cluster: Cluster) {
    let _volume = Volume::attach(&mut cluster).await;
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    let stolen_copy = copy_of(&alice);
    cluster.back_up("old");
    cluster.back_up_vault("old");
    alice.refresh(&cluster, 1).await.unwrap();
    let (bob, _) = Device::with_wallet(&cluster, "bob").await;

    let storage = cluster.storages[0].clone();
    cluster.restore("old");
    assert_fails!(storage.accept_rollback("alice").await, ServerError::BackupMismatch(_));

    // The whole machine returns to a snapshot, so the vault detects nothing.
    cluster.restore_vault("old");
    assert_fails!(storage.update_backup_folder().await, ServerError::BackupMismatch(_));
    let revoked = storage.revoke_device("alice", alice.identity().public()).await;
    assert_fails!(revoked, ServerError::BackupMismatch(_));
    Device::new(&cluster, "bob").generate(&cluster, Purpose::Ed25519).await.unwrap_err();

    assert_eq!(restore(&mut cluster, &[1]).await.unwrap(), ThawReport::default());
    stolen_copy.pay(&cluster, "one", 1).await.unwrap_err();
    for device in [alice, bob] {
        device.pay(&cluster, "one", 1).await.unwrap();
    }
}

async fn a_surviving_vault_detects_an_earlier_copy_of_the_folder(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (charged, _) = Device::with_wallet(&cluster, "charged").await;
    let (revoked, _) = Device::with_wallet(&cluster, "revoked").await;
    let files = ["charged", "revoked"].map(|name| (name, fs::read(volume.file(name)).unwrap()));
    charged.pay(&cluster, "one", 1).await.unwrap();
    cluster.storages[0].revoke_device("revoked", revoked.identity().public()).await.unwrap();

    let [_, vault] = take_databases(&mut cluster);
    let volume = volume.lose_disk(&mut cluster);
    cluster.vault = vault;
    for (name, bytes) in files {
        fs::write(volume.file(name), bytes).unwrap();
    }

    let report = restore(&mut cluster, &[1]).await.unwrap();
    assert_eq!([report.thawed, report.frozen], [["charged"], ["revoked"]]);
    charged.pay(&cluster, "two", 1).await.unwrap();
    assert_eq!(refusal(revoked.pay(&cluster, "one", 1).await), ServerRefusal::Frozen);
}

async fn a_damaged_or_foreign_folder_is_refused(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    Device::with_wallet(&cluster, "bob").await;
    let [whole, foreign] = ["alice", "bob"].map(|name| fs::read(volume.file(name)).unwrap());
    let volume = volume.lose_disk(&mut cluster);

    let (database, vault) = (cluster.database_location(), cluster.vault.location());
    let secret = ServerSecret::from_bytes([1; 32].into());
    let restored = Storage::restore(database, vault, secret, master_keys(&[1])).await;
    assert_fails!(restored, ServerError::BackupMismatch(_));

    for damaged in [&whole[..0], &whole[..whole.len() - 1], &foreign] {
        fs::write(volume.file("alice"), damaged).unwrap();
        let error = restore(&mut cluster, &[1]).await.unwrap_err();
        assert!(error.to_string().contains("alice.wallet is damaged"), "{error}");
        assert_eq!(fs::read(volume.file("alice")).unwrap(), damaged);
    }

    fs::write(volume.file("alice"), whole).unwrap();
    restore(&mut cluster, &[1]).await.unwrap();
    device.pay(&cluster, "one", 1).await.unwrap();
}

async fn a_snapshot_of_the_machine_undoes_no_veto_and_no_charge(mut cluster: Cluster) {
    let _volume = Volume::attach(&mut cluster).await;
    let storage = cluster.storages[0].clone();
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    let thief = Device::new(&cluster, "alice");
    let request = thief.start_recovery(&cluster, &card).await.unwrap();
    cluster.back_up("pending");
    cluster.back_up_vault("pending");

    veto(&cluster, &device).await.unwrap();
    device.pay(&cluster, "one", 60).await.unwrap();
    storage.update_backup_folder().await.unwrap();

    cluster.restore("pending");
    cluster.restore_vault("pending");
    assert_fails!(storage.update_backup_folder().await, ServerError::BackupMismatch(_));

    restore(&mut cluster, &[1]).await.unwrap();
    let revived = thief.finish_recovery(&cluster, &card, &request).await;
    assert_fails!(revived, PartyError::Wallet(WalletError::NotPending));
    device.assert_remaining(&cluster, 40).await;
}

async fn an_operators_veto_reaches_the_folder_before_the_command_ends(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let storage = &cluster.storages[0];
    Device::with_wallet(&cluster, "alice").await;
    let before = fs::read(volume.file("alice")).unwrap();

    storage.cancel_recovery("alice").await.unwrap();
    assert!(fs::read(volume.file("alice")).unwrap() != before);

    let _mount = volume.unmount();
    storage.cancel_recovery("alice").await.unwrap();
}

async fn a_restore_cancels_the_recovery_of_a_wallet_without_a_file(mut cluster: Cluster) {
    let (_, card) = Device::with_wallet(&cluster, "alice").await;
    let thief = Device::new(&cluster, "alice");
    let request = thief.start_recovery(&cluster, &card).await.unwrap();

    let volume = Volume::attach(&mut cluster).await;
    fs::remove_file(volume.file("alice")).unwrap();
    restore(&mut cluster, &[1]).await.unwrap();

    let revived = thief.finish_recovery(&cluster, &card, &request).await;
    assert_fails!(revived, PartyError::Wallet(WalletError::NotPending));
}

async fn a_restore_updates_a_database_whose_key_is_in_the_vault(mut cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.move_key_to_vault();
    cluster.back_up("old");

    let volume = Volume::empty();
    volume.adopt(&mut cluster, &[2]).await;
    device.refresh(&cluster, 1).await.unwrap();

    cluster.restore("old");
    assert_eq!(restore(&mut cluster, &[2]).await.unwrap(), ThawReport::default());
    device.pay(&cluster, "one", 1).await.unwrap();
}

/// A device can interrupt its own ceremonies at will. A file that outgrew its bound would stop the
/// wallet's recovery, and the start of every replica.
async fn interrupted_ceremonies_cannot_fill_a_wallets_file(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let length = |wallet| fs::metadata(volume.file(wallet)).unwrap().len();

    // The second wallet's creation has never finished.
    for wallet in ["alice", "bob"] {
        let mut store = cluster.storages[0].store(wallet).await.unwrap();
        store.erase("absent").await.unwrap();
        let before = length(wallet);
        for kind in ["wallet-copy", "wallet-backup", "wallet-share"] {
            store.put(&format!("{kind}.{wallet}.1.00"), b"leftover").await.unwrap();
        }
        assert_eq!(length(wallet), before);
    }

    let _volume = volume.lose_disk(&mut cluster);
    restore(&mut cluster, &[1]).await.unwrap();
    device.pay(&cluster, "one", 1).await.unwrap();
}
