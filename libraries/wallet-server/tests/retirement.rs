//! Retiring, bringing back and erasing wallets while two replicas serve.

use quorate_core::id::{KeyId, Purpose};
use quorate_core::party::channel::{ChannelError, Decline};
use quorate_core::party::remote::ServerRefusal;
use quorate_core::party::wallet::WalletError;
use quorate_core::party::{PartyError, RecordStore as _};
use quorate_wallet_server::ServerError;

use crate::cluster::{Cluster, LIMIT, TestDatabase};
use crate::device::{Device, payment, refusal};

on_both_databases!(
    the_next_wallet_inherits_only_the_charges,
    open_channels_close_on_both_replicas,
    undoing_keeps_idempotency_keys_and_revocations_but_no_recovery,
    erasing_keeps_the_charges_and_spares_other_wallets,
    a_restore_that_loses_any_step_freezes_the_name,
    a_lost_retirement_or_erasure_is_repeated_while_frozen,
    a_replayed_log_does_not_thaw_a_name_that_was_retired_while_frozen,
    a_lost_undo_revives_no_device,
    retired_shares_are_rewrapped_and_verified,
    a_failure_of_either_database_leaves_the_old_state_or_the_new,
);

async fn create(cluster: &Cluster) -> (Device, KeyId) {
    let device = Device::new(cluster, "alice");
    let wallet = device.generate(cluster, Purpose::Ed25519).await.unwrap();
    (device, wallet.public().key_id())
}

async fn the_next_wallet_inherits_only_the_charges(cluster: Cluster) {
    let [storage, other] = &cluster.storages;
    let (old, key) = create(&cluster).await;
    let card = storage.wallet("alice").await.unwrap().unwrap().card();
    old.pay(&cluster, "first", 10).await.unwrap();
    old.pay(&cluster, "latest", 20).await.unwrap();
    let requester = Device::new(&cluster, "alice");
    let request = requester.start_recovery(&cluster, &card).await.unwrap();
    let taken = Device::new(&cluster, "alice").generate(&cluster, Purpose::Ed25519).await;
    assert_fails!(taken, PartyError::Wallet(WalletError::NameTaken));

    storage.retire_wallet("alice", key).await.unwrap();
    let (new, _) = create(&cluster).await;
    let created = storage.wallet("alice").await.unwrap();

    other.retire_wallet("alice", key).await.unwrap();
    assert_fails!(
        other.undo_retirement("alice", key).await,
        ServerError::Party(PartyError::Wallet(WalletError::NameTaken))
    );
    assert_eq!(refusal(old.pay(&cluster, "first", 10).await), ServerRefusal::WrongDevice);
    old.refresh(&cluster, 1).await.unwrap_err();
    Box::pin(old.party(&cluster).await.veto_recovery("alice")).await.unwrap_err();
    requester.finish_recovery(&cluster, &card, &request).await.unwrap_err();
    requester.start_recovery(&cluster, &card).await.unwrap_err();
    assert_eq!(storage.wallet("alice").await.unwrap(), created);

    new.pay(&cluster, "latest", 20).await.unwrap();
    new.pay(&cluster, "first", 10).await.unwrap();
    new.assert_remaining(&cluster, LIMIT - 60).await;
}

async fn open_channels_close_on_both_replicas(cluster: Cluster) {
    let storage = &cluster.storages[0];
    let (device, key) = create(&cluster).await;

    for replica in [0, 1] {
        let mut party = device.party_over(device.client(&cluster, replica)).await;
        let mut channel = Box::pin(party.connect("alice", device.peer())).await.unwrap();
        Box::pin(channel.sign("before", &payment(1))).await.unwrap();

        storage.retire_wallet("alice", key).await.unwrap();
        assert!(Box::pin(channel.sign("after", &payment(1))).await.is_err());
        storage.undo_retirement("alice", key).await.unwrap();
    }
    device.assert_remaining(&cluster, LIMIT - 1).await;
}

