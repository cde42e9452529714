//! Fits the summary of any number of calls into an approval, a signed text of bounded size.
//!
//! If all lines fit, all are shown. Otherwise the largest transfers of each kind and asset are
//! listed, and the rest are summed with their maximum, so that a sum cannot hide a larger transfer.
//! A last line has the hash of the complete listing.
//!
//! A *transfer* here is one effect that rules match and limits count. A `Violation` makes
//! evaluation deny the request.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::render::allowance_text;
use crate::base::amount::Amount;
use crate::base::bounds::MAX_BODY;
use crate::base::digest::keccak256;
use crate::chains::transaction::{Remarks, Transfer, Violation};
use crate::chains::types::{Asset, Kind};

/// The most bytes that the lines may take in an approval, leaving space for its other fields.
const MAX_SUMMARY_BYTES: usize = MAX_BODY.saturating_sub(2_048);
/// The most bytes that a shortened listing takes before its sums, leaving space for headlines.
const MAX_LISTED: usize = 8 * 1024;
/// The overhead of one line in an approval.
const LINE_OVERHEAD: usize = "line: \n".len();
/// The number of sums in the summary of a batch that is denied because not all fit. A sum takes less
/// than 450 bytes.
const MAX_SUMS: usize = 10;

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
pub(crate) struct LineGroup {
    pub(crate) role: Role,
    pub(crate) lines: Vec<String>,
}

/// The entries that are shown, and the bytes that are left for more.
struct Selection<'e> {
    entries: &'e [LineGroup],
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
            limit = left;
            self.free = free;
            *is_shown = true;
        }
    }
}

/// Returns the lines of `entries`, shortened if necessary, followed by `trailer`.
/// `coins` formats an amount of the native coin.
///
/// Sets a violation in `remarks` if there are too many assets to show the sum of each. Transfers
/// of worthless tokens could otherwise push a real one out of the summary.
pub(crate) fn listing(
    entries: &[LineGroup],
    transfers: &[Transfer],
    trailer: &[String],
    coins: &dyn Fn(Amount) -> String,
    remarks: &mut Remarks,
) -> Vec<String> {
    let all = || entries.iter().flat_map(|entry| &entry.lines);
    if size(all().chain(trailer)) <= MAX_SUMMARY_BYTES {
        return all().chain(trailer).cloned().collect();
    }

    let groups = groups(entries, transfers);
    let complete: String = all().flat_map(|line| [line.as_str(), "\n"]).collect();
    let hash = hex::encode(keccak256(complete.as_bytes()));
    let shorten = |listed: usize, max_sums: usize| {
        let is_shown = select(entries, &groups, listed.saturating_sub(size(trailer)));
        let is_shown = |index: usize| is_shown.get(index) == Some(&true);
        let shown = entries.iter().enumerate().filter(|(index, _)| is_shown(*index));
        let mut lines: Vec<String> = shown.flat_map(|(_, entry)| &entry.lines).cloned().collect();
        let omitted = all().count().saturating_sub(lines.len());
        lines.extend(sums(&groups, &is_shown, coins, max_sums));
        lines.push(format!(
            "{omitted} lines are not shown; the complete listing has the Keccak-256 hash 0x{hash}"
        ));
        lines.extend_from_slice(trailer);
        lines
    };

    // List fewer entries until there is space for every sum.
    let sizes = [MAX_LISTED, MAX_LISTED / 2, MAX_LISTED / 4].into_iter();
    let mut with_all_sums = sizes.map(|listed| shorten(listed, usize::MAX));
    with_all_sums.find(|lines| size(lines) <= MAX_SUMMARY_BYTES).unwrap_or_else(|| {
        remarks.violation.get_or_insert_with(|| Violation {
            message: format!(
                "the batch has {} different assets or kinds of transfer, too many to show each in its summary",
                groups.len()
            ),
            remedy: "split it into batches of at most 30 assets".to_owned(),
        });
        shorten(MAX_LISTED, MAX_SUMS)
    })
}

