//! Allowances: the gRPC service for watchers' reports, and the calls of the console.

use futures_util::future::BoxFuture;
use prost::Message as _;
use quorate_audit::Kind;
use quorate_coordinator_store::{failure::from_store, store::allowances::WalletAllowances};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Chain},
    document::Document,
    evaluate::MAX_SKEW_MS,
    report::is_allowance_report_signed_by,
};
use quorate_proto::{
    convert::at_most,
    v1::{self, Failure, FailureCode, allowances_server::Allowances},
};
use tonic::{Request, Response, Status};

use super::{Api, Calls};
use crate::{clock, intake};

/// The longest report, in bytes.
pub const MAX_REPORT: usize = 256 << 10;
const MAX_ALLOWANCES: usize = 500;
/// The longest problem, in bytes.
const MAX_PROBLEM: usize = 256;

fn malformed(field: &str) -> Failure {
    Failure::new(FailureCode::Malformed, format!("invalid {field} in the report of allowances"))
        .hint("see allowances.proto for its format")
}

fn is_valid(chain: Chain, allowance: &v1::Allowance) -> bool {
    let is_address = |text: &String| Address::parse(text).is_ok_and(|address| address.is_on(chain));
    ["erc20", "permit2", "operator"].contains(&allowance.standard.as_str())
        && [&allowance.token, &allowance.spender].into_iter().all(is_address)
        && Amount::parse(&allowance.amount).is_ok()
        && allowance.problem.len() <= MAX_PROBLEM
        && allowance.problem.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

fn verify(
    document: &Document,
    signed: &v1::SignedAllowanceReport,
    now_ms: u64,
) -> Result<v1::AllowanceReport, Failure> {
    let signature = signed.signature.as_ref().try_into().map_err(|_| malformed("signature"))?;
    let report =
        v1::AllowanceReport::decode(signed.report.clone()).map_err(|_| malformed("encoding"))?;

    let is_signed = document
        .guardian_key(&report.guardian)
        .is_some_and(|key| is_allowance_report_signed_by(&signed.report, signature, &key));
    if !is_signed || report.cluster_id != document.cluster_id().as_str() {
        let message = "the report is not signed by a guardian of this cluster's policy";
        let hint = "check the watcher's id and key, and that it is not suspended";
        return Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint));
    }

    // It would block every later report.
    if report.issued_ms > now_ms.saturating_add(MAX_SKEW_MS) {
        let failure = Failure::new(FailureCode::NotYet, "the report is dated in the future");
        return Err(failure.hint("correct the watcher's clock"));
    }

    let chain = match intake::wallet(document, &report.wallet) {
        Some(wallet) if wallet.id.as_str() == report.wallet => wallet.chain,
        _ => return Err(malformed("wallet")),
    };
    at_most("allowances", &report.allowances, MAX_ALLOWANCES)?;
    let is_valid = report.allowances.iter().all(|allowance| is_valid(chain, allowance));
    if is_valid { Ok(report) } else { Err(malformed("allowance")) }
}

impl Calls {
    /// Returns the latest report of each wallet.
    pub fn allowances(&self) -> BoxFuture<'_, Result<Vec<WalletAllowances>, Failure>> {
        Box::pin(async move {
            let store = self.api.engine.queries.transfer_store();
            store.allowances(clock::now_ms()).await.map_err(from_store)
        })
    }

    /// Asks the watcher to revoke an allowance. It submits a request under the policy.
    pub fn request_revocation<'a>(
        &'a self,
        (wallet, id): (String, String),
        person: &'a str,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let recorder = self.api.recorder();
            let entry = recorder.entry(Kind::ORDER, "revocation-requested").actor(person);
            let entry = entry.with("wallet", wallet.as_str()).with("allowance", id.as_str());

            let store = self.api.engine.queries.transfer_store();
            let stored = store.request_revocation((wallet, id), person.to_owned(), clock::now_ms());
            if !stored.await.map_err(from_store)? {
                let failure =
                    Failure::new(FailureCode::Unknown, "no watcher can revoke this allowance");
                return Err(
                    failure.hint("load the page again, or run `quorate wallet allowance revoke`")
                );
            }
            recorder.note(entry);
            Ok(())
        })
    }
}

#[tonic::async_trait]
impl Allowances for Api {
    async fn report_allowances(
        &self,
        request: Request<v1::SignedAllowanceReport>,
    ) -> Result<Response<v1::RequestedRevocations>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let now_ms = clock::now_ms();
        let report = verify(calls.active_policy()?.document(), request.get_ref(), now_ms)?;
        let stored = self.engine.queries.transfer_store().report_allowances(report, now_ms);
        let allowances = stored.await.map_err(from_store)?;
        Ok(Response::new(v1::RequestedRevocations { allowances }))
    }
}
