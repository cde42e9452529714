//! The records of keys and shares, and the order in which they are written.
//!
//! The store changes one record at a time. A share is written before the key record that lists it,
//! and erased after the key record that drops it, so a crash leaves at most a surplus share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::active::ActiveKey;
use super::wallet::WalletError;
use super::{PartyError, RecordStore};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::dkg::{DkgCertificate, Pending};
use crate::id::{Epoch, NodeId, SharingId};
use crate::keys::KeyShare;
use crate::lineage::{Lineage, LineageRefusal, Sharing};
use crate::pair::PairRecord;
use crate::reshare::{Certificate, MAX_CERTIFICATE};
use crate::roster::Roster;
use crate::session::Write;

/// First byte of every frame, and of every record that this module defines.
pub(super) const VERSION: u8 = 1;
pub(super) const MAX_NAME: usize = 64;

const KEY_PREFIX: &str = "key.";

/// The public state of a key: `u8 1 | first roster | u32be length, its certificate | lineage`.
#[derive(Clone, Debug)]
pub(super) struct KeyRecord {
    pub(super) first_roster: Roster,
    /// The encoded [`DkgCertificate`].
    pub(super) first_certificate: Vec<u8>,
    pub(super) lineage: Lineage,
    /// False while a joining node has the history from one dealer only. It is stored once all
    /// dealers have dealt for the same sharing.
    pub(super) is_stored: bool,
}

impl KeyRecord {
    /// The committee of the active sharing.
    pub(super) fn roster(&self) -> &Roster {
        let certificate = self.lineage.certificate_of(&self.lineage.sharing());
        certificate.map_or(&self.first_roster, |last| last.request().roster())
    }

    /// The sharings above the active one that this node has a share of, but no certificate.
    pub(super) fn uncertified(&self) -> impl Iterator<Item = Sharing> {
        let held = self.lineage.held().iter().copied();
        held.filter(|sharing| {
            sharing.epoch_and_attempt() > self.lineage.sharing().epoch_and_attempt()
        })
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        self.first_roster.write(out.u8(VERSION));
        out.var(&self.first_certificate);
        out.bytes(&self.lineage.encode());
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        Ok(Self {
            first_roster: Roster::read(&mut reader)?,
            first_certificate: reader.var("certificate", MAX_CERTIFICATE)?.to_vec(),
            lineage: Lineage::decode(reader.rest())?,
            is_stored: true,
        })
    }
}

/// The secrets of one sharing. Every sharing of an ECDSA key has its own pair setups.
#[derive(Debug)]
pub(super) struct Secrets {
    pub(super) share: KeyShare,
    pub(super) pairs: BTreeMap<NodeId, Arc<PairRecord>>,
}

impl Secrets {
    pub(super) fn new(share: KeyShare, pairs: Vec<PairRecord>) -> Self {
        let pairs = pairs.into_iter().map(|pair| (pair.peer(), Arc::new(pair)));
        let pairs = pairs.collect();
        Self { share, pairs }
    }

    /// Completes a key generation, if `certificate` is the one that `pending` waits for.
    pub(super) fn certified(pending: Pending, certificate: &[u8]) -> Option<Self> {
        let certificate = DkgCertificate::decode(pending.roster(), certificate).ok()?;
        let output = pending.finish(certificate.parts().values()).ok()?;
        Some(Self::new(output.share, output.pairs))
    }
}

pub(super) struct Records<S> {
    pub(super) store: S,
    /// Active sharings by key name. An entry is dropped before its key record is written.
    pub(super) cache: BTreeMap<String, Arc<ActiveKey>>,
}

impl<S> core::fmt::Debug for Records<S> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Records").finish_non_exhaustive()
    }
}

impl<S: RecordStore> Records<S> {
    pub(super) const fn new(store: S) -> Self {
        Self { store, cache: BTreeMap::new() }
    }

    /// Reads and decodes a record.
    pub(super) async fn read<R>(
        &mut self,
        key: &str,
        decode: fn(&[u8]) -> Result<R, DecodeError>,
    ) -> Result<Option<R>, PartyError> {
        let bytes = self.store.get(key).await?;
        let record = bytes.map(|bytes| decode(&bytes)).transpose();
        record.map_err(corrupt(key))
    }

