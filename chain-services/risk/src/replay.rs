//! Applies the rules to past requests.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_client::{Client, Error, Fix, RequestId, State, Status, TransferState};
use quorate_policy::{
    document::units::format::format_amount, intent::SignedIntent, payload::PayloadKind,
};

use super::{
    finding::AnomalyRule,
    history::History,
    payment::{Decoder, Payment, Undecodable},
    requests::{released_ms, scan},
    settings::RiskRules,
};

/// The requests that a replay reads and reports.
#[derive(Clone, Debug)]
pub struct RiskReplayQuery {
    /// The start of the report, in Unix milliseconds.
    pub since_ms: u64,
    /// The period before that start from which the rules learn.
    pub history_ms: u64,
    /// The only wallet to report on.
    pub wallet: Option<String>,
}

/// A past request that the rules flag.
#[derive(Clone, Debug)]
pub struct FlaggedRequest {
    /// Its id.
    pub id: RequestId,
    /// Its wallet.
    pub wallet: String,
    /// Its submission time, in Unix milliseconds.
    pub created_ms: u64,
    /// Its current state.
    pub state: State,
    /// The state of the transfer, if it is one. Its request stays announced until the transfer ends.
    pub transfer_state: Option<TransferState>,
    /// The total of each asset, with its unit.
    pub amounts: Vec<String>,
    /// The rules that flag it, each with its reason.
    pub reasons: Vec<(AnomalyRule, String)>,
}

/// The result of a replay.
#[derive(Clone, Debug, Default)]
pub struct RiskReplay {
    /// The number of payments that the rules were applied to.
    pub payments: usize,
    /// The flagged payments, oldest first.
    pub flagged: Vec<FlaggedRequest>,
    /// The number of requests that the active policy cannot decode.
    pub skipped: usize,
    /// Whether older requests were left out because there are too many.
    pub is_truncated: bool,
}

/// A payment, with what has become of its request.
struct PastRequest {
    payment: Arc<Payment>,
    state: State,
    released_ms: Option<u64>,
    is_transfer: bool,
}

fn is_transfer(status: &Status) -> bool {
    SignedIntent::decode(&status.signed_intent)
        .is_ok_and(|signed| PayloadKind::of(&signed.intent().raw_tx) == Some(PayloadKind::Transfer))
}

impl RiskReplay {
    /// Applies the rules to each stored request, with the history that preceded it. `progress`
    /// receives the number of requests read so far.
    ///
    /// # Errors
    /// A call to the coordinator failed, or the active policy has no such wallet.
    pub fn run<'a>(
        client: &'a Client,
        rules: &'a RiskRules,
        query: &'a RiskReplayQuery,
        progress: &'a (dyn Fn(usize) + Sync),
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let decoder = Decoder::fetch(client).await?;
            if let Some(id) = &query.wallet
                && decoder.wallet(id).is_none()
            {
                let message = format!("the active policy has no wallet {id}");
                return Err(Fix::Unknown { message }.into());
            }

            let mut replay = Self::default();
            let mut requests = Vec::new();
            let visit = |status: &Status| match decoder.decode(status) {
                Ok(Some(payment)) => requests.push(PastRequest {
                    payment: Arc::new(payment),
                    state: status.state,
                    released_ms: released_ms(status),
                    is_transfer: is_transfer(status),
                }),
                Ok(None) => {}
                Err(Undecodable) => replay.skipped = replay.skipped.saturating_add(1),
            };
            let from_ms = query.since_ms.saturating_sub(query.history_ms);
            let is_complete = scan(client, from_ms, visit, progress).await?;
            replay.is_truncated = !is_complete;
            requests.sort_by_key(|request| (request.payment.at_ms, request.payment.id));

            let mut history = History::default();
            for request in requests {
                let payment = &request.payment;
                let is_selected = query.wallet.as_ref().is_none_or(|id| *id == payment.wallet);
                if is_selected && payment.at_ms >= query.since_ms {
                    replay.payments = replay.payments.saturating_add(1);
                    let findings =
                        history.assess(rules, &decoder.thresholds(&payment.wallet), payment);
                    if !findings.is_empty() {
                        let reasons = decoder.reasons(payment.chain, &findings);
                        replay.flagged.push(flag(client, &decoder, &request, reasons).await?);
                    }
                }
                history.record(payment, request.released_ms);
            }
            Ok(replay)
        })
    }

    /// Returns the number of payments that a rule flags.
    #[must_use]
    pub fn count(&self, rule: AnomalyRule) -> usize {
        self.flagged
            .iter()
            .filter(|request| request.reasons.iter().any(|(by, _)| *by == rule))
            .count()
    }
}

/// Describes a request with its current state.
async fn flag(
    client: &Client,
    decoder: &Decoder,
    request: &PastRequest,
    reasons: Vec<(AnomalyRule, String)>,
) -> Result<FlaggedRequest, Error> {
    let payment = &request.payment;
    let transfer_state = if request.is_transfer {
        match client.transfer(payment.id).await {
            // It was archived during the replay.
            Err(Error::Fix(Fix::Unknown { .. })) => None,
            transfer => Some(transfer?.state),
        }
    } else {
        None
    };

    let format = |(asset, total)| format_amount(&decoder.policy, payment.chain, asset, total);
    Ok(FlaggedRequest {
        id: payment.id,
        wallet: payment.wallet.clone(),
        created_ms: payment.at_ms,
        state: request.state,
        transfer_state,
        amounts: payment.totals().into_iter().map(format).collect(),
        reasons,
    })
}
