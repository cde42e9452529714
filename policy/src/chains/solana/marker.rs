//! Markers: empty accounts that make the attempts of a transfer mutually exclusive.
//!
//! Every attempt first creates its transfer's marker, which fails if the marker exists. A failed
//! transaction leaves none, so at most one attempt succeeds, whatever its round or blockhash.
//!
//! An *attempt* is a relayer's transaction for an approved transfer, and a *round* is a numbered
//! group of attempts. A marker's address is derived from the wallet's address and a text, the
//! *seed*.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::derive::{MAX_SEED, with_seed};
use super::known::Program;
use super::rent;
use crate::chains::intent::SignedIntent;
use crate::chains::payload::round_id;
use crate::chains::types::Address;

/// The balance of a marker: the rent of an account without data. With less, the account would not
/// outlast its transaction.
pub const MARKER_LAMPORTS: u64 = rent(0);

/// The start of every marker's seed. No other account of a wallet may use it.
pub(super) const SEED_PREFIX: &str = "qrt/";

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The days for which a marker must remain after the last day of its transfer.
const RETENTION_DAYS: u64 = 7;

/// The marker of a transfer. Its seed is the prefix, the transfer's last day since 1970 in four
/// hexadecimal digits, and the first 18 bytes of round 0's id in base64url.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    seed: String,
    last_day: u16,
}

impl Marker {
    /// Returns the marker that all attempts of a transfer create.
    #[must_use]
    pub fn of(transfer: &SignedIntent) -> Self {
        Self::legacy(transfer, 0)
    }

    /// Returns the marker that older builds gave a round. It does not exclude the attempts of other
    /// rounds, so it only serves to recognise transactions that are already signed.
    #[must_use]
    pub fn legacy(transfer: &SignedIntent, round: u8) -> Self {
        let last_day = u16::try_from(transfer.intent().expires_ms / DAY_MS).unwrap_or(u16::MAX);
        let mut seed = format!("{SEED_PREFIX}{last_day:04x}");
        URL_SAFE_NO_PAD.encode_string(round_id(&transfer.digest(), round), &mut seed);
        seed.truncate(MAX_SEED);
        Self { seed, last_day }
    }

    /// Parses a marker's seed.
    #[must_use]
    pub fn from_seed(seed: &[u8]) -> Option<Self> {
        let seed = str::from_utf8(seed).ok().filter(|seed| seed.len() == MAX_SEED)?;
        let (day, hash) = seed.strip_prefix(SEED_PREFIX)?.split_at_checked(4)?;
        let last_day = u16::from_str_radix(day, 16).ok()?;
        let is_canonical = format!("{last_day:04x}") == day && URL_SAFE_NO_PAD.decode(hash).is_ok();
        is_canonical.then(|| Self { seed: seed.to_owned(), last_day })
    }

    /// The seed.
    #[must_use]
    pub fn seed(&self) -> &str {
        &self.seed
    }

    /// Derives its address below the sending account. Returns `None` for an address of another
    /// chain.
    #[must_use]
    pub fn address(&self, wallet: Address) -> Option<Address> {
        with_seed(&wallet, self.seed.as_bytes(), Program::System)
    }

    /// Returns the time from which its balance may be reclaimed, in Unix milliseconds. By then the
    /// blockhashes of all its attempts have expired.
    #[must_use]
    pub fn reclaimable_from_ms(&self) -> u64 {
        u64::from(self.last_day).saturating_add(RETENTION_DAYS + 1).saturating_mul(DAY_MS)
    }
}
