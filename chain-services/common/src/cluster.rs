//! The connection to the coordinator, which is trusted for liveness only.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use prost::Message as _;
use quorate_chain_access::{text::printable, time::now_ms};
use quorate_client::{Ask, Client, Error, Fix, Options, Prepared, Stop};
use quorate_policy::{
    document::Document, evaluate::Code, initiator::InitiatorKey, intent::SignedIntent,
    report::report_hash,
};
use quorate_proto::{
    states::{Stateful as _, TransferState},
    v1::{self, RelayerReportAdditions},
};
use tokio::sync::Semaphore;

use crate::{metrics::Metrics, settings::Config};

/// The pause after a failed call to the coordinator.
pub const RETRY_PAUSE: Duration = Duration::from_secs(1);
const SIGNING_WAIT: Duration = Duration::from_secs(30);

/// A relayer's or observer's connection, key and copy of the policy.
pub struct Cluster {
    /// The connection.
    pub client: Client,
    /// The service's id in the policy.
    pub id: String,
    /// Its signing key.
    pub key: Box<dyn InitiatorKey>,
    /// Its counters.
    pub metrics: Arc<Metrics>,
    policy: Mutex<ActivePolicy>,
    is_watcher: bool,
    report_dates: ReportDates,
    /// Admits attempts in order, and few at a time: a burst would make every signature time out.
    signing: Semaphore,
}

/// The policy that was fetched last.
struct ActivePolicy {
    text: Vec<u8>,
    document: Arc<Document>,
}

/// Dates reports. The coordinator ignores a report that is not later than the one it has, so each
/// date follows the last accepted one, even if the clock has been set back.
#[derive(Debug, Default)]
struct ReportDates {
    /// The earliest date of the next report, in Unix milliseconds.
    earliest_ms: AtomicU64,
}

impl ReportDates {
    fn next(&self, now_ms: u64) -> u64 {
        self.earliest_ms.load(Ordering::Relaxed).max(now_ms)
    }

    fn on_accepted(&self, issued_ms: u64) {
        self.earliest_ms.store(issued_ms.saturating_add(1), Ordering::Relaxed);
    }

    fn on_too_early(&self, issued_ms: u64) {
        // The coordinator accepted the previous date only because its own clock was ahead too.
        if self.earliest_ms.load(Ordering::Relaxed) >= issued_ms {
            self.earliest_ms.store(0, Ordering::Relaxed);
        }
    }
}

/// Returns whether the coordinator has refused a report for now, as it does one that is dated in
/// the future. The client reports the code `NotYet` as this error.
pub const fn is_too_early(error: &Error) -> bool {
    matches!(error, Error::Ask(Ask::Approvals { .. }))
}

/// A cluster's refusal to sign an attempt.
#[derive(Debug)]
pub struct AttemptRefusal {
    /// The cause.
    pub kind: RefusalKind,
    /// Whether only limits deny it.
    pub is_limit: bool,
    /// The cluster's explanation, safe to log.
    pub message: String,
}

/// The cause of an [`AttemptRefusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// Another request holds the conflict key.
    Conflict,
    /// The policy does not allow it now, for example because of a limit or a freeze.
    Denied,
    /// Signing failed, and an equal attempt may succeed.
    Failed,
    /// The cluster was unavailable until the attempt expired.
    Unavailable,
}

impl From<&Error> for AttemptRefusal {
    fn from(error: &Error) -> Self {
        let reasons = match error {
            Error::Fix(Fix::Denied { reasons }) => reasons.as_slice(),
            _ => &[],
        };
        let has_conflict = reasons.iter().any(|reason| reason.code == Code::Conflict.as_str());
        let is_limit =
            !reasons.is_empty() && reasons.iter().all(|reason| reason.code == Code::Limit.as_str());

        let kind = match error {
            Error::Fix(Fix::Denied { .. }) if has_conflict => RefusalKind::Conflict,
            Error::Fix(Fix::Denied { .. }) => RefusalKind::Denied,
            Error::Retry(_) | Error::Ask(_) => RefusalKind::Unavailable,
            _ => RefusalKind::Failed,
        };
        Self { kind, is_limit, message: printable(&error.to_string()) }
    }
}

