//! The policy versions that a party has accepted, in activation order.
//!
//! A *party* is a node or the coordinator. Only its newest version can be *pending*: accepted, but
//! not in force. A version is pending until its activation time, and for as long as it is *held*:
//! it lacks its *certificate*, the votes of a quorum of nodes. It is *vetoed* if another successor
//! of the same version replaces it meanwhile. An [`Installed`] is a parsed version with the state
//! that it inherits from earlier ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{GovernanceRecord, RecordError};
use crate::base::moment::Moment;
use crate::base::record_id::{PolicyHash, RecordId};
use crate::governance::error::GovernanceError;
use crate::rules::document::Document;
use crate::rules::document::address_list::{ListId, ListTerms};
use crate::rules::installed::key_history::KeyHistory;
use crate::rules::installed::names::RemovedNames;
use crate::rules::installed::senders::SenderHistory;
use crate::rules::installed::{Change, Installed};
use crate::rules::quota_holders::NamedHolders;

/// A policy document that was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The time at which this party accepted it.
    pub at: Moment,
    /// The activation time, in Unix milliseconds. It may precede `at` if the version was accepted
    /// on attestations. It is `u64::MAX` while the version lacks a certificate that it needs.
    pub effective_ms: u64,
    /// Its number.
    pub version: u64,
    /// Its hash.
    pub hash: PolicyHash,
    /// The quota holders that it names.
    pub quota_holders: NamedHolders,
    /// The time of its earliest consent, in Unix milliseconds.
    pub signed_ms: Option<u64>,
}

/// The terms on which a party has accepted a version.
#[derive(Clone, Copy, Debug)]
pub(super) struct VersionDecision {
    /// The version that it succeeds; `None` for the first.
    pub(super) base: Option<RecordId>,
    pub(super) change: Change,
    pub(super) effective_ms: u64,
    /// Whether it still needs a certificate.
    pub(super) is_held: bool,
    /// The time of the party's decision.
    pub(super) decided: Moment,
}

/// The place of a version in its chain.
#[derive(Clone, Copy, Debug)]
pub(super) struct VersionLink {
    pub(super) id: RecordId,
    pub(super) number: u64,
    /// The version that its `prev_hash` names. The party may have skipped it.
    pub(super) parent: Option<RecordId>,
}

/// An [`Installed`] without its parsed document, which is large and rarely needed again.
#[derive(Debug)]
struct CompactVersion {
    id: RecordId,
    number: u64,
    parent: Option<RecordId>,
    record: Arc<GovernanceRecord>,
    change: Change,
    effective_ms: u64,
    /// Whether it needs a certificate that this party does not have.
    is_held: bool,
    /// Whether it has a predecessor and took effect with this party's decision.
    is_activated: bool,
    /// The suspensions that this version or an earlier one has ended.
    reinstated: BTreeSet<RecordId>,
    /// The restrictions that this version or an earlier one has ended.
    lifted: BTreeSet<RecordId>,
    /// The address lists that this version or an earlier one has defined.
    list_ids: BTreeSet<ListId>,
    /// Each address list's definition, and the credentials of those who may add to it.
    list_terms: BTreeMap<ListId, ListTerms>,
    /// The sending paths of the wallets that have had a relayer.
    senders: SenderHistory,
    /// The chains and paths at which each key has been used.
    keys: KeyHistory,
    removed_names: RemovedNames,
    transfer_terms: TransferTerms,
}

/// The facts about a version that closing a transfer needs, so that its document is rarely parsed.
#[derive(Clone, Copy, Debug)]
pub(super) struct TransferTerms {
    /// The later of its activation and its acceptance by this party, in Unix milliseconds.
    pub(super) applied_ms: u64,
    /// Whether a rule has `acknowledgements = "strict"`.
    pub(super) has_strict_rule: bool,
    /// Whether every transfer is strict.
    pub(super) has_strict_transfers: bool,
    /// The retention period of idempotency keys.
    pub(super) key_retention_ms: u64,
}

