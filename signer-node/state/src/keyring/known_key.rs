//! The record of one key: its name, its lineage and its prepared sharings.
//!
//! A *sharing* is one split of the key into shares. Each reshare makes a new one at a higher
//! *position*: epoch, then attempt. It is *prepared* once this node has stored it, and becomes
//! active with its *certificate*, to which each participant contributes a signed *part*. The
//! *lineage* is the chain of those certificates. An operator can *resume* an earlier sharing after
//! a forged certificate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use quorate_core::id::{KeyId, NodeId, SharingId};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::lineage::{Lineage, Sharing};
use quorate_core::reshare::Certificate;
use quorate_proto::convert::reshare;
use quorate_proto::link::KeyRecord;
use quorate_proto::states::ShareState;
use quorate_proto::v1::{self, FailureCode};

use super::record::{SharingPosition, SharingRecord, append_sharing_record};
use crate::codec::{Malformed, Reader, Writer};
use crate::id::CeremonyId;
use crate::identity::IdentitySigner;
use crate::refusal::NodeRefusal;
use crate::rows::{Change, Table};
use crate::time::{WallTime, WitnessedTime};

const BAD: Malformed = Malformed("history of a key");

/// The hint for every refusal that is caused by contradicting certificates.
pub const FORK_HINT: &str =
    "keep the certificates as evidence and follow docs/runbooks/key-fork.md";

/// A stored sharing that has no certificate here.
#[derive(Clone, PartialEq, Eq)]
pub struct PreparedSharing {
    /// The sharing's id.
    pub sharing: SharingId,
    /// Digest of the reshare's request.
    pub request: CeremonyId,
    /// Set if this node has a share of it.
    pub holds: bool,
    /// This node's vote for the result; stored without its signature if it is signed in a batch.
    pub part: Vec<u8>,
    /// The public record of the sharing; `None` if the sealed record does not open.
    pub package: Option<PublicKeyPackage>,
    /// The sealed record.
    pub sealed: Vec<u8>,
}

/// The reason that a key is disabled at this node. Only a conflict can be lifted, by an operator.
/// Later variants take precedence over earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DisableReason {
    /// Approvers ordered its retirement.
    Retired,
    /// Two sharings are certified for the same position, so a security assumption of the protocol
    /// was violated.
    Conflict,
    /// This node has exported its share, so the recipient may have the whole key.
    Exported,
}

