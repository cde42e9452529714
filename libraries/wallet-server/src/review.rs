//! Decodes a [`SigningBatch`] with the signer nodes' decoders, and returns its charges. Needs the
//! cargo feature `review`.
//!
//! A batch passes only if its items are exactly the signatures of payloads whose whole effect is
//! charged. [`Reviewer::review`] is the call, and `docs/reference/wallet-server.md` has the cases.

mod keys;
mod payloads;
mod replaced;
mod settings;
mod summary;

use std::collections::BTreeMap;

use quorate_core::party::channel::Charge;
use quorate_policy::chain::{Asset, Chain};
use quorate_policy::spending::AssetList;

use self::payloads::Payload;
pub use self::replaced::ReviewerBuilder;
pub use self::settings::{AssetSettings, Limit, LimitSettings, ReviewSettings, SettingsError};
pub use self::summary::{AssetTotal, PayloadSummary, TransferSummary, UncheckedParts};
use crate::SigningBatch;

/// The most charges that the ledger takes for one batch.
const MAX_CHARGES: usize = 64;
/// The most bytes of a reason that reach the device.
const MAX_REASON: usize = 256;

/// Validated settings, with which batches are reviewed.
#[derive(Clone, Debug)]
pub struct Reviewer {
    limits: Vec<Limit>,
    /// The positions in `limits` of each asset's limits.
    positions: BTreeMap<(Chain, Asset), Vec<usize>>,
    assets: AssetList,
    signs_texts: bool,
    refers_call_suffixes: bool,
    refers_unlisted_assets: bool,
    bitcoin_path: Vec<u32>,
}

/// A batch that may be signed if its charges fit their limits.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Review {
    /// The result for [`Backend::review`](crate::Backend::review).
    pub charges: Vec<Charge>,
    /// The batch's transactions and messages.
    pub payloads: Vec<PayloadSummary>,
}

/// The reason why a batch does not pass. It displays as at most 256 bytes.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The batch must not be signed, whoever approves it.
    #[error("{reason}")]
    #[non_exhaustive]
    Declined {
        /// The text for the device.
        reason: String,
    },
    /// The batch is one payload for a listed chain, and no limit covers a part of its effect.
    /// Its approver must check that part, and charge the rest.
    #[error("{reason}")]
    #[non_exhaustive]
    Undecoded {
        /// The text for the device.
        reason: String,
        /// The part that is known.
        payload: Box<PayloadSummary>,
        /// The charges of the known part, for [`Backend::review`](crate::Backend::review).
        charges: Vec<Charge>,
        /// The parts that the charges leave out.
        unchecked: UncheckedParts,
    },
}

impl Reviewer {
    /// The limits in the order of the settings, and then the
    /// [replaced ones](ReviewerBuilder::keep_replaced_limits).
    #[must_use]
    pub fn limits(&self) -> &[Limit] {
        &self.limits
    }

    /// Decodes a batch and returns its charges. It has no side effects and does no I/O.
    ///
    /// # Errors
    /// [`Refusal`].
    pub fn review(&self, batch: SigningBatch<'_>) -> Result<Review, Refusal> {
        let payloads = self.payloads_of(batch)?;
        let charges = self.charges(&payloads)?;
        let summarize = |payload| PayloadSummary::new(payload, &self.assets);

        match (payloads.iter().find_map(|it| it.unknown.as_ref()), payloads.as_slice()) {
            (None, _) => Ok(Review { charges, payloads: payloads.iter().map(summarize).collect() }),
            (Some(unknown), [payload]) => Err(Refusal::Undecoded {
                reason: shorten(unknown.clone()),
                payload: Box::new(summarize(payload)),
                charges,
                unchecked: payload.unchecked.clone(),
            }),
            // The approver is shown only one payload.
            (Some(unknown), _) => {
                Err(declined(format!("send undecoded payloads one at a time: {unknown}")))
            }
        }
    }

    /// Sets the limit that a reviewed charge must fit, and describes it for the device. The limit is
    /// the configured one, or `raised` as far as its ceiling allows. A charge of another counter is
    /// returned unchanged.
    ///
    /// # Errors
    /// [`Refusal::Declined`] for an unlimited amount, which no limit can allow.
    pub fn grant(&self, charge: Charge, raised: Option<u128>) -> Result<Charge, Refusal> {
        let Some(limit) = self.limits.iter().find(|limit| limit.counter == charge.counter()) else {
            return Ok(charge);
        };
        let granted = raised.unwrap_or(0).min(limit.ceiling).max(limit.amount);
        let (chain, asset) = limit.chain_and_asset;
        let rate = format!("{} per {}", self.assets.format(chain, asset, granted), limit.window);

        if charge.amount() == u128::MAX {
            return Err(declined(format!(
                "an unlimited amount exceeds the limit of {rate} on {chain}; name an amount within it"
            )));
        }

        // The ledger decides on other amounts, because it lets a charged batch be repeated.
        let description = if charge.amount() > granted {
            format!("({rate}; the request alone is above it, so waiting will not help)")
        } else {
            format!("({rate})")
        };
        Ok(charge.with_limit(granted, description))
    }

    /// Adds up the payloads' totals under each limit.
    fn charges(&self, payloads: &[Payload]) -> Result<Vec<Charge>, Refusal> {
        let mut parts: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        for Payload { chain, totals, conflict_key, .. } in payloads {
            for (asset, amount) in totals.iter().filter(|(_, amount)| !amount.is_zero()) {
                for position in self.positions.get(&(*chain, *asset)).into_iter().flatten() {
                    parts.entry(*position).or_default().push((*conflict_key, *amount));
                }
            }
        }

        let charges: Vec<_> = parts
            .iter()
            .filter_map(|(position, parts)| Some((self.limits.get(*position)?, parts)))
            .filter(|(limit, _)| limit.is_in_force())
            .map(|(limit, parts)| limit.charge(parts))
            .collect();
        if charges.len() > MAX_CHARGES {
            let reason = format!("the batch counts against over {MAX_CHARGES} limits; split it");
            return Err(declined(reason));
        }
        Ok(charges)
    }
}

fn declined(reason: impl std::fmt::Display) -> Refusal {
    Refusal::Declined { reason: shorten(reason.to_string()) }
}

fn shorten(mut reason: String) -> String {
    reason.truncate(reason.floor_char_boundary(MAX_REASON));
    reason
}
