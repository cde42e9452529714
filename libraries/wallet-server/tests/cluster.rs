//! Two replicas with their own pools, one backend, and direct access to the databases.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_core::party::channel::{Charge, Item};
use quorate_core::party::wallet::PendingRecovery;
use quorate_wallet_server::http::HeaderMap;
use quorate_wallet_server::{
    Backend, Database, Login, MasterKey, ServerConfig, ServerError, ServerEvent, ServerSecret,
    SigningBatch, Storage, WalletServer,
};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

pub(crate) const SECRET: [u8; 32] = [9; 32];
pub(crate) const LIMIT: u128 = 100;

pub(crate) enum TestDatabase {
    Sqlite(TempDir),
    Postgres(String),
}

impl TestDatabase {
    pub(crate) fn sqlite() -> Self {
        Self::Sqlite(tempfile::tempdir().unwrap())
    }

    pub(crate) fn postgres() -> Option<Self> {
        quorate_testkit::postgres::database().map(Self::Postgres)
    }

    /// An empty database of the same kind.
    pub(crate) fn another(&self) -> Self {
        match self {
            Self::Sqlite(_) => Self::sqlite(),
            Self::Postgres(_) => Self::postgres().unwrap(),
        }
    }

    pub(crate) fn location(&self) -> Database {
        self.default_location().allow_single_disk()
    }

    /// As in production, where one disk is not enough.
    pub(crate) fn default_location(&self) -> Database {
        match self {
            Self::Sqlite(folder) => Database::sqlite(folder.path().join("db")),
            Self::Postgres(url) => Database::postgres(url).with_connections(1),
        }
    }

    pub(crate) fn literal(&self, bytes: &[u8]) -> String {
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        match self {
            Self::Sqlite(_) => format!("X'{hex}'"),
            Self::Postgres(_) => format!("'\\x{hex}'"),
        }
    }

    pub(crate) fn integer(&self, sql: &str) -> i32 {
        self.value(sql)
    }

    pub(crate) fn bytes(&self, sql: &str) -> Vec<u8> {
        self.value(sql)
    }

    fn value<T: rusqlite::types::FromSql + postgres::types::FromSqlOwned>(&self, sql: &str) -> T {
        match self {
            Self::Sqlite(folder) => {
                let connection = rusqlite::Connection::open(folder.path().join("db")).unwrap();
                connection.query_row(sql, [], |row| row.get(0)).unwrap()
            }
            Self::Postgres(url) => std::thread::scope(|scope| {
                let run = || postgres::Client::connect(url, postgres::NoTls)?.query_one(sql, &[]);
                scope.spawn(run).join().unwrap().unwrap().get(0)
            }),
        }
    }

    pub(crate) fn execute(&self, sql: &str) {
        match self {
            Self::Sqlite(folder) => {
                let connection = rusqlite::Connection::open(folder.path().join("db")).unwrap();
                connection.execute_batch(sql).unwrap();
            }
            // The blocking client cannot run on a thread of the runtime.
            Self::Postgres(url) => std::thread::scope(|scope| {
                let run = || postgres::Client::connect(url, postgres::NoTls)?.batch_execute(sql);
                scope.spawn(run).join().unwrap().unwrap();
            }),
        }
    }
}

#[derive(Default)]
pub(crate) struct BackendState {
    pub(crate) reviews: usize,
    pub(crate) notifications: usize,
    pub(crate) is_notifier_down: bool,
    pub(crate) is_logged_out: bool,
    pub(crate) is_rate_limited: bool,
    pub(crate) refuses_unknown_devices: bool,
    pub(crate) allows_copies: bool,
    /// These methods never return.
    pub(crate) hanging: Vec<&'static str>,
    pub(crate) events: Vec<String>,
    pub(crate) exit_key: Option<[u8; 32]>,
}

/// A wallet's name is its token, and a preimage is a decimal amount.
#[derive(Clone, Default)]
pub(crate) struct TestBackend(Arc<Mutex<BackendState>>);

