//! The record of one key: its name, its lineage and its prepared sharings.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use quorate_core::envelope::sign_drafts;
use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::lineage::{Lineage, Sharing};
use quorate_core::reshare::Certificate;
use quorate_proto::convert::reshare;
use quorate_proto::link::KeyRecord;
use quorate_proto::v1::{self, FailureCode, KeyState, PreparedState};

use super::record::{SharingPosition, SharingRecord, append_sharing_record};
use crate::codec::{Malformed, Reader, Writer};
use crate::engine::identity::NodeIdentity;
use crate::failure::Refusal;
use crate::store::{Change, Table};

/// The hint for every refusal that is caused by contradicting certificates.
pub(crate) const FORK_HINT: &str =
    "keep the certificates as evidence and follow docs/runbooks/key-fork.md";

/// What is stored of a sharing that has no certificate here.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PreparedSharing {
    pub(crate) sharing: [u8; 32],
    /// Digest of the reshare's request.
    pub(crate) request: [u8; 32],
    /// Whether it has a share.
    pub(crate) holds: bool,
    /// This node's vote for the result; a draft, if it is signed in a batch.
    pub(crate) part: Vec<u8>,
    /// The public record of the sharing, if this start of the node has made it.
    pub(crate) package: Option<PublicKeyPackage>,
    /// The sealed record.
    pub(crate) sealed: Vec<u8>,
}

impl PreparedSharing {
    /// The vote as others can take it. A draft is signed by itself: the batch that it has left in is not kept.
    pub(crate) fn signed_part(&self, local: &NodeIdentity) -> Vec<u8> {
        let mut part = self.part.clone();
        sign_drafts(&local.identity, [&mut part]);
        part
    }
}

/// The reason that a key is disabled at this node. Only a conflict can be lifted, by an operator. The later ones outweigh the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DisableReason {
    /// People ordered it.
    Retired,
    /// Two sharings are certified for one place: somebody has broken what the protocol rests on.
    Conflict,
    /// This node has given its share to somebody who has the whole key now.
    Exported,
}

impl DisableReason {
    /// In one word.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Retired => "retired",
            Self::Conflict => "conflict",
            Self::Exported => "exported",
        }
    }

    const fn code(stopped: Option<Self>) -> u8 {
        match stopped {
            None => 0,
            Some(Self::Retired) => 1,
            Some(Self::Conflict) => 2,
            Some(Self::Exported) => 3,
        }
    }

    const fn decode(code: u8) -> Option<Option<Self>> {
        Some(match code {
            0 => None,
            1 => Some(Self::Retired),
            2 => Some(Self::Conflict),
            3 => Some(Self::Exported),
            _ => return None,
        })
    }
}

/// What is known of a key, whether or not this node has a share of it.
#[derive(Clone)]
pub(crate) struct KnownKey {
    /// What the operator called it.
    pub(crate) name: String,
    /// The request of the key's generation.
    pub(crate) request: [u8; 32],
    /// This node's part of the certificate of that generation, if it took part.
    pub(crate) part: Vec<u8>,
    /// All parts of that certificate, as far as they were shown.
    pub(crate) parts: Vec<Vec<u8>>,
    pub(crate) lineage: Lineage,
    /// When the active sharing became active here, unix milliseconds.
    pub(crate) since_ms: u64,
    /// Why it signs no more, if it does not.
    pub(crate) stopped: Option<DisableReason>,
    /// It came out of a backup, and peers have not confirmed it yet.
    pub(crate) unconfirmed: bool,
    /// The prepared sharings above the active one.
    pub(crate) prepared: BTreeMap<SharingPosition, PreparedSharing>,
    /// The number of times that an operator has resumed a sharing of the key.
    resumptions: u32,
    /// This node's signature for people and backends: the name belongs to the public key. Made once.
    confirmation: OnceLock<[u8; 64]>,
}

