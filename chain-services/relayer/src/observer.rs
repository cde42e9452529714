//! The observer: states, from its own RPC endpoints, that a round can no longer pay its transfer.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce, so that the chain confirms at most one. The observer's signed
//! statement is an *observation*. Enough of them prove to the nodes that the round has ended.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_chain_access::{
    configured::{Chains, OpenAccount},
    driver::{AttemptRecord, AttemptState, Digest, Job, Progress, SignedTransaction},
    time::{MonotonicTime, now_ms, to_ms},
};
use quorate_chain_common::{
    cluster::Cluster,
    metrics::{Event, Metrics},
    service::{self, RunError},
    settings::Config,
};
use quorate_io::backoff::Backoff;
use quorate_policy::{
    initiator::InitiatorKey,
    payload::{Observation, RoundEnd, SignedObservation},
};
use quorate_proto::{
    states::{ReportOutcome, Stateful as _, TransferState},
    v1,
};

use crate::{
    feed::{Feed, ListedAttempt, TransferUpdate},
    relayer::worker::record_of,
};

/// The age at which an unsettled round is checked although the relayer has not reported it unpaid.
const STALE_MS: u64 = 600_000;
/// The pauses between the checks of a round.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));
/// The time after which a transfer that the coordinator no longer lists is forgotten.
const UNLISTED_MS: u64 = 3_600_000;

/// The likelihood that a round is unpaid. Each change restarts its checks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suspicion {
    None,
    /// It gets no more attempts.
    Abandoned,
    /// The relayer has reported it unpaid, or the coordinator has ended it.
    Reported,
}

impl Suspicion {
    fn of(update: &TransferUpdate, round: u8) -> Self {
        let has_ended = usize::from(round) < update.round_ends.len();
        let is_unpaid =
            report_on(update, round).is_some_and(|report| report.is(ReportOutcome::Unpaid));
        if has_ended || is_unpaid {
            Self::Reported
        } else if update.is_stopped || update.state == Some(TransferState::Unknown) {
            Self::Abandoned
        } else {
            Self::None
        }
    }
}

/// A round to check.
struct Candidate {
    account: String,
    job: Job,
    suspicion: Suspicion,
    /// The block at which it is proven unpaid. The observation is repeated while the round is
    /// listed, because a restored coordinator has lost it.
    proven_at: Option<u64>,
    listed_at: MonotonicTime,
    /// The time of the next check.
    due_at: MonotonicTime,
    /// The pause before that check; `None` if it is the first.
    pause: Option<Duration>,
}

impl Candidate {
    /// Returns a round that has an attempt, with what `known` has found out about it.
    fn new(update: &TransferUpdate, round: u8, known: &[Self]) -> Option<Self> {
        let job = job_of(update, round)?;
        let suspicion = Suspicion::of(update, round);
        let now = MonotonicTime::now();
        let due_at = if suspicion == Suspicion::None {
            let age_ms = job.attempts.last().map_or(STALE_MS, |attempt| attempt.age_ms(now_ms()));
            now.plus_ms(STALE_MS.saturating_sub(age_ms))
        } else {
            MonotonicTime::START
        };

        let known = known
            .iter()
            .find(|known| known.job.round == round && known.job.conflict_key == job.conflict_key);
        let mut candidate = Self {
            account: update.account(),
            job,
            suspicion,
            proven_at: known.and_then(|known| known.proven_at),
            listed_at: now,
            due_at,
            pause: None,
        };

        // Checks that have begun keep their pace while nothing changes.
        if let Some(known) = known
            && known.pause.is_some()
            && known.suspicion == suspicion
            && known.job.is_stopped == update.is_stopped
        {
            candidate.due_at = known.due_at;
            candidate.pause = known.pause;
        }
        Some(candidate)
    }
}

/// Runs an observer until `stop` completes.
///
/// # Errors
/// [`RunError`].
pub fn observe(
    config: Config,
    key: Box<dyn InitiatorKey>,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_observer(config, key, stop))
}

