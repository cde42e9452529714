//! The restrictions in force under one policy version, indexed for evaluation.
//!
//! A restriction is a deny rule, a *bound* (a limit or a delay) or a block list of addresses. It
//! stays in force until a policy version *lifts* it. On Solana, tokens are paid to a *token
//! account*, which is derived from its owner and the token's *mint* address but does not reveal the
//! owner.

use core::fmt;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::{BlockList, Measure, Restriction};
use crate::base::record_id::RecordId;
use crate::chains::token_accounts;
use crate::chains::types::Address;
use crate::rules::document::{Document, Rule};

/// The most mints for which the token accounts of block-listed owners are cached.
const MAX_CACHED_MINTS: usize = 64;

/// The owners by their token accounts of one mint.
type Owners = BTreeMap<Address, Address>;

/// All restrictions that a version has not lifted.
#[derive(Default)]
pub(crate) struct InForce {
    all: Vec<Arc<Restriction>>,
    denies: Vec<Rule>,
    /// The limits and delays, as rules that add conditions but allow nothing.
    bounds: Vec<Rule>,
    /// For each address the first restriction that lists it.
    listed: BTreeMap<Address, usize>,
    /// A token account does not reveal its owner, so the accounts of all listed owners are derived
    /// once per mint.
    owners: Mutex<BTreeMap<Address, Arc<Owners>>>,
}

/// An address on a block list.
#[derive(Debug)]
pub(crate) struct Blocked<'a> {
    pub(crate) address: Address,
    pub(crate) list: &'a BlockList,
}

impl InForce {
    pub(crate) fn new(all: Vec<Arc<Restriction>>) -> Self {
        let mut denies = Vec::new();
        let mut bounds = Vec::new();
        for restriction in &all {
            match &restriction.measure {
                Measure::Deny(rule) => denies.push(Rule::clone(rule)),
                Measure::Bound(rule) => bounds.push(Rule::clone(rule)),
                Measure::BlockList(_) => {}
            }
        }

        // The order is reversed, so that the first restriction that lists an address wins.
        let lists = all.iter().enumerate().rev();
        let listed = lists.flat_map(|(index, restriction)| {
            let addresses = restriction.block_list().into_iter();
            addresses
                .flat_map(move |list| list.addresses.iter().map(move |address| (*address, index)))
        });
        Self { listed: listed.collect(), all, denies, bounds, owners: Mutex::default() }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = RecordId> {
        self.all.iter().map(|restriction| restriction.record)
    }

    pub(crate) fn denies(&self) -> impl Iterator<Item = &Rule> {
        self.denies.iter()
    }

    pub(crate) fn bounds(&self) -> impl Iterator<Item = &Rule> {
        self.bounds.iter()
    }

    pub(crate) fn blocks_nothing(&self) -> bool {
        self.listed.is_empty()
    }

    pub(crate) fn blocked(&self, address: Address) -> Option<Blocked<'_>> {
        let list = self.all.get(*self.listed.get(&address)?)?.block_list()?;
        Some(Blocked { address, list })
    }

    /// The listed owner of an associated token account.
    pub(crate) fn blocked_owner(&self, account: Address, mint: Address) -> Option<Blocked<'_>> {
        self.blocked(*self.owners_for(mint).get(&account)?)
    }

    fn owners_for(&self, mint: Address) -> Arc<Owners> {
        let known = || self.owners.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(owners) = known().get(&mint) {
            return Arc::clone(owners);
        }

        // Derivation is slow, so the lock is not held meanwhile.
        let accounts = self
            .listed
            .keys()
            .flat_map(|owner| token_accounts(*owner, mint).map(|account| (account, *owner)));
        let owners: Arc<Owners> = Arc::new(accounts.collect());

        let mut known = known();
        if known.len() >= MAX_CACHED_MINTS {
            known.pop_last();
        }
        known.insert(mint, Arc::clone(&owners));
        owners
    }
}

impl PartialEq for InForce {
    fn eq(&self, other: &Self) -> bool {
        self.records().eq(other.records())
    }
}

impl Eq for InForce {}

impl fmt::Debug for InForce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.records()).finish()
    }
}

impl Document {
    /// Returns the limits and delays that restrictions add. They apply to whatever the
    /// [rules](Self::rules) allow their wallets, and allow nothing themselves. Only a document from
    /// a [`RecordSet`](crate::records::RecordSet) has restrictions.
    pub fn bounds(&self) -> impl Iterator<Item = &Rule> {
        self.restrictions.bounds.iter()
    }

    pub(crate) fn restrictions(&self) -> &InForce {
        &self.restrictions
    }

    /// Replaces the restrictions in force.
    pub(crate) fn restrict(&mut self, restrictions: Arc<InForce>) {
        self.restrictions = restrictions;
    }
}

/// Returns the document with those of `restrictions` that it does not lift. Their signatures are not
/// checked, so the result is only for dry runs.
#[must_use]
pub fn with_restrictions(mut document: Document, restrictions: Vec<Restriction>) -> Document {
    let active = restrictions
        .into_iter()
        .filter(|restriction| !document.lifts().contains(&restriction.record));
    let active = InForce::new(active.map(Arc::new).collect());
    document.restrict(active.into());
    document
}
