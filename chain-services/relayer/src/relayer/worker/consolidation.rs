//! Reads the deposit addresses whose coins a consolidation may spend.
//!
//! A *consolidation* is a Bitcoin transfer that gathers the coins of many deposit addresses, its
//! *sources*, in one transaction. They are chosen anew for each *round*, which is one try to pay
//! the transfer from a fixed first coin. A *job* is a transfer's active round.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_chain_access::driver::{DepositSources, Digest, Job};
use quorate_client::{
    Client, Error,
    transfer::{
        funded::{FundedAddress, funded_addresses},
        sweeps::MAX_CONSOLIDATED_COINS,
    },
};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

use super::{Timer, Worker, round::RoundId, tasks::TaskResult};
use crate::relayer::Relayer;

/// The time after which the sources of a consolidation that has not started are read again. It is
/// long because the coins of each new source must be found by a scan of the chain's UTXO set.
const REFRESH_PAUSE: Duration = Duration::from_secs(10 * 60);
/// The same time if the last reading failed or found none.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// The sources of the oldest consolidation that has no attempt.
#[derive(Debug, Default)]
pub(super) struct Consolidation {
    round: Option<RoundId>,
    pub(super) sources: Option<Arc<DepositSources>>,
    is_reading: bool,
    timer: Timer,
}

impl Consolidation {
    /// Forgets the sources if they were read for another round.
    fn set_round(&mut self, round: Option<RoundId>) {
        if self.round != round {
            self.round = round;
            self.sources = None;
            self.timer = Timer::default();
        }
    }

    /// Returns whether the sources are missing or old, and if so notes that they are being read.
    fn start_reading(&mut self) -> bool {
        let has_sources =
            self.sources.as_ref().is_some_and(|sources| !sources.addresses.is_empty());
        let pause = if has_sources { REFRESH_PAUSE } else { RETRY_PAUSE };
        if self.is_reading || !self.timer.fire(pause) {
            return false;
        }

        self.is_reading = true;
        true
    }
}

/// Returns the addresses on the active block lists.
async fn blocked_addresses(client: &Client) -> Result<BTreeSet<Address>, Error> {
    let restrictions = client.restrictions().await?;
    let lists = restrictions.iter().filter_map(|active| active.restriction.block_list());
    Ok(lists.flat_map(|list| &list.addresses).copied().collect())
}

/// Returns the unmarked addresses with the highest balances above the threshold. An address is
/// *marked* if it got block-listed funds, or has unexplained ones.
///
/// The balances are the coordinator's and unverified. False ones cannot lose funds, because the
/// addresses are derived here, and the coins stay in the wallet.
async fn read_sources(
    relayer: &Relayer,
    wallet: &str,
    transfer: Digest,
    threshold: Amount,
) -> Result<DepositSources, Error> {
    let client = &relayer.cluster.client;
    // The nodes check a deposit address against the block lists only if the request names it, and a
    // consolidation names none. Its block-listed sources must therefore be left out here.
    let blocked = blocked_addresses(client).await?;

    let selector = |address: &FundedAddress| format!("{wallet}/{}", address.child);
    // An address with a worker may be about to spend its coins itself.
    let select = |address: &FundedAddress| {
        address.amount > threshold && !address.is_marked && !relayer.has_worker(&selector(address))
    };
    let funded =
        funded_addresses(client, (wallet, Asset::Native), MAX_CONSOLIDATED_COINS, select).await?;

    let mut addresses = Vec::new();
    for source in funded {
        let derived = match client.reported_wallet(&selector(&source)).await {
            Ok(derived) => derived,
            // The books keep addresses that the wallet's range no longer has.
            Err(Error::Fix(_)) => continue,
            Err(error) => return Err(error),
        };
        if Address::parse(&derived.address).is_ok_and(|address| !blocked.contains(&address)) {
            // The watcher has checked the address's deposits up to this block only.
            addresses.push((derived, source.block));
        }
    }
    Ok(DepositSources { transfer, addresses })
}

impl Worker {
    /// Starts to read the sources of the next consolidation, if they are missing or old.
    pub(super) fn request_sources(&mut self, jobs: &[Job]) {
        // A round gets its conflict key, here the first coin, with its first transaction.
        let mut unstarted = jobs.iter().filter(|job| job.may_attempt && job.conflict_key.is_none());
        let account = &self.open.account;
        let next = unstarted.find_map(|job| Some((job, account.consolidation_threshold(job)?)));
        let Some((job, threshold)) = next else {
            self.consolidation.set_round(None);
            return;
        };

        let transfer = job.id;
        self.consolidation.set_round(Some(RoundId { transfer, number: job.round }));
        if !self.consolidation.start_reading() {
            return;
        }

        let relayer = Arc::clone(&self.relayer);
        let wallet = self.name.clone();
        self.tasks.spawn(async move {
            TaskResult::Sources(read_sources(&relayer, &wallet, transfer, threshold).await)
        });
    }

    /// Stores the sources that were read, and has the worker plan with them at once.
    pub(super) fn on_sources(&mut self, result: Result<DepositSources, Error>) {
        if let Err(error) = &result {
            tracing::warn!(
                account = self.name,
                %error,
                "failed to read the books; retrying"
            );
        }

        self.consolidation.is_reading = false;
        self.consolidation.sources = result.ok().map(Arc::new);
        self.schedule.restart();
    }
}
