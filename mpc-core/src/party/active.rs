//! The active sharing of a key, read without its history.
//!
//! The key record is its only stored source, so a crash cannot leave it stale.

use std::sync::{Arc, OnceLock};

use zeroize::Zeroizing;

use super::records::{KeyRecord, Records, Secrets, corrupt, key_record, read_version, share_key};
use super::{PartyError, RecordStore};
use crate::codec::{DecodeError, Reader};
use crate::dkg::Pending;
use crate::id::NodeId;
use crate::keys::PublicKeyPackage;
use crate::lineage::Sharing;
use crate::lineage::tip::LineageTip;
use crate::reshare::{Certificate, MAX_CERTIFICATE, Prepared};
use crate::roster::Roster;

const MAX_CACHED_KEYS: usize = 64;

/// The part of a [`KeyRecord`] that a signature needs.
#[derive(Debug)]
pub(super) struct ActiveKey {
    pub(super) public: PublicKeyPackage,
    pub(super) roster: Roster,
    /// All sharings, certified or not, that this node has a share of.
    pub(super) held: Vec<Sharing>,
    first_certificate: Vec<u8>,
    /// `None` for the key's first sharing.
    certificate: Option<Certificate>,
    /// Set by the first signature. Wiped with the cache's entry, so before the share is erased.
    secrets: OnceLock<Arc<Secrets>>,
}

impl ActiveKey {
    pub(super) fn of(key: &KeyRecord) -> Self {
        Self {
            public: key.lineage.active().clone(),
            roster: key.roster().clone(),
            held: key.lineage.held().iter().copied().collect(),
            first_certificate: key.first_certificate.clone(),
            certificate: key.lineage.chain().last().cloned(),
            secrets: OnceLock::new(),
        }
    }

    pub(super) const fn sharing(&self) -> Sharing {
        Sharing::of(&self.public)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let first_roster = Roster::read(&mut reader)?;
        let first_certificate = reader.var("certificate", MAX_CERTIFICATE)?.to_vec();
        let tip = LineageTip::read(reader.rest())?;
        let (active, certificate) = tip.decode()?;
        let roster =
            certificate.as_ref().map_or(first_roster, |last| last.request().roster().clone());
        let secrets = OnceLock::new();
        Ok(Self { public: active, roster, held: tip.held, first_certificate, certificate, secrets })
    }

    /// Decodes the share record of the active sharing, and checks it against the certificate.
    pub(super) fn decode_secrets(&self, name: &str, bytes: &[u8]) -> Result<Secrets, PartyError> {
        let active = self.sharing();
        let record = share_key(name, active.epoch, active.id);
        let secrets = match &self.certificate {
            None => {
                let pending = Pending::dangerous_from_bytes(bytes).map_err(corrupt(&record))?;
                Secrets::certified(pending, &self.first_certificate)
            }
            Some(certificate) => {
                let prepared = Prepared::dangerous_from_bytes(bytes).map_err(corrupt(&record))?;
                let output = prepared.activate(certificate)?;
                output.share.map(|share| Secrets::new(share, output.pairs))
            }
        };
        secrets.ok_or(PartyError::NoShare(active))
    }
}

impl<S: RecordStore> Records<S> {
    /// Reads the active sharing from the store.
    pub(super) async fn active_key(
        &mut self,
        name: &str,
    ) -> Result<Option<Arc<ActiveKey>>, PartyError> {
        self.cache.remove(name);
        self.cached_key(name).await
    }

    /// As [`Self::active_key`], from memory if this handle has read it since it last wrote it.
    pub(super) async fn cached_key(
        &mut self,
        name: &str,
    ) -> Result<Option<Arc<ActiveKey>>, PartyError> {
        if !self.cache.contains_key(name)
            && let Some(key) = self.read(&key_record(name)?, ActiveKey::decode).await?
        {
            if self.cache.len() >= MAX_CACHED_KEYS {
                self.cache.pop_first();
            }
            self.cache.insert(name.to_owned(), Arc::new(key));
        }
        Ok(self.cache.get(name).cloned())
    }

    /// As [`Self::secrets`], for a caller that has the whole key record.
    pub(super) async fn active_share(
        &mut self,
        name: &str,
        key: &KeyRecord,
    ) -> Result<Secrets, PartyError> {
        self.secrets(name, &ActiveKey::of(key)).await
    }

    /// As [`Self::secrets`], from memory if an earlier signature has read and checked them.
    pub(super) async fn cached_secrets(
        &mut self,
        name: &str,
        key: &ActiveKey,
        me: &NodeId,
    ) -> Result<Arc<Secrets>, PartyError> {
        if let Some(secrets) = key.secrets.get() {
            // Any read fails if another handle of a shared store has written during the handshake.
            self.check_conflict(name, me).await?;
            return Ok(Arc::clone(secrets));
        }
        let secrets = self.secrets(name, key).await?;
        Ok(Arc::clone(key.secrets.get_or_init(|| Arc::new(secrets))))
    }

    /// Reads this node's share and pair setups of the active sharing.
    pub(super) async fn secrets(
        &mut self,
        name: &str,
        key: &ActiveKey,
    ) -> Result<Secrets, PartyError> {
        key.decode_secrets(name, &self.share_record(name, key.sharing(), &key.held).await?)
    }

    /// Reads the share record of the `active` sharing, unless the key no longer holds it.
    pub(super) async fn share_record(
        &mut self,
        name: &str,
        active: Sharing,
        held: &[Sharing],
    ) -> Result<Zeroizing<Vec<u8>>, PartyError> {
        if !held.contains(&active) {
            return Err(PartyError::NoShare(active));
        }
        let record = self.store.get(&share_key(name, active.epoch, active.id)).await?;
        record.ok_or(PartyError::NoShare(active))
    }
}
