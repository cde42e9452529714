//! Rollbacks of either store to the state before each of its writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::id::Purpose;
use quorate_core::party::remote::{HttpPost as _, ServerRefusal};
use quorate_testkit::size::sample;

use crate::cluster::{Cluster, LIMIT, TestDatabase, for_each_table};
use crate::device::{Device, TIMEOUT_MS, payment, refusal};

on_both_databases!(a_server_rollback_at_any_write_reuses_nothing_and_keeps_share_and_backup);

/// Copies the tables before each write, until the result is called. Every write starts with an
/// upsert of the wallet's row or of its spend records, which fires a trigger.
fn record_writes(database: &TestDatabase) -> impl FnOnce() {
    database.execute("CREATE TABLE writes AS SELECT 0 AS total");
    let create = "CREATE TABLE history_@ AS SELECT * FROM quorate_@, writes LIMIT 0;";
    database.execute(&for_each_table(create));
    let copy = for_each_table("INSERT INTO history_@ SELECT * FROM quorate_@, writes;")
        + "UPDATE writes SET total = total + 1;";
    let wallets = "CREATE TRIGGER history BEFORE INSERT ON quorate_wallets FOR EACH ROW";
    let spends = "CREATE TRIGGER spends BEFORE INSERT ON quorate_records FOR EACH ROW";
    let (add, remove) = match database {
        TestDatabase::Sqlite(_) => (
            format!(
                "{wallets} BEGIN {copy} END;
                {spends} WHEN NEW.name = CAST('channels.alice' AS BLOB) BEGIN {copy} END"
            ),
            "DROP TRIGGER history; DROP TRIGGER spends",
        ),
        TestDatabase::Postgres(_) => (
            format!(
                "CREATE FUNCTION copy_tables() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN {copy} RETURN NEW; END'; {wallets} EXECUTE FUNCTION copy_tables();
                {spends} WHEN (NEW.name = 'channels.alice') EXECUTE FUNCTION copy_tables()"
            ),
            "DROP FUNCTION copy_tables CASCADE",
        ),
    };
    database.execute(&add);
    move || database.execute(remove)
}

fn roll_back(cluster: &Cluster, kept_writes: i32) {
    cluster.database.execute(&for_each_table(&format!(
        "DROP TABLE IF EXISTS kept_@;
        CREATE TABLE kept_@ AS SELECT * FROM history_@ WHERE total = {kept_writes};
        ALTER TABLE kept_@ DROP COLUMN total;"
    )));
    cluster.restore("kept");
}

/// The FROST commitments that either end has sent.
#[derive(Default)]
struct SeenCommitments(BTreeSet<Vec<u8>>);

impl SeenCommitments {
    /// Checks that both ends used new nonces for the payment that `device` has just made.
    fn assert_new(&mut self, device: &Device) {
        let traffic = device.traffic.lock().unwrap();
        // Two signatures end each body. In a reply, the signature share precedes them.
        let request = &traffic.requests.last().unwrap().1;
        for (body, trailer) in [(request, 128), (&traffic.last_reply, 36 + 128)] {
            let field = body[..body.len() - trailer].last_chunk::<68>().unwrap();
            let commitment = field.strip_prefix(&64_u32.to_be_bytes()).unwrap();
            assert!(self.0.insert(commitment.to_vec()), "a nonce was used twice");
        }
    }
}

async fn assert_replays_sign_nothing(cluster: &Cluster, device: &Device) {
    let requests = device.traffic.lock().unwrap().requests.clone();
    let [hello, sign] = requests.last_chunk().unwrap();
    for replica in 0..2 {
        let mut client = device.client(cluster, replica);
        client.post(&hello.0, &hello.1, TIMEOUT_MS).await.unwrap();
        let (status, _) = client.post(&sign.0, &sign.1, TIMEOUT_MS).await.unwrap();
        assert!([409, 410].contains(&status), "{status}");
    }
}

