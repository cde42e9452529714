//! The accepted additions and removals, indexed so that a lookup takes logarithmic time.
//!
//! The address book consists of named lists. An *addition* is a signed governance record with
//! entries for one list, which become usable after a wait unless a policy change vetoes them. A
//! *removal* takes effect at once; its *targets* are recipients or whole additions. A later
//! addition overrides a removal of a recipient only by naming it in `restores`. An entry's *tag* is
//! the memo that payments to it must carry.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::entry::{AddressListEntry, Recipient};
use super::record::{Addition, RecordKind, Removal};
use crate::base::digest::{self, Tag};
use crate::base::id::PersonId;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::base::text::appearance::appearance;
use crate::chains::types::{Address, Asset, Chain};
use crate::chains::{token_accounts, token_address};
use crate::rules::document::address_list::{AddressList, ListId};

/// An addition that this party has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcceptedAddition {
    /// The record's id.
    pub record: RecordId,
    /// The parsed addition.
    pub addition: Addition,
    /// The people whose signatures counted.
    pub signers: BTreeSet<PersonId>,
    /// The end of its wait, in Unix milliseconds.
    pub effective_ms: u64,
    /// The time of this party's decision, from which the rest of the wait is measured on a clock
    /// that cannot be set forward.
    pub(crate) decided: Moment,
}

impl AcceptedAddition {
    pub(crate) fn is_waiting(&self, now: &Moment) -> bool {
        self.decided.reached(now) < self.effective_ms
    }
}

/// The data of an accepted removal that its signer's quota needs.
#[derive(Clone, Debug)]
pub(crate) struct AcceptedRemoval {
    pub(crate) record: RecordId,
    pub(crate) signer: String,
    pub(crate) since_ms: u64,
    pub(crate) usage: RemovalUsage,
}

/// The number of unmatched targets that are free for each target that removes an entry. An ordinary
/// removal has some: its nonce, and the address without a memo on every chain of the list.
const FREE_TARGETS_PER_MATCH: usize = 32;

/// The share of its signer's quota that a removal uses.
///
/// An entry is removed only once, so the book's history bounds everything that is free.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemovalUsage {
    /// It removed nothing at all when it was accepted.
    pub(crate) is_unmatched: bool,
    /// The number of its unmatched targets that are not free.
    pub(crate) targets: usize,
}

impl RemovalUsage {
    /// Returns the usage of a removal of whose targets `unmatched` removed nothing.
    pub(crate) fn of(removal: &Removal, unmatched: usize) -> Self {
        let matched = removal.targets().saturating_sub(unmatched);
        let free = matched.saturating_mul(FREE_TARGETS_PER_MATCH);
        Self { is_unmatched: matched == 0, targets: unmatched.saturating_sub(free) }
    }
}

/// A token account of an entry's address.
///
/// An account does not reveal its owner, and deriving those of a full address book takes seconds.
/// They are therefore derived once, and stored with the decision to accept the addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TokenAccount {
    /// A short hash of the account. A match is confirmed by deriving the account again.
    pub(crate) fingerprint: [u8; 8],
    /// The entry's position in its addition.
    pub(crate) entry: u16,
}

fn fingerprint(account: Address) -> [u8; 8] {
    let hash = digest::hash(Tag::TOKEN_ACCOUNT, &[account.to_string().as_bytes()]);
    hash.first_chunk().copied().unwrap_or_default()
}

/// Derives the token accounts through which an addition's entries can receive their assets.
pub(crate) fn derive_token_accounts(addition: &Addition) -> Arc<[TokenAccount]> {
    let mut all = Vec::new();
    for (entry, AddressListEntry { recipient, assets, .. }) in (0..u16::MAX).zip(&addition.entries)
    {
        let Some(hook) = recipient.chain.implementation().token_accounts() else {
            continue;
        };

        let wrapped = if assets.contains(&Asset::Native) { hook.native_mints() } else { &[] };
        let mints =
            assets.iter().filter_map(|asset| token_address(*asset)).chain(wrapped.iter().copied());
        let accounts = mints.flat_map(|mint| token_accounts(recipient.address, mint));
        all.extend(
            accounts.map(|account| TokenAccount { fingerprint: fingerprint(account), entry }),
        );
    }
    all.into()
}

