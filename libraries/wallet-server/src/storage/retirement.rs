//! Frees a wallet's name, and brings back or erases the retired wallet.
//!
//! Each change is one fenced write under the wallet's name. So it closes the wallet's connections
//! on all replicas, and a restore that loses it freezes the name.

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_core::id::{KeyId, RequestId};
use quorate_core::party::shared::{FencedStore, SharedStore as _};
use quorate_core::party::wallet::{Wallet, WalletError};
use quorate_core::party::{PartyError, RecordStore};
use zeroize::Zeroizing;

use super::maintenance::NoTransport;
use super::record_set::RecordSet;
use super::{Storage, WalletStore, random, retry_if_stale};
use crate::error::{Result, ServerError};

/// A retired record is named `<prefix><key id>.<former name>`.
pub(super) const RETIRED_PREFIX: &str = "wallet-retired.";
/// Idempotency keys are many and hold no secret, so their prefix is one that rewraps skip.
pub(super) const RETIRED_LEDGER_PREFIX: &str = "retired-ledger.";
/// The record of [`FencedStore`]: a count of writes and 32 random bytes.
pub(super) const REVISION: &str = "revision";
/// The records that stay with the name, so that no charge is refunded and no id is spent twice.
const KEPT_PREFIXES: [&str; 7] =
    ["channels.", "entry.", "ledger.", "replay.", REVISION, RETIRED_PREFIX, RETIRED_LEDGER_PREFIX];

/// New values by record name. `None` erases the record.
type RecordChanges = BTreeMap<String, Option<Zeroizing<Vec<u8>>>>;

impl Storage {
    /// Frees the name of the wallet whose key is `key`, and keeps its records. The wallet neither
    /// signs nor recovers, and **anyone with the login can create the next one**, which inherits
    /// the charges. Repeating the call is safe: it retires no later wallet.
    ///
    /// Works on a frozen name too, which then thaws only by [`Self::accept_rollback`].
    ///
    /// # Errors
    /// [`WalletError::NotFound`] if the name has no such key, an invalid name, or a failure of
    /// either database.
    pub async fn retire_wallet(&self, wallet: &str, key: KeyId) -> Result<()> {
        retry_if_stale(|| self.try_retire(wallet, key)).await?;
        self.back_up(wallet).await
    }

    /// Gives a retired wallet its name back, with its device, guardians and revocations. Cancels a
    /// pending recovery, because nobody could veto it. Repeating the call is safe.
    ///
    /// # Errors
    /// [`WalletError::NameTaken`] if the name is in use, and [`ServerError::Frozen`]. Otherwise
    /// as [`Self::retire_wallet`].
    pub async fn undo_retirement(&self, wallet: &str, key: KeyId) -> Result<()> {
        retry_if_stale(|| self.try_undo(wallet, key)).await
    }

    /// Deletes the name's wallets that have these keys, whether retired or not. **Only an exit kit
    /// can move their funds afterwards.** Other keys are ignored, so repeating the call is safe.
    ///
    /// Works on a frozen name as [`Self::retire_wallet`] does.
    ///
    /// # Errors
    /// An invalid name, or a failure of either database.
    pub async fn erase_wallets(&self, wallet: &str, keys: &[KeyId]) -> Result<()> {
        retry_if_stale(|| self.try_erase(wallet, keys)).await?;
        self.back_up(wallet).await?;
        for key in keys {
            self.remove_idempotency_keys(wallet, *key).await?;
        }
        Ok(())
    }

    /// Reads the public state of the name's retired wallets, even if the name is frozen.
    ///
    /// # Errors
    /// An invalid name, or a failure of either database.
    pub async fn retired_wallets(&self, wallet: &str) -> Result<Vec<Wallet>> {
        retry_if_stale(|| async {
            let (mut fence, _) = self.store_even_if_frozen(wallet).await?;
            self.retired_in(&mut fence, wallet).await
        })
        .await
    }

    /// Reads a wallet as [`Self::wallet`] does, or its restored state if it is frozen.
    ///
    /// # Errors
    /// An invalid name, or a failure of either database.
    pub async fn wallet_even_if_frozen(&self, wallet: &str) -> Result<Option<Wallet>> {
        retry_if_stale(|| async {
            let (mut fence, _) = self.store_even_if_frozen(wallet).await?;
            self.read_wallet(&mut fence, wallet, &wallet_record(wallet)).await
        })
        .await
    }

