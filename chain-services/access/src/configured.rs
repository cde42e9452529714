//! The configured chains, each with its endpoints and its driver.

use std::{collections::BTreeMap, sync::Arc};

use quorate_client::Client;
use quorate_policy::{chain::Chain, wallet_selector::wallet_id};

use crate::{
    driver::{Account, Driver, DriverFactory},
    families,
    rpc::{Endpoints, Priority},
    settings::ChainSettings,
    tracker::{ChainStatus, ChainTracker},
};

/// The configured chains.
#[derive(Debug)]
pub struct Chains(BTreeMap<Chain, ConfiguredChain>);

#[derive(Clone, Debug)]
struct ConfiguredChain {
    settings: Arc<ChainSettings>,
    endpoints: Endpoints,
    factory: DriverFactory,
    tracker: Arc<ChainTracker>,
}

/// An account with its driver.
pub struct OpenAccount {
    /// The sending address.
    pub account: Account,
    /// The entry points of its chain's family.
    pub factory: DriverFactory,
    /// Its own driver.
    pub driver: Box<dyn Driver>,
}

impl Chains {
    /// Prepares the endpoints of each chain. Nothing is called yet.
    pub fn of(chains: &[Arc<ChainSettings>]) -> Result<Self, String> {
        let mut configured = BTreeMap::new();
        for settings in chains {
            let chain = settings.chain;
            let factory =
                families::factory(chain).ok_or_else(|| format!("{chain} is unsupported"))?;
            let endpoints = Endpoints::new(chain, &settings.rpc, factory.identify)?;
            let tracker = Arc::new(ChainTracker::new(
                endpoints.clone(),
                factory.head,
                settings.poll_interval,
            ));
            let settings = Arc::clone(settings);
            configured.insert(chain, ConfiguredChain { settings, endpoints, factory, tracker });
        }
        Ok(Self(configured))
    }

    /// Returns each chain's settings and endpoints.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<ChainSettings>, &Endpoints)> {
        self.0.values().map(|entry| (&entry.settings, &entry.endpoints))
    }

    /// Returns the settings and endpoints of one chain.
    pub fn get(&self, chain: Chain) -> Option<(Arc<ChainSettings>, Endpoints)> {
        self.0.get(&chain).map(|entry| (Arc::clone(&entry.settings), entry.endpoints.clone()))
    }

    /// Returns each chain's endpoints.
    pub fn endpoints(&self) -> impl Iterator<Item = (Chain, &Endpoints)> {
        self.0.iter().map(|(chain, entry)| (*chain, &entry.endpoints))
    }

    /// Returns each chain's latest readings.
    pub fn statuses(&self) -> impl Iterator<Item = (Chain, ChainStatus)> {
        self.0.iter().map(|(chain, entry)| (*chain, entry.tracker.status()))
    }

    /// Creates the driver for the account with this selector.
    pub async fn open(&self, client: &Client, selector: &str) -> Result<OpenAccount, String> {
        let wallet = client.reported_wallet(selector).await.map_err(|error| error.to_string())?;
        let chain = Chain::parse(&wallet.chain).map_err(|error| error.to_string())?;
        let Some(ConfiguredChain { settings, endpoints, factory, tracker }) =
            self.0.get(&chain).cloned()
        else {
            return Err(format!("{chain} is not configured; add a [chain.NAME] table for it"));
        };
        let main =
            client.reported_wallet(wallet_id(selector)).await.map_err(|error| error.to_string())?;

        // The calls of sweeps queue behind those of withdrawals.
        let is_main = wallet_id(selector) == selector;
        let endpoints = if is_main { endpoints } else { endpoints.with_priority(Priority::Blocks) };
        let account = Account { wallet, main, chain, endpoints, settings, tracker };
        Ok(OpenAccount { driver: (factory.create)(account.clone())?, account, factory })
    }
}
