//! Reports the allowances of each EVM wallet to the coordinator, revokes those that console users
//! ask for, and checks that no main address runs delegated code.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use prost::Message as _;
use quorate_client::{Error, internal};
use quorate_policy::{chain::Chain, document::Wallet, internal::watcher::allowance_report_hash};
use quorate_proto::v1;

use super::{StepError, Task, Wait, Watcher, events, store};
use crate::{
    chains::{
        access::ChainError,
        configured::Chains,
        evm::{Allowance, AllowanceList, Allowances},
    },
    programs::initiator::Initiator,
    text::printable,
    time::now_ms,
};

const LOG_TARGET: &str = "quorate_relayer::watcher::allowances";

/// The most allowances in a report.
const MAX_REPORTED: usize = 500;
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

struct WatchedWallet {
    allowances: Allowances,
    revocations: BTreeMap<String, Revocation>,
}

pub(super) struct Reporter {
    chains: Chains,
    revoker: Option<Initiator>,
    wallets: BTreeMap<String, WatchedWallet>,
    delegated: BTreeSet<String>,
    failing: BTreeSet<String>,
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
            wallet: wallet.id.to_string(),
            block: list.block,
            allowances: reported.map(|it| to_wire(it, self.revocations.get(&it.id()))).collect(),
            omitted: u32::try_from(omitted).unwrap_or(u32::MAX),
            may_revoke,
        }
        .encode_to_vec();
        let signature = cluster.sign_hash(allowance_report_hash(&report)).await?.to_vec().into();
        let mut service = internal::allowances(client);
        let call = service
            .report_allowances(v1::SignedAllowanceReport { report: report.into(), signature });
        Ok(internal::call(client, Duration::ZERO, call).await?.allowances)
    }

    async fn revoke(&mut self, watcher: &Watcher, revoker: &Initiator, allowance: &Allowance) {
        let ended_at = self.revocations.get(&allowance.id()).and_then(|it| it.ended_at);
        if ended_at.is_some_and(|at| at.elapsed() < REVOCATION_PAUSE) {
            return;
        }
        let (client, policy) = (&watcher.cluster.client, watcher.cluster.policy());
        let result =
            self.allowances.revoke(client, &policy, revoker, allowance, SIGNING_WAIT).await;
        let is_waiting =
            matches!(result, Err(ChainError::Cluster(Error::Ask(_) | Error::Retry(_))));
        let problem = result.err().map(|error| printable(&error.to_string())).unwrap_or_default();
        tracing::info!(target: LOG_TARGET, allowance = allowance.id(), problem, "revocation");
        let ended_at = (!is_waiting).then(Instant::now);
        self.revocations.insert(allowance.id(), Revocation { ended_at, problem });
    }
}

impl Reporter {
    pub(super) const fn new(chains: Chains, revoker: Option<Initiator>) -> Self {
        Self {
            chains,
            revoker,
            wallets: BTreeMap::new(),
            delegated: BTreeSet::new(),
            failing: BTreeSet::new(),
        }
    }

    /// Updates one wallet. Returns its address if it has just been found to have code.
    async fn update(
        &mut self,
        watcher: &Watcher,
        wallet: &Wallet,
    ) -> Result<Option<String>, ChainError> {
        let Some((settings, endpoints)) = self.chains.get(wallet.chain) else { return Ok(None) };
        let (id, account) =
            (wallet.id.to_string(), watcher.cluster.client.wallet(wallet.id.as_str()).await?);
        let watched = match self.wallets.remove(&id) {
            Some(known) if known.allowances.address() == account.address => known,
            _ => WatchedWallet {
                allowances: Allowances::new(account, endpoints, settings.allowances_from_block)?,
                revocations: BTreeMap::new(),
            },
        };
        let watched = self.wallets.entry(id.clone()).or_insert(watched);
        if !watched.allowances.has_code().await? {
            self.delegated.remove(&id);
        } else if self.delegated.insert(id) {
            return Ok(Some(watched.allowances.address().to_owned()));
        }
        let list = watched.allowances.list(&watcher.cluster.policy(), &|_, _| ()).await?;
        let ids: BTreeSet<String> = list.allowances.iter().map(Allowance::id).collect();
        watched.revocations.retain(|id, _| ids.contains(id));
        let requested = watched.report(watcher, wallet, &list, self.revoker.is_some()).await?;
        let Some(revoker) = &self.revoker else { return Ok(None) };
        let requested: BTreeSet<String> = requested
            .iter()
            .map(|it| format!("{}-{}-{}", it.standard, it.token, it.spender))
            .collect();
        // A spam token could ask for fees without end.
        for allowance in list.allowances.iter().filter(|it| it.is_known) {
            if requested.contains(&allowance.id()) {
                watched.revoke(watcher, revoker, allowance).await;
            }
        }
        Ok(None)
    }
}

impl Task for Reporter {
    fn name(&self) -> String {
        "allowances".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let policy = watcher.cluster.policy();
        for wallet in policy.wallets().values() {
            let id = wallet.id.as_str();
            if !matches!(wallet.chain, Chain::Ethereum(_))
                || watcher.settings.ignored_wallets.contains(id)
            {
                continue;
            }
            let delegated = match self.update(watcher, wallet).await {
                Ok(delegated) => delegated,
                Err(error) => {
                    if self.failing.insert(id.to_owned()) {
                        tracing::warn!(
                            target: LOG_TARGET,
                            wallet = id,
                            %error,
                            "failed to report allowances; retrying"
                        );
                    }
                    continue;
                }
            };
            self.failing.remove(id);
            if let Some(address) = delegated {
                let event = events::alert("account-delegated", now_ms())
                    .with("chain", wallet.chain.to_string())
                    .with("wallet", id)
                    .with("address", address)
                    .with("reason", "the address has code, which can move its coins unseen")
                    .with("next_step", "move the funds to a new key");
                watcher.write(move |tx| store::queue(tx, &event)).await?;
            }
        }
        watcher.metrics.set_delegated(self.delegated.len());
        Ok(Wait::For(watcher.settings.allowance_interval))
    }
}