    pub(super) async fn retired_in(
        &self,
        store: &mut impl RecordStore,
        wallet: &str,
    ) -> Result<Vec<Wallet>> {
        let mut retired = Vec::new();
        for name in store.list(RETIRED_PREFIX).await? {
            if former_name(&name) == Some(&wallet_record(wallet)) {
                retired.extend(self.read_wallet(store, wallet, &name).await?);
            }
        }
        Ok(retired)
    }

    async fn try_retire(&self, wallet: &str, key: KeyId) -> Result<()> {
        let (mut fence, _) = self.store_even_if_frozen(wallet).await?;
        let is_active = self.active_key(&mut fence, wallet).await? == Some(key);
        let is_retired = !retired_names(&mut fence, key).await?.is_empty();
        match (is_active, is_retired) {
            (true, false) => {}
            (false, true) => return Ok(()),
            (false, false) => return Err(refused(WalletError::NotFound)),
            // A migration has brought the same key again, and must not overwrite the retired one.
            (true, true) => return Err(refused(WalletError::NameTaken)),
        }

        let mut changes = RecordChanges::new();
        detach_latest_idempotency_key(&mut fence, wallet).await?;
        for name in active_names(&mut fence, wallet).await? {
            changes.insert(retired_name(key, &name), fence.get(&name).await?);
            changes.insert(name, None);
        }
        self.commit(fence, wallet, changes).await
    }

    async fn try_undo(&self, wallet: &str, key: KeyId) -> Result<()> {
        let mut fence = self.fenced_store(wallet).await?;
        let is_migrating = !fence.list("key.").await?.is_empty();
        match self.active_key(&mut fence, wallet).await? {
            Some(active) if active == key => return Ok(()),
            None if !is_migrating => {}
            _ => return Err(refused(WalletError::NameTaken)),
        }

        let mut changes = RecordChanges::new();
        let mut records = RecordSet::default();
        for name in retired_names(&mut fence, key).await? {
            let former = former_name(&name).zip(fence.get(&name).await?);
            let (former, value) = former.ok_or(ServerError::Corrupt)?;
            records.0.insert(former.to_owned(), value);
            changes.insert(name, None);
        }

        let transport = NoTransport { now_ms: self.now_ms().await? };
        let mut party = self.party_on(records, transport).await?;
        party.cancel_recovery(wallet).await?;
        let (RecordSet(records), _) = party.into_parts();

        changes.extend(records.into_iter().map(|(name, value)| (name, Some(value))));
        self.commit(fence, wallet, changes).await
    }

    async fn try_erase(&self, wallet: &str, keys: &[KeyId]) -> Result<()> {
        let (mut fence, _) = self.store_even_if_frozen(wallet).await?;
        let mut names = Vec::new();
        if self.active_key(&mut fence, wallet).await?.is_some_and(|key| keys.contains(&key)) {
            detach_latest_idempotency_key(&mut fence, wallet).await?;
            names = active_names(&mut fence, wallet).await?;
        }
        for key in keys {
            names.extend(retired_names(&mut fence, *key).await?);
        }

        if names.is_empty() {
            return Ok(());
        }
        self.commit(fence, wallet, names.into_iter().map(|name| (name, None)).collect()).await
    }

    async fn active_key(
        &self,
        store: &mut impl RecordStore,
        wallet: &str,
    ) -> Result<Option<KeyId>> {
        let active = self.read_wallet(store, wallet, &wallet_record(wallet)).await?;
        Ok(active.map(|active| active.public().key_id()))
    }

    /// Decodes the wallet record that is stored as `name`.
    async fn read_wallet(
        &self,
        store: &mut impl RecordStore,
        wallet: &str,
        name: &str,
    ) -> Result<Option<Wallet>> {
        let Some(value) = store.get(name).await? else { return Ok(None) };
        self.decode_wallet(wallet, value).await.map(Some)
    }

    pub(super) async fn decode_wallet(
        &self,
        wallet: &str,
        record: Zeroizing<Vec<u8>>,
    ) -> Result<Wallet> {
        let records = RecordSet([(wallet_record(wallet), record)].into());
        Ok(self.party_on(records, NoTransport::default()).await?.wallet(wallet).await?)
    }

