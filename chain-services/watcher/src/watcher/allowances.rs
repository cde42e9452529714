//! Reports the allowances of each EVM wallet to the coordinator, revokes those that console users
//! ask for, and checks that no main address runs delegated code.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prost::Message as _;
use quorate_chain_access::{
    access::ChainError,
    configured::Chains,
    evm::{Allowance, AllowanceList, Allowances},
    text::printable,
    time::now_ms,
};
use quorate_chain_common::{cluster::RETRY_PAUSE, initiator::Initiator};
use quorate_client::{Error, admin::Wallet};
use quorate_policy::report::allowance_report_hash;
use quorate_proto::v1;
use tokio::time::Instant;

use super::{
    StepError, Task, Wait, Watcher, events,
    store::{approvals, followers, outbox},
};
use crate::revocation::Revoke as _;

const LOG_TARGET: &str = "quorate_relayer::watcher::allowances";

/// The most allowances in a report.
const MAX_REPORTED: usize = 500;
/// The time after which a search saves its position and lets the reports go out.
const SEARCH_SLICE: Duration = Duration::from_secs(10);
/// The intervals after which code and allowances are read again, even without an event.
const REFRESH_INTERVALS: u32 = 10;
/// The wait for a signature. A revocation that needs approvals is resumed in a later step.
const SIGNING_WAIT: Duration = Duration::from_secs(10);
/// The pause after a revocation was sent or has failed. Each try may cost a fee.
const REVOCATION_PAUSE: Duration = Duration::from_secs(600);

/// The last try to revoke an allowance.
struct Revocation {
    /// `None` while it waits for approvals.
    ended_at: Option<Instant>,
    problem: String,
}

#[derive(Default)]
struct WatchedWallet {
    /// The last result of the check for code, and its time.
    has_code: Option<(bool, Instant)>,
    /// The last allowances that were read, and the time.
    list: Option<(AllowanceList, Instant)>,
    revocations: BTreeMap<String, Revocation>,
}

/// The task of one EVM chain.
pub(super) struct Reporter {
    allowances: Allowances,
    revoker: Option<Arc<Initiator>>,
    /// By id and address.
    wallets: BTreeMap<(String, String), WatchedWallet>,
    failing: BTreeSet<String>,
}

fn is_fresh(watcher: &Watcher, read_at: Instant) -> bool {
    read_at.elapsed() < watcher.settings.allowance_interval.saturating_mul(REFRESH_INTERVALS)
}

fn to_wire(allowance: &Allowance, revocation: Option<&Revocation>) -> v1::Allowance {
    v1::Allowance {
        standard: allowance.standard.as_str().to_owned(),
        token: allowance.token.to_string(),
        spender: allowance.spender.to_string(),
        amount: allowance.amount.to_string(),
        expires_ms: allowance.expires_ms.unwrap_or(0),
        problem: revocation.map(|it| it.problem.clone()).unwrap_or_default(),
    }
}

impl WatchedWallet {
    /// Sends a report, and returns the allowances that console users want revoked.
    async fn report(
        &self,
        watcher: &Watcher,
        wallet: &Wallet,
        list: &AllowanceList,
        may_revoke: bool,
    ) -> Result<Vec<v1::Allowance>, Error> {
        let (cluster, client) = (&watcher.cluster, &watcher.cluster.client);
        let reported = list.allowances.iter().take(MAX_REPORTED);
        let omitted =
            list.allowances.len().saturating_sub(MAX_REPORTED).saturating_add(list.omitted);
        let report = v1::AllowanceReport {
            cluster_id: client.cluster_id().to_owned(),
            guardian: cluster.id.clone(),
            issued_ms: now_ms(),
            wallet: wallet.id.clone(),
            block: list.block,
            allowances: reported.map(|it| to_wire(it, self.revocations.get(&it.id()))).collect(),
            omitted: u32::try_from(omitted).unwrap_or(u32::MAX),
            may_revoke,
        }
        .encode_to_vec();

        let signature = cluster.sign_hash(allowance_report_hash(&report)).await?.to_vec().into();
        let mut service = client.allowances_api();
        let call = service
            .report_allowances(v1::SignedAllowanceReport { report: report.into(), signature });
        Ok(client.with_extended_timeout(Duration::ZERO, call).await?.allowances)
    }