/// An entry with its addition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FoundEntry<'a> {
    pub(crate) accepted: &'a AcceptedAddition,
    pub(crate) entry: &'a AddressListEntry,
}

/// An entry's address and tag, then the positions of its addition and of the entry in it.
type EntryKey = (Address, Option<Arc<str>>, usize, usize);

/// The entries and removals of one list.
#[derive(Clone, Default)]
struct ListIndex {
    entries: BTreeMap<(Chain, Asset), BTreeSet<EntryKey>>,
    /// The removals that name each recipient.
    removed_recipients: BTreeMap<Recipient, Vec<RecordId>>,
    /// The first removal that names each addition.
    removed_additions: BTreeMap<RecordId, RecordId>,
}

/// Everything that any list has ever had. Nothing is deleted from it.
#[derive(Clone, Default)]
pub(crate) struct AddressIndex {
    /// In acceptance order.
    additions: Vec<Arc<AcceptedAddition>>,
    /// In acceptance order.
    removals: Vec<AcceptedRemoval>,
    positions: BTreeMap<RecordId, usize>,
    /// The date in each removal's text.
    removal_dates: BTreeMap<RecordId, u64>,
    vetoed: BTreeSet<RecordId>,
    lists: BTreeMap<ListId, ListIndex>,
    /// The owners of token accounts, by the account's fingerprint. `None` is never stored; it is
    /// the lower bound of range queries.
    owners: BTreeSet<([u8; 8], Option<Address>)>,
    /// The [`appearance`] of each entry's address, then the positions of its addition and of the
    /// entry in it.
    appearances: BTreeSet<(String, usize, usize)>,
}

impl AddressIndex {
    /// Adds an addition, or replaces the decision on a known one.
    pub(crate) fn add(&mut self, accepted: AcceptedAddition, accounts: &[TokenAccount]) {
        let position = *self.positions.entry(accepted.record).or_insert(self.additions.len());
        if let Some(known) = self.additions.get_mut(position) {
            *known = Arc::new(accepted);
            return;
        }

        let Addition { header, entries, .. } = &accepted.addition;
        let list = self.lists.entry(header.list.clone()).or_default();
        for (index, AddressListEntry { recipient, assets, .. }) in entries.iter().enumerate() {
            let key = (recipient.address, recipient.tag.as_deref().map(Arc::from), position, index);
            for asset in assets {
                list.entries.entry((recipient.chain, *asset)).or_default().insert(key.clone());
            }
            self.appearances.insert((appearance(&recipient.address.to_string()), position, index));
        }

        self.owners.extend(accounts.iter().filter_map(|account| {
            let owner = entries.get(usize::from(account.entry))?.recipient.address;
            Some((account.fingerprint, Some(owner)))
        }));
        self.additions.push(Arc::new(accepted));
    }

    pub(crate) fn remove(&mut self, accepted: AcceptedRemoval, removal: Removal) {
        self.removal_dates.insert(accepted.record, removal.header.issued_ms);
        let list = self.lists.entry(removal.header.list).or_default();
        for addition in removal.additions {
            list.removed_additions.entry(addition).or_insert(accepted.record);
        }
        for recipient in removal.recipients {
            list.removed_recipients.entry(recipient).or_default().push(accepted.record);
        }
        self.removals.push(accepted);
    }

    pub(crate) fn veto(&mut self, additions: &[RecordId]) {
        self.vetoed.extend(additions);
    }

    pub(crate) const fn vetoed(&self) -> &BTreeSet<RecordId> {
        &self.vetoed
    }

    pub(crate) fn additions(&self) -> &[Arc<AcceptedAddition>] {
        &self.additions
    }

    pub(crate) fn removals(&self) -> &[AcceptedRemoval] {
        &self.removals
    }

    /// The ids of all records of a kind, in acceptance order.
    pub(crate) fn ids(&self, kind: RecordKind) -> Vec<RecordId> {
        match kind {
            RecordKind::Addition => self.additions.iter().map(|addition| addition.record).collect(),
            RecordKind::Removal => self.removals.iter().map(|removal| removal.record).collect(),
        }
    }

    pub(crate) fn addition(&self, id: &RecordId) -> Option<&Arc<AcceptedAddition>> {
        self.additions.get(*self.positions.get(id)?)
    }

