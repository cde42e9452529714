//! Writes of many wallets that share a transaction.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use quorate_core::party::RecordStore as _;
use quorate_testkit::size::quick_or_full;
use quorate_wallet_server::{Database, HttpClient, ServerConfig, WalletServer, WalletStore};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::cluster::{Cluster, LIMIT, TestBackend, TestDatabase, master_keys, open_storage};
use crate::device::{Device, payment};

on_both_databases!(
    a_refused_or_failed_write_leaves_the_others_of_its_group,
    a_failed_commit_fails_every_write_of_its_group,
    a_write_that_is_no_longer_polled_delays_no_other,
    a_charge_and_the_key_that_it_displaces_are_one_write,
    a_swap_accepts_a_value_that_was_written_again_since_its_read,
    a_killed_server_has_stored_the_charge_of_every_signature,
);

const RECORD: &str = "channels.test";
/// The variables that make the test program serve on these databases.
const SERVER_VARIABLES: [&str; 2] = ["QUORATE_TEST_DATABASE", "QUORATE_TEST_VAULT"];

/// Handles that have read `RECORD`, so that their swaps reach the database at the same time.
async fn prepared_handles(cluster: &Cluster, wallets: &[&str]) -> Vec<WalletStore> {
    let mut handles = Vec::new();
    for wallet in wallets {
        let mut handle = cluster.storages[0].store(wallet).await.unwrap();
        handle.create(RECORD, b"old").await.unwrap();
        handle.get(RECORD).await.unwrap();
        handles.push(handle);
    }
    handles
}

/// Returns each swap's result, or `None` for an error.
async fn swap_all(handles: &mut [WalletStore]) -> Vec<Option<bool>> {
    let swaps = handles.iter_mut().map(|handle| handle.replace(RECORD, Some(b"old"), b"new"));
    join_all(swaps).await.into_iter().map(Result::ok).collect()
}

/// Reads the wallets' records at the other replica.
async fn stored_values(cluster: &Cluster, wallets: &[&str]) -> Vec<String> {
    let read = async |wallet: &&str| {
        let value = cluster.storages[1].store(wallet).await.unwrap().get(RECORD).await;
        String::from_utf8(value.unwrap().unwrap().to_vec()).unwrap()
    };
    join_all(wallets.iter().map(read)).await
}

/// Breaks a foreign key whenever a record of the wallet `bad` changes. `mode` is that of the
/// constraint: `IMMEDIATE` fails the statement, and `DEFERRED` the commit.
fn fail_writes_of_one_wallet(database: &TestDatabase, mode: &str) {
    database.execute(&format!(
        "CREATE TABLE broken (id BIGINT PRIMARY KEY,
            parent BIGINT REFERENCES broken DEFERRABLE INITIALLY {mode})"
    ));
    let (event, action) = ("AFTER UPDATE ON quorate_records", "INSERT INTO broken VALUES (1, 2);");
    database.execute(&match database {
        TestDatabase::Sqlite(_) => format!(
            "CREATE TRIGGER fail {event} WHEN NEW.wallet = CAST('bad' AS BLOB) BEGIN {action} END"
        ),
        TestDatabase::Postgres(_) => format!(
            "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN {action} RETURN NULL; END';
            CREATE TRIGGER fail {event} FOR EACH ROW WHEN (NEW.wallet = 'bad') EXECUTE FUNCTION fail()"
        ),
    });
}

async fn a_refused_or_failed_write_leaves_the_others_of_its_group(cluster: Cluster) {
    let mut rivals = prepared_handles(&cluster, &["a", "a", "b"]).await;
    assert_eq!(swap_all(&mut rivals).await, [Some(true), Some(false), Some(true)]);
    assert_eq!(stored_values(&cluster, &["a", "b"]).await, ["new", "new"]);

    let wallets = ["c", "bad", "d"];
    let mut handles = prepared_handles(&cluster, &wallets).await;
    fail_writes_of_one_wallet(&cluster.database, "IMMEDIATE");
    assert_eq!(swap_all(&mut handles).await, [Some(true), None, Some(true)]);
    assert_eq!(stored_values(&cluster, &wallets).await, ["new", "old", "new"]);
}

async fn a_failed_commit_fails_every_write_of_its_group(cluster: Cluster) {
    let wallets = ["a", "bad", "b"];
    let mut handles = prepared_handles(&cluster, &wallets).await;
    fail_writes_of_one_wallet(&cluster.database, "DEFERRED");
    assert_eq!(swap_all(&mut handles).await, [None; 3]);
    assert_eq!(stored_values(&cluster, &wallets).await, ["old"; 3]);
}

async fn a_write_that_is_no_longer_polled_delays_no_other(cluster: Cluster) {
    for polls in 1..4 {
        let [mut idle, mut active] =
            prepared_handles(&cluster, &["idle", &format!("w{polls}")]).await.try_into().unwrap();
        let mut suspended = Box::pin(idle.replace(RECORD, Some(b"old"), b"old"));
        (0..polls).find_map(|_| (&mut suspended).now_or_never());

        let swap = active.replace(RECORD, Some(b"old"), b"new");
        assert!(timeout(Duration::from_mins(1), swap).await.unwrap().unwrap());
    }
}

