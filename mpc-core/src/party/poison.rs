//! Poisoned pair setups, and the recheck that finds those a crash would hide (specification, 6.4).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::frame::read_name;
use super::records::{Records, VERSION, read_version};
use super::{Party, PartyError, RecordStore, known};
use crate::codec::{DecodeError, Reader, Writer};
use crate::ecdsa::preprocess::recheck;
use crate::envelope::MAX_ENVELOPE;
use crate::id::{NodeId, PairId};
use crate::pair::PairRecord;
use crate::{Error, Transport};

const POISON_PREFIX: &str = "poison.";
const RECHECK_PREFIX: &str = "recheck.";

/// `u8 1 | pair 32 | peer 32 | u8 blocks the peer`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Poison {
    pair: PairId,
    peer: NodeId,
    blocks_peer: bool,
}

impl Poison {
    pub(super) const fn new(pair: PairId, peer: NodeId) -> Self {
        Self { pair, peer, blocks_peer: true }
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let poison = Self {
            pair: PairId::from_bytes(reader.array("pair")?),
            peer: NodeId::from_bytes(reader.array("peer")?),
            blocks_peer: reader.u8("blocks_peer")? != 0,
        };
        reader.finish("poison")?;
        Ok(poison)
    }

    pub(super) async fn save(&self, store: &mut impl RecordStore) -> Result<(), PartyError> {
        let mut out = Writer::default();
        out.u8(VERSION).bytes(self.pair.as_bytes());
        out.bytes(self.peer.as_bytes()).u8(self.blocks_peer.into());
        let key = format!("{POISON_PREFIX}{}", self.pair);
        Ok(store.put(&key, &out.finish()).await?)
    }
}

/// All poisoned pair setups. A party shares them with its pair signers, so that a failed check
/// blocks the peer everywhere at once.
#[derive(Clone, Debug, Default)]
pub struct PoisonTable(Arc<Mutex<BTreeMap<PairId, Poison>>>);

impl PoisonTable {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<PairId, Poison>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the pair setup was not listed before.
    pub(super) fn insert(&self, poison: Poison) -> bool {
        self.entries().insert(poison.pair, poison).is_none()
    }

    /// Returns whether ECDSA with `peer` is blocked.
    #[must_use]
    pub fn blocks(&self, peer: &NodeId) -> bool {
        self.entries().values().any(|poison| poison.blocks_peer && poison.peer == *peer)
    }

    fn blocking(&self) -> Vec<Poison> {
        self.entries().values().filter(|poison| poison.blocks_peer).copied().collect()
    }
}

/// A party's failed checks. An entry takes effect in memory even if the store cannot take it.
#[derive(Debug, Default)]
pub(super) struct PoisonList {
    pub(super) table: PoisonTable,
    unsaved: Vec<Poison>,
    /// The keys that were unreadable when a recheck was due, each with a peer to be checked.
    deferred: BTreeMap<String, NodeId>,
}

impl PoisonList {
    pub(super) async fn load(records: &mut Records<impl RecordStore>) -> Result<Self, PartyError> {
        let list = Self::default();
        for key in records.store.list(POISON_PREFIX).await? {
            if let Some(poison) = records.read(&key, Poison::decode).await? {
                list.table.insert(poison);
            }
        }
        Ok(list)
    }

    /// Returns a list with the same table, for another party on the same store.
    pub(super) fn fork(&self) -> Self {
        Self { table: self.table.clone(), unsaved: Vec::new(), deferred: self.deferred.clone() }
    }

    pub(super) fn add(&mut self, pair: &PairRecord) {
        let poison = Poison::new(pair.name(), pair.peer());
        if self.table.insert(poison) {
            self.unsaved.push(poison);
        }
    }

    pub(super) async fn save(
        &mut self,
        records: &mut Records<impl RecordStore>,
    ) -> Result<(), PartyError> {
        while let Some(poison) = self.unsaved.last() {
            poison.save(&mut records.store).await?;
            self.unsaved.pop();
        }
        Ok(())
    }

    pub(super) fn has_deferred_checks(&self) -> bool {
        !self.deferred.is_empty()
    }

    pub(super) fn check_key(&self, name: &str) -> Result<(), PartyError> {
        self.deferred.get(name).map_or(Ok(()), |peer| Err(PartyError::PeerBlocked(*peer)))
    }

    pub(super) fn check_pair(&self, pair: &PairRecord) -> Result<(), PartyError> {
        if self.table.entries().contains_key(&pair.name()) {
            return Err(PartyError::PeerBlocked(pair.peer()));
        }
        Ok(())
    }

