//! Bounds access lists on chains with an L1 data fee.
//!
//! That fee grows with the size of a transaction, and no limit counts it. An initiator must not be
//! able to raise it with bytes that a payment does not need.
//!
//! Rollups charge it for publishing a transaction on Ethereum. A plain coin or token call
//! (`Decoding::Token`) needs no access list. Other functions that the decoder knows
//! (`Decoding::BuiltIn`) may have a short one.

use alloy_rlp::Encodable as _;

use crate::chains::calls::{CallTrace, Decoding};
use crate::chains::evm::networks::{DataFee, data_fee};
use crate::chains::transaction::Violation;

/// The longest encoded list where one may be needed: about sixty storage keys.
const MAX_BYTES: usize = 2_048;

/// Returns the reason to deny a transaction for its access list, if there is one.
pub(super) fn violation(
    chain_id: u64,
    tx: &dyn alloy_consensus::Transaction,
    calls: &CallTrace,
) -> Option<Violation> {
    let bytes = tx.access_list().filter(|list| !list.is_empty())?.length();
    let decodings = || calls.frames().iter().map(|frame| &frame.decoding);
    // The list is bounded only if all calls are of these two kinds. Any other call needs a rule for
    // contract calls, which also lets its calldata be long.
    if !decodings().all(|decoding| matches!(decoding, Decoding::Token | Decoding::BuiltIn)) {
        return None;
    }

    let is_plain = decodings().all(|decoding| *decoding == Decoding::Token);
    let remedy = match data_fee(chain_id) {
        DataFee::Extra if is_plain => "remove the access list".to_owned(),
        DataFee::Extra | DataFee::Possible if bytes > MAX_BYTES => {
            format!("remove the access list, or shorten it to {MAX_BYTES} bytes")
        }
        _ => return None,
    };
    let message =
        format!("its access list of {bytes} bytes can raise an L1 data fee that no limit counts");
    Some(Violation { message, remedy })
}
