//! The tables `[chain.NAME]` and `[endpoint.NAME]` of a configuration file.

mod defaults;
mod endpoint;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_host::settings::{
    Tables,
    value::{DAY, MINUTE, Text, converted, duration, integer},
};
use quorate_policy::{chain::Chain, installed::networks::is_test_network, payload::MAX_CLAIMS};
use serde::{Deserialize, Deserializer};

use self::defaults::ChainDefaults;
pub(crate) use self::endpoint::{Credentials, EndpointSettings};
use crate::families;

const MAX_CHAINS: usize = 64;
const MAX_ENDPOINTS: usize = 256;
const MAX_ENDPOINTS_PER_CHAIN: usize = 16;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_CANCEL_MS: u64 = 600_000;
const DEFAULT_IN_FLIGHT: u8 = 64;
/// The HTTP client keeps this many idle connections open.
const CONNECTIONS: usize = 8;
const MAX_BLOCK: u64 = 1 << 53;
const MAX_BATCH: u64 = MAX_CLAIMS as u64;

/// The settings of one chain.
#[derive(Debug)]
pub struct ChainSettings {
    /// The chain.
    pub chain: Chain,
    /// Its endpoints.
    pub rpc: RpcSettings,
    /// The usual interval of blocks, on a known public chain.
    pub block_time: Option<Duration>,
    /// The time for which a reading of the chain is reused.
    pub poll_interval: Duration,
    /// The wait before an attempt is replaced with a higher fee.
    pub(crate) replace_after: Duration,
    /// The wait before a nonce that blocks others is cancelled.
    pub(crate) cancel_after: Duration,
    pub(crate) max_in_flight: usize,
    /// The depth at which a block is final, counting the block itself; `None` for the chain's own
    /// finality.
    pub confirmations: Option<u64>,
    /// The lowest rate to offer, in the unit of the chain's family.
    pub min_fee_rate: u64,
    pub(crate) max_batch: usize,
    pub(crate) batch_wait: Duration,
    /// The first block that a new watcher reads; `None` for the newest.
    pub start_block: Option<u64>,
    /// The block at which a watcher continues if its books end before it.
    pub skip_to_block: u64,
    /// The first block that is searched for allowances.
    pub allowances_from_block: u64,
    /// The number of blocks that a watcher downloads at once, where their order does not matter.
    pub concurrent_blocks: usize,
    /// Whether a watcher reads an EVM block's receipts instead of its logs.
    pub(crate) block_receipts: bool,
}

impl ChainSettings {
    /// Returns the settings of a chain for which only endpoints are given.
    pub fn with_defaults(chain: Chain, rpc: RpcSettings) -> Self {
        let defaults = ChainDefaults::of(chain);
        Self {
            chain,
            rpc,
            block_time: defaults.block_ms.map(Duration::from_millis),
            poll_interval: Duration::from_millis(defaults.poll_ms),
            replace_after: Duration::from_millis(defaults.replace_ms),
            cancel_after: Duration::from_millis(DEFAULT_CANCEL_MS),
            max_in_flight: DEFAULT_IN_FLIGHT.into(),
            confirmations: None,
            min_fee_rate: defaults.min_fee_rate,
            max_batch: MAX_CLAIMS.into(),
            batch_wait: Duration::ZERO,
            start_block: None,
            skip_to_block: 0,
            allowances_from_block: 0,
            concurrent_blocks: defaults.concurrent_blocks.into(),
            block_receipts: true,
        }
    }
}

/// The endpoints of one chain.
#[derive(Debug)]
pub struct RpcSettings {
    /// In their configured order.
    pub endpoints: Vec<EndpointSettings>,
    /// The number that must agree.
    pub quorum: usize,
    /// The longest time of one call.
    pub timeout: Duration,
    /// The most concurrent calls to each.
    pub(crate) connections: usize,
}