impl KnownKey {
    pub(crate) fn new(
        name: String,
        request: [u8; 32],
        (part, parts): (Vec<u8>, Vec<Vec<u8>>),
        lineage: Lineage,
        since_ms: u64,
    ) -> Self {
        Self {
            name,
            request,
            part,
            parts,
            lineage,
            since_ms,
            stopped: None,
            unconfirmed: false,
            prepared: BTreeMap::new(),
            resumptions: 0,
            confirmation: OnceLock::new(),
        }
    }

    /// Sets the number of resumptions, as counted in the stored rows.
    pub(crate) const fn with_resumptions(mut self, resumptions: u32) -> Self {
        self.resumptions = resumptions;
        self
    }

    fn confirmation(&self, local: &NodeIdentity) -> [u8; 64] {
        let record = KeyRecord {
            cluster_id: local.cluster.cluster_id.as_str(),
            name: &self.name,
            package: self.lineage.active(),
        };
        *self.confirmation.get_or_init(|| local.identity.sign(&record.digest()))
    }

    /// The row that makes the key known, for the sealed lineage of that digest.
    pub(crate) fn known_row(&self, lineage: [u8; 32]) -> Change {
        let record = SharingRecord::Known {
            key: *self.lineage.active().key_id().as_bytes(),
            name: self.name.clone(),
            request: self.request,
            part: self.part.clone(),
            parts: self.parts.clone(),
            at_ms: self.since_ms,
            lineage,
        };
        append_sharing_record(&record)
    }

    /// Like [`append_sharing_record`], for a row that can recur after a resumption: a place that a forged certificate took is free again then.
    pub(crate) fn append_recurring(&self, record: &SharingRecord) -> Change {
        let mut key = record.key();
        if self.resumptions > 0 {
            key.extend(self.resumptions.to_be_bytes());
        }
        Change::Append { table: Table::Sharings, key, body: record.encode() }
    }

    /// What a backup says about the key beside its share; nothing of it is secret.
    pub(crate) fn history(&self) -> Vec<u8> {
        // Prepared and retained shares do not travel: in a backup they could never be erased.
        let (mut lineage, active) = (self.lineage.clone(), self.lineage.sharing());
        for other in self.lineage.held().iter().filter(|held| **held != active) {
            lineage.lose(other);
        }
        Writer::new()
            .u8(1)
            .bytes(self.name.as_bytes())
            .fixed(&self.request)
            .bytes(&self.part)
            .list(&self.parts)
            .u64(self.since_ms)
            .u8(DisableReason::code(self.stopped))
            .bytes(&lineage.encode())
            .finish()
    }

    /// Reads what [`Self::history`] wrote. The file may have been anywhere: every certificate of the chain is verified again, and those
    /// beside it are left out.
    pub(crate) fn decode_history(bytes: &[u8], me: &NodeId) -> Result<Self, Malformed> {
        const BAD: Malformed = Malformed("history of a key");
        let mut reader = Reader::new("history of a key", bytes);
        if reader.u8()? != 1 {
            return Err(BAD);
        }
        let (name, request) = (reader.text()?, reader.array()?);
        let part = reader.bytes()?.to_vec();
        let parts = reader.list()?.into_iter().map(<[u8]>::to_vec).collect();
        let since_ms = reader.u64()?;
        let stopped = DisableReason::decode(reader.u8()?).ok_or(BAD)?;
        let mut lineage = Lineage::decode(reader.bytes()?).map_err(|_| BAD)?;
        reader.finish()?;
        lineage.keep_chain();
        let again = |certificate: &Certificate| Certificate::decode(&certificate.encode());
        let chain = lineage.chain().iter().map(again);
        let chain: Vec<Certificate> = chain.collect::<Result<_, _>>().map_err(|_| BAD)?;
        let checked = Lineage::adopt(lineage.base().clone(), chain, me).map_err(|_| BAD)?;
        if checked.active() != lineage.active() {
            return Err(BAD);
        }
        Ok(Self { stopped, ..Self::new(name, request, (part, parts), lineage, since_ms) })
    }

