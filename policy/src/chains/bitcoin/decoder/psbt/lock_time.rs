//! Determines the lock time of a version 2 PSBT from its inputs (BIP 370).

use bitcoin::absolute::LOCK_TIME_THRESHOLD;

use super::super::BitcoinRefusal;
use super::fields::Fields;

/// The minimum lock time that an input requires: by height, by time, either, or none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RequiredLockTime {
    height: Option<u32>,
    time: Option<u32>,
}

impl RequiredLockTime {
    pub(super) fn read(input: &Fields<'_>) -> Result<Self, BitcoinRefusal> {
        let field = "the lock time that an input asks for";
        // The field types are `PSBT_IN_REQUIRED_TIME_LOCKTIME` and
        // `PSBT_IN_REQUIRED_HEIGHT_LOCKTIME`. Values below the threshold are block heights, and the
        // others are Unix times.
        let time = input.number(0x11, field)?;
        let height = input.number(0x12, field)?;
        if time.is_some_and(|time| time < LOCK_TIME_THRESHOLD)
            || height.is_some_and(|height| height == 0 || height >= LOCK_TIME_THRESHOLD)
        {
            return Err(BitcoinRefusal::Malformed(field));
        }
        Ok(Self { height, time })
    }
}

/// Returns the highest lock time of a type that all constraining inputs accept, preferring heights.
/// Returns `fallback` if no input has a constraint.
pub(super) fn determine(fallback: u32, inputs: &[RequiredLockTime]) -> Result<u32, BitcoinRefusal> {
    let constrained = || {
        let all = inputs.iter();
        all.filter(|input| input.height.is_some() || input.time.is_some())
    };
    if constrained().next().is_none() {
        return Ok(fallback);
    }

    let latest = |lock_time_of: fn(&RequiredLockTime) -> Option<u32>| {
        constrained().try_fold(0, |latest: u32, input| Some(latest.max(lock_time_of(input)?)))
    };
    latest(|input| input.height).or_else(|| latest(|input| input.time)).ok_or(
        BitcoinRefusal::Malformed("one input asks for a lock time by height, another by time"),
    )
}