impl RpcSettings {
    /// Returns the default settings for these URLs.
    pub fn from_urls(urls: &[String]) -> Result<Self, String> {
        let named = (1_u32..).zip(urls);
        let endpoints = named.map(|(n, url)| EndpointSettings::from_url(format!("rpc-{n}"), url));
        Ok(Self {
            endpoints: endpoints.collect::<Result<_, _>>()?,
            quorum: majority(urls.len()),
            timeout: DEFAULT_TIMEOUT,
            connections: CONNECTIONS,
        })
    }
}

/// The keys of `[chain.NAME]` apart from `id`. Several defaults depend on the chain.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ChainKeys {
    #[serde(deserialize_with = "count::<{ MAX_ENDPOINTS_PER_CHAIN as u64 }, _>")]
    quorum: Option<usize>,
    #[serde(deserialize_with = "duration::<100, 300_000, _, _>")]
    timeout: Option<Duration>,
    #[serde(deserialize_with = "duration::<10, MINUTE, _, _>")]
    poll_interval: Option<Duration>,
    #[serde(deserialize_with = "duration::<100, DAY, _, _>")]
    replace_after: Option<Duration>,
    #[serde(deserialize_with = "duration::<100, DAY, _, _>")]
    cancel_after: Option<Duration>,
    #[serde(deserialize_with = "duration::<0, DAY, _, _>")]
    batch_wait: Duration,
    #[serde(deserialize_with = "count::<1024, _>")]
    max_in_flight: Option<usize>,
    #[serde(deserialize_with = "count::<MAX_BATCH, _>")]
    max_batch: Option<usize>,
    #[serde(deserialize_with = "integer::<1, 100_000, _, _>")]
    confirmations: Option<u64>,
    #[serde(deserialize_with = "integer::<0, 1_000_000_000_000_000, _, _>")]
    min_fee_rate: Option<u64>,
    #[serde(deserialize_with = "integer::<1, MAX_BLOCK, _, _>")]
    start_block: Option<u64>,
    #[serde(deserialize_with = "integer::<1, MAX_BLOCK, _, _>")]
    skip_to_block: u64,
    #[serde(deserialize_with = "integer::<0, MAX_BLOCK, _, _>")]
    allowances_from_block: u64,
    #[serde(deserialize_with = "count::<32, _>")]
    concurrent_blocks: Option<usize>,
    block_receipts: Option<bool>,
}

fn count<'de, const MAX: u64, D: Deserializer<'de>>(input: D) -> Result<Option<usize>, D::Error> {
    integer::<1, MAX, _, _>(input).map(Some)
}

