//! Reports the allowances of each EVM wallet to the coordinator, revokes those that console users
//! ask for, and checks that no main address is *delegated*: has code, which can move its coins.
//!
//! A *search* finds the candidates for allowances in the logs of each endpoint's blocks.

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

/// A value that was read from the chain.
struct Cached<T> {
    value: T,
    read_at: Instant,
}

impl<T> Cached<T> {
    fn new(value: T) -> Self {
        Self { value, read_at: Instant::now() }
    }

    fn is_fresh(&self, watcher: &Watcher) -> bool {
        let lifetime = watcher.settings.allowance_interval.saturating_mul(REFRESH_INTERVALS);
        self.read_at.elapsed() < lifetime
    }
}

/// The cached state and the revocations of one wallet's main address.
#[derive(Default)]
struct WatchedWallet {
    has_code: Option<Cached<bool>>,
    list: Option<Cached<AllowanceList>>,
    /// By the allowance's id.
    revocations: BTreeMap<String, Revocation>,
}

/// The task of one EVM chain.
pub(super) struct Reporter {
    allowances: Allowances,
    revoker: Option<Arc<Initiator>>,
    /// By id and address.
    wallets: BTreeMap<(String, String), WatchedWallet>,
    /// The ids of the wallets whose last report has failed.
    failing: BTreeSet<String>,
}

fn to_wire(allowance: &Allowance, revocation: Option<&Revocation>) -> v1::Allowance {
    v1::Allowance {
        standard: allowance.standard.as_str().to_owned(),
        token: allowance.token.to_string(),
        spender: allowance.spender.to_string(),
        amount: allowance.amount.to_string(),
        expires_ms: allowance.expires_ms.unwrap_or(0),
        problem: revocation.map(|last| last.problem.clone()).unwrap_or_default(),
    }
}

impl WatchedWallet {
    /// Sends a report, and returns the ids of the allowances that console users want revoked.
    async fn report(
        &self,
        watcher: &Watcher,
        wallet: &Wallet,
        list: &AllowanceList,
        may_revoke: bool,
    ) -> Result<BTreeSet<String>, Error> {
        let cluster = &watcher.cluster;
        let client = &cluster.client;
        let reported = list.allowances.iter().take(MAX_REPORTED);
        let reported =
            reported.map(|allowance| to_wire(allowance, self.revocations.get(&allowance.id())));
        let omitted =
            list.allowances.len().saturating_sub(MAX_REPORTED).saturating_add(list.omitted);
        let report = v1::AllowanceReport {
            cluster_id: client.cluster_id().to_owned(),
            guardian: cluster.id.clone(),
            issued_ms: now_ms(),
            wallet: wallet.id.clone(),
            block: list.block,
            allowances: reported.collect(),
            omitted: u32::try_from(omitted).unwrap_or(u32::MAX),
            may_revoke,
        }
        .encode_to_vec();

        let signature = cluster.sign_hash(allowance_report_hash(&report)).await?.to_vec().into();
        let mut service = client.allowances_api();
        let call = service
            .report_allowances(v1::SignedAllowanceReport { report: report.into(), signature });
        let requested = client.with_extended_timeout(Duration::ZERO, call).await?.allowances;

        let id = |v1::Allowance { standard, token, spender, .. }| {
            format!("{standard}-{token}-{spender}")
        };
        Ok(requested.into_iter().map(id).collect())
    }

    /// Revokes an allowance, or resumes its revocation, unless the last try is recent.
    async fn revoke(
        &mut self,
        watcher: &Watcher,
        source: &Allowances,
        revoker: &Initiator,
        allowance: &Allowance,
    ) {
        let ended_at = self.revocations.get(&allowance.id()).and_then(|last| last.ended_at);
        if ended_at.is_some_and(|at| at.elapsed() < REVOCATION_PAUSE) {
            return;
        }

        let client = &watcher.cluster.client;
        let policy = watcher.cluster.policy();
        let result = source.revoke(client, &policy, revoker, allowance, SIGNING_WAIT).await;
        let is_waiting =
            matches!(result, Err(ChainError::Cluster(Error::Ask(_) | Error::Retry(_))));
        let problem = result.err().map(|error| printable(&error.to_string())).unwrap_or_default();
        tracing::info!(allowance = allowance.id(), problem, "revocation");

        let ended_at = if is_waiting { None } else { Some(Instant::now()) };
        self.revocations.insert(allowance.id(), Revocation { ended_at, problem });
    }