/// One party's history of policy versions. Only the newest two are kept parsed.
#[derive(Clone, Debug, Default)]
pub(super) struct VersionChain {
    /// Every accepted version, including vetoed ones.
    versions: Vec<Version>,
    /// The versions that were not vetoed.
    links: Vec<Arc<CompactVersion>>,
    newest: Option<Arc<Installed>>,
    /// The version that stays active while the newest one is pending.
    previous: Option<Arc<Installed>>,
}

/// Returns the id of a policy version's governance record, which equals the document's hash.
pub(super) const fn id_of(hash: &PolicyHash) -> RecordId {
    RecordId::from_bytes(*hash.as_bytes())
}

fn parse(record: &GovernanceRecord) -> Result<Document, RecordError> {
    let signed = record.version().ok_or(RecordError::NoPolicy)?;
    Ok(Document::parse(&signed.document).map_err(GovernanceError::from)?)
}

impl VersionChain {
    pub(super) fn versions(&self) -> &[Version] {
        &self.versions
    }

    pub(super) const fn newest(&self) -> Option<&Arc<Installed>> {
        self.newest.as_ref()
    }

    /// Returns the time that has certainly been reached since the newest version was accepted.
    pub(super) fn reached(&self, now: &Moment) -> u64 {
        let newest = self.versions.last();
        newest.map_or(now.wall_ms, |newest| newest.at.reached(now))
    }

    /// The version in force once this time has been reached.
    pub(super) fn in_force(&self, reached_ms: u64) -> Option<&Arc<Installed>> {
        match self.pending(reached_ms) {
            Some(_) => self.previous.as_ref(),
            None => self.newest.as_ref(),
        }
    }

    /// The version that is still pending at this time.
    pub(super) fn pending(&self, reached_ms: u64) -> Option<&Arc<Installed>> {
        let is_held = self.links.last().is_some_and(|link| link.is_held);
        let waits = |newest: &&Arc<Installed>| {
            // The first version is never pending, because no other could be in force meanwhile.
            self.previous.is_some() && (is_held || reached_ms < newest.effective_ms)
        };
        self.newest.as_ref().filter(waits)
    }

    /// Makes the newest version permanently active if it is due, even for queries with an earlier
    /// time.
    pub(super) fn advance(&mut self, reached_ms: u64) {
        if self.pending(reached_ms).is_none() {
            self.previous = None;
        }
    }

    /// The versions that were not vetoed, oldest first.
    pub(super) fn ids(&self) -> impl DoubleEndedIterator<Item = RecordId> {
        self.links.iter().map(|link| link.id)
    }

    /// Like [`Self::ids`], with each version's number and parent.
    pub(super) fn version_links(&self) -> impl Iterator<Item = VersionLink> {
        self.links.iter().map(|link| VersionLink {
            id: link.id,
            number: link.number,
            parent: link.parent,
        })
    }

    /// Returns the version that was active at a past time, or the first version for any earlier
    /// time.
    pub(super) fn id_at(&self, at_ms: u64) -> Option<RecordId> {
        let mut links = self.links.iter();
        let link = links.rfind(|link| !link.is_held && link.effective_ms <= at_ms);
        link.or_else(|| self.links.first()).map(|link| link.id)
    }

    /// Returns the versions that this party may have applied since a past time, and a pending one.
    pub(super) fn applied_since(
        &self,
        at_ms: u64,
    ) -> impl Iterator<Item = (RecordId, TransferTerms)> {
        let first = self.links.iter().rposition(|link| link.transfer_terms.applied_ms <= at_ms);
        self.links.iter().skip(first.unwrap_or(0)).map(|link| (link.id, link.transfer_terms))
    }

    /// Returns the activation time of the first version after `from`, pending or not, that changes
    /// the terms of an address list.
    pub(super) fn next_list_change(&self, from: &RecordId, list: &ListId) -> Option<u64> {
        let mut links = self.links.iter().skip_while(|link| link.id != *from);
        let terms = links.next()?.list_terms.get(list);
        links.find(|link| link.list_terms.get(list) != terms).map(|link| link.effective_ms)
    }

