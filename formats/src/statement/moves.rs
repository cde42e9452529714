//! Removes the moves inside a wallet, which an importer would take for income and disposals.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::books::{Row, RowKind, SignedAmount};

use super::StatementLine;

/// Returns lines with the same sum, in which each transaction's moves are reduced to their net
/// amount. Fees are rows of their own, and stay. Value the lines afterwards.
#[must_use]
pub fn without_inner_moves(
    opening: SignedAmount,
    mut lines: Vec<StatementLine>,
) -> Vec<StatementLine> {
    let mut transactions = BTreeMap::<_, Vec<&mut Row>>::new();
    for row in lines.iter_mut().map(|line| &mut line.row).filter(|row| is_move(row)) {
        transactions.entry((row.block, row.transaction_hash.clone())).or_default().push(row);
    }
    transactions.into_values().for_each(reduce);

    lines.retain(|line| !(is_move(&line.row) && line.row.amount.is_zero()));
    let mut balance = opening;
    for line in &mut lines {
        balance = balance.saturating_add(line.row.amount);
        line.balance = balance;
    }
    lines
}

fn is_move(row: &Row) -> bool {
    matches!(row.kind, RowKind::Sweep | RowKind::TopUp | RowKind::Internal) || row.is_own_payment()
}

/// Leaves the net amount of one transaction's moves on as few of them as cover it, and zero on the
/// others. Those whose other side is not in the statement come first.
fn reduce(mut moves: Vec<&mut Row>) {
    let addresses = BTreeSet::from_iter(moves.iter().map(|row| row.address.clone()));
    moves.sort_by_key(|row| {
        row.counterparty.as_ref().is_some_and(|other| addresses.contains(other))
    });

    let mut rest: SignedAmount = moves.iter().map(|row| row.amount).sum();
    for row in moves {
        if row.amount.is_negative() != rest.is_negative() {
            row.amount = SignedAmount::ZERO;
        } else if row.amount.magnitude() > rest.magnitude() {
            row.amount = rest;
        }
        rest = rest.saturating_sub(row.amount);
    }
}
