//! Failed writes, restores of the database, and the destruction of the vault's keys.

use quorate_core::id::Purpose;
use quorate_core::party::remote::ServerRefusal;
use quorate_core::party::wallet::{GuardianPart, RecoveryRequest, WalletCard, WalletError};
use quorate_core::party::{PartyError, RecordStore as _};
use quorate_testkit::size::quick_or_full;
use quorate_wallet_server::ServerError;

use crate::cluster::{Cluster, TestDatabase};
use crate::device::{Device, payment, refusal};

on_both_databases!(
    a_crash_at_any_write_leaves_a_matching_share_and_backup,
    no_share_leaves_unless_its_charge_and_mark_are_stored,
    a_restore_freezes_the_wallets_that_lost_a_change,
    the_vaults_key_opens_earlier_backups_until_it_is_destroyed,
    a_partial_restore_does_not_destroy_a_live_key,
);

/// Makes `table` refuse a wallet's sequence numbers above `last`, until the result is called.
pub(crate) fn fail_writes(database: &TestDatabase, table: &str, last: usize) -> impl FnOnce() {
    let (add, remove) = match database {
        TestDatabase::Postgres(_) => (
            format!(
                "ALTER TABLE {table} ADD CONSTRAINT crash CHECK (sequence <= {last}) NOT VALID"
            ),
            format!("ALTER TABLE {table} DROP CONSTRAINT crash"),
        ),
        TestDatabase::Sqlite(_) => {
            let action = format!("WHEN NEW.sequence > {last} BEGIN SELECT RAISE(ABORT, ''); END");
            let trigger = |on| format!("CREATE TRIGGER on_{on} AFTER {on} ON {table} {action};");
            let remove = "DROP TRIGGER on_insert; DROP TRIGGER on_update";
            (trigger("insert") + &trigger("update"), remove.to_owned())
        }
    };
    database.execute(&add);
    move || database.execute(&remove)
}