async fn run_observer(
    config: Config,
    key: Box<dyn InitiatorKey>,
    stop: BoxFuture<'static, ()>,
) -> Result<(), RunError> {
    let chains = Arc::new(service::chains(&config)?);
    let metrics = Arc::new(Metrics::default());

    let watch = async {
        let cluster = Cluster::open(&config, key, Arc::clone(&metrics)).await?;
        tracing::info!(id = config.id, "observer started");

        let mut feed = Feed::new(&config.id, None);
        let mut candidates = BTreeMap::new();
        loop {
            for update in feed.next(&cluster).await.updates {
                track(&mut candidates, &update);
            }
            let now = MonotonicTime::now();
            candidates.retain(|_, rounds| {
                rounds.iter().any(|round| now.ms_since(round.listed_at) <= UNLISTED_MS)
            });
            for candidate in candidates.values_mut().flatten() {
                check_if_due(&cluster, &chains, candidate).await;
            }
        }
    };

    let work = async {
        tokio::select! {
            end = watch => end,
            () = stop => Ok(()),
        }
    };

    let reported = Arc::clone(&metrics);
    let fill = move |scrape: &mut _| reported.fill(scrape);
    service::supervise(&config, Arc::clone(&chains), Box::new(fill), Box::pin(work)).await
}

/// Replaces a transfer's candidates: its current round, and the earlier ones that a retry ended.
/// A transfer is `failed` only once all its signed rounds are observed.
fn track(candidates: &mut BTreeMap<Digest, Vec<Candidate>>, update: &TransferUpdate) {
    let id = update.transfer.digest();
    let known = candidates.remove(&id).unwrap_or_default();
    if update.is_closed() {
        return;
    }

    let mut rounds = Vec::new();
    for round in 0..=u8::try_from(update.round_ends.len()).unwrap_or(u8::MAX) {
        let needs_observation = match update.round_ends.get(usize::from(round)) {
            None | Some(RoundEnd::Retry(_)) => true,
            // The policy's observers may have changed since, which keeps the transfer from closing.
            Some(RoundEnd::Observed(_)) => update.state == Some(TransferState::Unknown),
            Some(RoundEnd::Waived(_)) => false,
        };
        if needs_observation && let Some(candidate) = Candidate::new(update, round, &known) {
            rounds.push(candidate);
        }
    }
    if !rounds.is_empty() {
        candidates.insert(id, rounds);
    }
}

/// Returns the relayer's last report, if it is about this round.
fn report_on(update: &TransferUpdate, round: u8) -> Option<&v1::ChainReport> {
    update.report.as_ref().filter(|report| report.round == u32::from(round))
}

/// Returns a round that has an attempt. Attempts are only hints, so they need not be authentic: the
/// observation names the conflict key, and nodes compare it with the round's.
fn job_of(update: &TransferUpdate, round: u8) -> Option<Job> {
    let id = update.transfer.digest();
    let mut conflict_key = None;
    let mut attempts: Vec<Arc<AttemptRecord>> = Vec::new();
    for ListedAttempt { attempt, hash } in &update.attempts {
        let mut claims = attempt.payload.claims.iter();
        let claim = claims.find(|claim| claim.transfer.digest() == id && claim.round() == round);
        let Some(claim) = claim else { continue };
        // The round's first attempt sets its conflict key.
        if *conflict_key.get_or_insert(claim.conflict_key) != claim.conflict_key {
            continue;
        }

        let state = match hash.clone() {
            Some(hash) => AttemptState::Signed(SignedTransaction { bytes: Vec::new(), hash }),
            None => AttemptState::Signing,
        };
        attempts.push(Arc::new(record_of(attempt, state)));
    }

    let intent = update.transfer.intent();
    Some(Job {
        id,
        round,
        transfer: Arc::new(update.transfer.clone()),
        payment: Arc::clone(&update.payment),
        created_ms: intent.created_ms,
        expires_ms: intent.expires_ms,
        fee_cap: update.fee_cap,
        unit: update.unit.clone(),
        may_attempt: false,
        is_abandoned: false,
        is_stopped: update.is_stopped,
        is_unsignable: false,
        has_lost_signature: false,
        is_on_hold: false,
        conflict_key: Some(conflict_key?),
        attempts,
        earlier_attempts: Vec::new(),
        reported_hash: report_on(update, round).map(|report| report.transaction_hash.clone()),
        progress: Progress::Pending,
    })
}