    /// Stores a session id or an entry id, and fails if it was stored before.
    pub(super) async fn spend(&mut self, write: &Write) -> Result<(), PartyError> {
        let key = write.key();
        if self.store.create(&key, write.bytes()).await? {
            Ok(())
        } else {
            Err(PartyError::Reused(key))
        }
    }

    pub(super) async fn key_names(&mut self) -> Result<Vec<String>, PartyError> {
        let keys = self.store.list(KEY_PREFIX).await?;
        let names = keys.iter().filter_map(|key| key.strip_prefix(KEY_PREFIX));
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    pub(super) async fn key(&mut self, name: &str) -> Result<Option<KeyRecord>, PartyError> {
        self.cache.remove(name);
        self.read(&key_record(name)?, KeyRecord::decode).await
    }

    /// As [`Self::key`], but fails for a key that a conflict has stopped.
    pub(super) async fn usable_key(
        &mut self,
        name: &str,
        me: &NodeId,
    ) -> Result<Option<KeyRecord>, PartyError> {
        let key = self.key(name).await?;
        self.check_conflict(name, me).await?;
        Ok(key)
    }

    /// Fails for a wallet: the operations on plain keys would bypass its limits and backups.
    pub(super) async fn refuse_wallet(&mut self, name: &str) -> Result<(), PartyError> {
        if is_valid_name(name) && self.store.get(&format!("wallet.{name}")).await?.is_some() {
            return Err(WalletError::IsWallet.into());
        }
        Ok(())
    }

    /// Erases a key's shares, then its key record. Writes nothing if there are none.
    pub(super) async fn erase_key(&mut self, name: &str) -> Result<(), PartyError> {
        let record = key_record(name)?;
        self.cache.remove(name);
        for share in self.store.list(&format!("share.{name}.")).await? {
            self.store.erase(&share).await?;
        }
        if self.store.get(&record).await?.is_some() {
            self.store.erase(&record).await?;
        }
        Ok(())
    }

    /// Fails for a key that a conflict has stopped.
    pub(super) async fn check_conflict(
        &mut self,
        name: &str,
        me: &NodeId,
    ) -> Result<(), PartyError> {
        if let Some(other) = self.read(&conflict_key(name), Certificate::stored).await?
            && let Some(mut key) = self.key(name).await?
        {
            let fallback =
                LineageRefusal::Conflict { one: key.lineage.sharing(), other: other.sharing() };
            return Err(key.lineage.learn(other, me).err().unwrap_or(fallback).into());
        }
        Ok(())
    }

    pub(super) async fn save_conflict(
        &mut self,
        name: &str,
        certificate: &[u8],
    ) -> Result<(), PartyError> {
        Ok(self.store.put(&conflict_key(name), certificate).await?)
    }

    /// Stores a key record, then erases the shares that it no longer lists.
    pub(super) async fn save_key(&mut self, name: &str, key: &KeyRecord) -> Result<(), PartyError> {
        self.cache.remove(name);
        self.store.put(&key_record(name)?, &key.encode()).await?;
        let stored = self.store.list(&format!("share.{name}.")).await?;
        self.erase_old_shares(name, key, &stored).await
    }

    /// Erases the shares under `prefix` that their key records no longer list.
    pub(super) async fn erase_surplus_shares(&mut self, prefix: &str) -> Result<(), PartyError> {
        let mut by_name: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for record in self.store.list(prefix).await? {
            if let Some(name) = record.split('.').nth(1).filter(|name| is_valid_name(name)) {
                by_name.entry(name.to_owned()).or_default().push(record);
            }
        }
        for (name, stored) in by_name {
            // Only a surplus share is worth decoding the history for.
            if let Ok(Some(key)) = self.stored_key(&name).await {
                let held = &key.outline().held;
                let is_held = |record: &String| {
                    held.iter().any(|held| share_key(&name, held.epoch, held.id) == *record)
                };
                if stored.iter().all(is_held) {
                    continue;
                }
            }
            match self.key(&name).await {
                Ok(Some(key)) => self.erase_old_shares(&name, &key, &stored).await?,
                // A corrupt key fails its own operations, and must not stop the other keys.
                Ok(None) | Err(PartyError::CorruptRecord { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn erase_old_shares(
        &mut self,
        name: &str,
        key: &KeyRecord,
        stored: &[String],
    ) -> Result<(), PartyError> {
        let held = key.lineage.held().iter();
        let held: BTreeSet<String> =
            held.map(|sharing| share_key(name, sharing.epoch, sharing.id)).collect();
        let pending = pending_prefix(name);
        for record in stored {
            let is_kept = held.contains(record)
                || record.starts_with(&pending) && self.may_be_needed(record, key).await?;
            if !is_kept {
                self.store.erase(record).await?;
            }
        }
        Ok(())
    }

    /// Returns whether a peer may use the attempt of the key generation to which a share belongs.
    ///
    /// No old share of `key` outlives a reshare, and every attempt of a migration shares that key.
    /// A share of another key stays until reshares show that all of its members use `key`.
    async fn may_be_needed(&mut self, record: &str, key: &KeyRecord) -> Result<bool, PartyError> {
        if key.lineage.chain().is_empty() {
            return Ok(true);
        }
        let bytes = self.store.get(record).await?;
        let Some(Ok(pending)) = bytes.map(|bytes| Pending::dangerous_from_bytes(&bytes)) else {
            return Ok(false);
        };
        let has_reshared = |node| {
            let mut requests = key.lineage.chain().iter().map(Certificate::request);
            requests.any(|request| request.is_member(&node) || request.is_dealer(&node))
        };
        let is_abandoned =
            *pending.roster() == key.first_roster && key.first_roster.nodes().all(has_reshared);
        let public_key = pending.into_share().public().public_key();
        Ok(!is_abandoned && public_key != key.lineage.base().public_key())
    }

    /// Stores a share write of a session that makes a sharing of `epoch`.
    pub(super) async fn save_share(
        &mut self,
        name: &str,
        epoch: Epoch,
        write: &Write,
    ) -> Result<(), PartyError> {
        let key = share_key(name, epoch, SharingId::from_bytes(write.subject()));
        Ok(self.store.put(&key, write.bytes()).await?)
    }

    /// The share of a key generation, certified or not.
    pub(super) async fn pending(
        &mut self,
        name: &str,
        sharing: SharingId,
    ) -> Result<Option<Pending>, PartyError> {
        let key = share_key(name, Epoch(0), sharing);
        self.read(&key, Pending::dangerous_from_bytes).await
    }

    /// The committee of a key generation in which this node has stored a share.
    pub(super) async fn pending_roster(
        &mut self,
        name: &str,
    ) -> Result<Option<Roster>, PartyError> {
        let Some(key) = self.store.list(&pending_prefix(name)).await?.pop() else {
            return Ok(None);
        };
        let pending = self.read(&key, Pending::dangerous_from_bytes).await?;
        Ok(pending.map(|pending| pending.roster().clone()))
    }
}

pub(super) fn key_record(name: &str) -> Result<String, PartyError> {
    is_valid_name(name).then(|| format!("{KEY_PREFIX}{name}")).ok_or(PartyError::InvalidName)
}

pub(super) fn share_key(name: &str, epoch: Epoch, sharing: SharingId) -> String {
    format!("share.{name}.{}.{sharing}", epoch.0)
}

fn pending_prefix(name: &str) -> String {
    format!("share.{name}.0.")
}

fn conflict_key(name: &str) -> String {
    format!("conflict.{name}")
}

pub(super) fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    (1..=MAX_NAME).contains(&name.len()) && name.bytes().all(is_allowed)
}

pub(super) fn read_version(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    match reader.u8("version")? {
        VERSION => Ok(()),
        _ => Err(DecodeError::new("version", Problem::Unknown)),
    }
}

pub(super) fn corrupt(key: &str) -> impl FnOnce(DecodeError) -> PartyError {
    |source| PartyError::CorruptRecord { key: key.to_owned(), source }
}
