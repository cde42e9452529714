//! The rate limits of hosted providers.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{API_KEY, Profile};

/// Infura's Developer plan: docs.metamask.io/services/get-started/pricing.
const CREDITS_PER_SECOND: u64 = 4_000;
/// TronGrid's limit for an API key, as reported in lifinance/contracts, pull request 1853.
const CALLS_PER_SECOND: u64 = 15;
/// The suspension after exceeding it, from the same report.
const SUSPENSION: Duration = Duration::from_secs(25);

/// Returns Infura's price of a call: MetaMask/metamask-docs, `src/lib/data.js`.
pub(super) fn credits(method: &str) -> u64 {
    match method {
        "eth_chainId" => 5,
        "eth_getLogs" => 255,
        "eth_estimateGas" => 300,
        "eth_getBlockReceipts" => 1_000,
        _ => 80,
    }
}

#[derive(Default)]
pub(super) struct RateLimiter {
    /// The time and cost of each admitted call of the last second.
    window: Vec<(Instant, u64)>,
    suspended_at: Option<Instant>,
}

impl RateLimiter {
    /// Returns the HTTP status and body that refuse a call, or `None` if it is admitted.
    pub(super) fn refusal(
        &mut self,
        profile: Profile,
        method: &str,
        id: &Value,
    ) -> Option<(u16, Value)> {
        let error = |code: i32, message: &str| json!({"id": id, "error": {"code": code, "message": message}});
        match profile {
            Profile::RateLimited => {
                Some((200, error(-32005, &format!("the key {API_KEY} is over its limit"))))
            }
            // docs.metamask.io/services/how-to/avoid-rate-limiting
            Profile::QuotaSpent => Some((402, error(402, "Payment Required"))),
            // docs.metamask.io/developer-tools/dashboard/how-to/secure-an-api/set-rate-limits
            Profile::CreditQuota if !self.admit(credits(method), CREDITS_PER_SECOND) => {
                Some((429, error(429, "Too Many Requests")))
            }
            // The text is from iexbase/tron-api, issue 171, and the status from
            // ColonelJ/tron-transfers-downloader, issue 8.
            Profile::Ban | Profile::Suspended
                if profile == Profile::Suspended || !self.admit_or_suspend() =>
            {
                let message = format!(
                    "request rate exceeded the allowed_rps({CALLS_PER_SECOND}), and the query \
                     server is suspended for {} s",
                    SUSPENSION.as_secs()
                );
                Some((403, json!({"Error": message})))
            }
            _ => None,
        }
    }

    fn admit(&mut self, cost: u64, limit: u64) -> bool {
        self.window.retain(|(at, _)| at.elapsed() < Duration::from_secs(1));
        let fits = self.window.iter().map(|(_, cost)| cost).sum::<u64>() + cost <= limit;
        if fits {
            self.window.push((Instant::now(), cost));
        }
        fits
    }

    fn admit_or_suspend(&mut self) -> bool {
        if self.suspended_at.is_none_or(|at| at.elapsed() >= SUSPENSION) {
            self.suspended_at = (!self.admit(1, CALLS_PER_SECOND)).then(Instant::now);
        }
        self.suspended_at.is_none()
    }
}
