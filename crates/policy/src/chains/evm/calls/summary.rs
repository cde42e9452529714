//! Fits the lines of any number of calls into an approval.
//!
//! If all lines fit, all are shown. Otherwise the largest transfers of each kind and asset are
//! listed, and the rest are summed with their maximum, so that a sum cannot hide a larger transfer.
//! A last line has the hash of the complete listing.

use core::cmp::Reverse;
use std::collections::BTreeMap;

use super::render::allowance_text;
use crate::amount::Amount;
use crate::chain::{Asset, Kind};
use crate::digest::keccak256;
use crate::statement::MAX_BODY;
use crate::transaction::Transfer;

/// The most bytes that the lines may take in an approval, leaving space for its other fields.
const MAX_LINES: usize = MAX_BODY.saturating_sub(2_048);
/// The most bytes that a shortened listing takes before its sums, leaving space for headlines.
const MAX_LISTED: usize = 8 * 1024;
/// The overhead of one line in an approval.
const LINE_OVERHEAD: usize = "line: \n".len();
/// The most sums of omitted transfers. A sum takes less than 400 bytes.
const MAX_SUMS: usize = 12;

/// The role of some lines, which decides their priority when space is short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A heading, or a fact about the calls that follow.
    Context,
    /// An argument, a field or raw data.
    Detail,
    /// The lines of the transfer with this index.
    Transfer(usize),
}

/// Lines that are shown or omitted together.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) role: Role,
    pub(crate) lines: Vec<String>,
}

/// The entries that are shown, and the bytes that are left for more.
struct Selection<'e> {
    entries: &'e [Entry],
    is_shown: Vec<bool>,
    free: usize,
}

impl Selection<'_> {
    /// Shows entries in this order, until one does not fit in `limit` bytes.
    fn show(&mut self, order: impl IntoIterator<Item = usize>, mut limit: usize) {
        for index in order {
            let Some((entry, is_shown @ false)) =
                self.entries.get(index).zip(self.is_shown.get_mut(index))
            else {
                continue;
            };
            let needed = size(&entry.lines);
            let Some((left, free)) = limit.checked_sub(needed).zip(self.free.checked_sub(needed))
            else {
                return;
            };
            (limit, self.free, *is_shown) = (left, free, true);
        }
    }
}

/// Returns the lines of `entries`, shortened if necessary, followed by `trailer`.
/// `coins` formats an amount of the native coin.
pub(crate) fn lines(
    entries: &[Entry],
    transfers: &[Transfer],
    trailer: Vec<String>,
    coins: &dyn Fn(Amount) -> String,
) -> Vec<String> {
    let all = || entries.iter().flat_map(|entry| &entry.lines);
    if size(all()).saturating_add(size(&trailer)) <= MAX_LINES {
        return all().cloned().chain(trailer).collect();
    }
    let free = MAX_LISTED.saturating_sub(size(&trailer));
    let mut selection = Selection { entries, is_shown: vec![false; entries.len()], free };
    let with_role = |role| {
        let each = entries.iter().enumerate();
        each.filter(move |(_, entry)| entry.role == role).map(|(index, _)| index)
    };
    let groups = groups(entries, transfers);
    selection.show(with_role(Role::Context), free / 3);
    selection.show(with_role(Role::Detail), free / 4);
    selection.show(largest_first(&groups), free);
    selection.show(with_role(Role::Context), free);
    selection.show(with_role(Role::Detail), free);

    let is_shown = |index: usize| selection.is_shown.get(index) == Some(&true);
    let shown = entries.iter().enumerate().filter(|(index, _)| is_shown(*index));
    let mut lines: Vec<String> = shown.flat_map(|(_, entry)| &entry.lines).cloned().collect();
    let omitted = all().count().saturating_sub(lines.len());
    lines.extend(sums(&groups, &is_shown, coins));
    let listing: String = all().flat_map(|line| [line.as_str(), "\n"]).collect();
    lines.push(format!(
        "{omitted} lines are not shown; the complete listing has the Keccak-256 hash 0x{}",
        hex::encode(keccak256(listing.as_bytes()))
    ));
    lines.extend(trailer);
    lines
}

fn size<'l>(lines: impl IntoIterator<Item = &'l String>) -> usize {
    let each = lines.into_iter().map(|line| line.len().saturating_add(LINE_OVERHEAD));
    each.fold(0, usize::saturating_add)
}

/// The amounts and entry indices of the transfers of each kind and asset, largest first.
type Groups = BTreeMap<(Kind, Asset), Vec<(Amount, usize)>>;

fn groups(entries: &[Entry], transfers: &[Transfer]) -> Groups {
    let mut groups = Groups::new();
    for (index, entry) in entries.iter().enumerate() {
        if let Role::Transfer(transfer) = entry.role
            && let Some(Transfer { kind, asset, amount, .. }) = transfers.get(transfer)
        {
            groups.entry((*kind, *asset)).or_default().push((*amount, index));
        }
    }
    for group in groups.values_mut() {
        group.sort_by_key(|(amount, index)| (Reverse(*amount), *index));
    }
    groups
}

/// Orders entries by their rank within their group. Amounts of different assets are not comparable,
/// and many small transfers of one asset must not displace the only transfer of another.
fn largest_first(groups: &Groups) -> impl Iterator<Item = usize> {
    let ranked = groups.values().flat_map(|group| group.iter().enumerate());
    let mut ranked: Vec<(usize, usize)> = ranked.map(|(rank, (_, index))| (rank, *index)).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, index)| index)
}

/// Summarises the transfers that have no line of their own.
fn sums(
    groups: &Groups,
    is_shown: &dyn Fn(usize) -> bool,
    coins: &dyn Fn(Amount) -> String,
) -> Vec<String> {
    let mut omitted = groups.iter().filter_map(|(key, group)| {
        let amounts = group.iter().filter(|(_, index)| !is_shown(*index));
        let amounts: Vec<Amount> = amounts.map(|(amount, _)| *amount).collect();
        Some((*key, *amounts.first()?, amounts))
    });
    let sum = |((kind, asset), most, amounts): ((Kind, Asset), Amount, Vec<Amount>)| {
        let total = amounts.iter().copied().fold(Amount::ZERO, Amount::saturating_add);
        let total = match asset {
            Asset::Native => coins(total),
            token => format!("{} of {token}", allowance_text(total)),
        };
        let what = match kind {
            Kind::ContractCall => "calls of unknown effect",
            Kind::Erc20Approve => "allowances",
            Kind::Stake => "staking calls",
            _ => "transfers",
        };
        format!("{} more {what}, in all {total}, none above {most} base units", amounts.len())
    };
    let mut lines: Vec<String> = omitted.by_ref().take(MAX_SUMS).map(sum).collect();
    let others = omitted.map(|(_, _, amounts)| amounts.len()).fold(0, usize::saturating_add);
    if others > 0 {
        lines.push(format!("{others} more transfers of other assets or kinds, not summed here"));
    }
    lines
}
