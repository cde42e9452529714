//! Headlines: the first lines that an approver reads about a request. They give amounts and
//! recipients by the policy's names, and the *details* below them state the whole effect.
//!
//! Every party renders them itself and compares, so the wording is part of the wire format. Do not
//! change it without a new version of signed summaries, or honest nodes of different builds would
//! disagree.
//!
//! A [`Transfer`] is one movement that the decoder found in the transaction, and [`Caveats`] are
//! the decoder's further findings. Those may include a *wording*: its own sentence for a transfer.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::signed::{HEADLINE, size};
use crate::base::amount::Amount;
use crate::base::time::format_utc;
use crate::chains::transaction::deposit_use::OwnAddress;
use crate::chains::transaction::{Caveats, Transfer};
use crate::chains::types::{Address, Asset, Chain, Kind};
use crate::rules::document::units::format::{in_unit, network_unit, unit};
use crate::rules::document::{AddressEntry, Document};
use crate::rules::reach::Reach;

/// The maximum number of transfers with their own headline.
const MAX_MOVEMENTS: usize = 64;
/// The maximum number of asset totals in the first headline, so that it fits beside the longest
/// details.
const MAX_SUMS: usize = 3;
/// The maximum word length in a label that is shown before its address. Every address is longer.
const MAX_WORD: usize = 20;

/// The parts of the wording that depend on the summary version.
#[derive(Clone, Copy, Debug)]
pub(super) enum Style {
    V1,
    /// Names the chain's own coin and the wallet's main address.
    V2 {
        own: Option<Address>,
    },
}

/// Renders the headlines of one transaction with the policy's labels and asset names.
pub(super) struct HeadlineRenderer<'d> {
    document: &'d Document,
    chain: Chain,
    /// The request's creation time, used because the lines must not depend on a local clock.
    created_ms: u64,
    caveats: &'d Caveats,
    style: Style,
    reach: Reach,
}

impl<'d> HeadlineRenderer<'d> {
    pub(super) fn new(
        document: &'d Document,
        chain: Chain,
        created_ms: u64,
        caveats: &'d Caveats,
        style: Style,
    ) -> Self {
        Self { document, chain, created_ms, caveats, style, reach: Reach::default() }
    }

    /// Returns one line for the whole transaction. If there are several transfers, adds one line
    /// for each, or for the largest ones that fit in `budget` bytes.
    pub(super) fn headlines(&self, transfers: &[Transfer], budget: usize) -> Vec<String> {
        let memo =
            if self.caveats.has_memo { "; with data that a recipient may act on" } else { "" };
        if let [only] = transfers {
            let line = self.movement(0, only) + memo;
            // The bound on the details leaves room only for the wording of version 1.
            let is_too_long = size(HEADLINE, &line) > budget && !matches!(self.style, Style::V1);
            return vec![if is_too_long { format!("1 movement, see below{memo}") } else { line }];
        }

        let overview = self.overview(transfers) + memo;
        let rest = |count: usize| format!("and {count} more, see below");
        let mut budget = budget
            .saturating_sub(size(HEADLINE, &overview))
            .saturating_sub(size(HEADLINE, &rest(transfers.len())));

        let mut largest: Vec<(usize, &Transfer)> = transfers.iter().enumerate().collect();
        largest.sort_by_key(|(_, transfer)| Reverse(transfer.amount));
        let mut shown = BTreeMap::new();
        for (index, transfer) in largest.into_iter().take(MAX_MOVEMENTS) {
            let line = self.movement(index, transfer);
            let Some(left) = budget.checked_sub(size(HEADLINE, &line)) else {
                break;
            };
            budget = left;
            shown.insert(index, line);
        }

        let hidden = transfers.len().saturating_sub(shown.len());
        let rest = (hidden > 0 && !shown.is_empty()).then(|| rest(hidden));
        [overview].into_iter().chain(shown.into_values()).chain(rest).collect()
    }

