//! Finds out whether a mined nonce was used for a given call.

use alloy_primitives::{Address, B256, Bytes, U256};

use super::{chain::ChainReader, transaction::Call};
use crate::rpc::{Endpoints, RpcError};

/// The mined transaction that used a nonce.
pub enum NonceUse {
    /// The transaction with this hash made the call.
    SameCall(B256),
    /// It made another one.
    OtherCall(B256),
}

/// Returns `None` if the nonce is not mined, or the endpoints do not show what it was used for.
/// Unless `candidate` is the transaction's hash, this needs the state of past blocks.
pub async fn find(
    endpoints: Endpoints,
    (address, nonce): (Address, u64),
    (to, value, input): (Address, U256, Bytes),
    candidate: Option<B256>,
) -> Result<Option<NonceUse>, RpcError> {
    let reader = ChainReader { endpoints, address, confirmations: None };
    let head = reader.head().await?;
    if nonce >= head.next_nonce {
        return Ok(None);
    }

    let found = match candidate {
        Some(hash) if reader.receipt(hash).await?.is_some() => reader.transaction(hash).await?,
        _ => reader.find_by_nonce(nonce, head.height).await?,
    };
    let Some(found) = found.filter(|found| found.uses_nonce(address, nonce)) else {
        return Ok(None);
    };
    Ok(found.makes(&Call { to, value, input }).map(|is_same| {
        if is_same { NonceUse::SameCall(found.hash) } else { NonceUse::OtherCall(found.hash) }
    }))
}
