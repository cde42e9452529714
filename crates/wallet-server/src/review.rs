//! Decodes a [`SigningBatch`] with the signer nodes' decoders, and returns its charges. Needs the
//! cargo feature `review`.
//!
//! A batch is charged only if its items are exactly the signatures of payloads whose whole effect is
//! known. [`Reviewer::review`] is the call, and `docs/reference/wallet-review.md` has the cases.

mod keys;
mod payloads;
mod settings;
mod summary;

use std::collections::BTreeMap;

use quorate_core::party::channel::Charge;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Asset, Chain};
use quorate_policy::internal::spending::AssetList;

use self::payloads::Payload;
pub use self::settings::{AssetSettings, Limit, LimitSettings, ReviewSettings, SettingsError};
pub use self::summary::{AssetTotal, PayloadSummary, TransferSummary};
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

/// The reason why a batch has no charges. It displays as at most 256 bytes.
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
    /// The batch is one payload for a listed chain, and a part of its effect is unknown. Whoever
    /// approves it must check all of it, because no limit applies.
    #[error("{reason}")]
    #[non_exhaustive]
    Undecoded {
        /// The text for the device.
        reason: String,
        /// The part that is known.
        payload: Box<PayloadSummary>,
    },
}

impl Reviewer {
    /// The limits, in the order of the settings.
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
            }),
            // An approval of the unknown payload would take the others past their limits.
            (Some(unknown), _) => {
                Err(declined(format!("send undecoded payloads one at a time: {unknown}")))
            }
        }
    }

    /// Adds up the payloads' totals under each limit.
    fn charges(&self, payloads: &[Payload]) -> Result<Vec<Charge>, Refusal> {
        let mut sums: BTreeMap<usize, Amount> = BTreeMap::new();
        for Payload { chain, totals, .. } in payloads {
            // Every payload has a total of the coin. A token's zero may be the id of an NFT.
            let spent = totals.iter().filter(|it| *it != (&Asset::Native, &Amount::ZERO));
            for (asset, amount) in spent {
                let positions = self.positions.get(&(*chain, *asset)).ok_or_else(|| {
                    declined(format!(
                        "the server has no limit for asset {asset} on {chain}; ask its operator to add one"
                    ))
                })?;
                for position in positions {
                    let sum = sums.entry(*position).or_insert(Amount::ZERO);
                    *sum = sum.saturating_add(*amount);
                }
            }
        }

        let sums = sums.into_iter().filter(|(_, sum)| !sum.is_zero());
        let charges: Vec<_> = sums
            .filter_map(|(position, sum)| Some(self.limits.get(position)?.charge(sum)))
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