    /// Describes the total of each asset.
    fn total(&self, transfers: &[Transfer]) -> String {
        let mut sums = BTreeMap::new();
        let is_stated = |(index, transfer): &(usize, &Transfer)| {
            self.has_amount(*index) && !is_unstated(transfer)
        };
        for (_, transfer) in transfers.iter().enumerate().filter(is_stated) {
            let sum = sums.entry(transfer.asset).or_insert(Amount::ZERO);
            *sum = sum.saturating_add(transfer.amount);
        }

        let first = sums.iter().take(MAX_SUMS);
        let mut words: Vec<String> = first.map(|(asset, sum)| self.amount(*asset, *sum)).collect();
        if sums.len() > MAX_SUMS {
            words.push("other assets".to_owned());
        }
        if !transfers.iter().enumerate().all(|indexed| is_stated(&indexed)) {
            words.push("amounts not stated here".to_owned());
        }
        words.join(" and ")
    }

    /// Renders the first headline of a transaction with several transfers.
    fn overview(&self, transfers: &[Transfer]) -> String {
        let mut line = format!("{} movements, in all {}", transfers.len(), self.total(transfers));
        // A batch may pay from several accounts; the other headlines then name each.
        let origin = |transfer: &Transfer| self.origin(transfer);
        if let Some(first) = transfers.first().and_then(origin)
            && transfers.iter().all(|transfer| origin(transfer).as_ref() == Some(&first))
        {
            line.push_str(&format!(", from {first}"));
        }

        self.append_kind_counts(&mut line, transfers);
        self.append_token_warnings(&mut line, transfers);
        self.append_recipient_counts(&mut line, transfers);
        line
    }

    /// Counts the transfers that are not plain payments, by the decoder's category or else by kind.
    fn append_kind_counts(&self, line: &mut String, transfers: &[Transfer]) {
        let category =
            |index: usize| self.caveats.wordings.get(&index).and_then(|wording| wording.category);
        for phrase in (0..transfers.len()).filter_map(category).collect::<BTreeSet<_>>() {
            append_count(line, transfers, phrase, |index, _| category(index) == Some(phrase));
        }

        let is_further =
            |transfer: &Transfer| self.caveats.is_one_time || self.raises_allowance(transfer);
        append_count(line, transfers, "as an allowance", |index, transfer| {
            category(index).is_none()
                && transfer.kind.class() == Kind::Erc20Approve
                && !is_further(transfer)
        });
        append_count(line, transfers, "as a further allowance", |index, transfer| {
            category(index).is_none() && is_further(transfer)
        });

        for (kind, phrase) in [
            (Kind::Stake, "as stake"),
            (Kind::OwnAccount, "within the wallet"),
            (Kind::ContractCall, "of unknown effect"),
        ] {
            append_count(line, transfers, phrase, |index, transfer| {
                category(index).is_none() && transfer.kind.class() == kind
            });
        }
    }

    /// Counts the transfers whose number an approver could misread.
    fn append_token_warnings(&self, line: &mut String, transfers: &[Transfer]) {
        append_count(line, transfers, "of an unnamed token", |index, transfer| {
            self.has_amount(index)
                && self.is_unnamed(transfer.asset)
                && !self.may_be_item(transfer.asset)
        });
        append_count(
            line,
            transfers,
            "of an unnamed token, whose numbers may name items",
            |index, transfer| self.has_amount(index) && self.may_be_item(transfer.asset),
        );
        append_count(
            line,
            transfers,
            "with other decimals than the policy's",
            |index, transfer| self.has_amount(index) && self.has_other_decimals(transfer.asset),
        );
    }

    /// Counts the transfers to the wallet itself, and those to recipients that are not listed.
    fn append_recipient_counts(&self, line: &mut String, transfers: &[Transfer]) {
        append_count(line, transfers, "to the wallet's own addresses", |index, transfer| {
            !stays_in_wallet(transfer) && self.own_address(index, transfer).is_some()
        });
        append_count(line, transfers, "not on the allow-list", |index, transfer| {
            !stays_in_wallet(transfer)
                && self.own_address(index, transfer).is_none()
                // In a batch this is the gas of a user operation, which has no recipient.
                && transfer.kind != Kind::TypedData
                && !self.may_be_in_list(transfer)
                && !self.entry(transfer).is_some_and(|entry| self.is_usable(entry))
        });
    }