impl TestBackend {
    pub(crate) fn state(&self) -> MutexGuard<'_, BackendState> {
        self.0.lock().unwrap()
    }

    async fn hang_in(&self, method: &'static str) {
        if self.state().hanging.contains(&method) {
            std::future::pending::<()>().await;
        }
    }
}

impl Backend for TestBackend {
    async fn authenticate(&self, wallet: &str, headers: &HeaderMap) -> bool {
        let token = headers.get("authorization");
        !self.state().is_logged_out && token.is_some_and(|it| *it == format!("Bearer {wallet}"))
    }

    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        self.state().reviews += 1;
        self.hang_in("review").await;
        let charge = |item: &Item| {
            let amount =
                String::from_utf8_lossy(&item.preimage).parse().map_err(|_| "no amount")?;
            Ok(Charge::new("daily", amount, LIMIT, 86_400_000))
        };
        batch.items.iter().map(charge).collect()
    }

    async fn notify(&self, _: &str, _: &PendingRecovery) -> io::Result<()> {
        if self.state().is_notifier_down {
            return Err(io::ErrorKind::NotConnected.into());
        }
        self.state().notifications += 1;
        Ok(())
    }

    async fn exit_key(&self, _: &str) -> io::Result<Option<[u8; 32]>> {
        self.hang_in("exit_key").await;
        Ok(self.state().exit_key)
    }

    async fn allow_connection(&self, _: &str) -> bool {
        !self.state().is_rate_limited
    }

    async fn allow_unknown_device(&self, wallet: &str) -> bool {
        !self.state().refuses_unknown_devices && self.allow_connection(wallet).await
    }

    async fn allow_copy(&self, _: &str, _: &Login) -> bool {
        self.state().allows_copies
    }

    async fn on_event(&self, wallet: &str, event: ServerEvent<'_>) {
        let text = match event {
            ServerEvent::Signed { batch, charges, is_repeat } => {
                let verb = if is_repeat { "repeated" } else { "signed" };
                format!("{verb} {} {}", batch.idempotency_key, charges[0].amount())
            }
            ServerEvent::Declined { batch, reason } => {
                format!("declined {} {reason:?}", batch.idempotency_key)
            }
            ServerEvent::Changed { change, state } => {
                format!("{change:?} {}", state.public().epoch().0)
            }
            other => format!("{other:?}"),
        };
        self.state().events.push(format!("{wallet} {text}"));
        self.hang_in("on_event").await;
    }
}

pub(crate) struct Replica {
    pub(crate) server: WalletServer<TestBackend>,
    pub(crate) url: String,
    listener: JoinHandle<()>,
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

pub(crate) struct Cluster {
    pub(crate) replicas: Vec<Replica>,
    pub(crate) storages: [Storage; 2],
    pub(crate) backend: TestBackend,
    pub(crate) database: TestDatabase,
    pub(crate) vault: TestDatabase,
    /// Takes effect at the next `open`.
    pub(crate) backup_folder: Option<PathBuf>,
}

impl Cluster {
    pub(crate) async fn new(database: TestDatabase, vault: TestDatabase) -> Self {
        let open = || open_storage(database.location(), vault.location(), master_keys(&[1]));
        let storages = tokio::try_join!(open(), open()).unwrap().into();
        let mut cluster = Self {
            replicas: Vec::new(),
            storages,
            backend: TestBackend::default(),
            database,
            vault,
            backup_folder: None,
        };
        cluster.restart(|_| ()).await;
        cluster
    }

    pub(crate) async fn sqlite() -> Self {
        Self::new(TestDatabase::sqlite(), TestDatabase::sqlite()).await
    }