    /// Writes all changes at once, as [`FencedStore`] writes a single one.
    async fn commit(
        &self,
        mut fence: FencedStore<WalletStore>,
        wallet: &str,
        mut changes: RecordChanges,
    ) -> Result<()> {
        let revision = fence.get(REVISION).await?.ok_or(ServerError::Corrupt)?;
        let count = u64::from_be_bytes(*revision.first_chunk().ok_or(ServerError::Corrupt)?);
        let next = [&count.wrapping_add(1).to_be_bytes()[..], &*random::<32>()?].concat();
        changes.insert(REVISION.to_owned(), Some(next.into()));

        let changes: Vec<_> = changes
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_deref().map(Vec::as_slice)))
            .collect();

        let mut store = match self.rollback(wallet).await? {
            Some(rollback) => {
                // No replay of the log has this change, so none may thaw the name.
                self.0.vault.raise_mark(wallet, rollback.mark.beyond_log(true)).await?;
                WalletStore::frozen(self.clone(), wallet, rollback.mark.sequence)
            }
            None => self.store(wallet).await?,
        };
        if store.compare_and_swap(REVISION, Some(&revision), &changes).await? {
            return Ok(());
        }

        // The fence now reports that it is stale, which starts another attempt.
        fence.get(REVISION).await?;
        Err(ServerError::Conflict)
    }
}

/// Moves the idempotency key at the head of the ledger to its own record, as the next charge would.
/// Devices derive these keys from the items, so one that stayed would keep the next wallet from
/// signing the same text.
async fn detach_latest_idempotency_key(store: &mut impl RecordStore, wallet: &str) -> Result<()> {
    let name = ledger_record(wallet);
    let Some(ledger) = store.get(&name).await? else { return Ok(()) };
    let (key, digest, totals) = split_ledger(&ledger).ok_or(ServerError::Corrupt)?;

    // A concurrent charge that wins this swap has moved the key itself.
    let detached = format!("{name}.{key}");
    let next = [&[1][..], &[0; 64], totals].concat();
    store.create_and_replace((&detached, digest), &name, Some(&ledger), &next).await?;
    Ok(())
}

/// Returns the hash of a ledger's latest idempotency key, the digest of its batch, and the totals.
pub(super) fn split_ledger(ledger: &[u8]) -> Option<(RequestId, &[u8; 32], &[u8])> {
    let (key, rest) = ledger.strip_prefix(&[1])?.split_first_chunk()?;
    let (digest, totals) = rest.split_first_chunk()?;
    Some((RequestId::from_bytes(*key), digest, totals))
}

/// Lists the records that belong to the active wallet and not to its name.
async fn active_names(store: &mut impl RecordStore, wallet: &str) -> Result<Vec<String>> {
    let idempotency_prefix = format!("ledger.{wallet}.");
    let is_kept = |name: &str| KEPT_PREFIXES.iter().any(|prefix| name.starts_with(prefix));

    let mut names = store.list("").await?;
    names.retain(|name| name.starts_with(&idempotency_prefix) || !is_kept(name));
    Ok(names)
}

async fn retired_names(store: &mut impl RecordStore, key: KeyId) -> Result<Vec<String>> {
    let mut names = store.list(&format!("{RETIRED_PREFIX}{key}.")).await?;
    names.extend(store.list(&format!("{RETIRED_LEDGER_PREFIX}{key}.")).await?);
    Ok(names)
}

pub(super) fn retired_name(key: impl Display, name: &str) -> String {
    let prefix = if name.starts_with("ledger.") { RETIRED_LEDGER_PREFIX } else { RETIRED_PREFIX };
    format!("{prefix}{key}.{name}")
}

pub(super) fn former_name(retired: &str) -> Option<&str> {
    retired.splitn(3, '.').nth(2)
}

pub(super) fn wallet_record(wallet: &str) -> String {
    format!("wallet.{wallet}")
}

pub(super) fn ledger_record(wallet: &str) -> String {
    format!("ledger.{wallet}")
}

fn refused(error: WalletError) -> ServerError {
    PartyError::Wallet(error).into()
}