    /// Renders the headline of one transfer.
    fn movement(&self, index: usize, transfer: &Transfer) -> String {
        let amount = self.amount(transfer.asset, transfer.amount);
        let recipient = match self.own_address(index, transfer) {
            Some(own) => own.to_string(),
            None => self.recipient(transfer),
        };

        let wording = self.caveats.wordings.get(&index);
        let is_payment = matches!(
            transfer.kind.class(),
            Kind::Erc20Transfer | Kind::SplTransfer | Kind::Transfer
        ) && !transfer.is_empty();
        let sentence = || match wording {
            Some(wording) => wording.render(&amount, &recipient),
            None => self.sentence(transfer, &amount, &recipient),
        };

        let is_from_account = self.caveats.accounts.contains_key(&transfer.from);
        let line = match self.origin(transfer) {
            None => sentence(),
            Some(origin) if is_payment && wording.is_none() && !is_from_account => {
                format!("{amount} from {origin} to {recipient}")
            }
            Some(origin) => format!("{}, from {origin}", sentence()),
        };

        let warning = if !self.has_amount(index) || (wording.is_none() && stays_in_wallet(transfer))
        {
            ""
        } else if self.may_be_item(transfer.asset) {
            "; if this unnamed token is a collection, the number names one of its items"
        } else if self.has_other_decimals(transfer.asset) {
            "; the transaction gives this token other decimals than the policy"
        } else {
            ""
        };
        line + warning
    }

    /// Describes a transfer by its kind.
    fn sentence(&self, transfer: &Transfer, amount: &str, recipient: &str) -> String {
        let Transfer { from, to, .. } = transfer;
        let what = match (transfer.kind.class(), transfer.amount.is_zero()) {
            (Kind::Message, _) => return format!("a text, signed as {from}"),
            _ if transfer.is_empty() => return format!("no payment: {from} sends to itself"),
            (Kind::OwnAccount, true) if from != to => {
                return format!("a withdrawal to the wallet from its own account {from}");
            }
            (Kind::OwnAccount, true) => {
                return format!("a change to the wallet's own account {from}");
            }
            (Kind::OwnAccount, false) => {
                return format!("{amount} into the wallet's own account {to}");
            }
            (Kind::ContractCall, _) => format!("a call of unknown effect with {amount}"),
            (Kind::Erc20Approve, _) if self.raises_allowance(transfer) => {
                format!("an allowance, raised by {amount},")
            }
            (Kind::Erc20Approve, _) if self.caveats.is_one_time => {
                format!("a further, one-time allowance of {amount}")
            }
            (Kind::Erc20Approve, _) => format!("an allowance of {amount}"),
            // The balance of an existing stake account is not in the transaction.
            (Kind::Stake, true) => format!("all the stake in {from} delegated"),
            (Kind::Stake, false) => format!("{amount} of stake delegated"),
            (Kind::TypedData, _) => "typed data of unknown effect, addressed".to_owned(),
            _ => amount.to_owned(),
        };
        format!("{what} to {recipient}")
    }

    /// Names the paying account, unless it is the wallet's main address.
    fn origin(&self, transfer: &Transfer) -> Option<String> {
        match self.caveats.accounts.get(&transfer.from) {
            Some(name) => Some(format!("{name} {}", transfer.from)),
            None => self.caveats.deposit.child.map(|child| OwnAddress::Child(child).to_string()),
        }
    }

    /// Returns the recipient's name if it is an address of the wallet.
    fn own_address(&self, index: usize, transfer: &Transfer) -> Option<OwnAddress> {
        let is_main = matches!(self.style, Style::V2 { own: Some(own) } if own == transfer.to);
        self.caveats
            .deposit
            .sweeps
            .get(&index)
            .copied()
            .or_else(|| is_main.then_some(OwnAddress::Main))
    }

    fn has_amount(&self, index: usize) -> bool {
        self.caveats.wordings.get(&index).is_none_or(|wording| wording.has_amount)
    }

    fn unit(&self, asset: Asset) -> Option<(&'d str, u8)> {
        match self.style {
            Style::V1 => unit(self.document, self.chain, asset),
            Style::V2 { .. } => network_unit(self.document, self.chain, asset),
        }
    }

    fn is_unnamed(&self, asset: Asset) -> bool {
        unit(self.document, self.chain, asset).is_none()
    }

    /// Returns whether the number may be an NFT id. ERC-721 shares functions with ERC-20, so only
    /// an entry in the policy shows that it is an amount.
    fn may_be_item(&self, asset: Asset) -> bool {
        matches!(asset, Asset::Erc20(_)) && self.is_unnamed(asset)
    }