async fn a_server_rollback_at_any_write_reuses_nothing_and_keeps_share_and_backup(
    mut cluster: Cluster,
) {
    let stop_recording = record_writes(&cluster.database);
    let writes = || cluster.database.integer("SELECT total FROM writes");
    let (old, card) = Device::with_wallet(&cluster, "alice").await;
    let (created, mut seen) = (writes(), SeenCommitments::default());
    old.refresh(&cluster, 1).await.unwrap();
    old.pay(&cluster, "one", 10).await.unwrap();
    seen.assert_new(&old);
    let first_charge = writes();
    let new = Device::new(&cluster, "alice");
    new.recover(&cluster, &card).await.unwrap();
    let recovered = writes();
    new.pay(&cluster, "two", 10).await.unwrap();
    seen.assert_new(&new);
    let last_charge = writes();
    // A repeat writes only spend records, whose loss freezes nothing.
    new.pay(&cluster, "two", 10).await.unwrap();
    seen.assert_new(&new);
    let total = writes();
    assert!([0, created, first_charge, last_charge, total].is_sorted_by(|a, b| a < b));
    stop_recording();
    cluster.back_up("last");
    cluster.back_up_vault("last");

    for kept in sample(0..total, 9) {
        // Undoes the previous case.
        cluster.restore("last");
        cluster.restore_vault("last");
        cluster.restart(|_| ()).await;
        let mut unrecorded = new.clone();
        unrecorded.traffic = Arc::default();
        let mut party = unrecorded.party(&cluster).await;
        let mut channel = party.connect("alice", new.peer()).await.unwrap();

        roll_back(&cluster, kept);
        assert!(!channel.sign("three", &payment(1)).await.unwrap_err().share_released, "{kept}");
        if kept < last_charge {
            for _replica in 0..2 {
                let result = party.connect("alice", new.peer()).await;
                assert_eq!(refusal(result), ServerRefusal::Frozen, "{kept}");
            }
            cluster.storages[0].accept_rollback("alice").await.unwrap();
        }
        for device in [&old, &new] {
            assert_replays_sign_nothing(&cluster, device).await;
        }
        let wallet = cluster.storages[1].wallet("alice").await.unwrap();
        assert_eq!(wallet.is_some(), kept >= created, "{kept}");
        if let Some(wallet) = wallet {
            let revoked = cluster.storages[1].revoked_device("alice").await.unwrap();
            if wallet.device() == old.identity().public() {
                assert_eq!(revoked, Some(wallet.device()), "{kept}");
            } else if kept >= recovered {
                assert_eq!(revoked, None, "{kept}");
            }

            let third = Device::new(&cluster, "alice");
            assert_eq!(third.recover(&cluster, &card).await.unwrap().card(), card, "{kept}");
            let charges = u128::from(kept >= first_charge) + u128::from(kept >= last_charge);
            third.assert_remaining(&cluster, LIMIT - 10 * charges).await;
            seen.assert_new(&third);
        }
    }
}

#[tokio::test]
async fn a_device_rollback_at_any_write_reuses_nothing_and_signs_only_with_the_active_share() {
    let (cluster, mut seen) = (Cluster::sqlite().await, SeenCommitments::default());
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    for epoch in 0..2 {
        device.refresh(&cluster, epoch).await.unwrap();
        device.pay(&cluster, "one", 10).await.unwrap();
        seen.assert_new(&device);
    }
    let history = device.store.history.as_ref().unwrap().lock().unwrap().clone();
    for records in history {
        let has_share = records.keys().any(|key| key.starts_with("wallet-share.alice.1."));
        *device.store.records.lock().unwrap() = records;
        assert_eq!(device.generate(&cluster, Purpose::Ed25519).await.is_ok(), has_share);
        assert_eq!(device.pay(&cluster, "one", 10).await.is_ok(), has_share);
        if has_share {
            seen.assert_new(&device);
        }
    }
    device.assert_remaining(&cluster, LIMIT - 10).await;
}
