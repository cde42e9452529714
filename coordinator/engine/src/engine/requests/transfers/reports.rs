//! Authenticates, validates and stores the reports of relayers.
//!
//! A *report* is a relayer's signed account of the chain. It lists the progress of transfers,
//! balances, *quotes* (an address's balance and current fee), and the amounts that recipients got
//! where a token has delivered another amount than was sent.

use prost::Message as _;
use quorate_coordinator_store::{
    failure::from_store,
    transfer_machine::{NewReport, ReportOutcome, TransferRecord, is_transaction_hash},
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{
        Document,
        relayer::{Relayer, relayer_key, relayers},
        units::format::{format_amount, network_unit},
    },
    evaluate::MAX_SKEW_MS,
    payload::MAX_ROUNDS,
    report::is_report_signed_by,
    wallet_selector::WalletSelector,
};
use quorate_proto::{
    convert::{at_most, protocol},
    v1::{self, Failure, FailureCode, Quote, ReceivedAmount, RelayerReportAdditions},
};

use crate::{clock, engine::requests::Requests, intake};

/// The longest report, in bytes. A decoded list takes more memory than its encoding.
const MAX_BYTES: usize = 256 << 10;
/// The most entries of each list in one report.
const MAX_ITEMS: usize = 256;
/// The longest problem code and the longest detail, in bytes.
const MAX_PROBLEM: usize = 32;
const MAX_DETAIL: usize = 256;

fn malformed(field: &str) -> Failure {
    Failure::new(FailureCode::Malformed, format!("invalid {field} in the relayer's report"))
        .hint("see transfers.proto for its format")
}

/// Fails with the name of a field unless it is valid.
fn require(field: &str, is_valid: bool) -> Result<(), Failure> {
    if is_valid { Ok(()) } else { Err(malformed(field)) }
}

fn check_transfer(entry: &v1::ChainReport) -> Result<(), Failure> {
    let v1::ChainReport { transaction_hash: hash, fee, problem, detail, .. } = entry;
    let is_code = problem.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    let is_printable = detail.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());

    require("transfer_id", entry.transfer_id.len() == 32)?;
    require("round", entry.round < u32::from(MAX_ROUNDS))?;
    require("outcome", ReportOutcome::parse(&entry.outcome).is_some())?;
    require("transaction_hash", hash.is_empty() || is_transaction_hash(hash))?;
    require("fee", fee.is_empty() || Amount::parse(fee).is_ok())?;
    require("problem", is_code && problem.len() <= MAX_PROBLEM)?;
    require("detail", is_printable && detail.len() <= MAX_DETAIL)
}

/// Returns a balance in its canonical spelling; `None` unless the wallet is the relayer's and the
/// policy names the asset. That bounds the number of balances.
fn check_balance(
    document: &Document,
    report: &NewReport,
    balance: &v1::Balance,
) -> Result<Option<v1::Balance>, Failure> {
    let selector = WalletSelector::parse(&balance.wallet).map_err(|_| malformed("wallet"))?;
    // A selector can also name a recipient, which a balance does not have.
    require("wallet", selector.to_child.is_none())?;
    let asset = Asset::parse(&balance.asset).map_err(|_| malformed("asset"))?;
    let amount = Amount::parse(&balance.amount).map_err(|_| malformed("amount"))?;

    let Some(wallet) = intake::wallet(document, selector.wallet) else { return Ok(None) };
    let is_known_asset = network_unit(document, wallet.chain, asset).is_some();
    if !report.wallets.contains(selector.wallet) || !is_known_asset {
        return Ok(None);
    }

    Ok(Some(v1::Balance {
        wallet: balance.wallet.clone(),
        asset: asset.to_string(),
        amount: amount.to_string(),
        block: balance.block,
        ..v1::Balance::default()
    }))
}

fn check_quote(quote: &Quote) -> Result<(), Failure> {
    let amounts = [&quote.balance, &quote.fee, &quote.reserve];
    let is_valid = amounts.into_iter().all(|amount| Amount::parse(amount).is_ok())
        && WalletSelector::parse(&quote.wallet).is_ok()
        && Asset::parse(&quote.asset).is_ok();
    require("quote", is_valid)
}

/// Returns a received amount with its unit; `None` if it is invalid or equals the amount sent.
fn received_text(
    document: &Document,
    transfer: &TransferRecord,
    received: &ReceivedAmount,
) -> Option<String> {
    let amount = Amount::parse(&received.amount).ok()?;
    if amount == transfer.payment.amount {
        return None;
    }

    let chain = Chain::parse(&transfer.signed.intent().chain).ok()?;
    Some(format_amount(document, chain, transfer.payment.asset, amount))
}

/// Returns the relayer that a report names, if it has signed the report and is not suspended.
fn signer_of<'d>(
    document: &'d Document,
    name: &str,
    report: &[u8],
    signature: &[u8; 64],
) -> Option<&'d Relayer> {
    let key = relayer_key(document, name)?;
    if !is_report_signed_by(report, signature, &key) {
        return None;
    }
    relayers(document).find(|relayer| relayer.id.as_str() == name)
}