    /// Returns whether the transaction states other decimals than the policy. If it succeeds on
    /// chain, the policy is wrong.
    fn has_other_decimals(&self, asset: Asset) -> bool {
        unit(self.document, self.chain, asset).is_some_and(|(_, named)| {
            let mut stated = self.caveats.decimals.iter();
            stated.any(|(token, decimals)| *token == asset && *decimals != named)
        })
    }

    fn raises_allowance(&self, transfer: &Transfer) -> bool {
        self.caveats.raises.contains(&transfer.instruction)
    }

    fn amount(&self, asset: Asset, amount: Amount) -> String {
        let unit = if self.has_other_decimals(asset) { None } else { self.unit(asset) };
        if amount != Amount::MAX {
            return in_unit(unit, asset, amount);
        }
        match unit {
            Some((name, _)) => format!("unlimited {name}"),
            None => format!("unlimited {asset}"),
        }
    }

    /// Describes a recipient with its label and its status on the allow-list.
    fn recipient(&self, transfer: &Transfer) -> String {
        let to = transfer.to;
        if self.may_be_in_list(transfer) {
            return to.to_string();
        }
        let Some(entry) = self.entry(transfer) else {
            return format!("{to}, not on the allow-list for this asset");
        };

        let address = if entry.to == to {
            to.to_string()
        } else {
            format!("token account {to} of {}", entry.to)
        };
        let named = labelled(&entry.label, &address);
        if self.is_usable(entry) {
            named
        } else {
            let until = format_utc(entry.usable_after_ms);
            format!("{named}, in its cool-off until {until}")
        }
    }

    /// Returns whether only an address list could have the destination. A headline then says
    /// nothing about lists, because their entries change while a request waits for approvals.
    fn may_be_in_list(&self, transfer: &Transfer) -> bool {
        let mut lists = self.document.address_lists().values();
        lists.any(|list| list.covers(self.chain, transfer.asset)) && self.entry(transfer).is_none()
    }

    /// Returns the recipient's entry on the policy's allow-list.
    fn entry(&self, transfer: &Transfer) -> Option<&'d AddressEntry> {
        let entries = self.document.addresses();
        self.reach.listed(entries, self.chain, transfer).next()
    }

    /// Returns whether an entry's waiting period (*cool-off*) had ended when the request was
    /// created.
    const fn is_usable(&self, entry: &AddressEntry) -> bool {
        entry.usable_after_ms <= self.created_ms
    }
}

/// Appends `; <count> <phrase>` if any transfer matches. `is_match` also gets the transfer's index.
fn append_count(
    line: &mut String,
    transfers: &[Transfer],
    phrase: &str,
    is_match: impl Fn(usize, &Transfer) -> bool,
) {
    let count =
        transfers.iter().enumerate().filter(|(index, transfer)| is_match(*index, transfer)).count();
    if count > 0 {
        line.push_str(&format!("; {count} {phrase}"));
    }
}

/// Returns whether a transfer has no recipient outside the wallet's own accounts.
fn stays_in_wallet(transfer: &Transfer) -> bool {
    transfer.kind.class() == Kind::OwnAccount || transfer.is_empty()
}

/// Returns whether a transfer has amount zero although it affects funds: the balance of an existing
/// account of the wallet.
fn is_unstated(transfer: &Transfer) -> bool {
    matches!(transfer.kind.class(), Kind::OwnAccount | Kind::Stake) && transfer.amount.is_zero()
}

/// Formats a label with its address. A label may be any printable ASCII, so only plain words are
/// shown first. Anything that could pass for an address or for the end of the label is quoted and
/// placed after the real address.
fn labelled(label: &str, address: &str) -> String {
    let is_word = |word: &str| {
        (1..=MAX_WORD).contains(&word.len())
            && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
            && !word.to_ascii_lowercase().starts_with("0x")
    };

    let parts = label.split(", ");
    let mut words = parts.flat_map(|part| part.split([' ', '-', '_', '.']));
    if !words.all(is_word) {
        format!("{address}, labelled \"{}\"", label.escape_default())
    } else if label.contains(' ') {
        format!("\"{label}\" ({address})")
    } else {
        format!("{label} ({address})")
    }
}