    async fn revoke(
        &mut self,
        watcher: &Watcher,
        source: &Allowances,
        revoker: &Initiator,
        allowance: &Allowance,
    ) {
        let ended_at = self.revocations.get(&allowance.id()).and_then(|it| it.ended_at);
        if ended_at.is_some_and(|at| at.elapsed() < REVOCATION_PAUSE) {
            return;
        }
        let (client, policy) = (&watcher.cluster.client, watcher.cluster.policy());
        let result = source.revoke(client, &policy, revoker, allowance, SIGNING_WAIT).await;
        let is_waiting =
            matches!(result, Err(ChainError::Cluster(Error::Ask(_) | Error::Retry(_))));
        let problem = result.err().map(|error| printable(&error.to_string())).unwrap_or_default();
        tracing::info!(target: LOG_TARGET, allowance = allowance.id(), problem, "revocation");
        let ended_at = (!is_waiting).then(Instant::now);
        self.revocations.insert(allowance.id(), Revocation { ended_at, problem });
    }

    /// Returns whether the address has just been found to have code.
    async fn gained_code(
        &mut self,
        watcher: &Watcher,
        source: &Allowances,
        wallet: &Wallet,
    ) -> Result<bool, ChainError> {
        if self.has_code.is_some_and(|(_, at)| is_fresh(watcher, at)) {
            return Ok(false);
        }
        let (had_code, has_code) = (self.is_delegated(), source.has_code(wallet).await?);
        self.has_code = Some((has_code, Instant::now()));
        Ok(has_code && !had_code)
    }

    fn is_delegated(&self) -> bool {
        self.has_code.is_some_and(|(has_code, _)| has_code)
    }

    /// Reports the allowances, which must be searched up to `block`, and revokes the requested ones.
    async fn update(
        &mut self,
        watcher: &Watcher,
        source: &Allowances,
        revoker: Option<&Initiator>,
        wallet: &Wallet,
        block: u64,
    ) -> Result<(), ChainError> {
        let (list, read_at) = match self.list.take() {
            Some((list, at))
                if is_fresh(watcher, at) && !source.has_changed(wallet, list.block) =>
            {
                (list, at)
            }
            _ => (source.read(wallet, &watcher.cluster.policy(), block).await?, Instant::now()),
        };

        let ids: BTreeSet<String> = list.allowances.iter().map(Allowance::id).collect();
        self.revocations.retain(|id, _| ids.contains(id));
        let answer = self.report(watcher, wallet, &list, revoker.is_some()).await;
        let requested: BTreeSet<String> = answer
            .iter()
            .flatten()
            .map(|it| format!("{}-{}-{}", it.standard, it.token, it.spender))
            .collect();

        // A spam token could ask for fees without end.
        for allowance in list.allowances.iter().filter(|it| it.is_known) {
            if let Some(revoker) = revoker
                && requested.contains(&allowance.id())
            {
                self.revoke(watcher, source, revoker, allowance).await;
            }
        }

        // A token need not report a revocation, so one must not be repeated from an old list.
        self.list = self.revocations.is_empty().then_some((list, read_at));
        Ok(answer.map(drop)?)
    }
}

/// Creates a reporter for each EVM chain.
pub(super) fn for_chains(chains: &Chains, revoker: Option<Initiator>) -> Vec<Reporter> {
    let revoker = revoker.map(Arc::new);
    let sources = chains.iter().filter_map(|(it, endpoints)| {
        Allowances::new(it.chain, endpoints, it.allowances_from_block)
    });
    let reporter = |allowances| Reporter {
        allowances,
        revoker: revoker.clone(),
        wallets: BTreeMap::new(),
        failing: BTreeSet::new(),
    };
    sources.map(reporter).collect()
}

