//! `[[address_list]]`: a named list of recipients, and the people who maintain it. Its entries are
//! governance records, not part of the document.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::address_book::index::AddressIndex;
use super::chain_name::read_chains;
use super::check::{Parts, Placed, named_groups};
use super::rule::{Requirement, read_requirement};
use super::signers::Signers;
use super::{Document, GroupOptions, Rule};
use crate::base::credential::CredentialKey;
use crate::base::id::{CredentialId, GroupId, PersonId, RuleId};
use crate::base::problem::Problems;
use crate::base::time::Period;
use crate::base::toml_reader::Value;
use crate::chains::types::{Asset, Chain};

/// The maximum number of address lists in a document. By default, each wallet has its own.
const MAX_LISTS: usize = 512;

/// The name of an address list.
pub type ListId = RuleId;

/// The definition of an address list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AddressList {
    /// The name. The name of a deleted list is never used again.
    pub id: ListId,
    /// The chains for which its entries count.
    pub chains: BTreeSet<Chain>,
    /// The assets for which its entries count.
    pub assets: BTreeSet<Asset>,
    /// The quorum that signs an addition.
    pub add: Requirement,
    /// The wait between accepting an addition and using its entries.
    pub delay: Period,
    /// The groups of which one person signs a removal. Defaults to those that may freeze.
    pub remove: Option<BTreeSet<GroupId>>,
}

impl AddressList {
    pub(crate) fn covers(&self, chain: Chain, asset: Asset) -> bool {
        self.chains.contains(&chain) && self.assets.contains(&asset)
    }
}

/// Everything in a policy that an addition to one list relies on. A version that changes it vetoes
/// the list's waiting additions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ListTerms {
    list: AddressList,
    /// Shared between the lists of one group, because each party keeps the terms of every version.
    adders: Arc<BTreeMap<PersonId, BTreeMap<CredentialId, CredentialKey>>>,
    options: GroupOptions,
}

impl Document {
    /// The address lists by name.
    #[must_use]
    pub const fn address_lists(&self) -> &BTreeMap<ListId, AddressList> {
        &self.address_lists
    }

    /// Returns the list that a rule names with `to = { list = "…" }`.
    #[must_use]
    pub fn list_of(&self, rule: &Rule) -> Option<&AddressList> {
        self.address_lists.get(rule.matches.to.list_id()?)
    }

    /// Returns the quorum for additions to a list.
    #[must_use]
    pub fn adders(&self, list: &AddressList) -> Signers {
        let Requirement { group, min } = list.add.clone();
        Signers { people: self.people_of(&group), group, min }
    }

    /// Returns the people who may each remove entries from a list.
    #[must_use]
    pub fn removers(&self, list: &AddressList) -> BTreeSet<PersonId> {
        let groups = list.remove.as_ref().unwrap_or(&self.authority.freeze);
        groups.iter().flat_map(|group| self.people_of(group)).collect()
    }

    pub(crate) fn list_terms(&self) -> BTreeMap<ListId, ListTerms> {
        let mut by_group = BTreeMap::new();
        let mut terms = BTreeMap::new();
        for (id, list) in &self.address_lists {
            let group = &list.add.group;
            let adders = Arc::clone(by_group.entry(group).or_insert_with(|| {
                let people = self.people.values().filter(|person| person.groups.contains(group));
                let credentials =
                    people.map(|person| (person.id.clone(), person.credentials.clone()));
                Arc::new(BTreeMap::from_iter(credentials))
            }));
            let options = self.group_options(group);
            terms.insert(id.clone(), ListTerms { list: list.clone(), adders, options });
        }
        terms
    }

    /// The entries of the lists. Only a document from a [`RecordSet`](crate::records::RecordSet) has any.
    pub(crate) fn address_index(&self) -> &AddressIndex {
        &self.address_index
    }

    pub(crate) fn set_address_index(&mut self, index: Arc<AddressIndex>) {
        self.address_index = index;
    }
}

pub(super) fn read_list(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<AddressList> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, ListId::parse));
    let chains = table.required("chains", problems, |v, p| read_chains(v, p));
    let assets = table.required("assets", problems, |v, p| v.one_or_more(p, Asset::read));
    let add = table.required("add", problems, read_requirement);
    let delay = table.required("delay", problems, |v, p| v.parsed(p, Period::parse));
    let remove = table.optional("remove", problems, |v, p| v.one_or_more(p, GroupId::parse));
    table.finish(problems);
    Some(AddressList {
        id: id?,
        chains: chains?,
        assets: assets?,
        add: add?,
        delay: delay?,
        remove: remove?,
    })
}

/// Reads `{ list = "…" }`.
pub(super) fn read_reference(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<ListId> {
    let mut table = value.table(problems)?;
    let list = table.required("list", problems, |v, p| v.parsed(p, ListId::parse));
    table.finish(problems);
    list
}

/// Checks that names are unique and defined, and that people can maintain each list.
pub(super) fn check_lists(parts: &Parts, problems: &mut Problems<'_>) {
    if let Some(beyond) = parts.address_lists.get(MAX_LISTS) {
        let message = format!("at most {MAX_LISTS} address lists are allowed");
        return problems.add(beyond.offset, &beyond.path, message);
    }

    let groups = named_groups(parts);
    let people = || parts.people.iter().map(|person| &person.value);
    let mut names = BTreeSet::new();
    for Placed { value: list, offset, path } in &parts.address_lists {
        let mut report = |key, message: String| {
            problems.add(*offset, &format!("{path}.{key}"), message);
        };
        if !names.insert(&list.id) {
            report("id", format!("address list {} is already defined", list.id));
        }

        let Requirement { group, min } = &list.add;
        let table = parts.groups.iter().find(|table| table.value.id == *group);
        let options = table.map(|table| table.value.options).unwrap_or_default();
        let able = people().filter(|person| {
            person.groups.contains(group)
                && person.credentials.values().any(|key| options.may_count(key))
        });
        let able = able.count();
        if u32::try_from(able).is_ok_and(|able| able < *min) {
            report("add", format!("{min} people of group {group} must sign, but only {able} can"));
        }

        for group in list.remove.iter().flatten().filter(|group| !groups.contains(group)) {
            report("remove", format!("nobody is in group {group}"));
        }
        let freeze = parts.authority.as_ref().map(|authority| &authority.value.freeze);
        if let Some(removing) = list.remove.as_ref().or(freeze)
            && people().all(|person| person.groups.is_disjoint(removing))
        {
            report("remove", "no person could remove an entry; name a group of people".to_owned());
        }
    }

    for Placed { value: rule, offset, path } in &parts.rules {
        if let Some(list) = rule.matches.to.list_id()
            && !names.contains(list)
        {
            let message = format!("there is no address list {list}");
            problems.add(*offset, &format!("{path}.match.to"), message);
        }
    }
}

/// Returns whether replacing `old` by `new` vetoes the waiting additions of a list.
#[must_use]
pub fn vetoes_additions(old: &Document, new: &Document, list: &ListId) -> bool {
    old.list_terms().get(list) != new.list_terms().get(list)
}