/// Connects and fetches the active policy.
///
/// A watcher's policy must be confirmed by the nodes: it decides which payments are deposits. The
/// nodes themselves check all that a relayer or an observer does with its copy.
pub(crate) async fn connect(config: &Config) -> Result<(Client, Vec<u8>), Error> {
    let client = Client::connect(&Options::new(&config.cluster, config.tls.clone())).await?;
    let policy = match config.watch {
        Some(_) => client.confirmed_policy().await?,
        None => client.policy(0).await?.document.to_vec(),
    };
    Ok((client, policy))
}

/// Parses a policy that the coordinator has returned.
pub fn parse_policy(text: &[u8]) -> Result<Document, Error> {
    Document::parse(text).map_err(|_| {
        let message = "cannot parse the active policy; upgrade this program".to_owned();
        Stop::WrongAnswer { message }.into()
    })
}

impl Cluster {
    /// Waits until the coordinator is reachable and has a policy.
    pub async fn open(
        config: &Config,
        key: Box<dyn InitiatorKey>,
        metrics: Arc<Metrics>,
    ) -> Result<Self, Error> {
        let mut is_logged = false;
        let (client, text) = loop {
            match connect(config).await {
                // `Approvals` is the code `NotYet`, the answer until the first policy is installed.
                Err(
                    error @ (Error::Retry(_)
                    | Error::Fix(Fix::Unknown { .. })
                    | Error::Ask(Ask::Approvals { .. })),
                ) => {
                    if !is_logged {
                        is_logged = true;
                        tracing::warn!(
                            %error,
                            "the active policy is unavailable; waiting"
                        );
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                connected => break connected?,
            }
        };

        let document = Arc::new(parse_policy(&text)?);
        Ok(Self {
            client,
            id: config.id.clone(),
            key,
            metrics,
            policy: Mutex::new(ActivePolicy { text, document }),
            is_watcher: config.watch.is_some(),
            report_dates: ReportDates::default(),
            signing: Semaphore::new(config.max_concurrent_attempts),
        })
    }

    /// Returns the policy that was fetched last.
    pub fn policy(&self) -> Arc<Document> {
        Arc::clone(&self.policy.lock().document)
    }

    /// Returns the text of that policy.
    pub fn policy_text(&self) -> Vec<u8> {
        self.policy.lock().text.clone()
    }

    /// Fetches the active policy, and returns whether it has changed.
    pub async fn refresh_policy(&self) -> Result<bool, Error> {
        let mut text = self.client.policy(0).await?.document.to_vec();
        if self.is_watcher && text != self.policy_text() {
            text = self.client.confirmed_policy().await?;
        }

        let mut policy = self.policy.lock();
        if policy.text == text {
            return Ok(false);
        }
        let document = Arc::new(parse_policy(&text)?);
        *policy = ActivePolicy { text, document };
        Ok(true)
    }

    /// Waits for a page of changed transfers.
    pub async fn poll(&self, query: v1::PollTransfersQuery) -> Result<v1::TransferWork, Error> {
        let wait = Duration::from_millis(query.wait_ms.into());
        let mut service = self.client.transfers_api();
        self.client.with_extended_timeout(wait, service.poll_transfers(query)).await
    }

    /// Has an attempt signed, and returns the verified transaction. Retries until it expires.
    pub async fn sign(&self, attempt: &SignedIntent) -> Result<Vec<u8>, AttemptRefusal> {
        let request = async || {
            let prepared = Prepared::from_bytes(&attempt.encode())?;
            let _permit = self.signing.acquire().await;
            let status = self.client.submit(&prepared).await?;
            if status.state.has_ended() {
                self.client.accept(status).await
            } else {
                self.client.wait(prepared.id(), SIGNING_WAIT).await
            }
        };
        loop {
            match request().await {
                Ok(released) => return Ok(released.signed_tx().to_vec()),
                Err(Error::Retry(_) | Error::Ask(_)) if now_ms() < attempt.intent().expires_ms => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(AttemptRefusal::from(&error)),
            }
        }
    }

    /// Signs and sends a report of transfers and balances.
    pub async fn report(
        &self,
        transfers: Vec<v1::ChainReport>,
        balances: Vec<v1::Balance>,
        additions: &RelayerReportAdditions,
    ) -> Result<(), Error> {
        let issued_ms = self.report_dates.next(now_ms());
        let report = self.signed_report(issued_ms, transfers, balances, additions).await?;
        let mut service = self.client.transfers_api();
        let call = service.report_chain_state(report);
        let answer = self.client.with_extended_timeout(Duration::ZERO, call).await;
        if answer.as_ref().is_err_and(is_too_early) {
            self.report_dates.on_too_early(issued_ms);
        }

        let ignored = answer?.ignored.len();
        self.report_dates.on_accepted(issued_ms);
        if ignored > 0 {
            tracing::debug!(ignored, "the coordinator ignored reports");
        }
        Ok(())
    }

    /// Asks the nodes to end a round in which nothing was signed. Returns whether the round or its
    /// transfer has ended: the coordinator ignores the call for a transfer that it is closing.
    pub async fn request_commitments(&self, blocked: v1::ChainReport) -> Result<bool, Error> {
        let round = blocked.round;
        let is_signed = |attempt: &v1::TransferAttempt| {
            attempt.round == round && attempt.state() == v1::RequestState::Released
        };

        let transfer_id = blocked.transfer_id.clone();
        let additions = RelayerReportAdditions::default();
        let issued_ms = self.report_dates.next(now_ms());
        let authorization =
            Some(self.signed_report(issued_ms, vec![blocked], Vec::new(), &additions).await?);
        let request = v1::WaiveRoundRequest { transfer_id, round, authorization };

        let mut service = self.client.transfers_api();
        let call = service.waive_round(request);
        match self.client.with_extended_timeout(Duration::ZERO, call).await {
            Ok(status) if status.attempts.iter().any(is_signed) => {
                Err(Fix::Conflict { message: "the round has a signed attempt".to_owned() }.into())
            }
            Ok(status) => {
                Ok(status.round > round || status.state().is_some_and(TransferState::is_terminal))
            }
            // An unknown transfer was archived, or lost in a failover.
            Err(Error::Fix(Fix::Unknown { .. })) => Ok(true),
            Err(error) => Err(error),
        }
    }

    async fn signed_report(
        &self,
        issued_ms: u64,
        transfers: Vec<v1::ChainReport>,
        balances: Vec<v1::Balance>,
        additions: &RelayerReportAdditions,
    ) -> Result<v1::SignedRelayerReport, Error> {
        let mut report = v1::RelayerReport {
            cluster_id: self.client.cluster_id().to_owned(),
            relayer: self.id.clone(),
            issued_ms,
            transfers,
            balances,
        }
        .encode_to_vec();
        report.extend(additions.encode_to_vec());
        let signature = self.sign_hash(report_hash(&report)).await?;
        Ok(v1::SignedRelayerReport { report: report.into(), signature: signature.to_vec().into() })
    }

    /// Signs with the service's key. A device's failure counts as an outage.
    pub async fn sign_hash(&self, hash: [u8; 32]) -> Result<[u8; 64], Error> {
        let signed = self.key.sign_message(hash).await;
        signed.map_err(|error| {
            quorate_client::Retry::Unavailable { message: error.to_string() }.into()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_date_is_forgotten_and_an_accepted_one_is_followed() {
        let dates = ReportDates::default();
        dates.on_accepted(dates.next(1_000));

        dates.on_too_early(dates.next(9_000_000));
        assert_eq!(dates.next(2_000), 2_000);
        assert_eq!(dates.next(500), 1_001);
    }

    #[test]
    fn an_accepted_date_is_forgotten_once_its_successor_is_refused() {
        let dates = ReportDates::default();
        dates.on_accepted(9_000_000);

        dates.on_too_early(dates.next(2_000));
        assert_eq!(dates.next(3_000), 3_000);
    }
}
