//! Whether money that goes to a destination reaches an address that the policy names.

mod recipients;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::recipients::{Recipient, recipients, token_address};
use crate::chain::{Address, Asset, Chain};
use crate::document::AddressEntry;
use crate::solana::{TokenProgram, associated_token_account};
use crate::transaction::Transfer;

/// How an address can be reached: by itself, or by the account that follows from it under a token program. Which program keeps a
/// mint is not known here; it keeps no account that follows from the other one.
const WAYS: [Option<TokenProgram>; 3] =
    [None, Some(TokenProgram::Token), Some(TokenProgram::Token2022)];

/// Token accounts by owner, mint and program, each derived once: it costs some ten microseconds, and a policy may name thousands of
/// owners in many rules.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    accounts: RefCell<BTreeMap<(Address, Address, TokenProgram), Option<Address>>>,
}

impl Reach {
    /// Whether a transfer goes to one of the addresses, or into a token account that follows from one.
    pub(super) fn is_to_one(&self, addresses: &BTreeSet<Address>, transfer: &Transfer) -> bool {
        addresses.contains(&transfer.to)
            || WAYS.into_iter().flatten().any(|program| {
                let mut owners = addresses.iter();
                owners.any(|owner| self.is_to(owner, Some(program), transfer))
            })
    }

    /// Whether a transfer to `to` with these [`recipients`] reaches one of the addresses.
    pub(super) fn reaches(
        &self,
        addresses: &BTreeSet<Address>,
        to: Address,
        recipients: &[Recipient<'_>],
    ) -> bool {
        recipients.iter().any(|recipient| match *recipient {
            // In a field the zero address means "none": every Safe transaction has it twice.
            Recipient::Field { address, .. } if address == Address::Ethereum([0; 20]) => false,
            Recipient::Destination(address)
            | Recipient::Field { address, .. }
            | Recipient::SameKey(address) => addresses.contains(&address),
            Recipient::Owner { mint } => addresses.iter().any(|owner| self.owns(owner, to, mint)),
        })
    }

    /// Whether an account is the associated token account of an owner for a mint, under either token program.
    pub(super) fn owns(&self, owner: &Address, account: Address, mint: Address) -> bool {
        let mut programs = WAYS.into_iter().flatten();
        programs.any(|program| self.account(owner, mint, program) == Some(account))
    }

    /// From when on the allow-list has the destination of a transfer: now, if any entry says so, and otherwise the earliest.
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

    /// The entries of the allow-list that have the destination of a transfer for its asset; that of the address itself first.
    pub(crate) fn listed<'d>(
        &self,
        entries: &'d [AddressEntry],
        chain: Chain,
        transfer: &Transfer,
    ) -> impl Iterator<Item = &'d AddressEntry> {
        WAYS.into_iter().flat_map(move |way| {
            entries
                .iter()
                .filter(move |entry| entry.chain == chain && entry.assets.contains(&transfer.asset))
                .filter(move |entry| self.is_to(&entry.to, way, transfer))
        })
    }

    fn is_to(&self, address: &Address, way: Option<TokenProgram>, transfer: &Transfer) -> bool {
        let Some(program) = way else {
            return *address == transfer.to;
        };
        let Asset::SplMint(mint) = transfer.asset else {
            return false;
        };
        self.account(address, Address::from_bytes(mint), program) == Some(transfer.to)
    }

    fn account(&self, owner: &Address, mint: Address, program: TokenProgram) -> Option<Address> {
        let mut accounts = self.accounts.borrow_mut();
        *accounts
            .entry((*owner, mint, program))
            .or_insert_with(|| associated_token_account(owner, &mint, program))
    }
}
