//! Renders a transaction in lines that fit an approval, for any number of inputs and outputs.
//!
//! Up to about a hundred inputs and outputs each get a line. Beyond that, the largest payments are
//! listed, and the rest are summed with their maximum, so that the sum cannot hide a larger
//! payment.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use super::coins;
use crate::base::bounds::MAX_BODY;

/// The most bytes that the lines may take in an approval, leaving space for its other fields.
const MAX_SUMMARY_BYTES: usize = MAX_BODY.saturating_sub(2_048);
/// The overhead of one line in an approval.
const LINE_OVERHEAD: usize = "line: \n".len();

/// The role of an input or output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// An output to a third party.
    Payment,
    /// An output back to the wallet.
    Change,
    /// An `OP_RETURN` output or an anchor. It always has its own line.
    Data,
    /// An input.
    Input,
}

/// An input or output with its line.
#[derive(Clone, Debug)]
pub(super) struct SummaryItem {
    pub(super) role: Role,
    pub(super) satoshi: u64,
    pub(super) line: String,
}

/// Returns the lines of the inputs and outputs, followed by `trailer`, the lines about the
/// transaction itself.
pub(super) fn lines(entries: &[SummaryItem], trailer: &[String]) -> Vec<String> {
    let shown = |summed_roles: &[Role], largest: &BTreeSet<usize>| -> Vec<String> {
        let mut lines = Vec::new();
        for (index, entry) in entries.iter().enumerate() {
            if !summed_roles.contains(&entry.role) || largest.contains(&index) {
                lines.push(entry.line.clone());
            }
        }
        lines.extend(summed_roles.iter().filter_map(|role| sum_line(entries, *role, largest)));
        lines.extend(trailer.iter().cloned());
        lines
    };

    // Try the full listing first. Then sum the inputs, and then the change as well.
    let none = BTreeSet::new();
    for summed_roles in [&[][..], &[Role::Input], &[Role::Input, Role::Change]] {
        let lines = shown(summed_roles, &none);
        if size(&lines) <= MAX_SUMMARY_BYTES {
            return lines;
        }
    }

    // The payments do not all fit, so the remaining space goes to the largest.
    let summed_roles = [Role::Payment, Role::Change, Role::Input];
    let mut free_bytes = MAX_SUMMARY_BYTES.saturating_sub(size(&shown(&summed_roles, &none)));
    let payments = entries.iter().enumerate().filter(|(_, entry)| entry.role == Role::Payment);
    let mut payments: Vec<(usize, &SummaryItem)> = payments.collect();
    payments.sort_by_key(|(index, entry)| (Reverse(entry.satoshi), *index));

    let mut largest = BTreeSet::new();
    for (index, entry) in payments {
        let needed = entry.line.len().saturating_add(LINE_OVERHEAD);
        let Some(left) = free_bytes.checked_sub(needed) else {
            break;
        };
        free_bytes = left;
        largest.insert(index);
    }

    shown(&summed_roles, &largest)
}

fn size(lines: &[String]) -> usize {
    let each = lines.iter().map(|line| line.len().saturating_add(LINE_OVERHEAD));
    each.fold(0, usize::saturating_add)
}

/// Summarises the entries of one role that have no line of their own.
fn sum_line(entries: &[SummaryItem], role: Role, shown: &BTreeSet<usize>) -> Option<String> {
    let each = entries.iter().enumerate();
    let left = each.filter(|(index, entry)| entry.role == role && !shown.contains(index));
    let left: Vec<u64> = left.map(|(_, entry)| entry.satoshi).collect();
    let count = left.len();
    let most = left.iter().max()?;
    let sum = left.iter().copied().fold(0, u64::saturating_add);
    let sum = format!("{sum} satoshi ({} BTC)", coins(sum));

    Some(match role {
        Role::Payment => {
            format!("transfer {sum} in {count} more payments, none above {most} satoshi")
        }
        Role::Change => format!("change {sum} back to the wallet in {count} outputs"),
        Role::Data => return None,
        Role::Input => format!("spends {count} coins of the wallet, together {sum}"),
    })
}