    /// A version that was not vetoed. An old one is parsed again.
    pub(super) fn installed(&self, id: &RecordId) -> Result<Arc<Installed>, RecordError> {
        let mut parsed = self.newest.iter().chain(&self.previous);
        if let Some(installed) = parsed.find(|installed| id_of(&installed.hash) == *id) {
            return Ok(Arc::clone(installed));
        }

        let link = self.links.iter().rfind(|link| link.id == *id);
        let link = link.ok_or(RecordError::NoPolicy)?;
        Ok(Arc::new(Installed {
            document: parse(&link.record)?,
            hash: PolicyHash::from_bytes(*id.as_bytes()),
            change: link.change,
            effective_ms: link.effective_ms,
            is_activated: link.is_activated,
            reinstated: link.reinstated.clone(),
            lifted: link.lifted.clone(),
            list_ids: link.list_ids.clone(),
            senders: link.senders.clone(),
            keys: link.keys.clone(),
            removed_names: link.removed_names.clone(),
        }))
    }

    /// Appends a version to `base`. Versions that followed `base` until now are vetoed.
    pub(super) fn push(
        &mut self,
        id: RecordId,
        record: &Arc<GovernanceRecord>,
        decision: VersionDecision,
    ) -> Result<(), RecordError> {
        let VersionDecision { base, change, effective_ms, is_held, decided } = decision;
        let document = parse(record)?;
        let mut previous = base.map(|base| self.installed(&base)).transpose()?;
        let hash = PolicyHash::from_bytes(*id.as_bytes());
        let mut newest = Installed::after(
            previous.as_deref(),
            document,
            hash,
            change,
            effective_ms,
            decided.wall_ms,
        );
        newest.is_activated = base.is_some() && !is_held && effective_ms <= decided.wall_ms;

        // The previous version may stay in force beyond the new one's activation time. It must not
        // pay the transfers that the new one pays from other addresses.
        if let Some(previous) = &mut previous {
            let senders = previous.senders.until(&newest.senders);
            if senders != previous.senders {
                Arc::make_mut(previous).senders = senders;
            }
        }

        let position = self.links.iter().rposition(|link| Some(link.id) == base);
        self.links.truncate(position.map_or(0, |at| at.saturating_add(1)));
        let in_force_ms = if is_held { u64::MAX } else { effective_ms };
        self.links.push(Arc::new(CompactVersion {
            id,
            number: newest.document.version(),
            parent: newest.document.prev_hash().map(id_of),
            record: Arc::clone(record),
            change,
            effective_ms,
            is_held,
            is_activated: newest.is_activated,
            reinstated: newest.reinstated.clone(),
            lifted: newest.lifted.clone(),
            list_ids: newest.list_ids.clone(),
            list_terms: newest.document.list_terms(),
            senders: newest.senders.clone(),
            keys: newest.keys.clone(),
            removed_names: newest.removed_names.clone(),
            transfer_terms: TransferTerms {
                applied_ms: in_force_ms.max(decided.wall_ms),
                has_strict_rule: newest.document.rules().iter().any(|rule| rule.is_strict),
                has_strict_transfers: newest.document.has_strict_transfers(),
                key_retention_ms: newest.document.names().as_ms(),
            },
        }));

        let consents = record.statements().iter();
        // A version is pushed again with its vote, and when a certificate or attestations activate
        // it.
        self.versions.retain(|version| version.hash != hash);
        self.versions.push(Version {
            at: decided,
            effective_ms: in_force_ms,
            version: newest.document.version(),
            hash,
            quota_holders: NamedHolders {
                version: hash,
                nodes: newest.document.quota_holders().cloned(),
                keeps_predecessor_open: newest.document.has_attested_holders(),
            },
            signed_ms: consents.map(|signed| signed.statement().common().issued_ms).min(),
        });

        self.previous = previous;
        self.newest = Some(Arc::new(newest));
        Ok(())
    }

    /// Returns the newest version and its predecessor, to attach suspensions and restrictions.
    pub(super) fn parsed_mut(&mut self) -> impl Iterator<Item = &mut Installed> {
        let parsed = self.previous.iter_mut().chain(&mut self.newest);
        parsed.map(Arc::make_mut)
    }
}