/// Validates the date and the lists of an authentic report. Three lists were added after the message
/// `v1` was released, and are decoded from the same bytes, `encoded`.
fn validate(
    document: &Document,
    relayer: &Relayer,
    report: v1::RelayerReport,
    encoded: &[u8],
    now_ms: u64,
) -> Result<NewReport, Failure> {
    if report.issued_ms > now_ms.saturating_add(MAX_SKEW_MS) {
        let failure = Failure::new(FailureCode::NotYet, "the report is dated in the future");
        return Err(failure.hint("correct the relayer's clock"));
    }

    at_most("transfers", &report.transfers, MAX_ITEMS)?;
    at_most("balances", &report.balances, MAX_ITEMS)?;
    report.transfers.iter().try_for_each(check_transfer)?;

    let RelayerReportAdditions { quotes, received, unpaid } =
        RelayerReportAdditions::decode(encoded).map_err(|_| malformed("encoding"))?;
    at_most("quotes", &quotes, MAX_ITEMS)?;
    at_most("received", &received, MAX_ITEMS)?;
    at_most("unpaid", &unpaid, MAX_ITEMS)?;
    quotes.iter().try_for_each(check_quote)?;

    let mut valid = NewReport {
        relayer: report.relayer,
        wallets: relayer.wallets.iter().map(ToString::to_string).collect(),
        issued_ms: report.issued_ms,
        transfers: report.transfers,
        balances: Vec::new(),
        quotes,
        received,
        unpaid,
    };
    for balance in &report.balances {
        if let Some(balance) = check_balance(document, &valid, balance)? {
            valid.balances.push(balance);
        }
    }
    Ok(valid)
}

impl Requests {
    /// Stores a relayer's report.
    ///
    /// # Errors
    /// Those of [`Self::verify_report`]; `UNAVAILABLE`.
    pub(crate) async fn report_chain_state(
        &self,
        signed: &v1::SignedRelayerReport,
    ) -> Result<v1::ReportAccepted, Failure> {
        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;
        let document = policy.document();
        let (relayer, report) = self.authenticate_report(document, signed)?;
        let mut report = match validate(document, relayer, report, &signed.report, now_ms) {
            Ok(report) => report,
            // Only an authentic report counts, so a forged one cannot make a wallet look blocked.
            Err(failure) => {
                let name = relayer.id.to_string();
                self.transfers.note_refused_report(name).await.map_err(from_store)?;
                return Err(failure);
            }
        };

        if !report.received.is_empty() {
            report.received = self.with_units(report.received, now_ms).await?;
        }
        let ignored = self.transfers.report(report, now_ms).await.map_err(from_store)?;
        self.feed.notify();
        Ok(v1::ReportAccepted { ignored })
    }

    /// Adds the units to received amounts, and drops those that equal the amount sent.
    async fn with_units(
        &self,
        received: Vec<ReceivedAmount>,
        now_ms: u64,
    ) -> Result<Vec<ReceivedAmount>, Failure> {
        let mut ids = Vec::new();
        for entry in &received {
            ids.push(protocol::request_id("transfer_id", &entry.transfer_id)?);
        }
        let transfers = self.transfers.transfers(ids).await.map_err(from_store)?;
        let policy = self.governance.policy_at(now_ms)?;

        let mut differing = Vec::new();
        for entry in received {
            let transfer = transfers
                .iter()
                .find(|transfer| transfer.request.status.request_id == entry.transfer_id);
            if let Some(transfer) = transfer
                && let Some(amount_text) = received_text(policy.document(), transfer, &entry)
            {
                differing.push(ReceivedAmount { amount_text, ..entry });
            }
        }
        Ok(differing)
    }

    /// Verifies and validates a report.
    ///
    /// # Errors
    /// `MALFORMED`; `NOT_AUTHORISED` unless a relayer of the policy signed it for this cluster;
    /// `NOT_YET` if it is dated in the future, since it would then block every later report.
    pub(super) fn verify_report(
        &self,
        signed: &v1::SignedRelayerReport,
        now_ms: u64,
    ) -> Result<NewReport, Failure> {
        let policy = self.governance.policy_at(now_ms)?;
        let (relayer, report) = self.authenticate_report(policy.document(), signed)?;
        validate(policy.document(), relayer, report, &signed.report, now_ms)
    }

    /// Decodes a report, and returns it with the relayer that has signed it.
    fn authenticate_report<'d>(
        &self,
        document: &'d Document,
        signed: &v1::SignedRelayerReport,
    ) -> Result<(&'d Relayer, v1::RelayerReport), Failure> {
        let signature = signed.signature.as_ref().try_into().map_err(|_| malformed("signature"))?;
        require("encoding or size", signed.report.len() <= MAX_BYTES)?;
        let report = v1::RelayerReport::decode(signed.report.clone())
            .map_err(|_| malformed("encoding or size"))?;

        let relayer = if report.cluster_id == self.cluster.cluster_id.as_str() {
            signer_of(document, &report.relayer, &signed.report, signature)
        } else {
            None
        };
        let Some(relayer) = relayer else {
            let message = "the report is not signed by a relayer of this cluster's policy";
            let hint = "check the relayer's id and key, and that it is not suspended";
            return Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint));
        };
        Ok((relayer, report))
    }
}