impl Reporter {
    /// Logs the first of a wallet's consecutive failures.
    fn fail(&mut self, wallet: &str, error: &dyn std::fmt::Display) {
        if self.failing.insert(wallet.to_owned()) {
            tracing::warn!(target: LOG_TARGET, wallet, %error, "failed to report allowances; retrying");
        }
    }

    async fn watched_wallets(&mut self, watcher: &Watcher) -> Vec<Wallet> {
        let (policy, chain, mut found) =
            (watcher.cluster.policy(), self.allowances.chain(), Vec::new());
        for wallet in policy.wallets().values() {
            let id = wallet.id.as_str();
            if wallet.chain == chain && !watcher.settings.ignored_wallets.contains(id) {
                match watcher.cluster.client.reported_wallet(id).await {
                    Ok(wallet) => found.push(wallet),
                    Err(error) => self.fail(id, &error),
                }
            }
        }
        found
    }

    async fn check_code(&mut self, watcher: &Watcher, wallets: &[Wallet]) -> Result<(), StepError> {
        let chain = self.allowances.chain();
        for wallet in wallets {
            let watched =
                self.wallets.entry((wallet.id.clone(), wallet.address.clone())).or_default();
            match watched.gained_code(watcher, &self.allowances, wallet).await {
                Ok(false) => {}
                Ok(true) => {
                    let event = events::alert("account-delegated", now_ms())
                        .with("chain", chain.to_string())
                        .with("wallet", wallet.id.as_str())
                        .with("address", wallet.address.as_str())
                        .with("reason", "the address has code, which can move its coins unseen")
                        .with("next_step", "move the funds to a new key");
                    watcher.write(move |tx| outbox::queue(tx, &event)).await?;
                }
                Err(error) => self.fail(&wallet.id, &error),
            }
        }

        // A wallet that has moved to a new key no longer counts with its old address.
        self.wallets.retain(|(id, address), _| {
            wallets.iter().all(|it| it.id != *id || it.address == *address)
        });
        watcher
            .metrics
            .set_delegated(chain, self.wallets.values().filter(|it| it.is_delegated()).count());
        Ok(())
    }
}

impl Task for Reporter {
    fn name(&self) -> String {
        "allowances".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let chain = self.allowances.chain();
        // The followers' heads cost no call.
        let heads = watcher.database.transact(move |tx| followers::heads(tx, chain)).await?;
        let agreed =
            watcher.directories.get(chain).and_then(|it| heads.get(it.quorum.checked_sub(1)?));
        let Some(block) = agreed.map(|head| head.height) else { return Ok(Wait::For(RETRY_PAUSE)) };
        let wallets = self.watched_wallets(watcher).await;
        self.check_code(watcher, &wallets).await?;

        let saved = watcher.database.transact(move |tx| approvals::load(tx, chain)).await?;
        self.allowances.restore(&wallets, saved);
        // An endpoint may answer with no logs for blocks that it lacks.
        let last = |name: &str| {
            let head = heads.iter().find(|head| head.endpoint == name);
            head.map_or(0, |head| head.height.min(block))
        };
        let (policy, deadline) =
            (watcher.cluster.policy(), Instant::now().checked_add(SEARCH_SLICE));
        let results = self.allowances.search(&policy, &last, deadline, &|_, _| ()).await;
        let saved = self.allowances.saved();
        watcher.database.transact(move |tx| approvals::save(tx, chain, &saved)).await?;

        for wallet in &wallets {
            let watched =
                self.wallets.entry((wallet.id.clone(), wallet.address.clone())).or_default();
            if self.allowances.is_searched(wallet, block) {
                let revoker = self.revoker.as_deref();
                match watched.update(watcher, &self.allowances, revoker, wallet, block).await {
                    Ok(()) => self.failing.retain(|id| *id != wallet.id),
                    Err(error) => self.fail(&wallet.id, &error),
                }
            } else if let Some(error) = results.iter().find_map(|it| it.as_ref().err()) {
                self.fail(&wallet.id, error);
            }
        }
        let is_unfinished = results.contains(&Ok(false));
        Ok(if is_unfinished { Wait::None } else { Wait::For(watcher.settings.allowance_interval) })
    }
}