    /// Returns whether the address has just been found to have code.
    async fn gained_code(
        &mut self,
        watcher: &Watcher,
        source: &Allowances,
        wallet: &Wallet,
    ) -> Result<bool, ChainError> {
        if self.has_code.as_ref().is_some_and(|has_code| has_code.is_fresh(watcher)) {
            return Ok(false);
        }

        let had_code = self.is_delegated();
        let has_code = source.has_code(wallet).await?;
        self.has_code = Some(Cached::new(has_code));
        Ok(has_code && !had_code)
    }

    fn is_delegated(&self) -> bool {
        self.has_code.as_ref().is_some_and(|has_code| has_code.value)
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
        let list = match self.list.take() {
            Some(list)
                if list.is_fresh(watcher) && !source.has_changed(wallet, list.value.block) =>
            {
                list
            }
            _ => Cached::new(source.read(wallet, &watcher.cluster.policy(), block).await?),
        };
        let ids: BTreeSet<String> = list.value.allowances.iter().map(Allowance::id).collect();
        self.revocations.retain(|id, _| ids.contains(id));

        let answer = self.report(watcher, wallet, &list.value, revoker.is_some()).await;
        if let Ok(requested) = &answer
            && let Some(revoker) = revoker
        {
            for allowance in &list.value.allowances {
                // Only known tokens are revoked. A spam token could ask for fees without end.
                if allowance.is_known && requested.contains(&allowance.id()) {
                    self.revoke(watcher, source, revoker, allowance).await;
                }
            }
        }

        // A token need not report a revocation, so one must not be repeated from an old list.
        if self.revocations.is_empty() {
            self.list = Some(list);
        }
        answer?;
        Ok(())
    }
}

/// Creates a reporter for each EVM chain.
pub(super) fn for_chains(chains: &Chains, revoker: Option<Initiator>) -> Vec<Reporter> {
    let revoker = revoker.map(Arc::new);
    let sources = chains.iter().filter_map(|(settings, endpoints)| {
        Allowances::new(settings.chain, endpoints, settings.allowances_from_block)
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
            tracing::warn!(wallet, %error, "failed to report allowances; retrying");
        }
    }

    async fn watched_wallets(&mut self, watcher: &Watcher) -> Vec<Wallet> {
        let policy = watcher.cluster.policy();
        let chain = self.allowances.chain();
        let mut found = Vec::new();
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

    /// Raises an alert for each main address that has gained code.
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
            wallets.iter().all(|wallet| wallet.id != *id || wallet.address == *address)
        });
        let delegated = self.wallets.values().filter(|wallet| wallet.is_delegated()).count();
        watcher.metrics.set_delegated(chain, delegated);
        Ok(())
    }
}

impl Task for Reporter {
    fn name(&self) -> String {
        "allowances".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let chain = self.allowances.chain();
        // The followers' heads cost no call. They descend, so a quorum has the one at its position.
        let heads = watcher.database.transact(move |tx| followers::heads(tx, chain)).await?;
        let quorum = watcher.directories.get(chain).map(|directory| directory.quorum);
        let agreed = quorum.and_then(|quorum| heads.get(quorum.checked_sub(1)?));
        let Some(block) = agreed.map(|head| head.height) else { return Ok(Wait::For(RETRY_PAUSE)) };

        let wallets = self.watched_wallets(watcher).await;
        self.check_code(watcher, &wallets).await?;

        let saved = watcher.database.transact(move |tx| approvals::load(tx, chain)).await?;
        self.allowances.restore(&wallets, saved);
        // An endpoint may answer with no logs for blocks that it lacks.
        let last_block_of = |name: &str| {
            let head = heads.iter().find(|head| head.endpoint == name);
            head.map_or(0, |head| head.height.min(block))
        };
        let policy = watcher.cluster.policy();
        let deadline = Instant::now().checked_add(SEARCH_SLICE);
        let results = self.allowances.search(&policy, &last_block_of, deadline, &|_, _| ()).await;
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
            } else if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
                self.fail(&wallet.id, error);
            }
        }

        // An endpoint's result is `false` while its search has blocks left.
        let is_unfinished = results.contains(&Ok(false));
        Ok(if is_unfinished { Wait::None } else { Wait::For(watcher.settings.allowance_interval) })
    }
}
