//! The parameters of a reshare.

use std::collections::BTreeMap;

use super::PartyError;
use super::handshake::Operation;
use super::records::{KeyRecord, VERSION, read_version};
use crate::Misuse;
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::id::{Attempt, Epoch, KeyId, MAX_PARTIES, NodeId, Params, RequestId};
use crate::identity::IdentityPublic;
use crate::lineage::LineageRefusal;
use crate::reshare::{Certificate, Proposal, Request};
use crate::roster::Roster;

/// The parameters of a reshare, the same at every participant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReshareSpec {
    pub(super) key_id: KeyId,
    pub(super) epoch: Epoch,
    dealers: BTreeMap<NodeId, IdentityPublic>,
    pub(super) roster: Roster,
    threshold: u16,
}

impl ReshareSpec {
    /// Describes the reshare that makes `epoch` of a key, for `threshold` members of `roster`.
    /// `dealers` hold shares of the epoch before, and are at least as many as its threshold.
    ///
    /// # Errors
    /// [`Misuse`] for epoch 0, a threshold that does not fit, or fewer than 2 or over 32 dealers.
    pub fn new(
        key_id: KeyId,
        epoch: Epoch,
        dealers: impl IntoIterator<Item = IdentityPublic>,
        roster: Roster,
        threshold: u16,
    ) -> Result<Self, Misuse> {
        Params::new(threshold, u16::try_from(roster.len()).unwrap_or(u16::MAX))?;
        if epoch == Epoch(0) {
            return Err(Misuse::InvalidKey("a reshare makes epoch 1 or later"));
        }
        let dealers = dealers.into_iter().map(|key| (key.node_id(), key));
        let dealers: BTreeMap<_, _> = dealers.collect();
        if !(2..=usize::from(MAX_PARTIES)).contains(&dealers.len()) {
            return Err(Misuse::InvalidSigners("there must be 2 to 32 dealers"));
        }
        Ok(Self { key_id, epoch, dealers, roster, threshold })
    }

    /// `u8 1 | key id 32 | u32 epoch | u16 threshold | roster | identity 32 of each dealer, by node`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(VERSION).bytes(self.key_id.as_bytes()).u32(self.epoch.0);
        self.roster.write(out.u16(self.threshold));
        for dealer in self.dealers.values() {
            out.bytes(dealer.as_bytes());
        }
        out.finish()
    }

    /// Decodes the result of [`Self::encode`]. A reshare hands the key to [`Self::roster`], so check
    /// that and the threshold unless you trust the sender.
    ///
    /// # Errors
    /// A `DecodeError` for the first invalid field.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let key_id = KeyId::from_bytes(reader.array("key_id")?);
        let epoch = Epoch(reader.u32("epoch")?);
        let threshold = reader.u16("threshold")?;
        let roster = Roster::read(&mut reader)?;
        let mut dealers = Vec::new();
        while !reader.is_empty() && dealers.len() < usize::from(MAX_PARTIES) {
            dealers.push(IdentityPublic::from_bytes(&reader.array("dealer")?)?);
        }
        reader.finish("dealers")?;
        if !dealers.is_sorted_by(|one, next| one.node_id() < next.node_id()) {
            return Err(DecodeError::new("dealers", Problem::NotCanonical));
        }
        Self::new(key_id, epoch, dealers, roster, threshold)
            .map_err(|_| DecodeError::new("reshare", Problem::Unknown))
    }

    /// The new committee.
    #[must_use]
    pub const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The new threshold.
    #[must_use]
    pub const fn threshold(&self) -> u16 {
        self.threshold
    }

    pub(super) fn is_dealer(&self, node: &NodeId) -> bool {
        self.dealers.contains_key(node)
    }

    pub(super) fn operation<'a>(
        &'a self,
        name: &'a str,
        attempt: Attempt,
        deadline_ms: u64,
    ) -> Operation<'a> {
        let mut arguments = Writer::default();
        arguments.bytes(self.key_id.as_bytes()).u32(self.epoch.0);
        self.roster.write(arguments.u16(self.threshold));
        for dealer in self.dealers.keys() {
            arguments.bytes(dealer.as_bytes());
        }
        let nodes = self.dealers.keys().copied().chain(self.roster.nodes());
        let mut operation =
            Operation::new(name, "reshare", &arguments.finish(), nodes, deadline_ms);
        operation.reshare = Some((self, attempt));
        operation
    }

    /// Builds every reshare request of a party.
    pub(super) fn request(
        &self,
        key: &KeyRecord,
        attempt: Attempt,
        id: [u8; 32],
    ) -> Result<Request, Misuse> {
        let request = Request::new(Proposal {
            active: key.lineage.active().clone(),
            dealers: self.dealers.values().copied().collect(),
            roster: self.roster.clone(),
            threshold: self.threshold,
            attempt,
            fresh_pairs: true,
            request_id: RequestId::from_bytes(id),
        })?;
        Ok(request.with_possession_proofs())
    }

    /// The lowest attempt that `me` may sign. Other refusals wait until after the handshake,
    /// because certificates from a peer may resolve them.
    pub(super) fn next_attempt(&self, key: &KeyRecord, me: &NodeId) -> Attempt {
        let probe = self.request(key, Attempt(0), [0; 32]);
        match probe.map(|request| key.lineage.admit(&request, me)) {
            Ok(Err(LineageRefusal::AttemptUsed { attempt, .. })) => {
                Attempt(attempt.0.saturating_add(1))
            }
            _ => Attempt(0),
        }
    }

    /// Whether the key's chain has this reshare already.
    pub(super) fn is_done(&self, key: &KeyRecord) -> Result<bool, PartyError> {
        if key.lineage.key_id() != self.key_id {
            return Err(LineageRefusal::OtherKey.into());
        }
        let mut requests = key.lineage.chain().iter().map(Certificate::request);
        match requests.find(|request| request.epoch() == self.epoch) {
            None => Ok(false),
            Some(done) if (done.roster(), done.threshold()) == (&self.roster, self.threshold) => {
                Ok(true)
            }
            Some(_) => Err(self.epoch_mismatch(key)),
        }
    }

    pub(super) const fn epoch_mismatch(&self, key: &KeyRecord) -> PartyError {
        PartyError::EpochMismatch { requested: self.epoch, active: key.lineage.sharing() }
    }
}