#[derive(Deserialize)]
struct SupportedChain(#[serde(deserialize_with = "supported_chain")] Chain);

fn supported_chain<'de, D: Deserializer<'de>>(input: D) -> Result<Chain, D::Error> {
    converted(input, |id| {
        let chain = Chain::parse(id).ok().filter(|chain| families::factory(*chain).is_some());
        chain.ok_or("must be a supported chain, such as \"ethereum:1\"")
    })
}

/// Reads all `chain` and `endpoint` tables, and leaves out the chains that cannot be read.
pub fn read_chains(tables: &mut Tables<'_>) -> Vec<Arc<ChainSettings>> {
    let names = tables.names_below("chain", MAX_CHAINS);
    if names.is_empty() {
        tables.complain("", "chain", "no chain is configured; add a [chain.NAME] table");
    }

    let mut endpoints = Vec::new();
    for name in tables.names_below("endpoint", MAX_ENDPOINTS) {
        let table = format!("endpoint.{name}");
        let endpoint = EndpointSettings::read(tables, name);
        let Some(Text(chain)) = tables.read_key(&table, "chain") else { continue };
        if !names.contains(&chain) {
            tables.refuse(&table, "chain", "must be the NAME of a [chain.NAME] table");
        }
        endpoints.push((chain, endpoint));
    }

    let mut chains = Vec::new();
    let mut seen = BTreeSet::new();
    for name in names {
        let own = endpoints.extract_if(.., |(chain, _)| *chain == name);
        let own = own.map(|(_, endpoint)| endpoint).collect();
        let table = format!("chain.{name}");
        let Some(settings) = read_chain(tables, &table, own) else { continue };
        if !seen.insert(settings.chain) {
            tables.complain(&table, "id", format!("{} is configured twice", settings.chain));
        }
        chains.push(Arc::new(settings));
    }
    chains
}

fn read_chain(
    tables: &mut Tables<'_>,
    table: &str,
    endpoints: Vec<Option<EndpointSettings>>,
) -> Option<ChainSettings> {
    let chain = tables.read_key(table, "id").map(|SupportedChain(chain)| chain);
    let keys: ChainKeys = tables.read(table)?;
    let rpc = check_rpc(tables, table, &keys, chain, endpoints)?;

    let defaults = ChainSettings::with_defaults(chain?, rpc);
    let concurrent_blocks = keys.concurrent_blocks.unwrap_or(defaults.concurrent_blocks);
    Some(ChainSettings {
        rpc: RpcSettings { connections: CONNECTIONS.max(concurrent_blocks), ..defaults.rpc },
        poll_interval: keys.poll_interval.unwrap_or(defaults.poll_interval),
        replace_after: keys.replace_after.unwrap_or(defaults.replace_after),
        cancel_after: keys.cancel_after.unwrap_or(defaults.cancel_after),
        max_in_flight: keys.max_in_flight.unwrap_or(defaults.max_in_flight),
        confirmations: keys.confirmations,
        min_fee_rate: keys.min_fee_rate.unwrap_or(defaults.min_fee_rate),
        max_batch: keys.max_batch.unwrap_or(defaults.max_batch),
        batch_wait: keys.batch_wait,
        start_block: keys.start_block,
        skip_to_block: keys.skip_to_block,
        allowances_from_block: keys.allowances_from_block,
        concurrent_blocks,
        block_receipts: keys.block_receipts.unwrap_or(defaults.block_receipts),
        ..defaults
    })
}

fn check_rpc(
    tables: &mut Tables<'_>,
    table: &str,
    keys: &ChainKeys,
    chain: Option<Chain>,
    endpoints: Vec<Option<EndpointSettings>>,
) -> Option<RpcSettings> {
    let count = endpoints.len();
    if !(1..=MAX_ENDPOINTS_PER_CHAIN).contains(&count) {
        let message = format!(
            "[{table}] needs 1 to {MAX_ENDPOINTS_PER_CHAIN} [endpoint.NAME] tables that name it"
        );
        tables.complain(table, "id", message);
    } else if keys.quorum.is_some_and(|quorum| quorum > count) {
        tables.refuse(table, "quorum", format_args!("must be a whole number from 1 to {count}"));
    }

    let endpoints: Vec<EndpointSettings> = endpoints.into_iter().collect::<Option<_>>()?;
    for (index, endpoint) in endpoints.iter().enumerate() {
        if let Some(twin) =
            endpoints.iter().take(index).find(|other| other.target == endpoint.target)
        {
            let name = &endpoint.name;
            let message =
                format!("endpoints {} and {name} have the same URL; remove one", twin.name);
            tables.complain(&format!("endpoint.{name}"), "url", message);
        }
    }

    // A provider that is believed alone could forge a deposit, or the outcome of a transfer.
    if let [only] = endpoints.as_slice()
        && !only.is_local()
        && keys.quorum.is_none()
        && chain.is_some_and(|chain| !is_test_network(chain))
    {
        let message = format!(
            "[{table}] has one endpoint, which could report false payments; add independent ones, or set quorum = 1 if it is your own node"
        );
        tables.complain(table, "id", message);
    }

    Some(RpcSettings {
        endpoints,
        quorum: keys.quorum.unwrap_or_else(|| majority(count)),
        timeout: keys.timeout.unwrap_or(DEFAULT_TIMEOUT),
        connections: CONNECTIONS,
    })
}

const fn majority(count: usize) -> usize {
    (count / 2).saturating_add(1)
}