    /// Replaces both replicas by new ones with the same names and other URLs.
    pub(crate) async fn restart(&mut self, configure: fn(&mut ServerConfig)) {
        self.replicas.clear();
        for (name, storage) in ["a", "b"].into_iter().zip(self.storages.clone()) {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}/wallets", listener.local_addr().unwrap());
            let mut config = ServerConfig::replica(name, &url);
            config.recovery_delay = Duration::ZERO;
            configure(&mut config);
            let server = WalletServer::new(storage, self.backend.clone(), config).await.unwrap();
            let listener = tokio::spawn(server.clone().serve(listener));
            self.replicas.push(Replica { server, url, listener });
        }
    }

    pub(crate) async fn open(&self, keys: Vec<MasterKey>) -> Result<Storage, ServerError> {
        open_storage(self.database_location(), self.vault.location(), keys).await
    }

    pub(crate) fn database_location(&self) -> Database {
        match &self.backup_folder {
            Some(folder) => self.database.location().with_backup_folder(folder),
            None => self.database.location(),
        }
    }

    /// Restarts both replicas on new storages, which have the master keys with these numbers.
    pub(crate) async fn reopen(&mut self, numbers: &[u8]) {
        let open = || self.open(master_keys(numbers));
        self.storages = tokio::try_join!(open(), open()).unwrap().into();
        self.restart(|_| ()).await;
    }

    /// Moves all shares from master key 1 to key 2, and restarts both replicas with that alone.
    pub(crate) async fn rotate_master_key(&mut self) {
        let storage = self.open(master_keys(&[1, 2])).await.unwrap();
        storage.activate_master_key(2).await.unwrap();
        storage.rewrap_shares().await.unwrap();
        self.reopen(&[2]).await;
    }

    /// Makes master key 1 a key of the vault, as earlier releases stored one.
    pub(crate) fn move_key_to_vault(&self) {
        let id = self.database.bytes("SELECT key_id FROM quorate_current_key");
        let (id, key) = (self.vault.literal(&id), self.vault.literal(&[1; 32]));
        self.vault.execute(&format!("INSERT INTO quorate_epoch_keys VALUES ({id}, {key})"));
        self.database.execute("UPDATE quorate_master_keys SET number = 0");
    }

    pub(crate) fn back_up(&self, backup: &str) {
        self.database.execute(&for_each_table(&back_up_table(backup)));
    }

    pub(crate) fn restore(&self, backup: &str) {
        self.database.execute(&for_each_table(&restore_table(backup)));
    }

    pub(crate) fn back_up_vault(&self, backup: &str) {
        self.vault.execute(&for_each_vault_table(&back_up_table(backup)));
    }

    pub(crate) fn restore_vault(&self, backup: &str) {
        self.vault.execute(&for_each_vault_table(&restore_table(backup)));
    }
}

pub(crate) async fn open_storage(
    database: Database,
    vault: Database,
    keys: Vec<MasterKey>,
) -> Result<Storage, ServerError> {
    let secret = ServerSecret::from_bytes(SECRET.into());
    Storage::open_with_master_keys(database, vault, secret, keys).await
}

/// Every byte of a key is its number.
pub(crate) fn master_keys(numbers: &[u8]) -> Vec<MasterKey> {
    numbers.iter().map(|&it| MasterKey::from_bytes(it.into(), [it; 32].into())).collect()
}

fn back_up_table(backup: &str) -> String {
    format!("CREATE TABLE {backup}_@ AS SELECT * FROM quorate_@;")
}

fn restore_table(backup: &str) -> String {
    format!("DELETE FROM quorate_@; INSERT INTO quorate_@ SELECT * FROM {backup}_@;")
}

fn for_each_vault_table(template: &str) -> String {
    ["epoch_keys", "marks"].map(|table| template.replace('@', table)).concat()
}

/// Repeats `template` for each table of wallet data, whose name replaces `@`.
pub(crate) fn for_each_table(template: &str) -> String {
    let tables = ["wallets", "records", "retired_keys", "master_keys", "current_key"];
    tables.map(|table| template.replace('@', table)).concat()
}
