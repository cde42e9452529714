//! Decides whether a transfer reaches an address that the policy names.
//!
//! On Solana, tokens are paid to a *token account*, which is derived from its owner and the token's
//! *mint* address but does not reveal the owner. Naming an owner also names its token accounts, so
//! this module derives them and compares each with the destination. Each *token program* gives an
//! owner a different account.

use core::ops::Range;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Chain};
use crate::chains::{family_of_address, token_address};
use crate::rules::document::AddressEntry;

/// A cache of token accounts by owner, mint and program. A derivation takes about ten microseconds,
/// and a policy may name thousands of owners in many rules.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    accounts: RefCell<BTreeMap<(Address, Address, usize), Option<Address>>>,
}

impl Reach {
    /// Returns whether a transfer goes to one of the addresses or to one of their token accounts.
    pub(super) fn is_to_one(&self, addresses: &BTreeSet<Address>, transfer: &Transfer) -> bool {
        addresses.contains(&transfer.to)
            || programs_of(transfer.asset).any(|program| {
                let mut owners = addresses.iter();
                owners.any(|owner| self.is_to(owner, Some(program), transfer))
            })
    }

    /// Returns whether a transfer to `to` with these `recipients` reaches one of the addresses.
    pub(super) fn reaches(
        &self,
        addresses: &BTreeSet<Address>,
        to: Address,
        recipients: &[Recipient],
    ) -> bool {
        recipients.iter().any(|recipient| match *recipient {
            Recipient::Destination(address) | Recipient::SameKey(address) => {
                addresses.contains(&address)
            }
            Recipient::Owner { mint } => addresses.iter().any(|owner| self.owns(owner, to, mint)),
        })
    }

    /// Returns whether `account` is the owner's token account for the mint, under any token
    /// program.
    pub(super) fn owns(&self, owner: &Address, account: Address, mint: Address) -> bool {
        programs(&mint).any(|program| self.account(owner, mint, program) == Some(account))
    }

    /// Returns the time from which the allow-list permits a transfer's destination: that of an
    /// entry that is already usable, or else the earliest.
    pub(super) fn usable_after_ms(
        &self,
        entries: &[AddressEntry],
        chain: Chain,
        transfer: &Transfer,
        now_ms: u64,
    ) -> Option<u64> {
        let mut earliest = None;
        for entry in self.listed(entries, chain, transfer) {
            if entry.usable_after_ms <= now_ms {
                return Some(entry.usable_after_ms);
            }
            let before = earliest.unwrap_or(u64::MAX);
            earliest = Some(entry.usable_after_ms.min(before));
        }
        earliest
    }

    /// Returns the allow-list entries that cover a transfer's destination and asset, the entry for
    /// the address itself first.
    pub(crate) fn listed<'d>(
        &self,
        entries: &'d [AddressEntry],
        chain: Chain,
        transfer: &Transfer,
    ) -> impl Iterator<Item = &'d AddressEntry> {
        let programs = core::iter::once(None).chain(programs_of(transfer.asset).map(Some));
        programs.flat_map(move |program| {
            entries
                .iter()
                .filter(move |entry| entry.chain == chain && entry.assets.contains(&transfer.asset))
                .filter(move |entry| self.is_to(&entry.to, program, transfer))
        })
    }

    /// Returns whether a transfer goes to the address itself or, with a `program`, to its token
    /// account under that program.
    fn is_to(&self, address: &Address, program: Option<usize>, transfer: &Transfer) -> bool {
        let Some(program) = program else {
            return *address == transfer.to;
        };
        let Some(mint) = token_address(transfer.asset) else {
            return false;
        };
        self.account(address, mint, program) == Some(transfer.to)
    }

    fn account(&self, owner: &Address, mint: Address, program: usize) -> Option<Address> {
        let mut accounts = self.accounts.borrow_mut();
        *accounts.entry((*owner, mint, program)).or_insert_with(|| {
            family_of_address(&mint).token_accounts()?.derive(owner, &mint, program)
        })
    }
}

/// Returns the indices of the token programs that may hold a mint. Trying all of them is safe: a
/// program has no accounts at the addresses derived for another one.
fn programs(mint: &Address) -> Range<usize> {
    0..family_of_address(mint).token_accounts().map_or(0, |hook| hook.programs())
}

fn programs_of(asset: Asset) -> Range<usize> {
    token_address(asset).map_or(0..0, |mint| programs(&mint))
}

/// Returns whether transfers of an asset go to a token account instead of its owner.
pub(super) fn has_token_accounts(asset: Asset) -> bool {
    !programs_of(asset).is_empty()
}

/// Returns whether contracts use an address to mean "none".
pub(super) fn is_null(address: &Address) -> bool {
    family_of_address(address).contracts().is_some_and(|hook| hook.is_null(address))
}

/// One way in which a transfer reaches a party.
#[derive(Clone, Copy, Debug)]
pub(super) enum Recipient {
    /// The destination itself.
    Destination(Address),
    /// The owner of the destination, if that is an associated token account of this mint. The owner
    /// cannot be computed from the account: the accounts of the candidates are derived instead.
    Owner { mint: Address },
    /// Another Bitcoin address of the key that the destination pays.
    SameKey(Address),
}
