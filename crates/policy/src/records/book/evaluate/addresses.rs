//! The rules for accepting additions and removals, and for vetoing additions.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Basis, Book, Evaluation, Origin};
use crate::document::Document;
use crate::evaluate::MAX_SKEW_MS;
use crate::governance::SignedDocument;
use crate::id::PersonId;
use crate::records::acceptance::Effect;
use crate::records::addresses::{
    AcceptedAddition, Addition, AddressBookError, AddressRecord, MAX_BOOK_ENTRIES,
    MAX_RECORD_ENTRIES, Removal, RemovalUsage, count_under, derive_token_accounts,
};
use crate::records::chain::id_of;
use crate::records::{Moment, Record, RecordError, RecordId};
use crate::time::format_utc;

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

fn check_quota(
    would: usize,
    most: usize,
    what: impl FnOnce() -> String,
) -> Result<(), AddressBookError> {
    if would > most { Err(AddressBookError::Full { what: what(), would, most }) } else { Ok(()) }
}

impl Book {
    /// Like [`Self::submit`], for an addition or a removal.
    ///
    /// # Errors
    /// [`AddressBookError`]. Resubmitting an accepted record succeeds and changes nothing, unless
    /// it was vetoed. [`Self::check_stop`] tells whether a removal is in force.
    #[doc(hidden)]
    pub fn with_address_record(
        &self,
        signed: &SignedDocument,
        origin: Origin,
        now: Moment,
    ) -> Result<Self, AddressBookError> {
        let id = RecordId::of_text(&signed.document);
        if self.addresses.vetoed().contains(&id) {
            return Err(AddressBookError::Vetoed);
        }
        let mut after = self.clone();
        if !self.follows(&id) {
            let record = Arc::new(Record::Policy(signed.clone()));
            let evaluation = self.evaluation(id, &record, Basis::FirstHand(origin), now);
            let acceptance = evaluation.accepted(evaluation.address_record(signed)?);
            after.apply(id, &record, acceptance)?;
            after.index();
        }
        Ok(after)
    }

    /// Returns the waiting additions whose list, or whose list's `add` group, differs in `next`.
    pub(in crate::records) fn vetoes(
        &self,
        next: &Document,
        now: Moment,
    ) -> Vec<&Arc<AcceptedAddition>> {
        self.with_changed_list(self.addresses.waiting(now), next, now)
    }

    /// Returns the additions that were waiting when a version was accepted or took effect, and that
    /// it vetoed, even if their wait has since ended here.
    pub(in crate::records::book) fn missed_vetoes(
        &self,
        next: &Document,
        (at_ms, effective_ms): (u64, u64),
        now: Moment,
    ) -> Vec<RecordId> {
        let was_waiting = |it: &AcceptedAddition| {
            let is_later = self.accepted(&it.record).is_some_and(|(_, it)| at_ms < it.at.wall_ms);
            it.effective_ms > if is_later { effective_ms } else { at_ms }
        };
        let (all, vetoed) = (self.addresses.additions().iter(), self.addresses.vetoed());
        let waiting = all.filter(|it| was_waiting(it) && !vetoed.contains(&it.record));
        self.with_changed_list(waiting, next, now).iter().map(|it| it.record).collect()
    }

    fn with_changed_list<'a>(
        &self,
        additions: impl Iterator<Item = &'a Arc<AcceptedAddition>>,
        next: &Document,
        now: Moment,
    ) -> Vec<&'a Arc<AcceptedAddition>> {
        let before = self.in_force(&now).map(|it| it.document().list_terms()).unwrap_or_default();
        let after = next.list_terms();
        let is_changed = |it: &&Arc<AcceptedAddition>| {
            let list = &it.addition.header.list;
            before.get(list) != after.get(list)
        };
        additions.filter(is_changed).collect()
    }

    /// Returns the ids of the additions that a version vetoes. If it is attested, it spares those
    /// whose wait had ended by its attested time: they wait here only because this party was down.
    pub(in crate::records::book) fn vetoed_ids(
        &self,
        next: &Document,
        attested: Option<Moment>,
        now: Moment,
    ) -> Vec<RecordId> {
        let all = self.vetoes(next, now).into_iter();
        let all = all.filter(|it| attested.is_none_or(|at| at.wall_ms < it.effective_ms));
        all.map(|it| it.record).collect()
    }
}