/// The places where a write can fail: before its commit, and after it.
const fn failure_points(cluster: &Cluster) -> [(&TestDatabase, &'static str); 2] {
    [(&cluster.database, "quorate_wallets"), (&cluster.vault, "quorate_marks")]
}

/// The results that an application keeps, so that it can repeat an interrupted call.
#[derive(Default)]
struct Progress {
    card: Option<WalletCard>,
    release: Option<(RecoveryRequest, [GuardianPart; 2])>,
}

/// Creates, refreshes and recovers a wallet, or continues to.
async fn run_lifecycle(
    cluster: &Cluster,
    [old, new]: &[Device; 2],
    progress: &mut Progress,
) -> Result<(), PartyError> {
    if progress.card.is_none() {
        old.generate(cluster, Purpose::Ed25519).await?;
        progress.card = Some(old.refresh(cluster, 1).await?.card());
    }
    if let (Some(card), None) = (&progress.card, &progress.release) {
        let request = new.start_recovery(cluster, card).await?;
        let parts = new.collect_parts(cluster, card, &request).await?;
        progress.release = Some((request, parts));
    }
    let (request, parts) = progress.release.as_ref().unwrap();
    Box::pin(new.party(cluster).await.restore(request, parts)).await.map(drop)
}

async fn a_crash_at_any_write_leaves_a_matching_share_and_backup(cluster: Cluster) {
    // The database, the vault, the old device and the new device.
    for (place, sampled) in [7, 7, 5, 2].into_iter().enumerate() {
        for writes in quick_or_full(sampled..=sampled, 0..=usize::MAX) {
            let devices = [(); 2].map(|()| Device::new(&cluster, &format!("w{place}-{writes}")));
            let (mut crashing, mut progress) = (devices.clone(), Progress::default());
            let point = failure_points(&cluster).into_iter().nth(place);
            let repair = point.map(|(database, table)| fail_writes(database, table, writes));
            if repair.is_none() {
                crashing[place - 2].store.swaps_left = Some(std::sync::Arc::new(writes.into()));
            }
            let result = Box::pin(run_lifecycle(&cluster, &crashing, &mut progress)).await;
            if let Some(repair) = repair {
                repair();
            }
            if result.is_ok() {
                assert!(writes > sampled, "no write failed at place {place}");
                break;
            }
            Box::pin(run_lifecycle(&cluster, &devices, &mut progress)).await.unwrap();
            let [_, new] = devices;
            new.pay(&cluster, "one", 1).await.unwrap();
            new.party(&cluster).await.rehearse_recovery(&new.wallet).await.unwrap();
        }
    }
}

async fn no_share_leaves_unless_its_charge_and_mark_are_stored(cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let mut store = cluster.storages[0].store("alice").await.unwrap();
    // Until the first charge, the sequence number is the count of fenced writes.
    let sequence = store.get("revision").await.unwrap().unwrap()[7].into();
    cluster.back_up("uncharged");
    for (database, table) in failure_points(&cluster) {
        let repair = fail_writes(database, table, sequence);
        for _attempt in 0..2 {
            device.pay(&cluster, "one", 60).await.unwrap_err();
        }
        repair();
    }
    assert_eq!(cluster.backend.state().reviews, 3);
    device.pay(&cluster, "one", 60).await.unwrap();
    cluster.restore("uncharged");
    assert_eq!(refusal(device.pay(&cluster, "two", 60).await), ServerRefusal::Frozen);
}

async fn a_restore_freezes_the_wallets_that_lost_a_change(cluster: Cluster) {
    let (bob, _) = Device::with_wallet(&cluster, "bob").await;
    cluster.back_up("missing");
    let (alice, card) = Device::with_wallet(&cluster, "alice").await;
    cluster.back_up("created");
    let new = Device::new(&cluster, "alice");
    let request = new.start_recovery(&cluster, &card).await.unwrap();
    cluster.back_up("pending");
    let mut party = alice.party(&cluster).await;
    party.veto_recovery("alice").await.unwrap();
    let mut channel = party.connect("alice", alice.peer()).await.unwrap();
    cluster.back_up("vetoed");
    alice.pay(&cluster, "one", 60).await.unwrap();
    cluster.back_up("charged");

    for backup in ["missing", "created", "pending", "vetoed"] {
        cluster.restore(backup);
        assert_eq!(refusal(alice.pay(&cluster, "two", 60).await), ServerRefusal::Frozen);
        assert_eq!(refusal(new.generate(&cluster, Purpose::Ed25519).await), ServerRefusal::Frozen);
        assert_fails!(cluster.storages[0].wallet("alice").await, ServerError::Frozen);
    }
    // This channel never saw the lost charge, and its spend record has survived.
    assert!(!channel.sign("two", &payment(60)).await.unwrap_err().share_released);
    bob.pay(&cluster, "one", 1).await.unwrap();
    cluster.restore("charged");
    alice.assert_remaining(&cluster, 40).await;

    cluster.restore("pending");
    cluster.storages[1].accept_rollback("alice").await.unwrap();
    let revived = new.finish_recovery(&cluster, &card, &request).await;
    assert_fails!(revived, PartyError::Wallet(WalletError::NotPending));
    cluster.storages[0].undo_rollback_revocation("alice").await.unwrap();
    alice.pay(&cluster, "three", 1).await.unwrap();
}

async fn the_vaults_key_opens_earlier_backups_until_it_is_destroyed(mut cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.move_key_to_vault();
    cluster.back_up("first");
    cluster.reopen(&[2]).await;
    let storage = &cluster.storages[0];

    let retired = storage.retired_master_keys().await.unwrap();
    cluster.back_up("second");
    cluster.restore("first");
    assert_eq!(storage.destroy_keys(retired).await.unwrap(), 0, "the key is in use again");
    device.pay(&cluster, "one", 1).await.unwrap();

    cluster.restore("second");
    assert_eq!(
        storage.destroy_keys(storage.retired_master_keys().await.unwrap()).await.unwrap(),
        1
    );

    cluster.restore("first");
    cluster.vault.execute("DELETE FROM quorate_marks");
    let mut store = storage.store("alice").await.unwrap();
    let names = store.list("wallet-").await.unwrap();
    assert_eq!(names.len(), 2);
    for name in names {
        let result = store.get(&name).await.map_err(ServerError::from);
        assert_fails!(result, ServerError::EpochKeyDestroyed);
    }
}

async fn a_partial_restore_does_not_destroy_a_live_key(mut cluster: Cluster) {
    let mut store = cluster.storages[0].store("alice").await.unwrap();
    store.put("wallet-share.alice", b"share").await.unwrap();
    cluster.back_up("first");
    store.erase("wallet-share.alice").await.unwrap();
    cluster.move_key_to_vault();
    cluster.reopen(&[2]).await;
    let storage = &cluster.storages[0];
    let mut store = storage.store("alice").await.unwrap();

    let before = storage.retired_master_keys().await.unwrap();
    cluster.database.execute("INSERT INTO quorate_records SELECT * FROM first_records");
    assert_eq!(storage.destroy_keys(before).await.unwrap(), 0);
    assert_eq!(*store.get("wallet-share.alice").await.unwrap().unwrap(), b"share");

    // The next rewrap takes the record along.
    storage.rewrap_shares().await.unwrap();
    assert_eq!(
        storage.destroy_keys(storage.retired_master_keys().await.unwrap()).await.unwrap(),
        1
    );
    assert_eq!(*store.get("wallet-share.alice").await.unwrap().unwrap(), b"share");
}
