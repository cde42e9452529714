//! The database, the vault and the keys that all replicas share.

mod backup;
mod connection_store;
mod legacy;
#[cfg(feature = "review")]
mod limit_history;
mod limits;
mod maintenance;
mod master_key;
mod record_set;
mod retirement;
mod revocation;
mod rollback;
mod rotation;
mod secret;
mod startup;
mod transaction;
mod vault;
mod wallet_store;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::Transport;
use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_core::party::remote::is_valid_name;
use quorate_core::party::shared::FencedStore;
use quorate_core::party::{Party, PartyError, RecordStore};
use zeroize::Zeroizing;

use self::backup::BackupFolder;
pub(crate) use self::connection_store::ConnectionStore;
#[cfg(feature = "review")]
pub(crate) use self::limit_history::StoredLimit;
pub use self::maintenance::WalletCount;
pub use self::master_key::MasterKey;
pub use self::rollback::ThawReport;
pub use self::rotation::RetiredKeys;
pub use self::secret::ServerSecret;
use self::secret::random;
use self::vault::Vault;
pub use self::wallet_store::WalletStore;
use crate::database::Parameter::{Bytes, Int};
use crate::database::Pool;
use crate::error::{Result, ServerError};

/// The wallets or keys of one transaction. It stays short, so that signing does not wait for it.
const PAGE_LENGTH: u16 = 256;
/// Far more than the 15 commands for which one exchange can keep other handles stale.
const MAX_FRESH_FENCES: usize = 256;
/// Takes the place of the wallet when a replica's URL is encrypted. No wallet has this name.
const REPLICA_SCOPE: &str = ".replicas";

/// The encrypted records of all wallets, and an operator's calls on them. Clones share the pools.
#[derive(Clone, Debug)]
pub struct Storage(Arc<StorageState>);

#[derive(Debug)]
struct StorageState {
    database: Pool,
    vault: Vault,
    backups: Option<Arc<BackupFolder>>,
    allows_single_disk: bool,
    secret: ServerSecret,
    identity: IdentityKey,
    /// The master keys that the operator has passed, by id.
    master_keys: BTreeMap<Vec<u8>, MasterKey>,
}

impl Storage {
    /// The server's public identity key, which devices pin.
    #[must_use]
    pub fn identity(&self) -> IdentityPublic {
        self.0.identity.public()
    }

    /// Opens one wallet's records. Prefer [`Self::party`]: direct writes bypass the fence, so open
    /// parties and channels may not see them.
    ///
    /// # Errors
    /// An invalid name, or a failure of the vault.
    pub async fn store(&self, wallet: &str) -> Result<WalletStore> {
        check_name(wallet)?;
        WalletStore::open(self.clone(), wallet.into()).await
    }

    /// Opens the server's party of one wallet over another transport, for example for a migration.
    /// The party does not refuse a revoked device: check [`Self::revoked_device`] after this call.
    ///
    /// # Errors
    /// [`ServerError::Frozen`], an invalid name, or a failure of either database.
    pub async fn party<T: Transport<Error: std::error::Error + Send + Sync + 'static>>(
        &self,
        wallet: &str,
        transport: T,
    ) -> Result<Party<FencedStore<WalletStore>, T>> {
        self.party_on(self.fenced_store(wallet).await?, transport).await
    }

    async fn fenced_store(&self, wallet: &str) -> Result<FencedStore<WalletStore>> {
        Ok(FencedStore::open(self.store(wallet).await?).await?)
    }

    async fn party_on<
        S: RecordStore,
        T: Transport<Error: std::error::Error + Send + Sync + 'static>,
    >(
        &self,
        store: S,
        transport: T,
    ) -> Result<Party<S, T>> {
        Ok(Party::open(self.0.secret.identity()?, store, transport).await?)
    }

    pub(crate) fn identity_key(&self) -> &IdentityKey {
        &self.0.identity
    }

    /// Unix time by the database, so that one replica's clock cannot shorten a delay or a window.
    pub(crate) async fn now_ms(&self) -> Result<u64> {
        let now_ms = self.0.database.run(|sql| sql.now_ms()).await?;
        u64::try_from(now_ms).map_err(|_| ServerError::Corrupt)
    }

    /// The URL is authenticated, so write access to the database cannot redirect logins.
    pub(crate) async fn register_replica(&self, name: &str, url: &str) -> Result<()> {
        const UPSERT: &str = "INSERT INTO quorate_replicas VALUES ($1, $2)
            ON CONFLICT (name) DO UPDATE SET url = $2";
        let url = self.0.secret.encrypt(&[], REPLICA_SCOPE, name, url.as_bytes())?;
        let name = Vec::from(name);
        self.0
            .database
            .run(move |sql| sql.query(UPSERT, &[Bytes(&name), Bytes(&url)]).map(drop))
            .await
    }

    pub(crate) async fn replica_url(&self, name: &str) -> Result<Option<String>> {
        const SELECT: &str = "SELECT url FROM quorate_replicas WHERE name = $1";
        let key = Vec::from(name);
        let found = self.0.database.run(move |sql| sql.lookup(SELECT, &[Bytes(&key)])).await?;
        found.map(|url| text(&self.0.secret.decrypt(&[], REPLICA_SCOPE, name, &url)?)).transpose()
    }
}

/// Repeats a call that opens its own fence, so that a peer's writes cannot keep it from succeeding.
async fn retry_if_stale<T, F: Future<Output = Result<T>>>(call: impl Fn() -> F) -> Result<T> {
    for _ in 0..MAX_FRESH_FENCES {
        match call().await {
            Err(error) if error.is_stale_handle() => {}
            result => return result,
        }
    }
    Err(ServerError::Conflict)
}

/// Stores `value` as the database's binding unless it has one, and returns the binding.
async fn bind(pool: &Pool, value: Vec<u8>) -> Result<Zeroizing<Vec<u8>>> {
    const UPSERT: &str = "INSERT INTO quorate_binding VALUES (0, $1)
        ON CONFLICT (id) DO UPDATE SET value = quorate_binding.value RETURNING value";
    pool.run(move |sql| sql.one(UPSERT, &[Bytes(&value)])?.bytes()).await
}

/// Runs a statement that selects up to `$2` names that follow `$1`.
async fn select_names(
    pool: &Pool,
    statement: &'static str,
    after: &str,
    limit: u16,
) -> Result<Vec<String>> {
    let after = Vec::from(after);
    let rows = pool.run(move |sql| sql.query(statement, &[Bytes(&after), Int(limit.into())]));
    rows.await?.into_iter().map(|mut row| text(&row.bytes()?)).collect()
}

fn check_name(wallet: &str) -> Result<()> {
    if is_valid_name(wallet) { Ok(()) } else { Err(PartyError::InvalidName.into()) }
}

fn text(bytes: &[u8]) -> Result<String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| ServerError::Corrupt)
}
