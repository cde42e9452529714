//! Operations that a rule allows only if it names a party explicitly. A rule that matches any party
//! still adds its conditions.
//!
//! A rule's *conditions* are its limits, approvals, delay and expiry. A *stake merge* joins two
//! Solana stake accounts. An *opaque* wallet signs bytes that no decoder reads. *Legacy* semantics
//! are the meaning that older builds gave to rules; stored histories and receipts still need it.

use super::request::Request;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Asset, Kind};
use crate::rules::deposit::sweep::is_payment;
use crate::rules::document::legacy::Semantics;
use crate::rules::document::relayer::relayer_of;
use crate::rules::document::{Destinations, Document, Person, Rule, Wallet};
use crate::rules::transfers::initiation::initiators;

/// An operation that no wildcard allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExplicitOperation {
    /// Needs `initiator`. A passkey has no screen, so the console chooses what it signs.
    PasskeyTransfer,
    /// Needs `to`. The destination decides the validator, and anyone can create it for the wallet.
    StakeMerge,
    /// Needs `wallet`. A rule for all wallets was written for requests with a known effect.
    UndecodedMessage,
}

impl ExplicitOperation {
    pub(crate) const ALL: [Self; 3] =
        [Self::PasskeyTransfer, Self::StakeMerge, Self::UndecodedMessage];

    /// Returns the operation that a transfer is, if it is one of these.
    pub(super) fn of(request: &Request<'_>, transfer: &Transfer) -> Option<Self> {
        if !request.wallet.chain.decodes_effects() {
            return Some(Self::UndecodedMessage);
        }
        if request.is_by_passkey {
            return Some(Self::PasskeyTransfer);
        }
        request.remarks.stake_merges.contains(&transfer.instruction).then_some(Self::StakeMerge)
    }

    /// Returns whether these semantics know the operation. Builds with the legacy ones cannot read a
    /// policy with an opaque wallet, so such a policy has only one meaning.
    pub(crate) fn exists_in(self, semantics: Semantics) -> bool {
        semantics == Semantics::Current || self == Self::UndecodedMessage
    }

    /// Returns whether a rule has the key without which it cannot allow this operation.
    pub(crate) fn is_explicit_in(self, rule: &Rule) -> bool {
        match self {
            Self::PasskeyTransfer => rule.matches.initiators.is_some(),
            Self::UndecodedMessage => rule.matches.wallets.is_some(),
            Self::StakeMerge => match &rule.matches.to {
                Destinations::Any => false,
                Destinations::Addresses(_) => true,
                // Payees choose their own entries, so the list of a rule for payments does not count.
                Destinations::List(_) | Destinations::Allowlist => rule
                    .matches
                    .kinds
                    .as_ref()
                    .is_some_and(|all| !all.iter().copied().any(is_payment)),
            },
        }
    }

    /// Returns whether a rule could match this operation. Changes are classified by the result, so
    /// it must be the same in every build.
    pub(crate) fn may_match(self, document: &Document, rule: &Rule) -> bool {
        let matches = &rule.matches;
        let has_kind = |kind: &Kind| matches.kinds.as_ref().is_none_or(|all| all.contains(kind));
        let mut wallets = document.wallets_matching(matches);

        match self {
            Self::PasskeyTransfer => {
                let named = matches.initiators.as_ref();
                let is_matched = |person: &Person| {
                    named.is_none_or(|all| all.contains(&person.id.clone().into()))
                };
                let pays = |wallet: &Wallet| {
                    relayer_of(document, wallet.id.as_str()).is_some()
                        && wallet.kinds.iter().any(|kind| is_payment(*kind) && has_kind(kind))
                };
                matches.types.is_none() && wallets.any(pays) && initiators(document).any(is_matched)
            }
            Self::UndecodedMessage => wallets.any(|wallet| !wallet.chain.decodes_effects()),
            Self::StakeMerge => {
                let merges = |wallet: &Wallet| {
                    wallet.chain.implementation().has_stake_merges()
                        && wallet.kinds.contains(&Kind::OwnAccount)
                        && match &matches.to {
                            Destinations::Addresses(all) => {
                                all.iter().any(|address| address.is_on(wallet.chain))
                            }
                            _ => true,
                        }
                };
                !matches.contracts.is_specified()
                    && has_kind(&Kind::OwnAccount)
                    && matches.assets.as_ref().is_none_or(|all| all.contains(&Asset::Native))
                    && wallets.any(merges)
            }
        }
    }

    /// Names the operation, in the plural.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::PasskeyTransfer => "transfers initiated with a passkey",
            Self::StakeMerge => "stake merges",
            Self::UndecodedMessage => "opaque messages",
        }
    }

    /// States the rule that the operation needs.
    pub(crate) fn remedy(self) -> String {
        let key = match self {
            Self::PasskeyTransfer => "names the person in match.initiator",
            Self::UndecodedMessage => "names their wallet in match.wallet",
            Self::StakeMerge => {
                "has kind = \"own_account\" and lists the destination stake account in match.to"
            }
        };
        format!("{} need a rule that {key}", self.name())
    }
}
