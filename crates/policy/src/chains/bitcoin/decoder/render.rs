//! What a transaction does, in lines that fit an approval however many inputs and outputs there are.
//!
//! Up to some hundred ends every one has its line. Of more, the payments are listed from the largest down, and the rest is
//! summed up with the most that any of them gets: nothing larger than what is shown can hide there.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use super::coins;
use crate::statement::MAX_BODY;

/// The most bytes that the lines take in an approval. The rest of its text has room beside them.
const MAX_LINES: usize = MAX_BODY.saturating_sub(2_048);
/// What stands around a line in an approval.
const AROUND: usize = "line: \n".len();

/// Where the coins of an output or input go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// To somebody.
    Away,
    /// To the wallet.
    Back,
    /// To nobody: it is data and has none.
    Nowhere,
    /// Out of the wallet's coins into the transaction.
    Spent,
}

/// An input or output with its line.
#[derive(Clone, Debug)]
pub(super) struct End {
    pub(super) way: Way,
    pub(super) satoshi: u64,
    pub(super) line: String,
}

/// The ends and what is said of the whole, in the order in which people read it.
pub(super) fn lines(ends: &[End], whole: &[String]) -> Vec<String> {
    let shown = |hidden: &[Way], largest: &BTreeSet<usize>| -> Vec<String> {
        let stays =
            |(index, end): &(usize, &End)| !hidden.contains(&end.way) || largest.contains(index);
        let each = ends.iter().enumerate().filter(stays);
        let mut lines: Vec<String> = each.map(|(_, end)| end.line.clone()).collect();
        lines.extend(hidden.iter().filter_map(|way| rest(ends, *way, largest)));
        lines.extend(whole.iter().cloned());
        lines
    };
    let none = BTreeSet::new();
    for hidden in [&[][..], &[Way::Spent], &[Way::Spent, Way::Back]] {
        let lines = shown(hidden, &none);
        if size(&lines) <= MAX_LINES {
            return lines;
        }
    }
    let hidden = [Way::Away, Way::Back, Way::Spent];
    let mut room = MAX_LINES.saturating_sub(size(&shown(&hidden, &none)));
    let away = ends.iter().enumerate().filter(|(_, end)| end.way == Way::Away);
    let mut payments: Vec<(usize, &End)> = away.collect();
    payments.sort_by_key(|(index, end)| (Reverse(end.satoshi), *index));
    let mut largest = BTreeSet::new();
    for (index, end) in payments {
        let needed = end.line.len().saturating_add(AROUND);
        let Some(left) = room.checked_sub(needed) else {
            break;
        };
        room = left;
        largest.insert(index);
    }
    shown(&hidden, &largest)
}

fn size(lines: &[String]) -> usize {
    let each = lines.iter().map(|line| line.len().saturating_add(AROUND));
    each.fold(0, usize::saturating_add)
}

/// What is said of the ends of a kind that have no line.
fn rest(ends: &[End], way: Way, shown: &BTreeSet<usize>) -> Option<String> {
    let each = ends.iter().enumerate();
    let left = each.filter(|(index, end)| end.way == way && !shown.contains(index));
    let left: Vec<u64> = left.map(|(_, end)| end.satoshi).collect();
    let (count, most) = (left.len(), left.iter().max()?);
    let sum = left.iter().copied().fold(0, u64::saturating_add);
    let sum = format!("{sum} satoshi ({} BTC)", coins(sum));
    Some(match way {
        Way::Away => {
            format!("transfer {sum} in {count} more payments, none above {most} satoshi")
        }
        Way::Back => format!("change {sum} back to the wallet in {count} outputs"),
        Way::Nowhere => return None,
        Way::Spent => format!("spends {count} coins of the wallet, together {sum}"),
    })
}