/// Chooses the entries that are listed in `free` bytes.
fn select(entries: &[LineGroup], groups: &Groups<'_>, free: usize) -> Vec<bool> {
    let mut selection = Selection { entries, is_shown: vec![false; entries.len()], free };
    let with_role = |role| {
        let each = entries.iter().enumerate();
        each.filter(move |(_, entry)| entry.role == role).map(|(index, _)| index)
    };

    // Context and details are capped at first, so that they cannot displace the transfers. They
    // then get whatever space is left.
    selection.show(with_role(Role::Context), free / 3);
    selection.show(with_role(Role::Detail), free / 4);
    selection.show(largest_first(groups), free);
    selection.show(with_role(Role::Context), free);
    selection.show(with_role(Role::Detail), free);
    selection.is_shown
}

fn size<'l>(lines: impl IntoIterator<Item = &'l String>) -> usize {
    let each = lines.into_iter().map(|line| line.len().saturating_add(LINE_OVERHEAD));
    each.fold(0, usize::saturating_add)
}

/// The transfers of each kind and asset with the indices of their entries, largest first.
type Groups<'t> = BTreeMap<(Kind, Asset), Vec<(&'t Transfer, usize)>>;

fn groups<'t>(entries: &[LineGroup], transfers: &'t [Transfer]) -> Groups<'t> {
    let mut groups = Groups::new();
    for (index, entry) in entries.iter().enumerate() {
        if let Role::Transfer(transfer) = entry.role
            && let Some(transfer) = transfers.get(transfer)
        {
            groups.entry((transfer.kind, transfer.asset)).or_default().push((transfer, index));
        }
    }

    for group in groups.values_mut() {
        group.sort_by_key(|(transfer, index)| (Reverse(transfer.amount), *index));
    }
    groups
}

/// Orders entries by their rank within their group. Amounts of different assets are not comparable,
/// and many small transfers of one asset must not displace the only transfer of another.
fn largest_first(groups: &Groups<'_>) -> Vec<usize> {
    let ranked = groups.values().flat_map(|group| group.iter().enumerate());
    let mut ranked: Vec<(usize, usize)> = ranked.map(|(rank, (_, index))| (rank, *index)).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, index)| index).collect()
}

/// Summarises the transfers that have no line of their own, in at most `max_sums` sums.
fn sums(
    groups: &Groups<'_>,
    is_shown: &dyn Fn(usize) -> bool,
    coins: &dyn Fn(Amount) -> String,
    max_sums: usize,
) -> Vec<String> {
    let mut omitted = groups.values().filter_map(|group| {
        let rest = group.iter().filter(|(_, index)| !is_shown(*index));
        let rest: Vec<&Transfer> = rest.map(|(transfer, _)| *transfer).collect();
        Some((*rest.first()?, rest))
    });

    let sum = |(largest, rest): (&Transfer, Vec<&Transfer>)| {
        let total =
            rest.iter().map(|transfer| transfer.amount).fold(Amount::ZERO, Amount::saturating_add);
        let total = match largest.asset {
            Asset::Native => coins(total),
            token => format!("{} of {token}", allowance_text(total)),
        };
        let what = match largest.kind {
            Kind::ContractCall => "calls of unknown effect",
            Kind::Erc20Approve => "allowances",
            Kind::Stake => "staking calls",
            _ => "transfers",
        };
        let to = match rest.iter().map(|transfer| transfer.to).collect::<BTreeSet<_>>().len() {
            1 => largest.to.to_string(),
            count => format!("{count} addresses"),
        };
        let count = rest.len();
        let most = largest.amount;
        format!("{count} more {what}, in all {total}, none above {most} base units, to {to}")
    };

    let mut lines: Vec<String> = omitted.by_ref().take(max_sums).map(sum).collect();
    let others = omitted.map(|(_, rest)| rest.len()).fold(0, usize::saturating_add);
    if others > 0 {
        lines.push(format!("{others} more transfers of other assets or kinds, not summed here"));
    }
    lines
}