async fn undoing_keeps_idempotency_keys_and_revocations_but_no_recovery(cluster: Cluster) {
    let [storage, other] = &cluster.storages;
    let (device, key) = create(&cluster).await;
    let card = storage.wallet("alice").await.unwrap().unwrap().card();
    device.pay(&cluster, "order", 10).await.unwrap();
    storage.revoke_device("alice", device.identity().public()).await.unwrap();
    let requester = Device::new(&cluster, "alice");
    let request = requester.start_recovery(&cluster, &card).await.unwrap();

    tokio::try_join!(storage.retire_wallet("alice", key), other.retire_wallet("alice", key))
        .unwrap();
    let (interim, interim_key) = create(&cluster).await;
    interim.pay(&cluster, "order", 20).await.unwrap();
    device.refresh(&cluster, 1).await.unwrap_err();
    storage.retire_wallet("alice", interim_key).await.unwrap();
    other.undo_retirement("alice", key).await.unwrap();

    let cancelled = requester.finish_recovery(&cluster, &card, &request).await;
    assert_fails!(cancelled, PartyError::Wallet(WalletError::NotPending));
    assert_eq!(refusal(device.pay(&cluster, "order", 10).await), ServerRefusal::WrongDevice);
    storage.reinstate_device("alice").await.unwrap();
    assert_fails!(
        device.pay(&cluster, "order", 20).await,
        PartyError::Channel(ChannelError::Declined(Decline::IdempotencyMismatch))
    );
    device.pay(&cluster, "order", 10).await.unwrap();

    requester.recover(&cluster, &card).await.unwrap();
    requester.assert_remaining(&cluster, LIMIT - 30).await;
}

async fn erasing_keeps_the_charges_and_spares_other_wallets(cluster: Cluster) {
    let [storage, other] = &cluster.storages;
    let (old, old_key) = create(&cluster).await;
    old.pay(&cluster, "order", 10).await.unwrap();
    storage.retire_wallet("alice", old_key).await.unwrap();
    let (new, new_key) = create(&cluster).await;

    other.erase_wallets("alice", &[old_key]).await.unwrap();
    new.pay(&cluster, "rest", 20).await.unwrap();
    other.erase_wallets("alice", &[new_key]).await.unwrap();

    let mut names = storage.store("alice").await.unwrap().list("").await.unwrap();
    names.retain(|name| !name.starts_with("replay."));
    names.sort();
    assert_eq!(names, ["channels.alice", "ledger.alice", "revision"]);
    assert_fails!(
        storage.undo_retirement("alice", old_key).await,
        ServerError::Party(PartyError::Wallet(WalletError::NotFound))
    );
    create(&cluster).await.0.assert_remaining(&cluster, LIMIT - 30).await;
}

async fn a_restore_that_loses_any_step_freezes_the_name(cluster: Cluster) {
    let [storage, other] = &cluster.storages;
    let (device, key) = create(&cluster).await;

    for step in ["retire", "undo", "erase"] {
        cluster.back_up(&format!("before_{step}"));
        match step {
            "retire" => storage.retire_wallet("alice", key).await.unwrap(),
            "undo" => storage.undo_retirement("alice", key).await.unwrap(),
            _ => storage.erase_wallets("alice", &[key]).await.unwrap(),
        }
        cluster.back_up(&format!("after_{step}"));

        cluster.restore(&format!("before_{step}"));
        assert_eq!(other.thaw_all().await.unwrap().frozen, ["alice"]);
        assert_eq!(refusal(device.pay(&cluster, step, 1).await), ServerRefusal::Frozen);
        assert_fails!(other.undo_retirement("alice", key).await, ServerError::Frozen);
        cluster.restore(&format!("after_{step}"));
    }
}

async fn a_lost_retirement_or_erasure_is_repeated_while_frozen(cluster: Cluster) {
    let [storage, other] = &cluster.storages;

    for step in ["erase", "retire"] {
        let (device, key) = create(&cluster).await;
        let card = storage.wallet("alice").await.unwrap().unwrap().card();
        device.pay(&cluster, "order", 10).await.unwrap();
        let remove = async || match step {
            "retire" => storage.retire_wallet("alice", key).await.unwrap(),
            _ => storage.erase_wallets("alice", &[key]).await.unwrap(),
        };
        cluster.back_up(step);
        remove().await;

        cluster.restore(step);
        remove().await;
        assert_eq!(other.thaw_all().await.unwrap().frozen, ["alice"]);
        other.accept_rollback("alice").await.unwrap();
        assert_eq!(other.wallet("alice").await.unwrap(), None);
        Device::new(&cluster, "alice").start_recovery(&cluster, &card).await.unwrap_err();
    }
    assert_eq!(other.retired_wallets("alice").await.unwrap().len(), 1);
    create(&cluster).await.0.assert_remaining(&cluster, LIMIT - 20).await;
}