impl DisableReason {
    pub(crate) const fn share_state(self) -> ShareState {
        match self {
            Self::Retired => ShareState::Retired,
            Self::Conflict => ShareState::Conflict,
            Self::Exported => ShareState::Exported,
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

    const fn decode(code: u8) -> Result<Option<Self>, Malformed> {
        Ok(match code {
            0 => None,
            1 => Some(Self::Retired),
            2 => Some(Self::Conflict),
            3 => Some(Self::Exported),
            _ => return Err(BAD),
        })
    }
}

/// A key that this node knows, with or without a share.
#[derive(Clone)]
pub struct KnownKey {
    /// The operator's name for the key.
    pub name: String,
    /// The request of the key's generation.
    pub request: CeremonyId,
    /// This node's part of the certificate of that generation, if it took part.
    pub part: Vec<u8>,
    /// All parts of that certificate that this node has received.
    pub parts: Vec<Vec<u8>>,
    /// The certified sharings, and which of them this node has a share of.
    pub lineage: Lineage,
    /// The time at which the active sharing was activated here.
    pub active_since: WallTime,
    /// Every activation at this node, with its time. Oldest first.
    pub activations: Vec<(SharingPosition, WallTime)>,
    /// The reason that the key is disabled, if it is.
    pub stopped: Option<DisableReason>,
    /// Set if it was restored from a backup and peers have not confirmed it yet.
    pub unconfirmed: bool,
    /// The prepared sharings above the active one.
    pub prepared: BTreeMap<SharingPosition, PreparedSharing>,
    /// The number of times that an operator has resumed a sharing of the key.
    resumptions: u32,
    /// The cached result of [`Self::confirmation`].
    confirmation: OnceLock<[u8; 64]>,
}

impl KnownKey {
    /// Creates the record of a key that is in use and has no prepared sharing.
    pub fn new(
        name: String,
        request: CeremonyId,
        part: Vec<u8>,
        parts: Vec<Vec<u8>>,
        lineage: Lineage,
        active_since: WallTime,
    ) -> Self {
        Self {
            name,
            request,
            part,
            parts,
            lineage,
            active_since,
            activations: Vec::new(),
            stopped: None,
            unconfirmed: false,
            prepared: BTreeMap::new(),
            resumptions: 0,
            confirmation: OnceLock::new(),
        }
    }

    /// Sets the number of resumptions, as counted in the stored rows.
    #[must_use]
    pub const fn with_resumptions(mut self, resumptions: u32) -> Self {
        self.resumptions = resumptions;
        self
    }

    /// Returns the time since which every active sharing has had a property;
    /// `None` if all have had it since the key was generated.
    pub(crate) fn unbroken_since(
        &self,
        has_property: impl Fn(&PublicKeyPackage) -> bool,
    ) -> Option<WallTime> {
        // Walk back from the active sharing for as long as the property holds.
        let earlier = self.lineage.chain().iter().rev().map(|step| step.request().active());
        let sharings = core::iter::once(self.lineage.active()).chain(earlier);
        let unbroken: BTreeSet<_> =
            sharings.take_while(|sharing| has_property(sharing)).map(position_of).collect();

        let mut since = self.active_since;
        for (position, activated_at) in self.activations.iter().rev() {
            // This also stops at a superseded sharing, whose members are no longer known.
            if !unbroken.contains(position) {
                return Some(since);
            }
            since = *activated_at;
        }

        let reaches_generation = unbroken.first().is_some_and(|(epoch, _)| *epoch == 0);
        if reaches_generation { None } else { Some(since) }
    }

    /// Returns this node's signature that binds the key's name to its public key, for approvers and
    /// backends.
    pub fn confirmation(&self, signer: &dyn IdentitySigner) -> [u8; 64] {
        let record = KeyRecord {
            cluster_id: signer.local().cluster.cluster_id.as_str(),
            name: &self.name,
            package: self.lineage.active(),
        };
        *self.confirmation.get_or_init(|| signer.sign(&record.digest()))
    }

    /// Builds the row that adds the key. `lineage` is the digest of its sealed lineage.
    pub fn known_row(&self, lineage: [u8; 32]) -> Change {
        let record = SharingRecord::Known {
            key: self.lineage.active().key_id(),
            name: self.name.clone(),
            request: self.request,
            part: self.part.clone(),
            parts: self.parts.clone(),
            at_ms: self.active_since.as_ms(),
            lineage,
        };
        append_sharing_record(&record)
    }

    /// Like [`append_sharing_record`], for a row that can recur after a resumption, which frees the
    /// position that a forged certificate took.
    pub fn append_recurring(&self, record: &SharingRecord) -> Change {
        let mut key = record.key();
        if self.resumptions > 0 {
            key.extend(self.resumptions.to_be_bytes());
        }
        Change::Append { table: Table::Sharings, key, body: record.encode() }
    }

    /// Encodes the key's public history for a backup, in format version 1. It contains no secrets.
    pub fn history(&self) -> Vec<u8> {
        // Prepared and retained shares are omitted, because they could never be erased from a
        // backup.
        let mut lineage = self.lineage.clone();
        let active = self.lineage.sharing();
        for other in self.lineage.held().iter().filter(|held| **held != active) {
            lineage.lose(other);
        }

        Writer::new()
            .u8(1)
            .bytes(self.name.as_bytes())
            .fixed(self.request.as_bytes())
            .bytes(&self.part)
            .list(&self.parts)
            .u64(self.active_since.as_ms())
            .u8(DisableReason::code(self.stopped))
            .bytes(&lineage.encode())
            .finish()
    }

    /// Decodes the output of [`Self::history`]. The file is untrusted: every certificate of the
    /// chain is verified again, and side branches are dropped.
    pub fn decode_history(bytes: &[u8], me: &NodeId) -> Result<Self, Malformed> {
        let mut reader = Reader::new("history of a key", bytes);
        if reader.u8()? != 1 {
            return Err(BAD);
        }

        let name = reader.text()?;
        let request = CeremonyId::from_bytes(reader.array()?);
        let part = reader.bytes()?.to_vec();
        let parts = reader.list()?.into_iter().map(<[u8]>::to_vec).collect();
        let active_since = WallTime::from_ms(reader.u64()?);
        let stopped = DisableReason::decode(reader.u8()?)?;
        let mut lineage = Lineage::decode(reader.bytes()?).map_err(|_| BAD)?;
        reader.finish()?;

        lineage.keep_chain();
        let verify_again = |certificate: &Certificate| Certificate::decode(&certificate.encode());
        let chain = lineage.chain().iter().map(verify_again);
        let chain: Vec<Certificate> = chain.collect::<Result<_, _>>().map_err(|_| BAD)?;
        let checked = Lineage::adopt(lineage.base().clone(), chain, me).map_err(|_| BAD)?;
        if checked.active() != lineage.active() {
            return Err(BAD);
        }
        Ok(Self { stopped, ..Self::new(name, request, part, parts, lineage, active_since) })
    }

    /// Returns the key's state at this node.
    pub fn share_state(&self, me: &NodeId) -> ShareState {
        match (self.stopped, self.lineage.holds_active(), self.lineage.active().index_of(me)) {
            (Some(stop), ..) => stop.share_state(),
            (None, true, _) => ShareState::Active,
            (None, false, Some(_)) => ShareState::Lost,
            (None, false, None) => ShareState::Left,
        }
    }

    /// Disables the key.
    pub(crate) fn stop(&mut self, reason: DisableReason) {
        self.stopped = self.stopped.max(Some(reason));
    }

    /// Refuses if the key is disabled.
    ///
    /// # Errors
    /// `Denied` for a retired or exported key; `SecurityAbort` for one with conflicting sharings.
    pub fn in_use(&self) -> Result<(), NodeRefusal> {
        match self.stopped {
            None => Ok(()),
            Some(DisableReason::Retired) => Err(NodeRefusal::denied("the key is retired")),
            Some(DisableReason::Exported) => Err(NodeRefusal::denied("the key was exported")),
            Some(DisableReason::Conflict) => Err(NodeRefusal::new(
                FailureCode::SecurityAbort,
                "two sharings of the key are certified for the same epoch and attempt",
                FORK_HINT,
            )),
        }
    }
}

/// The gaps in the knowledge of a store that was restored from a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupOrigin {
    /// The time of the restore. Any earlier order may already have been
    /// executed here.
    pub restored_at: WallTime,
    /// The time before which spending is unknown. `None` until peers or a
    /// certificate have cleared this node to sign.
    pub settled: Option<WitnessedTime>,
}

/// All keys that this node knows.
pub type Sharings = BTreeMap<KeyId, KnownKey>;

/// Returns the position of a sharing.
pub const fn sharing_position(sharing: &Sharing) -> SharingPosition {
    (sharing.epoch.0, sharing.attempt.0)
}

/// Returns the position of a public key package's sharing.
pub fn position_of(public: &PublicKeyPackage) -> SharingPosition {
    (public.epoch().0, public.attempt().0)
}

/// Returns a public key package's sharing in its wire form.
pub fn sharing_of(public: &PublicKeyPackage) -> v1::Sharing {
    reshare::sharing_to_wire(reshare::sharing_of(public))
}
