//! Warnings about the recipients of a payment, for its approvers. No decision depends on them, and
//! they are not part of the signed summary.
//!
//! Only a governed fact clears a recipient: it is listed, or it is a wallet of the cluster. Having
//! been paid does not, because one small payment to a lookalike would then hide it for good.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::moment::Moment;
use crate::base::text::appearance::appearance;
use crate::chains::family_of_address;
use crate::chains::intent::Intent;
use crate::chains::payload::Payload;
use crate::chains::transaction::Transaction;
use crate::chains::types::{Address, Kind};
use crate::governance::records::addresses::{EntryWarning, WarningKind};
use crate::rules::document::{Destinations, Document, Effect};

/// The reason for which an address is known, most trusted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressSource {
    /// It is the main address of one of the cluster's wallets.
    Wallet,
    /// The allow-list, an allow rule or the address book has it.
    Listed,
    /// Its entry waits for a delay or a cool-off.
    Waiting,
    /// The cluster has paid it.
    Paid,
}

impl AddressSource {
    /// Every source.
    pub const ALL: [Self; 4] = [Self::Wallet, Self::Listed, Self::Waiting, Self::Paid];

    /// The name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Wallet => "wallet",
            Self::Listed => "listed",
            Self::Waiting => "waiting",
            Self::Paid => "paid",
        }
    }

    const fn of_entry(is_waiting: bool) -> Self {
        if is_waiting { Self::Waiting } else { Self::Listed }
    }
}

/// An address that a lookalike could imitate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct KnownAddress {
    /// The reason for which it is known.
    pub source: AddressSource,
    /// The address.
    pub address: Address,
    /// The wallet's id or the entry's label; may be empty.
    pub name: String,
}

/// A reason to check a recipient before approving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecipientWarning {
    /// It resembles a different address.
    Lookalike(KnownAddress),
    /// It is the zero address, from which nothing can be recovered.
    ZeroAddress,
    /// No key can sign for it, and it is not listed. It may be a closed token account.
    OffCurve,
}

/// A destination that gets funds or an allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Payee {
    /// The address.
    pub address: Address,
    /// Whether it must be a token account, for which it is normal to be off the curve.
    is_token_account: bool,
}

impl Payee {
    /// Returns the recipient of a transfer that a relayer pays.
    #[must_use]
    pub const fn of_transfer(address: Address) -> Self {
        Self { address, is_token_account: false }
    }

    /// Returns the payees among the kinds and destinations of a request's decoded transfers.
    #[must_use]
    pub fn of_request(
        intent: &Intent,
        transfers: impl IntoIterator<Item = (Kind, Address)>,
    ) -> BTreeSet<Self> {
        // A transfer and its retry name the owner; a raw transaction names the token account.
        let names_owners = matches!(Payload::decode(&intent.raw_tx), Ok(Some(_)));
        let payee = |(kind, address): (Kind, Address)| match kind.class() {
            Kind::Transfer | Kind::Erc20Transfer | Kind::Erc20Approve => {
                Some(Self { address, is_token_account: false })
            }
            Kind::SplTransfer => Some(Self { address, is_token_account: !names_owners }),
            _ => None,
        };
        transfers.into_iter().filter_map(payee).collect()
    }

    /// Returns the owners of the token accounts that a raw transaction opens. A lookalike owner has
    /// a token account that resembles nothing.
    pub fn token_owners(transaction: &Transaction) -> impl Iterator<Item = Self> {
        transaction.caveats.token_owners.iter().copied().map(Self::of_transfer)
    }
}

fn is_off_curve(address: &Address) -> bool {
    family_of_address(address).token_accounts().is_some_and(|hook| hook.may_be_derived(address))
}

/// The known addresses that equal or resemble some recipients.
#[derive(Clone, Debug)]
pub struct KnownAddresses {
    /// It has a key for the appearance of each recipient, and no other.
    by_appearance: BTreeMap<String, BTreeSet<KnownAddress>>,
}

impl KnownAddresses {
    /// Creates an empty set for these recipients.
    #[must_use]
    pub fn new(recipients: &[Address]) -> Self {
        let keys = recipients.iter().map(|address| appearance(&address.to_string()));
        Self { by_appearance: keys.map(|key| (key, BTreeSet::new())).collect() }
    }

    /// Adds an address, if it equals or resembles a recipient.
    pub fn add(&mut self, source: AddressSource, address: Address, name: &str) {
        if let Some(alike) = self.by_appearance.get_mut(&appearance(&address.to_string())) {
            alike.insert(KnownAddress { source, address, name: name.to_owned() });
        }
    }

    /// Adds the addresses that a policy lists, on any chain, with those of its address book if it
    /// is installed. The time does not depend on the size of the book.
    pub fn add_policy(&mut self, document: &Document, now_ms: u64) {
        for entry in document.addresses() {
            let source = AddressSource::of_entry(now_ms < entry.usable_after_ms);
            self.add(source, entry.to, &entry.label);
        }

        for rule in document.rules().iter().filter(|rule| rule.effect == Effect::Allow) {
            if let Destinations::Addresses(addresses) = &rule.matches.to {
                addresses.iter().for_each(|to| self.add(AddressSource::Listed, *to, ""));
            }
        }

        for budget in document.budgets() {
            if let Some(Destinations::Addresses(addresses)) = &budget.except_to {
                addresses.iter().for_each(|to| self.add(AddressSource::Listed, *to, ""));
            }
        }

        let now = Moment::of_wall(now_ms);
        for (key, alike) in &mut self.by_appearance {
            for found in document.address_index().live_with_appearance(key) {
                if document.address_lists().contains_key(&found.accepted.addition.header.list) {
                    alike.insert(KnownAddress {
                        source: AddressSource::of_entry(found.accepted.is_waiting(&now)),
                        address: found.entry.recipient.address,
                        name: found.entry.label.clone(),
                    });
                }
            }
        }
    }

    /// Returns all that were added.
    pub fn iter(&self) -> impl Iterator<Item = &KnownAddress> {
        self.by_appearance.values().flatten()
    }

    /// Returns the most serious warning about one of the recipients.
    #[must_use]
    pub fn warning(&self, payee: Payee) -> Option<RecipientWarning> {
        let Payee { address, is_token_account } = payee;
        if address.is_zero() {
            return Some(RecipientWarning::ZeroAddress);
        }

        let alike = self.by_appearance.get(&appearance(&address.to_string()))?;
        let clears = |known: &KnownAddress| {
            known.address == address
                && matches!(known.source, AddressSource::Wallet | AddressSource::Listed)
        };
        if alike.iter().any(clears) {
            return None;
        }

        if let Some(other) = self.resembled_by(address) {
            return Some(RecipientWarning::Lookalike(other.clone()));
        }
        (!is_token_account && is_off_curve(&address)).then_some(RecipientWarning::OffCurve)
    }

    /// Returns the warning about a recipient that is about to be listed, at this position of an
    /// addition. Listing clears a recipient, so its signers are the last to be warned.
    #[must_use]
    pub fn entry_warning(&self, index: usize, address: Address) -> Option<EntryWarning> {
        self.resembled_by(address).map(|other| EntryWarning {
            index,
            kind: WarningKind::SimilarAddress,
            other_address: other.address,
            other_label: other.name.clone(),
        })
    }

    /// Returns the most trusted of the different addresses that a recipient resembles.
    fn resembled_by(&self, address: Address) -> Option<&KnownAddress> {
        let alike = self.by_appearance.get(&appearance(&address.to_string()))?;
        let others = alike.iter().filter(|known| known.address != address);
        others.min_by_key(|known| (known.source, known.name.is_empty()))
    }
}
