//! The quotas that keep a signer from filling the store with valid records.
//!
//! A quota that depends on other records never refuses an attested record. An honest node had space
//! for it, and refusing it here would leave the two parties in disagreement.
//!
//! A *record* is a signed governance decision: here a freeze, a suspension, or an addition to or
//! removal from an address list. It is *first-hand* if it was submitted to this party, *attested*
//! (or *mirrored*) if a threshold of nodes state that they accepted it, and *unconfirmed* if fewer
//! do.

use std::collections::BTreeSet;

use super::{Basis, Evaluation};
use crate::base::id::PersonId;
use crate::governance::install::SignedDocument;
use crate::governance::records::RecordError;
use crate::governance::records::addresses::{AddressBookError, MAX_BOOK_ENTRIES};
use crate::rules::document::address_book::MAX_RECORD_ENTRIES;
use crate::rules::document::address_book::index::RemovalUsage;
use crate::rules::document::address_book::record::Addition;
use crate::rules::document::{Document, MAX_GUARDIANS};
use crate::rules::statement::{MAX_LIFTED, Suspend};

/// The maximum number of unlifted freezes. The first one already stops signing.
pub(in crate::governance::records::book) const MAX_UNLIFTED_FREEZES: usize = 256;

/// The maximum number of unlifted freezes per guardian, so that one unfreeze can name those of all
/// guardians.
const MAX_FREEZES_PER_GUARDIAN: usize = MAX_LIFTED / MAX_GUARDIANS;

/// The maximum number of suspensions of one key that are accepted without a threshold of
/// attestations. Partitioned nodes may each have accepted a different one.
const MAX_SUSPENSIONS_PER_KEY: usize = 4;

/// The maximum size of a record's signatures together, in bytes. Those that do not count are stored
/// too, and must not make the record too large for a message between nodes.
const MAX_SIGNATURE_BYTES: usize = 60 << 10;

/// The maximum number of waiting additions with one person's signature.
const MAX_WAITING_PER_SIGNER: usize = 256;

/// The maximum number of entries ever added, including removed and vetoed ones. It keeps the
/// number of records within what attestation pages can list.
const MAX_HISTORY: usize = 500_000;

/// The maximum number of removals by one person, under one policy version, that removed nothing at
/// all. Other removals are bounded by the entries that they remove.
const MAX_UNMATCHED_PER_SIGNER: usize = 256;

impl Evaluation<'_> {
    pub(super) fn check_freeze_quotas(
        &self,
        policy: &Document,
        signer: &str,
    ) -> Result<(), RecordError> {
        if self.basis.is_attested() {
            return Ok(());
        }

        let freezes = &self.records.freezes;
        if freezes.unlifted().count() >= MAX_UNLIFTED_FREEZES {
            return Err(RecordError::Full);
        }
        let is_guardian = policy.guardian(signer).is_some();
        if is_guardian && freezes.count_unlifted_by(signer) >= MAX_FREEZES_PER_GUARDIAN {
            return Err(RecordError::Full);
        }
        Ok(())
    }

    pub(super) fn check_suspension_quota(
        &self,
        key: &str,
        suspend: &Suspend,
    ) -> Result<(), RecordError> {
        let limit = match self.basis {
            Basis::FirstHand(_) => 1,
            Basis::Unconfirmed => MAX_SUSPENSIONS_PER_KEY,
            Basis::Attested(_) | Basis::Mirrored(_) => return Ok(()),
        };

        // A suspension that a pending version will end does not count, so it can be renewed in
        // time.
        if self.records.lasting_suspensions().filter(|suspension| suspension.key == key).count()
            >= limit
        {
            return Err(RecordError::Suspended {
                holder: suspend.holder.clone(),
                credential: suspend.suspended.clone(),
            });
        }
        Ok(())
    }

    pub(super) fn check_addition_quotas(
        &self,
        policy: &Document,
        addition: &Addition,
        signers: &BTreeSet<PersonId>,
    ) -> Result<(), AddressBookError> {
        if !self.basis.is_first_hand() {
            return Ok(());
        }

        let index = &self.records.addresses;
        let new = addition.entries.len();
        let waiting = self.records.waiting_additions(&self.now);
        for signer in signers {
            let own = waiting.iter().filter(|accepted| accepted.signers.contains(signer)).count();
            let what = || format!("waiting additions signed by {signer}");
            check_quota(own.saturating_add(1), MAX_WAITING_PER_SIGNER, what)?;
        }

        let sizes = index.additions().iter().map(|accepted| accepted.addition.entries.len());
        let history = sizes.fold(new, usize::saturating_add);
        // Counting the live entries reads them all, and they are no more than the history.
        if history > MAX_BOOK_ENTRIES {
            let live = index.entries().filter(|found| {
                policy.address_lists().contains_key(&found.accepted.addition.header.list)
                    && index.is_live(*found)
            });
            let what = || "entries in force or waiting".to_owned();
            check_quota(live.count().saturating_add(new), MAX_BOOK_ENTRIES, what)?;
        }
        let what = || "entries in the history of the address book".to_owned();
        check_quota(history, MAX_HISTORY, what)
    }

    /// Limits a signer's removals of addresses that are not in the list. A removal that uses no
    /// quota always passes, and each new policy version resets the quotas.
    pub(super) fn check_removal_quotas(
        &self,
        signer: &str,
        usage: RemovalUsage,
    ) -> Result<(), AddressBookError> {
        if self.basis.is_attested() || usage.targets == 0 {
            return Ok(());
        }

        let reset_ms = self.policy_in_force()?.effective_ms();
        let removals = self.records.addresses.removals().iter();
        let earlier =
            removals.filter(|removal| removal.signer == signer && removal.since_ms >= reset_ms);
        let usages = earlier.map(|removal| removal.usage).chain([usage]);
        if usage.is_unmatched {
            let count = usages.clone().filter(|usage| usage.is_unmatched).count();
            let what = || format!("removals by {signer} that remove nothing");
            check_quota(count, MAX_UNMATCHED_PER_SIGNER, what)?;
        }

        let targets = usages.map(|usage| usage.targets).fold(0, usize::saturating_add);
        let what = || format!("targets of removals by {signer} that are not in the list");
        check_quota(targets, MAX_RECORD_ENTRIES, what)
    }
}

/// Limits the signatures of an addition or a removal. The result depends on the record alone, so
/// the limit holds on every basis.
pub(super) fn check_signature_size(signed: &SignedDocument) -> Result<(), AddressBookError> {
    let size = signed.signatures.iter().map(|signature| signature.encode().len()).sum();
    check_quota(size, MAX_SIGNATURE_BYTES, || "bytes of signatures".to_owned())
}

fn check_quota(
    total: usize,
    limit: usize,
    what: impl FnOnce() -> String,
) -> Result<(), AddressBookError> {
    if total > limit {
        return Err(AddressBookError::Full { what: what(), would: total, most: limit });
    }
    Ok(())
}
