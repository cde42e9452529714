//! Sends gas from a wallet's main address to a deposit address, as an ordinary transfer.
//!
//! Such a transfer is a *top-up*. It is *outpriced* if fees have risen above its fee cap and a new
//! top-up could have a higher cap.

use std::{sync::Arc, time::Duration};

use quorate_chain_access::{
    configured::Chains,
    driver::{Digest, Problem},
    time::{now_ms, to_ms},
};
use quorate_chain_common::cluster::Cluster;
use quorate_client::{
    Client, Error, Fix, Prepared, RequestId, Transfer, TransferState, TransferStatus,
    transfer::quotes::{Quote, default_fee_cap, policy_wallet, recent_quote},
};
use quorate_io::backoff::Backoff;
use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{Document, relayer::relayer_of},
    initiator::InitiatorKey,
    wallet_selector::WalletSelector,
};

/// The most [used](EndedTopUp::Used) top-ups for one transfer. More than one is needed only if fees
/// rise, or if the chain charges a fee that the relayer does not know.
const MAX_USED: usize = 4;
/// The most top-ups for one transfer, including those that ended unpaid.
const MAX_TOP_UPS: u8 = 16;
/// The pauses after top-ups that ended unpaid.
const UNPAID_BACKOFF: Backoff = Backoff::new(Duration::from_secs(60), Duration::MAX);

/// The machine that initiates top-ups. A rule of the policy limits what it can send.
pub(crate) struct GasStation {
    pub(crate) initiator: String,
    pub(crate) key: Box<dyn InitiatorKey>,
    pub(crate) chains: Arc<Chains>,
}

/// The state of the top-ups for one transfer.
#[derive(Debug)]
pub(crate) enum TopUp {
    Submitted,
    Pending,
    /// None can be made, for this reason.
    Unavailable(String),
}

/// A top-up that is no longer waited for.
#[derive(Clone, Copy)]
enum EndedTopUp {
    /// It was paid, was outpriced or lost its nonce. The next one follows at once.
    Used,
    /// It ended unpaid for another reason, such as a denial. The next one follows after a pause.
    Failed { ended_ms: u64 },
}

impl GasStation {
    /// Submits a top-up for the transfer that lacks gas, unless one is still open. The idempotency
    /// keys follow from that transfer's id, so a restart or a second instance adds none.
    pub(crate) async fn top_up(
        &self,
        cluster: &Cluster,
        account: &str,
        transfer: Digest,
        amount: Amount,
    ) -> Result<TopUp, Error> {
        let Ok(WalletSelector { wallet, child: Some(child), .. }) = WalletSelector::parse(account)
        else {
            return Ok(TopUp::Unavailable("only deposit addresses are topped up".to_owned()));
        };

        let client = &cluster.client;
        let policy = cluster.policy();
        let is_outpriced = |status: &TransferStatus| {
            let cap = Amount::parse(&status.fee_cap);
            has_problem(status, Problem::FeeAboveCap)
                && cap.is_ok_and(|cap| can_raise_cap(&policy, wallet, cap))
        };

        // Top-ups are numbered. Walk past those that have ended, to one that is open or to the
        // first unused number.
        let mut ended = Vec::new();
        let mut last_detail = String::new();
        for number in 0..MAX_TOP_UPS {
            let key = format!("gas:{}:{number}", hex::encode(transfer));
            let status = match client.transfer_by_key(&self.initiator, &key).await {
                Ok(status) => status,
                Err(Error::Fix(Fix::Unknown { .. })) if is_due(&ended, now_ms()) => {
                    let selector = format!("{wallet}/to/{child}");
                    let amount = format!("{amount} base units of native");
                    let mut request = Transfer::new(selector, amount, "", key, &self.initiator);
                    request.note = format!("Gas for transfer {}", hex::encode(transfer));
                    return self.submit(client, &policy, wallet, account, request).await;
                }
                Err(Error::Fix(Fix::Unknown { .. })) => break,
                Err(error) => return Err(error),
            };

            // A final block shows that its nonce is used, although the coordinator has not ended it.
            let is_displaced = status.state == TransferState::Unknown && has_lost_nonce(&status);
            if is_displaced || is_over(status.state, &status.transaction_hash) {
                let is_used = status.state == TransferState::Final
                    || is_outpriced(&status)
                    || has_lost_nonce(&status);
                let failed = EndedTopUp::Failed { ended_ms: status.updated_ms };
                ended.push(if is_used { EndedTopUp::Used } else { failed });
                last_detail = status.detail;
                continue;
            }

            // A restored coordinator holds this top-up until it is submitted again. The transfer
            // still lacks gas, so it is still wanted.
            if status.awaits_repetition() {
                client.submit_transfer(&Prepared::from_bytes(&status.signed_intent)?).await?;
                return Ok(TopUp::Pending);
            }
            // The main address's worker cancels an outpriced one, if it can.
            if needs_help(&status) && !is_outpriced(&status) {
                return Ok(TopUp::Unavailable(status.detail));
            }
            return Ok(TopUp::Pending);
        }

        Ok(TopUp::Unavailable(format!("{} were made; the last: {last_detail}", ended.len())))
    }

