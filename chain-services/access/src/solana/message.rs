//! Reads the legacy messages that the relayer has built.

use quorate_policy::solana::LAMPORTS_PER_SIGNATURE;

/// The variable parts of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AttemptTerms {
    pub(super) blockhash: [u8; 32],
    /// The fee in lamports, which the chain also charges if the attempt fails.
    pub(super) fee: u64,
}

/// Returns the fee of a message with one signature. The price is in micro-lamports.
pub(super) fn fee(unit_limit: u32, unit_price: u64) -> u64 {
    let priority = unit_price.saturating_mul(unit_limit.into()).div_ceil(1_000_000);
    priority.saturating_add(LAMPORTS_PER_SIGNATURE)
}

/// Returns the highest unit price within a fee cap, or `None` if the cap is below the base fee.
pub(super) fn max_unit_price(unit_limit: u32, fee_cap: u64) -> Option<u64> {
    let priority = fee_cap.checked_sub(LAMPORTS_PER_SIGNATURE)?;
    priority.saturating_mul(1_000_000).checked_div(unit_limit.into())
}

impl AttemptTerms {
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let (_header, mut rest) = message.split_first_chunk::<3>()?;
        list(&mut rest, 32)?;
        let (blockhash, rest) = rest.split_first_chunk()?;
        let (instructions, mut rest) = rest.split_first()?;

        let mut limit = None;
        let mut price = None;
        for _ in 0..*instructions {
            rest = rest.get(1..)?;
            // Only ComputeBudget instructions and the memo, which comes last, have no accounts.
            match (list(&mut rest, 1)?, list(&mut rest, 1)?) {
                ([], [2, units @ ..]) => limit = limit.or_else(|| units.try_into().ok()),
                ([], [3, micro @ ..]) => price = price.or_else(|| micro.try_into().ok()),
                _ => {}
            }
        }
        let fee = fee(u32::from_le_bytes(limit?), price.map_or(0, u64::from_le_bytes));
        Some(Self { blockhash: *blockhash, fee })
    }
}

/// Reads a list of items of one size. Those of an attempt are short, so their length is one byte.
fn list<'a>(rest: &mut &'a [u8], item_size: usize) -> Option<&'a [u8]> {
    let (count, after) = rest.split_first().filter(|(count, _)| **count < 0x80)?;
    let (items, after) = after.split_at_checked(usize::from(*count).checked_mul(item_size)?)?;
    *rest = after;
    Some(items)
}
