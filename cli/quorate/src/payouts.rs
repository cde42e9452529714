//! The rows of a payout file as the client's transfers. `quorate_formats::payouts` reads the file.

use std::path::Path;

use quorate_client::{Transfer, TransferStatus, input};
use quorate_formats::payouts::{self, Payment, PayoutOptions, numbered_key};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::Document,
};

use crate::{args::transfer::PayoutArgs, fail::Fail};

/// The size limit of a payout file.
pub(crate) const PAYOUT_FILE: u64 = 16 << 20;

/// One valid row, with its first transfer.
#[derive(Clone, Debug)]
pub(crate) struct Payout {
    /// The line in the file, from 1.
    pub(crate) line: usize,
    pub(crate) transfer: Transfer,
    pub(crate) payment: Payment,
    pub(crate) chain: Chain,
    pub(crate) asset: Asset,
    pub(crate) amount: Amount,
}

impl Payout {
    fn new(row: payouts::Payout, initiator: &str, fee_cap: Option<&str>) -> Self {
        let payouts::Payout { line, payment, chain, asset, amount, .. } = row;
        let mut transfer = Transfer::new(
            row.wallet,
            row.stated_amount,
            &payment.recipient,
            row.idempotency_key,
            initiator,
        );
        transfer.memo.clone_from(&payment.memo);
        transfer.note = row.note;
        transfer.fee_cap = fee_cap.unwrap_or_default().to_owned();
        Self { line, transfer, payment, chain, asset, amount }
    }

    /// Returns the idempotency key of the row's transfer with this number, from 1.
    pub(crate) fn idempotency_key(&self, number: u8) -> String {
        numbered_key(&self.transfer.idempotency_key, number)
    }
}

/// The contents of a valid file.
#[derive(Debug)]
pub(crate) struct PayoutFile {
    pub(crate) payouts: Vec<Payout>,
    pub(crate) notes: Vec<String>,
}

/// Returns the payment that a transfer makes, for comparison with rows.
pub(crate) fn payment_of(status: &TransferStatus) -> Payment {
    let TransferStatus { chain, asset, amount, recipient, memo, .. } = status.clone();
    Payment { chain, asset, amount, recipient, memo }
}

/// Reads a file and checks each row against the policy's wallets and assets.
pub(crate) fn read(
    path: &Path,
    bytes: &[u8],
    policy: &Document,
    args: &PayoutArgs,
    initiator: &str,
    fee_cap: Option<&str>,
) -> Result<PayoutFile, Fail> {
    let invalid = |cause: &str| Fail::invalid(format_args!("{}: {cause}", path.display()));
    refuse_safe_batch(bytes).map_err(invalid)?;
    let options = PayoutOptions {
        wallet: args.wallet.as_deref(),
        asset: args.asset.as_deref(),
        ignored_columns: &args.ignore_column,
        batch: args.batch.as_deref(),
        decimal_mark: args.decimal_mark.map(Into::into),
        fee_cap,
    };
    let file =
        payouts::read(bytes, policy, &options).map_err(|error| invalid(&error.to_string()))?;
    let payouts = file.payouts.into_iter().map(|row| Payout::new(row, initiator, fee_cap));
    Ok(PayoutFile { payouts: payouts.collect(), notes: file.notes })
}

fn refuse_safe_batch(bytes: &[u8]) -> Result<(), &'static str> {
    match input::text(bytes) {
        Some(text) if input::is_safe_batch(&text) => Err(input::SAFE_BATCH),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::refuse_safe_batch;

    #[test]
    fn a_batch_of_the_transaction_builder_is_named() {
        let batch = br#"{"version": "1.0", "chainId": "1", "meta": {}, "transactions": []}"#;
        assert!(refuse_safe_batch(batch).unwrap_err().contains("Transaction Builder"));
    }
}
