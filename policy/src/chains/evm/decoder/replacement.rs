//! The price increase that transaction pools require of a replacement.

use alloy_primitives::U256;

use super::Unsigned;

/// The default `txpool.pricebump` of go-ethereum, as a percentage of the old price.
const MIN_PERCENT: u64 = 110;

/// Returns whether a pool that holds `old` rejects `new` as underpriced: both the maximum fee and
/// the priority fee must rise, by at least 10%. False unless both are unsigned EVM transactions.
pub(crate) fn is_underpriced(old: &[u8], new: &[u8]) -> bool {
    let (Some(old), Some(new)) = (prices(old), prices(new)) else {
        return false;
    };
    old.into_iter().zip(new).any(|(old, new)| {
        let minimum = old.saturating_mul(U256::from(MIN_PERCENT)).checked_div(U256::from(100));
        new <= old || minimum.is_some_and(|minimum| new < minimum)
    })
}

fn prices(raw: &[u8]) -> Option<[U256; 2]> {
    let unsigned = Unsigned::parse(raw).ok()?;
    let fields = unsigned.fields();
    Some([fields.max_fee_per_gas(), fields.priority_fee_or_price()].map(U256::from))
}