    /// What this node is to the key, in one word.
    pub(crate) fn word(&self, me: &NodeId) -> &'static str {
        match (self.stopped, self.lineage.holds_active(), self.lineage.active().index_of(me)) {
            (Some(stop), ..) => stop.word(),
            (None, true, _) => "active",
            (None, false, Some(_)) => "lost",
            (None, false, None) => "left",
        }
    }

    /// From here on the key signs no more.
    pub(crate) fn stop(&mut self, why: DisableReason) {
        self.stopped = self.stopped.max(Some(why));
    }

    /// Refuses whatever needs a key that is in use.
    ///
    /// # Errors
    /// `Denied` for a key that is retired or was handed out, `SecurityAbort` for one whose sharings contradict each other.
    pub(crate) fn in_use(&self) -> Result<(), Refusal> {
        match self.stopped {
            None => Ok(()),
            Some(DisableReason::Retired) => Err(Refusal::denied("the key is retired")),
            Some(DisableReason::Exported) => Err(Refusal::denied("the key was handed out")),
            Some(DisableReason::Conflict) => Err(Refusal::new(
                FailureCode::SecurityAbort,
                "two sharings of the key are certified for one place",
                FORK_HINT,
            )),
        }
    }

    pub(crate) fn state(&self, local: &NodeIdentity, running: &[SharingPosition]) -> KeyState {
        let me = &local.node;
        let public = self.lineage.active();
        // Only the highest attempt: the lower ones can be had by their requests, and nobody must be able to fill a status.
        let highest = self.prepared.last_key_value();
        let prepared = highest.map(|(place, stored)| PreparedState {
            sharing: Some(v1::Sharing {
                epoch: place.0,
                attempt: place.1,
                id: stored.sharing.to_vec().into(),
            }),
            request_id: stored.request.to_vec().into(),
            part: stored.signed_part(local).into(),
            running: running.contains(place),
        });
        KeyState {
            key_id: public.key_id().as_bytes().to_vec().into(),
            name: self.name.clone(),
            scheme: public.purpose().as_str().to_owned(),
            epoch: public.epoch().0,
            state: self.word(me).to_owned(),
            public_key: public.public_key().into(),
            request_id: self.request.to_vec().into(),
            certificate_part: self.part.clone().into(),
            threshold: public.params().threshold().into(),
            sharing: Some(sharing_of(public)),
            index: public.index_of(me).map_or(0, |index| index.get().into()),
            since_ms: self.since_ms,
            prepared: prepared.into_iter().collect(),
            confirmation: self.confirmation(local).to_vec().into(),
            nodes: self.generating_nodes(local),
        }
    }

    /// Numbers of the nodes that made the key, ascending; whoever has left the cluster file has none.
    fn generating_nodes(&self, local: &NodeIdentity) -> Vec<u32> {
        let made = self.lineage.base().nodes();
        let numbers = made.values().filter_map(|node| local.roster.index(node));
        let mut numbers: Vec<u32> = numbers.map(|number| number.get().into()).collect();
        numbers.sort_unstable();
        numbers
    }
}

/// What a store that came out of a backup does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BackupOrigin {
    /// When it was put together, unix milliseconds. Whatever was ordered before may have been carried out here already.
    pub(crate) restored_ms: u64,
    /// What was spent before this moment is not known, witnessed milliseconds; none until peers or a certificate have let this node
    /// sign again.
    pub(crate) settled: Option<u64>,
}

/// All keys that this node knows.
pub(crate) type Sharings = BTreeMap<[u8; 32], KnownKey>;

/// The place of a sharing by its name.
pub(crate) const fn place_in_order(sharing: &Sharing) -> SharingPosition {
    (sharing.epoch.0, sharing.attempt.0)
}

/// The place of a sharing in the order.
pub(crate) fn place_of(public: &PublicKeyPackage) -> SharingPosition {
    (public.epoch().0, public.attempt().0)
}

pub(crate) fn sharing_of(public: &PublicKeyPackage) -> v1::Sharing {
    reshare::sharing_to_wire(reshare::sharing_of(public))
}