    pub(super) fn check_peers(
        &self,
        mut peers: impl Iterator<Item = NodeId>,
    ) -> Result<(), PartyError> {
        let blocked = peers.find(|peer| self.table.blocks(peer));
        blocked.map_or(Ok(()), |peer| Err(PartyError::PeerBlocked(peer)))
    }
}

/// A peer's first-round messages of preprocessing, stored before they are checked.
pub(super) struct FirstRound {
    pub(super) name: String,
    pub(super) peer: NodeId,
    pub(super) signers: BTreeSet<NodeId>,
    pub(super) commit: Vec<u8>,
    pub(super) extend: Vec<u8>,
}

impl FirstRound {
    pub(super) fn key(peer: &NodeId) -> String {
        format!("{RECHECK_PREFIX}{peer}")
    }

    /// `u8 1 | name | peer 32 | commit | extend | signers 32 each`; name and messages with a u32be
    /// length.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(VERSION).var(self.name.as_bytes());
        out.bytes(self.peer.as_bytes());
        out.var(&self.commit).var(&self.extend);
        for signer in &self.signers {
            out.bytes(signer.as_bytes());
        }
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let mut record = Self {
            name: read_name(&mut reader)?,
            peer: NodeId::from_bytes(reader.array("peer")?),
            commit: reader.var("commit", MAX_ENVELOPE)?.to_vec(),
            extend: reader.var("extend", MAX_ENVELOPE)?.to_vec(),
            signers: BTreeSet::new(),
        };
        while !reader.is_empty() {
            let signer = NodeId::from_bytes(reader.array("signer")?);
            record.signers.insert(signer);
        }
        Ok(record)
    }
}

/// # Blocked peers
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// The peers with which ECDSA operations are blocked after a failed check.
    #[must_use]
    pub fn blocked_peers(&self) -> BTreeSet<NodeId> {
        self.poison.table.blocking().iter().map(|poison| poison.peer).collect()
    }

    /// A view of the blocked peers that stays current, and needs no access to this party.
    #[doc(hidden)]
    #[must_use]
    pub fn poison_table(&self) -> PoisonTable {
        self.poison.table.clone()
    }

    /// Allows ECDSA operations with a blocked peer again. The poisoned pair setup stays unusable:
    /// [refresh](Self::refresh) its key to get a new one.
    ///
    /// # Security
    /// Each failed check may leak a bit of a secret to the peer. Call this only after an operator
    /// has found the cause, never from a retry loop.
    ///
    /// # Errors
    /// [`PartyError::Store`].
    pub async fn unblock(&mut self, peer: &NodeId) -> Result<(), PartyError> {
        self.recover().await?;
        for poison in self.poison.table.blocking() {
            if poison.peer != *peer {
                continue;
            }
            let unblocked = Poison { blocks_peer: false, ..poison };
            unblocked.save(&mut self.records.store).await?;
            self.poison.table.insert(unblocked);
        }
        Ok(())
    }

    /// Repeats the checks of an interrupted preprocessing. Runs before any key can change, so the
    /// active sharing still has the pair setups that were in use.
    pub(super) async fn recheck_messages(&mut self) -> Result<(), PartyError> {
        let mut deferred = BTreeMap::new();
        for record in self.records.store.list(RECHECK_PREFIX).await? {
            let Some(round) = self.records.read(&record, FirstRound::decode).await? else {
                continue;
            };
            match self.recheck_round(&round).await {
                Ok(()) => {}
                Err(error @ PartyError::Store(_)) => return Err(error),
                // An unreadable key must not stop the others, and its repair must not hide a failed
                // check. The record moves to where their signatures cannot overwrite it.
                Err(_) => {
                    let moved = format!("{}.{}", FirstRound::key(&round.peer), round.name);
                    deferred.insert(round.name.clone(), round.peer);
                    if moved == record {
                        continue;
                    }
                    self.records.store.put(&moved, &round.encode()).await?;
                }
            }
            self.records.store.erase(&record).await?;
        }
        self.poison.deferred = deferred;
        Ok(())
    }

    async fn recheck_round(&mut self, round: &FirstRound) -> Result<(), PartyError> {
        let key = known(&round.name, self.records.active_key(&round.name).await?)?;
        let secrets = self.records.secrets(&round.name, &key).await?;
        let signers = &round.signers;
        let commit = &round.commit;
        let extend = &round.extend;
        if let Some(pair) = secrets.pairs.get(&round.peer)
            && let Err(Error::Aborted(_)) =
                recheck(&key.roster, &self.me, pair, signers, commit, extend)
        {
            self.poison.add(pair);
            self.poison.save(&mut self.records).await?;
        }
        Ok(())
    }
}
