//! Which lock time a transaction has whose inputs may ask for one (BIP 370).

use bitcoin::absolute::LOCK_TIME_THRESHOLD;

use super::super::Refusal;
use super::fields::Fields;

/// The earliest lock time that an input can be spent with: by height, by time, by either or by any.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Earliest {
    height: Option<u32>,
    time: Option<u32>,
}

impl Earliest {
    pub(super) fn read(input: &Fields<'_>) -> Result<Self, Refusal> {
        let wrong = "the lock time that an input asks for";
        let (time, height) = (input.number(0x11, wrong)?, input.number(0x12, wrong)?);
        if time.is_some_and(|time| time < LOCK_TIME_THRESHOLD)
            || height.is_some_and(|height| height == 0 || height >= LOCK_TIME_THRESHOLD)
        {
            return Err(Refusal::Malformed(wrong));
        }
        Ok(Self { height, time })
    }
}

/// The latest of a kind that all inputs take which ask for any, heights before times; the fallback where none asks.
pub(super) fn determine(fallback: u32, inputs: &[Earliest]) -> Result<u32, Refusal> {
    let asking = || {
        let all = inputs.iter();
        all.filter(|one| one.height.is_some() || one.time.is_some())
    };
    if asking().next().is_none() {
        return Ok(fallback);
    }
    let latest = |of: fn(&Earliest) -> Option<u32>| {
        asking().try_fold(0, |latest: u32, one| Some(latest.max(of(one)?)))
    };
    latest(|one| one.height)
        .or_else(|| latest(|one| one.time))
        .ok_or(Refusal::Malformed("one input asks for a lock time by height, another by time"))
}