    /// The additions that are neither applied nor vetoed.
    pub(crate) fn waiting(&self, now: Moment) -> impl Iterator<Item = &Arc<AcceptedAddition>> {
        let all = self.additions.iter();
        all.filter(move |addition| {
            addition.is_waiting(&now) && !self.vetoed.contains(&addition.record)
        })
    }

    /// Every entry ever accepted, oldest first.
    pub(crate) fn entries(&self) -> impl Iterator<Item = FoundEntry<'_>> {
        self.additions.iter().flat_map(|accepted| {
            accepted.addition.entries.iter().map(move |entry| FoundEntry { accepted, entry })
        })
    }

    /// The removals that name a recipient.
    pub(crate) fn removals_of(&self, list: &ListId, of: &Recipient) -> &[RecordId] {
        let removals = self.lists.get(list).and_then(|list| list.removed_recipients.get(of));
        removals.map(Vec::as_slice).unwrap_or_default()
    }

    /// A removal that names a whole addition of this list.
    pub(crate) fn removal_of_addition(
        &self,
        list: &ListId,
        addition: &RecordId,
    ) -> Option<RecordId> {
        self.lists.get(list)?.removed_additions.get(addition).copied()
    }

    pub(crate) fn is_named_by_removal(&self, addition: &RecordId) -> bool {
        self.lists.values().any(|list| list.removed_additions.contains_key(addition))
    }

    /// Returns whether an addition names a removal that it cannot override; see
    /// [`Self::removed_by`].
    pub(crate) fn restores_later_removal(&self, addition: &Addition) -> bool {
        let mut dates = addition.restores.iter().filter_map(|id| self.removal_dates.get(id));
        dates.any(|ms| *ms > addition.header.issued_ms)
    }

    /// A removal that covers an entry.
    pub(crate) fn removed_by(&self, found: FoundEntry<'_>) -> Option<RecordId> {
        let Addition { header, restores, .. } = &found.accepted.addition;
        // An addition overrides only removals that are not dated after it. The id of a removal
        // without a random nonce is predictable, so an addition could name it in advance. Dates
        // also count for removals with a nonce, because earlier builds do not recognise a nonce.
        let is_restored = |id: &RecordId| {
            restores.contains(id)
                && self.removal_dates.get(id).is_some_and(|ms| *ms <= header.issued_ms)
        };
        self.removal_of_addition(&header.list, &found.accepted.record).or_else(|| {
            let mut removals = self.removals_of(&header.list, &found.entry.recipient).iter();
            removals.find(|id| !is_restored(id)).copied()
        })
    }

    /// Returns whether an entry is in force or waiting.
    pub(crate) fn is_live(&self, found: FoundEntry<'_>) -> bool {
        !self.vetoed.contains(&found.accepted.record) && self.removed_by(found).is_none()
    }

    /// Returns the number of a removal's targets that would remove nothing.
    pub(crate) fn count_unmatched(&self, removal: &Removal) -> usize {
        let list = &removal.header.list;
        let has_addition = |id: &RecordId| {
            self.addition(id).is_some_and(|accepted| accepted.addition.header.list == *list)
                && self.removal_of_addition(list, id).is_none()
        };
        let is_absent = |recipient: &&Recipient| !self.has_live_entry(list, recipient);
        let additions = removal.additions.iter().filter(|id| !has_addition(id)).count();
        additions.saturating_add(removal.recipients.iter().filter(is_absent).count())
    }

    /// Returns whether a recipient has an entry that is in force or waiting.
    pub(crate) fn has_live_entry(&self, list: &ListId, recipient: &Recipient) -> bool {
        self.live_of(list, recipient).next().is_some()
    }

    /// The entries of a recipient that are in force or waiting, once for each asset.
    pub(crate) fn live_of<'a>(
        &'a self,
        list: &ListId,
        recipient: &'a Recipient,
    ) -> impl Iterator<Item = FoundEntry<'a>> + use<'a> {
        let by_asset = self.lists.get(list).into_iter().flat_map(|list| &list.entries);
        let on_chain = by_asset.filter(|((chain, _), _)| *chain == recipient.chain);
        on_chain.flat_map(|(_, keys)| self.live(keys, recipient.address, recipient.tag.as_deref()))
    }

    fn keys(&self, list: &ListId, chain: Chain, asset: Asset) -> Option<&BTreeSet<EntryKey>> {
        self.lists.get(list)?.entries.get(&(chain, asset))
    }

    fn entry_at(&self, (.., position, index): &EntryKey) -> Option<FoundEntry<'_>> {
        let accepted = self.additions.get(*position)?;
        Some(FoundEntry { accepted, entry: accepted.addition.entries.get(*index)? })
    }

    /// Returns the entries with this address and tag that are in force or waiting.
    fn live<'a>(
        &'a self,
        keys: &'a BTreeSet<EntryKey>,
        address: Address,
        tag: Option<&str>,
    ) -> impl Iterator<Item = FoundEntry<'a>> + use<'a> {
        let tag: Option<Arc<str>> = tag.map(Arc::from);
        let same =
            keys.range((address, tag.clone(), 0, 0)..=(address, tag, usize::MAX, usize::MAX));
        same.filter_map(|key| self.entry_at(key)).filter(|found| self.is_live(*found))
    }

    /// Returns the entries, in force or waiting, whose address has this [`appearance`].
    #[cfg(not(quorate_node_only))]
    pub(crate) fn live_with_appearance(&self, wanted: &str) -> Vec<FoundEntry<'_>> {
        let from = self.appearances.range((wanted.to_owned(), 0, 0)..);
        let alike = from.take_while(|(own, ..)| own == wanted);
        let entries = alike.filter_map(|(_, position, index)| {
            let accepted = self.additions.get(*position)?;
            Some(FoundEntry { accepted, entry: accepted.addition.entries.get(*index)? })
        });
        entries.filter(|found| self.is_live(*found)).collect()
    }

    /// Returns the listed addresses that own this token account of a mint.
    pub(crate) fn owners(&self, account: Address, mint: Address) -> Vec<Address> {
        if self.owners.is_empty() {
            return Vec::new();
        }
        let wanted = fingerprint(account);
        let same = self.owners.range((wanted, None)..).take_while(|(own, _)| *own == wanted);
        let owners = same.filter_map(|(_, owner)| *owner);
        owners
            .filter(|owner| token_accounts(*owner, mint).any(|derived| derived == account))
            .collect()
    }

    /// Returns the entries, in force or waiting, that cover a transfer of an asset to `to` in a
    /// transaction with this memo.
    pub(crate) fn find(
        &self,
        list: &AddressList,
        chain: Chain,
        asset: Asset,
        to: Address,
        memo: Option<&str>,
    ) -> Vec<FoundEntry<'_>> {
        if !list.covers(chain, asset) {
            return Vec::new();
        }
        let Some(keys) = self.keys(&list.id, chain, asset) else {
            return Vec::new();
        };

        let owners = token_address(asset).into_iter().flat_map(|mint| self.owners(to, mint));
        [to].into_iter().chain(owners).flat_map(|address| self.live(keys, address, memo)).collect()
    }

    /// Returns whether an applied addition put this address into a list for an asset, with any tag.
    /// Later removals and later changes of the list's definition make no difference.
    pub(crate) fn ever_had(
        &self,
        list: &ListId,
        chain: Chain,
        asset: Asset,
        address: Address,
        now: &Moment,
    ) -> bool {
        let keys = self.keys(list, chain, asset).into_iter();
        let same = keys.flat_map(|keys| keys.range((address, None, 0, 0)..));
        let mut same = same.take_while(|key| key.0 == address).filter_map(|key| self.entry_at(key));
        same.any(|found| {
            !found.accepted.is_waiting(now) && !self.vetoed.contains(&found.accepted.record)
        })
    }
}

impl PartialEq for AddressIndex {
    fn eq(&self, other: &Self) -> bool {
        self.vetoed == other.vetoed
            && RecordKind::ALL.into_iter().all(|kind| self.ids(kind) == other.ids(kind))
    }
}

impl Eq for AddressIndex {}

impl fmt::Debug for AddressIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AddressIndex")
            .field("additions", &self.additions.len())
            .field("removals", &self.removals.len())
            .finish_non_exhaustive()
    }
}
