//! ComputeBudget instructions. Only the unit limit and the unit price affect the fee.
//!
//! A `Context` holds one instruction's accounts and data, and its `read` refuses leftover bytes.

use super::{Action, Context, number};
use crate::chains::solana::{MAX_COMPUTE_UNITS, SolanaRefusal};

/// The value that a ComputeBudget instruction sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::chains::solana) enum BudgetRequest {
    /// The most bytes of account data that the transaction may load.
    DataLimit(u32),
    HeapSize(u32),
    UnitLimit(u32),
    UnitPrice(u64),
}

/// Returns whether the chain accepts a request for a heap of this size.
pub(in crate::chains::solana) fn is_heap_size(bytes: u32) -> bool {
    (32 * 1024..=256 * 1024).contains(&bytes) && bytes.is_multiple_of(1024)
}

pub(super) fn interpret(context: &Context<'_>) -> Result<Action, SolanaRefusal> {
    const REQUEST_HEAP: u8 = 1;
    const SET_LIMIT: u8 = 2;
    const SET_PRICE: u8 = 3;
    const SET_DATA_LIMIT: u8 = 4;

    let [] = context.accounts("none, apart from read-only references")?;
    let ([code], rest) = context.code()?;
    let value = |is_valid: fn(u32) -> bool| {
        let value = context.read(rest, |data| data.array("value").map(u32::from_le_bytes))?;
        if is_valid(value) { Ok(value) } else { Err(context.bad_data()) }
    };

    Ok(Action::Budget(match code {
        REQUEST_HEAP => BudgetRequest::HeapSize(value(is_heap_size)?),
        SET_LIMIT => BudgetRequest::UnitLimit(value(|units| units <= MAX_COMPUTE_UNITS)?),
        SET_PRICE => BudgetRequest::UnitPrice(context.read(rest, number)?),
        SET_DATA_LIMIT => BudgetRequest::DataLimit(value(|bytes| bytes != 0)?),
        code => return Err(context.unknown(u32::from(code))),
    }))
}
