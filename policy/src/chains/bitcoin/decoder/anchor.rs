//! Pay-to-anchor (P2A) outputs, which anybody can spend without a signature to add a fee.

use bitcoin::{Script, ScriptBuf, TxIn};

/// The maximum value of a transaction's anchor in satoshi. It has no recipient that rules could
/// check, so it counts as fee and must stay small.
pub(super) const MAX_ANCHOR: u64 = 1_000;

pub(super) fn is_anchor(script: &Script) -> bool {
    *script == *ScriptBuf::new_p2a()
}

/// Renders the anchor that a transaction creates.
pub(super) fn output_line(index: usize, satoshi: u64) -> String {
    format!(
        "output {index} is an anchor (P2A) of {satoshi} satoshi that anybody can spend; it counts as fee"
    )
}

/// Renders the anchors that a transaction spends, given with their values, in one line.
pub(super) fn input_line(anchors: &[(&TxIn, u64)]) -> Option<String> {
    let ((first, _), others) = anchors.split_first()?;
    let bitcoin::OutPoint { txid, vout } = first.previous_output;
    let more = match others.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let satoshi = anchors.iter().map(|(_, satoshi)| *satoshi).fold(0, u64::saturating_add);
    Some(format!(
        "spends the anchor (P2A) at output {vout} of {txid}{more}: {satoshi} satoshi that are not the wallet's"
    ))
}
