//! A policy version that governance has accepted. Only such a version can approve a request.

pub mod key_history;
pub mod names;
pub mod networks;
pub mod senders;

use core::fmt;
use std::collections::BTreeSet;

use self::key_history::KeyHistory;
use self::names::RemovedNames;
use self::senders::SenderHistory;
use crate::base::record_id::{PolicyHash, RecordId};
use crate::rules::document::Document;
use crate::rules::document::address_list::ListId;

/// The kind of a policy change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The change may allow something that was not allowed before.
    Loosen,
    /// The change provably allows nothing new.
    Tighten,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Loosen => "loosening",
            Self::Tighten => "tightening",
        })
    }
}

/// A document with a verified quorum, and its activation time. Only the governance layer creates
/// one, as in [`install`](crate::governance::install()).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    pub(crate) document: Document,
    pub(crate) hash: PolicyHash,
    pub(crate) change: Change,
    pub(crate) effective_ms: u64,
    /// Set if a stored decision, such as a certificate, has put this version into force. A clock
    /// that is set back does not undo that.
    pub(crate) is_activated: bool,
    /// The suspensions ended by this version or an earlier one.
    pub(crate) reinstated: BTreeSet<RecordId>,
    /// The restrictions lifted by this version or an earlier one.
    pub(crate) lifted: BTreeSet<RecordId>,
    /// The address lists of this version and of earlier ones.
    pub(crate) list_ids: BTreeSet<ListId>,
    /// The sending paths of the wallets that have had a relayer.
    pub(crate) senders: SenderHistory,
    /// The chains and paths at which each key has been used.
    pub(crate) keys: KeyHistory,
    /// The parties of earlier versions that this one lacks.
    pub(crate) removed_names: RemovedNames,
}

impl Installed {
    /// Creates the successor of `before`, which this party accepted at `accepted_ms`.
    pub(crate) fn after(
        before: Option<&Self>,
        document: Document,
        hash: PolicyHash,
        change: Change,
        effective_ms: u64,
        accepted_ms: u64,
    ) -> Self {
        let mut reinstated = document.reinstates().clone();
        reinstated.extend(before.iter().flat_map(|before| &before.reinstated));
        let mut lifted = document.lifts().clone();
        lifted.extend(before.iter().flat_map(|before| &before.lifted));
        let earlier = before.into_iter().flat_map(|before| &before.list_ids);
        let list_ids = document.address_lists().keys().chain(earlier).cloned().collect();

        // A replicated version is back-dated, but this party has signed under the old one until now.
        let senders = before.map(|before| before.senders.clone()).unwrap_or_default();
        let senders = senders.after(&document, effective_ms.max(accepted_ms));
        let keys = before.map(|before| before.keys.clone()).unwrap_or_default().after(&document);
        let removed_names = before.map(|before| RemovedNames::after(before, &document));

        Self {
            document,
            hash,
            change,
            effective_ms,
            is_activated: false,
            reinstated,
            lifted,
            list_ids,
            senders,
            keys,
            removed_names: removed_names.unwrap_or_default(),
        }
    }

    /// The document.
    #[must_use]
    pub const fn document(&self) -> &Document {
        &self.document
    }

    /// The hash of its exact bytes.
    #[must_use]
    pub const fn hash(&self) -> &PolicyHash {
        &self.hash
    }

    /// The kind of change from the previous version. The first version counts as a loosening.
    #[must_use]
    pub const fn change(&self) -> Change {
        self.change
    }

    /// Returns whether this version or an earlier one ended a suspension.
    pub(crate) fn has_reinstated(&self, suspension: &RecordId) -> bool {
        self.reinstated.contains(suspension)
    }

    /// Returns whether this version or an earlier one lifted a restriction.
    pub(crate) fn has_lifted(&self, restriction: &RecordId) -> bool {
        self.lifted.contains(restriction)
    }

    /// The activation time, in Unix milliseconds.
    #[must_use]
    pub const fn effective_ms(&self) -> u64 {
        self.effective_ms
    }
}
