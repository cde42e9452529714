//! Authenticates, validates and stores the reports of relayers.

use prost::Message as _;
use quorate_coordinator_store::{
    failure::from_store,
    store::RequestId,
    transfer_machine::{NewReport, ReportOutcome, is_transaction_hash},
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::Document,
    evaluate::MAX_SKEW_MS,
    internal::{
        deposit::WalletSelector,
        format_amount, network_unit,
        transfers::{MAX_ROUNDS, is_report_signed_by, relayer_key, relayers},
    },
};
use quorate_proto::{
    convert::{at_most, protocol},
    internal::quotes::{Quote, ReceivedAmount, RelayerReportAdditions},
    v1::{self, Failure, FailureCode},
};

use crate::{clock, engine::requests::Requests, intake};

/// The most entries of each list in one report.
const MAX_ITEMS: usize = 256;
/// The longest problem code and the longest detail, in bytes.
const MAX_PROBLEM: usize = 32;
const MAX_DETAIL: usize = 256;

fn malformed(field: &str) -> Failure {
    Failure::new(FailureCode::Malformed, format!("invalid {field} in the relayer's report"))
        .hint("see transfers.proto for its format")
}

fn check_transfer(report: &v1::ChainReport) -> Result<(), Failure> {
    let (hash, problem, detail) = (&report.transaction_hash, &report.problem, &report.detail);
    let is_code = problem.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    let is_printable = detail.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    let checks = [
        ("transfer_id", report.transfer_id.len() == 32),
        ("round", report.round < u32::from(MAX_ROUNDS)),
        ("outcome", ReportOutcome::parse(&report.outcome).is_some()),
        ("transaction_hash", hash.is_empty() || is_transaction_hash(hash)),
        ("fee", report.fee.is_empty() || Amount::parse(&report.fee).is_ok()),
        ("problem", is_code && problem.len() <= MAX_PROBLEM),
        ("detail", is_printable && detail.len() <= MAX_DETAIL),
    ];
    checks
        .into_iter()
        .try_for_each(|(field, holds)| holds.then_some(()).ok_or_else(|| malformed(field)))
}

/// Returns a balance in its canonical spelling; `None` unless the wallet is the relayer's and the
/// policy names the asset. That bounds the number of balances.
fn check_balance(
    document: &Document,
    report: &NewReport,
    balance: &v1::Balance,
) -> Result<Option<v1::Balance>, Failure> {
    let selector = WalletSelector::parse(&balance.wallet).ok().filter(|it| it.to_child.is_none());
    let selector = selector.ok_or_else(|| malformed("wallet"))?;
    let asset = Asset::parse(&balance.asset).map_err(|_| malformed("asset"))?;
    let amount = Amount::parse(&balance.amount).map_err(|_| malformed("amount"))?;
    let is_known = report.wallets.contains(selector.wallet)
        && intake::wallet(document, selector.wallet)
            .is_some_and(|wallet| network_unit(document, wallet.chain, asset).is_some());
    Ok(is_known.then(|| v1::Balance {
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
    is_valid.then_some(()).ok_or_else(|| malformed("quote"))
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
        let mut report = self.verify_report(signed, now_ms)?;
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
        let ids = received.iter().map(|it| protocol::request_id("transfer_id", &it.transfer_id));
        let ids: Vec<RequestId> = ids.collect::<Result<_, _>>()?;
        let transfers = self.transfers.transfers(ids).await.map_err(from_store)?;
        let policy = self.governance.policy_at(now_ms)?;
        let with_unit = |entry: ReceivedAmount| {
            let transfer =
                transfers.iter().find(|it| it.request.status.request_id == entry.transfer_id)?;
            let (payment, chain) = (&transfer.payment, &transfer.signed.intent().chain);
            let amount = Amount::parse(&entry.amount).ok().filter(|it| *it != payment.amount)?;
            let amount_text =
                format_amount(policy.document(), Chain::parse(chain).ok()?, payment.asset, amount);
            Some(ReceivedAmount { amount_text, ..entry })
        };
        Ok(received.into_iter().filter_map(with_unit).collect())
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
        /// The longest report, in bytes. A decoded list takes more memory than its encoding.
        const MAX_BYTES: usize = 256 << 10;

        let signature = signed.signature.as_ref().try_into().map_err(|_| malformed("signature"))?;
        let report = Some(signed.report.clone()).filter(|bytes| bytes.len() <= MAX_BYTES);
        let report = report.and_then(|bytes| v1::RelayerReport::decode(bytes).ok());
        let report = report.ok_or_else(|| malformed("encoding or size"))?;

        let policy = self.governance.policy_at(now_ms)?;
        let document = policy.document();
        let is_signed = relayer_key(document, &report.relayer)
            .is_some_and(|key| is_report_signed_by(&signed.report, signature, &key));
        let relayer = relayers(document).find(|relayer| relayer.id.as_str() == report.relayer);
        let is_valid = is_signed && report.cluster_id == self.cluster.cluster_id.as_str();
        let Some(relayer) = relayer.filter(|_| is_valid) else {
            let message = "the report is not signed by a relayer of this cluster's policy";
            let hint = "check the relayer's id and key, and that it is not suspended";
            return Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint));
        };
        if report.issued_ms > now_ms.saturating_add(MAX_SKEW_MS) {
            let failure = Failure::new(FailureCode::NotYet, "the report is dated in the future");
            return Err(failure.hint("correct the relayer's clock"));
        }

        at_most("transfers", &report.transfers, MAX_ITEMS)?;
        at_most("balances", &report.balances, MAX_ITEMS)?;
        report.transfers.iter().try_for_each(check_transfer)?;
        let RelayerReportAdditions { quotes, received, unpaid } =
            RelayerReportAdditions::decode(signed.report.clone())
                .map_err(|_| malformed("encoding"))?;
        at_most("quotes", &quotes, MAX_ITEMS)?;
        at_most("received", &received, MAX_ITEMS)?;
        at_most("unpaid", &unpaid, MAX_ITEMS)?;
        quotes.iter().try_for_each(check_quote)?;

        let mut verified = NewReport {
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
            let balance = check_balance(document, &verified, balance)?;
            verified.balances.extend(balance);
        }
        Ok(verified)
    }
}
