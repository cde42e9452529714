//! A key record whose points are decoded only when they are needed.
//!
//! Checking the points takes far longer than reading the record, and a host with thousands of keys
//! uses few of them soon after its start.

use std::sync::OnceLock;

use super::active::ActiveKey;
use super::records::{Records, corrupt, key_record, read_version};
use super::{PartyError, RecordStore};
use crate::codec::{DecodeError, Reader};
use crate::id::{Attempt, Epoch, KeyId, SharingId};
use crate::keys::PublicKeyPackage;
use crate::lineage::Sharing;
use crate::lineage::tip::LineageTip;
use crate::reshare::MAX_CERTIFICATE;
use crate::roster::Roster;

const IDENTITY_BYTES: usize = 32;
const MEMBER_BYTES: usize = 66;

/// The public state of a key at the time when it was read.
#[derive(Debug)]
pub struct StoredKey {
    pub(super) name: String,
    record: Vec<u8>,
    outline: KeyOutline,
    active: OnceLock<Result<ActiveKey, DecodeError>>,
}

/// The parts of a key record that have no point in need of a check.
#[derive(Debug)]
#[non_exhaustive]
pub struct KeyOutline {
    /// The id of the key.
    pub key_id: KeyId,
    /// The active sharing.
    pub sharing: Sharing,
    /// The [encoding](Roster::encode) of the active committee.
    pub roster: Vec<u8>,
    /// The number of reshares that lead to the active sharing.
    pub chain_length: u32,
    /// All sharings, certified or not, that this node has a share of.
    pub held: Vec<Sharing>,
}

impl StoredKey {
    /// The facts that cost nothing to read.
    #[must_use]
    pub const fn outline(&self) -> &KeyOutline {
        &self.outline
    }

    /// The active sharing.
    ///
    /// # Errors
    /// [`PartyError::CorruptRecord`].
    pub fn public(&self) -> Result<&PublicKeyPackage, PartyError> {
        Ok(&self.active()?.public)
    }

    /// The committee of the active sharing.
    ///
    /// # Errors
    /// [`PartyError::CorruptRecord`].
    pub fn roster(&self) -> Result<&Roster, PartyError> {
        Ok(&self.active()?.roster)
    }

    pub(super) fn active(&self) -> Result<&ActiveKey, PartyError> {
        match self.active.get_or_init(|| ActiveKey::decode(&self.record)) {
            Ok(active) => Ok(active),
            Err(error) => Err(corrupt(&key_record(&self.name)?)(*error)),
        }
    }
}

impl KeyOutline {
    fn read(record: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(record);
        read_version(&mut reader)?;
        let first_roster = read_list(&mut reader, MEMBER_BYTES)?;
        reader.var("certificate", MAX_CERTIFICATE)?;
        let tip = LineageTip::read(reader.rest())?;
        let (roster, package) = match tip.certificate {
            Some(certificate) => roster_and_package(certificate)?,
            None => (first_roster, tip.base),
        };

        let mut package = Reader::new(package);
        package.u8("version")?;
        let key_id = KeyId::from_bytes(package.array("key_id")?);
        let id = SharingId::from_bytes(package.array("sharing")?);
        package.u8("purpose")?;
        let epoch = Epoch(package.u32("epoch")?);
        let attempt = Attempt(package.u32("attempt")?);

        let sharing = Sharing { epoch, attempt, id };
        Ok(Self { key_id, sharing, roster, chain_length: tip.chain_length, held: tip.held })
    }
}

/// Finds the new committee and the new package in the certificate of a reshare.
fn roster_and_package(certificate: &[u8]) -> Result<(Vec<u8>, &[u8]), DecodeError> {
    let mut certificate = Reader::new(certificate);
    certificate.u8("version")?;
    let mut request = Reader::new(certificate.var("request", MAX_CERTIFICATE)?);
    let package = certificate.var("package", MAX_CERTIFICATE)?;

    request.u8("version")?;
    request.var("package", MAX_CERTIFICATE)?;
    let _dealers = read_list(&mut request, IDENTITY_BYTES)?;
    Ok((read_list(&mut request, MEMBER_BYTES)?, package))
}

/// Returns the bytes of a `u16` count and of that many entries.
fn read_list(reader: &mut Reader<'_>, entry_bytes: usize) -> Result<Vec<u8>, DecodeError> {
    let count = reader.u16("members")?;
    let entries = reader.bytes("members", usize::from(count).saturating_mul(entry_bytes))?;
    Ok([&count.to_be_bytes(), entries].concat())
}

impl<S: RecordStore> Records<S> {
    pub(super) async fn stored_key(&mut self, name: &str) -> Result<Option<StoredKey>, PartyError> {
        let decode = |record: &[u8]| Ok((KeyOutline::read(record)?, record.to_vec()));
        let stored = self.read(&key_record(name)?, decode).await?;
        Ok(stored.map(|(outline, record)| StoredKey {
            name: name.to_owned(),
            record,
            outline,
            active: OnceLock::new(),
        }))
    }
}