impl Evaluation<'_> {
    pub(super) fn address_record(
        &self,
        signed: &SignedDocument,
    ) -> Result<Effect, AddressBookError> {
        let present = self.book.in_force(&self.now).ok_or(RecordError::NoPolicy)?;
        let record = AddressRecord::parse(&signed.document)?;
        let size = signed.signatures.iter().map(|it| it.encode().len()).sum();
        check_quota(size, MAX_SIGNATURE_BYTES, || "bytes of signatures".to_owned())?;
        // Dates decide which removals an addition can restore.
        let issued_ms = record.header().issued_ms;
        if self.basis.attested().is_none()
            && issued_ms > self.now.wall_ms.saturating_add(MAX_SKEW_MS)
        {
            let date = format_utc(issued_ms);
            let message = format!("{date} is in the future; check the clock and draft it again");
            return Err(AddressBookError::Format { line: 5, message });
        }
        let signers = |document: &Document| {
            count_under(document, (self.id, &record), &signed.signatures, self.when)?.complete()
        };
        match &record {
            AddressRecord::Addition(addition) => {
                if self.is_first_hand() {
                    addition.check_policy(present.hash())?;
                    if self.book.addresses.restores_later_removal(addition) {
                        let message = "it is dated before a removal that it overrides; check the clock and draft it again";
                        return Err(AddressBookError::Format { line: 5, message: message.into() });
                    }
                }
                let policy = self.policy_of(addition).unwrap_or_else(|| id_of(present.hash()));
                self.addition(addition, &policy, signers)
            }
            AddressRecord::Removal(removal) => {
                self.under_each_policy(id_of(present.hash()), signers)?;
                self.removal(removal, present.effective_ms())
            }
        }
    }

    /// Returns the policy under which an attested addition is evaluated: the one that it names, or,
    /// if that was never in force here, the one of its attested time.
    fn policy_of(&self, addition: &Addition) -> Option<RecordId> {
        let (at, named) = (self.basis.attested()?, id_of(&addition.policy));
        let is_pending = self.book.pending(&self.now).is_some_and(|it| id_of(it.hash()) == named);
        let known = self.book.chain.ids().find(|id| *id == named && !is_pending);
        known.or_else(|| self.policy_at(at.wall_ms))
    }

    fn addition(
        &self,
        addition: &Addition,
        policy: &RecordId,
        signers: impl Fn(&Document) -> Result<BTreeSet<PersonId>, AddressBookError>,
    ) -> Result<Effect, AddressBookError> {
        let installed = self.policy(&self.book.chain.installed(policy)?);
        let list = addition.header.list_in(installed.document())?;
        addition.check_entries(list)?;
        let signers = signers(installed.document())?;
        let effective_ms = self.at.wall_ms.saturating_add(list.delay.as_ms());
        // Had the version arrived after the addition, it would have vetoed it.
        let change_ms = self.book.chain.next_list_change(policy, &list.id);
        if let Some(at_ms) = change_ms.filter(|at_ms| *at_ms < effective_ms) {
            return Err(AddressBookError::ListChanges { list: list.id.clone(), at_ms });
        }
        if self.is_first_hand() {
            self.check_addition_quotas(addition, &signers, installed.document())?;
        }
        Ok(Effect::Addition { effective_ms, signers, accounts: derive_token_accounts(addition) })
    }

    fn check_addition_quotas(
        &self,
        addition: &Addition,
        signers: &BTreeSet<PersonId>,
        document: &Document,
    ) -> Result<(), AddressBookError> {
        let (index, new) = (&self.book.addresses, addition.entries.len());
        let waiting = self.book.waiting_additions(&self.now);
        for signer in signers {
            let own = waiting.iter().filter(|it| it.signers.contains(signer)).count();
            let what = || format!("waiting additions signed by {signer}");
            check_quota(own.saturating_add(1), MAX_WAITING_PER_SIGNER, what)?;
        }
        let live = index.entries().filter(|it| {
            document.address_lists().contains_key(&it.accepted.addition.header.list)
                && index.is_live(*it)
        });
        let what = || "entries in force or waiting".to_owned();
        check_quota(live.count().saturating_add(new), MAX_BOOK_ENTRIES, what)?;
        let what = || "entries in the history of the address book".to_owned();
        check_quota(index.entries().count().saturating_add(new), MAX_HISTORY, what)
    }

    /// `policy_ms` is the activation time of the policy in force, which resets the quota.
    fn removal(&self, removal: &Removal, policy_ms: u64) -> Result<Effect, AddressBookError> {
        // Otherwise one signer could get any number of extra statements stored with its own.
        let [signature] = self.record.statements() else {
            let needed = "exactly one signature".to_owned();
            return Err(AddressBookError::Signatures { needed, ignored: Vec::new() });
        };
        let (index, signer) = (&self.book.addresses, signature.person());
        let unmatched = index.count_unmatched(removal);
        let usage = RemovalUsage::of(removal, unmatched);
        if usage.targets > 0 && self.basis.attested().is_none() {
            let own = index.removals().iter();
            let own = own.filter(|it| it.signer == signer && it.since_ms >= policy_ms);
            let own = own.map(|it| it.usage).chain([usage]);
            if usage.is_unmatched {
                let count = own.clone().filter(|it| it.is_unmatched).count();
                let what = || format!("removals by {signer} that remove nothing");
                check_quota(count, MAX_UNMATCHED_PER_SIGNER, what)?;
            }
            let targets = own.map(|it| it.targets).fold(0, usize::saturating_add);
            let what = || format!("targets of removals by {signer} that are not in the list");
            check_quota(targets, MAX_RECORD_ENTRIES, what)?;
        }
        Ok(Effect::Removal { unmatched })
    }
}