    /// Submits a new top-up, with a fee cap from the current fee if that is known.
    async fn submit(
        &self,
        client: &Client,
        policy: &Document,
        wallet: &str,
        account: &str,
        mut request: Transfer,
    ) -> Result<TopUp, Error> {
        if let Some(quote) = self.quote(client, wallet, account).await {
            let fee_cap = quote.fee_cap(policy_wallet(policy, wallet)?, margin(policy, wallet));
            request.fee_cap = fee_cap.to_string();
        }

        let status = client.send_transfer(&request, &*self.key).await?;
        Ok(match status.state {
            TransferState::Void | TransferState::Unknown => TopUp::Unavailable(status.detail),
            _ => TopUp::Submitted,
        })
    }

    /// Returns the main address's quote, with the fee for paying this deposit address.
    async fn quote(&self, client: &Client, wallet: &str, account: &str) -> Option<Quote> {
        let quote = recent_quote(client, wallet, Asset::Native).await?;
        let mut recipient = self.chains.open(client, account).await.ok()?;
        let fee = recipient.driver.top_up_fee().await.ok()?;
        Some(Quote { fee: fee.unwrap_or(quote.fee), ..quote })
    }

    /// Cancels a top-up. The caller repeats that for as long as the top-up is open.
    pub(crate) async fn cancel(&self, client: &Client, id: Digest) {
        let id = RequestId::from_bytes(id);
        match client.cancel_transfer(id, &self.initiator, &*self.key).await {
            // `Conflict` is success too: a signed top-up gets no more attempts, but can still be
            // paid.
            Ok(_) | Err(Error::Fix(Fix::Conflict { .. })) => {
                tracing::info!(transfer = %id, "cancelled a top-up whose fee cap is too low");
            }
            Err(error) => {
                tracing::warn!(transfer = %id, %error, "failed to cancel a top-up; retrying");
            }
        }
    }
}

/// Returns the factor by which a top-up's fee cap exceeds that of a sweep. Without cancellations,
/// an outpriced top-up holds up the main address until fees fall, so that must be rare.
fn margin(policy: &Document, wallet: &str) -> usize {
    if relayer_of(policy, wallet).is_some_and(|relayer| relayer.cancellations.is_some()) {
        1
    } else {
        10
    }
}

/// Returns whether a new top-up of a wallet could have a higher fee cap than this one.
pub(crate) fn can_raise_cap(policy: &Document, wallet: &str, fee_cap: Amount) -> bool {
    policy_wallet(policy, wallet).is_ok_and(|wallet| fee_cap < default_fee_cap(wallet))
}

fn has_problem(status: &TransferStatus, problem: Problem) -> bool {
    status.problem.as_deref() == Some(problem.as_str())
}

fn has_lost_nonce(status: &TransferStatus) -> bool {
    has_problem(status, Problem::Cancelled) || has_problem(status, Problem::ConflictKeyUsed)
}

/// Returns whether an open top-up will not be paid just by waiting.
fn needs_help(status: &TransferStatus) -> bool {
    let has_failure = status.problem.as_deref().is_some_and(|problem| !is_delay(problem));
    has_failure || matches!(status.state, TransferState::Waiting | TransferState::Unknown)
}

/// Returns whether a top-up's problem is the chain's or an endpoint's, and so is no failure.
fn is_delay(problem: &str) -> bool {
    [
        Problem::RateLimited,
        Problem::ChainStalled,
        Problem::Queued,
        Problem::Rejected,
        Problem::RpcUnavailable,
        Problem::RpcDisagree,
    ]
    .map(Problem::as_str)
    .contains(&problem)
}

/// Returns whether a top-up is no longer waited for. A denied one stays `unknown` until enough nodes
/// have closed it. Top-ups stay within the wallet, so the next one needs no proof of that.
fn is_over(state: TransferState, transaction_hash: &str) -> bool {
    state.has_ended() || (state == TransferState::Unknown && transaction_hash.is_empty())
}

/// Returns whether another top-up may follow these. A limit that denies a top-up has quota again
/// later, so unpaid ones are spread out.
fn is_due(earlier: &[EndedTopUp], now_ms: u64) -> bool {
    let used = earlier.iter().filter(|top_up| matches!(top_up, EndedTopUp::Used)).count();
    if used >= MAX_USED {
        return false;
    }
    let Some(EndedTopUp::Failed { ended_ms }) = earlier.last() else { return true };

    let failures_before_last = earlier.len().saturating_sub(used).saturating_sub(1);
    let pause = UNPAID_BACKOFF.nth(u32::try_from(failures_before_last).unwrap_or(u32::MAX));
    now_ms >= ended_ms.saturating_add(to_ms(pause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_top_up_is_waited_for_only_if_it_is_signed() {
        assert!(is_over(TransferState::Unknown, "") && !is_over(TransferState::Unknown, "0x01"));
        assert!(!is_over(TransferState::Waiting, ""));
    }

    #[test]
    fn denied_top_ups_are_spread_out_and_paid_ones_are_bounded() {
        let paid = EndedTopUp::Used;
        let denied = EndedTopUp::Failed { ended_ms: 0 };

        assert!(is_due(&[], 0) && is_due(&[paid; 3], 0) && !is_due(&[paid; 4], u64::MAX));
        assert!(!is_due(&[denied], 59_999) && is_due(&[denied], 60_000));
        assert!(!is_due(&[denied; 5], 15 * 60_000) && is_due(&[denied; 5], 16 * 60_000));
    }
}
