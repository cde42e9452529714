//! The value of `--valid-for`. A stated lifetime is used as it is; a default one is extended by the
//! policy's delay, which it must outlast.

use std::time::Duration;

use quorate_client::{Client, Error, delays::Delays};
use quorate_policy::intent::MAX_LIFETIME_MS;

/// The flag's default.
pub(crate) const AUTO: &str = "auto";
/// The parsed form of [`AUTO`].
pub(crate) const UNSTATED: u64 = 0;

/// Parses the flag's value into seconds.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    if text == AUTO {
        return Ok(UNSTATED);
    }
    let most = MAX_LIFETIME_MS / 1_000;
    let seconds = text.parse::<u64>().ok().filter(|seconds| (1..=most).contains(seconds));
    seconds.ok_or_else(|| format!("expected a number of seconds from 1 to {most}, or {AUTO}"))
}

/// Takes the value from [`parse`], and returns the lifetime that it states.
pub(crate) const fn stated(valid_for: u64) -> Option<Duration> {
    if valid_for == UNSTATED { None } else { Some(Duration::from_secs(valid_for)) }
}

/// The source of the lifetimes of a command's requests.
#[derive(Debug)]
pub(crate) enum Lifetime {
    Stated(Duration),
    Auto(Delays),
}

impl Lifetime {
    /// Takes the value from [`parse`], and fetches the delays unless it states a lifetime.
    pub(crate) async fn new(client: &Client, valid_for: u64) -> Result<Self, Error> {
        if valid_for == UNSTATED {
            return Ok(Self::Auto(Delays::fetch(client).await?));
        }
        Ok(Self::Stated(Duration::from_secs(valid_for)))
    }

    /// Returns the lifetime of one request. `default` is its lifetime if no delay applies.
    pub(crate) fn of(&self, default: Duration, wallet: &str, initiator: &str) -> Duration {
        match self {
            Self::Stated(lifetime) => *lifetime,
            Self::Auto(delays) => delays.extend(default, wallet, initiator),
        }
    }
}
