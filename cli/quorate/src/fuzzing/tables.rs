//! Payout files and price files.

use quorate_formats::statement::Valuation;
use quorate_policy::document::Document;
use quorate_proto::books::SignedAmount;

use super::parse_args;
use crate::{
    args::{books::PriceArgs, transfer::TransferImportArgs},
    payouts, prices,
};

/// The arguments of `quorate transfer import`.
#[derive(Debug)]
pub struct PayoutReader(TransferImportArgs);

impl PayoutReader {
    pub fn parse(words: &[&str]) -> Result<Self, clap::Error> {
        parse_args(words).map(Self)
    }

    pub fn read(
        &self,
        file: &[u8],
        policy: &Document,
        initiator: &str,
    ) -> Result<Vec<Payout>, String> {
        let file = payouts::read(file, policy, &self.0, initiator)?;
        Ok(file.payouts.into_iter().map(Payout).collect())
    }
}

/// The payment of one row.
#[derive(Debug)]
pub struct Payout(payouts::Payout);

impl Payout {
    #[must_use]
    pub const fn line(&self) -> usize {
        self.0.line
    }

    #[must_use]
    pub fn recipient(&self) -> &str {
        &self.0.payment.recipient
    }

    #[must_use]
    pub fn amount(&self) -> &str {
        &self.0.payment.amount
    }

    #[must_use]
    pub fn idempotency_key(&self, number: u8) -> String {
        self.0.idempotency_key(number)
    }
}

/// The options of `quorate books` for a price file.
#[derive(Debug)]
pub struct PriceReader(PriceArgs);

impl PriceReader {
    pub fn parse(words: &[&str]) -> Result<Self, clap::Error> {
        parse_args(words).map(Self)
    }

    pub fn read(&self, file: &[u8], asset: &str) -> Result<PriceList, String> {
        let (list, _) = prices::PriceList::read(file, &[asset.to_owned()], &self.0)?;
        Ok(PriceList(list))
    }
}

/// The prices of one asset.
#[derive(Debug)]
pub struct PriceList(prices::PriceList);

impl PriceList {
    #[must_use]
    pub fn value(&self, time_ms: u64, amount: SignedAmount, decimals: u8) -> Option<Valuation> {
        self.0.value(time_ms, amount, decimals)
    }
}