#[tokio::test]
async fn a_locked_wallet_delays_no_other_of_its_group() {
    let Some(TestDatabase::Postgres(url)) = TestDatabase::postgres() else { return };
    let vault = TestDatabase::sqlite();
    let opened = open_storage(Database::postgres(&url), vault.location(), master_keys(&[1]));
    let storage = opened.await.unwrap();
    let mut cluster = Cluster::new(TestDatabase::Postgres(url.clone()), vault).await;
    cluster.storages[0] = storage;
    let [mut locked, mut free] =
        prepared_handles(&cluster, &["locked", "free"]).await.try_into().unwrap();

    // The blocking client cannot run on a thread of the runtime.
    let lock = thread::spawn(move || {
        let mut client = postgres::Client::connect(&url, postgres::NoTls).unwrap();
        let statements = "BEGIN; SELECT 1 FROM quorate_wallets WHERE wallet = 'locked' FOR UPDATE";
        client.batch_execute(statements).map(|()| client).unwrap()
    });
    let client = lock.join().unwrap();

    let results = tokio::join!(locked.replace(RECORD, Some(b"old"), b"new"), async {
        let result = free.replace(RECORD, Some(b"old"), b"new").await;
        thread::spawn(|| drop(client));
        result
    });
    assert_eq!((results.0.unwrap(), results.1.unwrap()), (true, true));
}

async fn a_charge_and_the_key_that_it_displaces_are_one_write(cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let sequence = || cluster.vault.integer("SELECT CAST(sequence AS INTEGER) FROM quorate_marks");
    let before = sequence();

    for key in ["one", "two", "three", "one", "two"] {
        device.pay(&cluster, key, 10).await.unwrap();
    }
    assert_eq!(sequence() - before, 3);
    device.assert_remaining(&cluster, LIMIT - 30).await;
}

async fn a_swap_accepts_a_value_that_was_written_again_since_its_read(cluster: Cluster) {
    let mut handles = prepared_handles(&cluster, &["a"]).await;
    cluster.storages[1].store("a").await.unwrap().put(RECORD, b"old").await.unwrap();
    assert_eq!(swap_all(&mut handles).await, [Some(true)]);
}

async fn a_killed_server_has_stored_the_charge_of_every_signature(cluster: Cluster) {
    if let [Ok(database), Ok(vault)] = SERVER_VARIABLES.map(env::var) {
        return serve(&database, &vault).await;
    }

    let names = (0..8).map(|number| format!("w{number}")).collect::<Vec<_>>();
    let wallets = join_all(names.iter().map(|name| Device::with_wallet(&cluster, name))).await;
    let mut paid = vec![0; wallets.len()];

    for kill_after in quick_or_full(12..15, 1..16) {
        let (server, url) = start_server(&cluster);
        let (server, signatures) = (RefCell::new(server), Cell::new(0));
        let on_signature = || {
            if signatures.replace(signatures.get() + 1) == kill_after {
                server.borrow_mut().kill().unwrap();
            }
        };
        let payers = wallets.iter().zip(&mut paid);
        join_all(payers.map(|((device, _), paid)| pay_on(device, &url, paid, on_signature))).await;
        server.into_inner().wait().unwrap();
        assert!(signatures.get() > kill_after, "the server failed before it was killed");

        for ((device, _), paid) in wallets.iter().zip(&mut paid) {
            // The interrupted payment may have been charged. Its retry must be charged only once.
            device.pay(&cluster, &paid.to_string(), 1).await.unwrap();
            *paid += 1;
            let remaining = cluster.storages[0].remaining_limit(&device.wallet, "daily", LIMIT);
            assert_eq!(remaining.await.unwrap(), LIMIT - *paid);
        }
    }
}

/// Pays 1 at a time on one channel, and counts the signatures, until the server is gone.
async fn pay_on(device: &Device, url: &str, paid: &mut u128, on_signature: impl Fn()) {
    let client = HttpClient::new(url).unwrap().with_bearer_token(&device.wallet).unwrap();
    let mut party = Box::new(device.party_over(client).await);
    let Ok(mut channel) = Box::pin(party.connect(&device.wallet, device.peer())).await else {
        return;
    };
    while Box::pin(channel.sign(&paid.to_string(), &payment(1))).await.is_ok() {
        *paid += 1;
        on_signature();
    }
}

/// Runs the current test again as a server process, and returns it with its URL.
fn start_server(cluster: &Cluster) -> (Child, String) {
    let locations = [&cluster.database, &cluster.vault].map(|database| match database {
        TestDatabase::Sqlite(folder) => folder.path().join("db").display().to_string(),
        TestDatabase::Postgres(url) => url.clone(),
    });
    let test = "group_commit::a_killed_server_has_stored_the_charge_of_every_signature::sqlite";
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", test, "--no-capture"])
        .envs(SERVER_VARIABLES.into_iter().zip(locations));
    let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let url = lines.find_map(|line| Some(line.unwrap().split_once("URL ")?.1.to_owned()));
    (server, url.unwrap())
}

/// Serves until the process is killed, or its parent has gone.
#[expect(clippy::print_stdout, reason = "the parent process reads the URL")]
async fn serve(database: &str, vault: &str) {
    let [database, vault] = [database, vault].map(|location| match location.starts_with('/') {
        true => Database::sqlite(location),
        false => Database::postgres(location),
    });
    let storage = open_storage(database.allow_single_disk(), vault, master_keys(&[1])).await;
    let server =
        WalletServer::new(storage.unwrap(), TestBackend::default(), ServerConfig::default());

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    println!("URL http://{}", listener.local_addr().unwrap());
    tokio::spawn(server.await.unwrap().serve(listener));
    tokio::task::spawn_blocking(|| io::stdin().lines().count()).await.unwrap();
}