async fn check_if_due(cluster: &Cluster, chains: &Chains, candidate: &mut Candidate) {
    if MonotonicTime::now() < candidate.due_at {
        return;
    }

    let pause = BACKOFF.after(candidate.pause.unwrap_or_default());
    candidate.pause = Some(pause);
    candidate.due_at = MonotonicTime::now().plus_ms(to_ms(pause));

    let transfer = hex::encode(candidate.job.id);
    let round = candidate.job.round;
    match check(cluster, chains, candidate).await {
        Ok(Some(block)) if candidate.proven_at.is_none() => {
            candidate.proven_at = Some(block);
            cluster.metrics.count(Event::Observed);
            tracing::info!(transfer, round, block, "observed a round as unpaid");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(transfer, round, error, "failed to check a round; will retry"),
    }
}

/// Signs and submits an observation if the chain proves it, and returns its block.
async fn check(
    cluster: &Cluster,
    chains: &Chains,
    Candidate { account, job, proven_at, .. }: &Candidate,
) -> Result<Option<u64>, String> {
    let block = match proven_at {
        Some(block) => Some(*block),
        None => prove_unpaid(chains.open(&cluster.client, account).await?, job).await?,
    };
    let Some(block) = block else { return Ok(None) };
    let Some(conflict_key) = job.conflict_key else { return Ok(None) };

    let observer = cluster.id.clone();
    let observation =
        Observation { observer, transfer: job.id, round: job.round, conflict_key, block };
    let signature = cluster.sign_hash(observation.signed_hash()).await;
    let signature = signature.map_err(|error| error.to_string())?;
    let signed_observation = SignedObservation { observation, signature }.encode().into();

    let mut service = cluster.client.transfers_api();
    let call = service.submit_observation(v1::ObservationRequest { signed_observation });
    let sent = cluster.client.with_extended_timeout(Duration::ZERO, call).await;
    sent.map(|_| Some(block)).map_err(|error| error.to_string())
}

async fn prove_unpaid(mut open: OpenAccount, job: &Job) -> Result<Option<u64>, String> {
    if !open.account.matches(job.transfer.intent()) {
        return Err("the wallet has another chain or key than the transfer".to_owned());
    }
    open.driver.observe(job).await.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use quorate_chain_access::{evm::FACTORY, scripted_chain};
    use quorate_policy::{
        amount::Amount,
        chain::{Address, Asset},
    };
    use serde_json::Value;

    use super::*;
    use crate::fixtures;

    fn retried() -> TransferUpdate {
        let retry = RoundEnd::Retry(fixtures::transfer());
        let listed =
            |ended, key| ListedAttempt { attempt: fixtures::attempt(ended, key), hash: None };
        TransferUpdate {
            transfer: fixtures::transfer(),
            payment: Arc::new(fixtures::payment(Asset::Native)),
            fee_cap: Amount::ZERO,
            unit: None,
            state: TransferState::parse("unknown"),
            may_attempt: false,
            is_stopped: true,
            has_lost_signature: false,
            awaits_repetition: false,
            round_ends: vec![retry.clone()],
            attempts: vec![listed(Vec::new(), 1), listed(vec![retry], 2)],
            report: None,
        }
    }

    #[test]
    fn a_report_restarts_the_checks_and_a_proof_holds_for_one_key() {
        let (mut update, mut candidates) = (retried(), BTreeMap::new());
        let at_once = MonotonicTime::START;
        let later = at_once.plus_ms(9);
        track(&mut candidates, &update);
        for it in candidates.values_mut().flatten() {
            (it.proven_at, it.due_at, it.pause) = (Some(7), later, Some(BACKOFF.first()));
        }
        let mut after = |update: &TransferUpdate| {
            track(&mut candidates, update);
            Vec::from_iter(candidates.values().flatten().map(|it| (it.proven_at, it.due_at)))
        };
        update.report =
            Some(v1::ChainReport { round: 1, outcome: "unpaid".to_owned(), ..Default::default() });
        assert_eq!(after(&update), [(Some(7), later), (Some(7), at_once)]);
        update.attempts[0].attempt = fixtures::attempt(Vec::new(), 3);
        assert_eq!(after(&update), [(None, at_once), (Some(7), at_once)]);
    }

    #[test]
    fn rounds_that_a_retry_ended_are_checked_too() {
        let mut candidates = BTreeMap::new();
        track(&mut candidates, &retried());
        let rounds = candidates.values().flatten().map(|it| (it.job.round, it.job.conflict_key));
        assert_eq!(Vec::from_iter(rounds), [(0, Some([1; 32])), (1, Some([2; 32]))]);
    }

    #[tokio::test]
    async fn a_transfer_is_not_looked_up_on_another_chain() {
        let address = Address::Ethereum([1; 20]);
        let account =
            scripted_chain::account("ethereum:5", (address, &[]), |_, _| Value::Null).await;
        let driver = (FACTORY.create)(account.clone()).expect("a driver");
        let job = scripted_chain::job(Asset::Native, address, 0);
        let result = prove_unpaid(OpenAccount { account, factory: FACTORY, driver }, &job).await;
        assert!(result.is_err_and(|error| error.contains("another chain")));
    }
}