async fn a_replayed_log_does_not_thaw_a_name_that_was_retired_while_frozen(cluster: Cluster) {
    let [storage, other] = &cluster.storages;
    let (device, key) = create(&cluster).await;
    cluster.back_up("early");
    device.pay(&cluster, "order", 10).await.unwrap();
    cluster.back_up("late");

    cluster.restore("early");
    storage.retire_wallet("alice", key).await.unwrap();
    cluster.restore("late");
    assert_eq!(other.thaw_all().await.unwrap().frozen, ["alice"]);
}

async fn a_lost_undo_revives_no_device(cluster: Cluster) {
    let storage = &cluster.storages[0];
    let (device, key) = create(&cluster).await;
    storage.retire_wallet("alice", key).await.unwrap();
    cluster.back_up("retired");
    storage.undo_retirement("alice", key).await.unwrap();
    storage.revoke_device("alice", device.identity().public()).await.unwrap();

    cluster.restore("retired");
    storage.accept_rollback("alice").await.unwrap();
    storage.undo_retirement("alice", key).await.unwrap();
    assert_eq!(refusal(device.pay(&cluster, "1", 1).await), ServerRefusal::WrongDevice);
}

async fn retired_shares_are_rewrapped_and_verified(mut cluster: Cluster) {
    let (device, key) = create(&cluster).await;
    cluster.storages[0].retire_wallet("alice", key).await.unwrap();
    cluster.rotate_master_key().await;
    let storage = &cluster.storages[1];
    assert!(storage.verify_shares().await.unwrap().is_empty());

    cluster.back_up("whole");
    cluster.database.execute("UPDATE quorate_records SET value = name WHERE length(epoch_key) > 0");
    assert_eq!(storage.verify_shares().await.unwrap(), ["alice"]);

    cluster.restore("whole");
    storage.undo_retirement("alice", key).await.unwrap();
    device.pay(&cluster, "1", 1).await.unwrap();
}

/// Fails each write of a row that meets `condition`, until the result is called.
fn fail_writes(database: &TestDatabase, table: &str, condition: &str) -> impl FnOnce() {
    let trigger =
        format!("CREATE TRIGGER fault BEFORE INSERT ON {table} FOR EACH ROW WHEN ({condition})");
    let (add, remove) = match database {
        TestDatabase::Sqlite(_) => {
            (format!("{trigger} BEGIN SELECT RAISE(ABORT, 'fault'); END"), "DROP TRIGGER fault")
        }
        TestDatabase::Postgres(_) => (
            format!(
                "CREATE FUNCTION fault() RETURNS trigger LANGUAGE plpgsql
                AS $$BEGIN RAISE 'fault'; END$$; {trigger} EXECUTE FUNCTION fault()"
            ),
            "DROP FUNCTION fault CASCADE",
        ),
    };
    database.execute(&add);
    move || database.execute(remove)
}

async fn a_failure_of_either_database_leaves_the_old_state_or_the_new(cluster: Cluster) {
    let [storage, other] = &cluster.storages;
    let (device, key) = create(&cluster).await;
    device.pay(&cluster, "order", LIMIT).await.unwrap();

    let repair = fail_writes(&cluster.database, "quorate_records", "length(NEW.epoch_key) > 0");
    assert_fails!(storage.retire_wallet("alice", key).await, ServerError::Database(_));
    repair();
    assert_eq!(other.retired_wallets("alice").await.unwrap(), []);
    device.pay(&cluster, "order", LIMIT).await.unwrap();

    cluster.back_up("active");
    let repair = fail_writes(&cluster.vault, "quorate_marks", "NEW.state_sequence = NEW.sequence");
    assert_fails!(storage.retire_wallet("alice", key).await, ServerError::Database(_));
    assert_fails!(other.wallet("alice").await, ServerError::Database(_));
    repair();
    assert_eq!(other.wallet("alice").await.unwrap(), None);
    assert_eq!(other.retired_wallets("alice").await.unwrap().len(), 1);

    cluster.restore("active");
    assert_eq!(other.thaw_all().await.unwrap().frozen, ["alice"]);
}
