//! The tables `[chain.NAME]` and `[endpoint.NAME]` of a configuration file.

mod defaults;
mod endpoint;

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use quorate_host::settings::Reader;
use quorate_policy::{chain::Chain, installed::networks::is_test_network, payload::MAX_CLAIMS};

use self::defaults::ChainDefaults;
pub(crate) use self::endpoint::{Credentials, EndpointSettings};
use crate::families;

const MAX_CHAINS: usize = 64;
const MAX_ENDPOINTS: usize = 256;
const MAX_ENDPOINTS_PER_CHAIN: usize = 16;
const DEFAULT_TIMEOUT_MS: u64 = 10_000;
const DEFAULT_CANCEL_MS: u64 = 600_000;
const DEFAULT_IN_FLIGHT: u8 = 64;
/// The HTTP client keeps this many idle connections open.
const CONNECTIONS: usize = 8;
const MAX_BLOCK: u64 = 1 << 53;
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;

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
            timeout: Duration::from_millis(DEFAULT_TIMEOUT_MS),
            connections: CONNECTIONS,
        })
    }
}

/// Reads all `chain` and `endpoint` tables. The reader collects their problems.
pub fn read_chains(reader: &mut Reader<'_>, base: &Path) -> Vec<Arc<ChainSettings>> {
    let names = reader.tables_below("chain", MAX_CHAINS);
    if names.is_empty() {
        reader.complain("", "chain", "no chain is configured; add a [chain.NAME] table");
    }

    let mut endpoints = Vec::new();
    for name in reader.tables_below("endpoint", MAX_ENDPOINTS) {
        let table = format!("endpoint.{name}");
        let chain = reader.text(&table, "chain", None);
        if chain.as_ref().is_some_and(|chain| !names.contains(chain)) {
            let message = format!("{table}.chain must be the NAME of a [chain.NAME] table");
            reader.complain(&table, "chain", message);
        }
        if let Some(chain) = chain {
            endpoints.push((chain, EndpointSettings::read(reader, name, base)));
        }
    }

    let mut chains = Vec::new();
    let mut seen = BTreeSet::new();
    for name in names {
        let own = endpoints.extract_if(.., |(chain, _)| *chain == name);
        let own = own.map(|(_, endpoint)| endpoint).collect();
        let table = format!("chain.{name}");
        let Some(settings) = read_chain(reader, &table, own) else { continue };
        if !seen.insert(settings.chain) {
            reader.complain(&table, "id", format!("{} is configured twice", settings.chain));
        }
        chains.push(Arc::new(settings));
    }
    chains
}

fn read_chain(
    reader: &mut Reader<'_>,
    table: &str,
    endpoints: Vec<Option<EndpointSettings>>,
) -> Option<ChainSettings> {
    let chain = reader.text(table, "id", None).and_then(|id| {
        let chain = Chain::parse(&id).ok().filter(|chain| families::factory(*chain).is_some());
        if chain.is_none() {
            let message = format!("{table}.id must be a supported chain, such as \"ethereum:1\"");
            reader.complain(table, "id", message);
        }
        chain
    });
    let rpc = read_rpc(reader, table, chain, endpoints);
    let defaults = chain.map_or(ChainDefaults::GENERIC, ChainDefaults::of);

    let mut duration = |key, default, min, max| {
        reader.duration(table, key, default, min, max).map(Duration::from_millis)
    };
    let poll_interval = duration("poll_interval", defaults.poll_ms, 10, MINUTE_MS);
    let replace_after = duration("replace_after", defaults.replace_ms, 100, DAY_MS);
    let cancel_after = duration("cancel_after", DEFAULT_CANCEL_MS, 100, DAY_MS);
    let batch_wait = duration("batch_wait", 0, 0, DAY_MS);

    // A default of zero that is below the minimum stands for a missing key.
    let mut integer = |key, default, min, max| reader.integer(table, key, Some(default), min, max);
    let max_in_flight = integer("max_in_flight", DEFAULT_IN_FLIGHT.into(), 1, 1024);
    let max_batch = integer("max_batch", MAX_CLAIMS.into(), 1, MAX_CLAIMS.into());
    let confirmations = integer("confirmations", 0, 1, 100_000);
    let min_fee_rate = integer("min_fee_rate", defaults.min_fee_rate, 0, 1_000_000_000_000_000);
    let start_block = integer("start_block", 0, 1, MAX_BLOCK);
    let skip_to_block = integer("skip_to_block", 0, 1, MAX_BLOCK);
    let allowances_from_block = integer("allowances_from_block", 0, 0, MAX_BLOCK);
    let concurrent_blocks = integer("concurrent_blocks", defaults.concurrent_blocks.into(), 1, 32);
    let block_receipts = reader.flag(table, "block_receipts", true);

    let concurrent_blocks = usize::try_from(concurrent_blocks?).ok()?;
    Some(ChainSettings {
        chain: chain?,
        rpc: RpcSettings { connections: CONNECTIONS.max(concurrent_blocks), ..rpc? },
        block_time: defaults.block_ms.map(Duration::from_millis),
        poll_interval: poll_interval?,
        replace_after: replace_after?,
        cancel_after: cancel_after?,
        max_in_flight: usize::try_from(max_in_flight?).ok()?,
        confirmations: Some(confirmations?).filter(|depth| *depth > 0),
        min_fee_rate: min_fee_rate?,
        max_batch: usize::try_from(max_batch?).ok()?,
        batch_wait: batch_wait?,
        start_block: Some(start_block?).filter(|block| *block > 0),
        skip_to_block: skip_to_block?,
        allowances_from_block: allowances_from_block?,
        concurrent_blocks,
        block_receipts: block_receipts?,
    })
}

fn read_rpc(
    reader: &mut Reader<'_>,
    table: &str,
    chain: Option<Chain>,
    endpoints: Vec<Option<EndpointSettings>>,
) -> Option<RpcSettings> {
    let count = endpoints.len();
    if !(1..=MAX_ENDPOINTS_PER_CHAIN).contains(&count) {
        let message = format!(
            "[{table}] needs 1 to {MAX_ENDPOINTS_PER_CHAIN} [endpoint.NAME] tables that name it"
        );
        reader.complain(table, "id", message);
    }

    let most = u64::try_from(count.max(1)).unwrap_or(1);
    // Zero stands for a missing key.
    let quorum = reader.integer(table, "quorum", Some(0), 1, most);
    let timeout = reader.duration(table, "timeout", DEFAULT_TIMEOUT_MS, 100, 300_000);

    let endpoints: Vec<EndpointSettings> = endpoints.into_iter().collect::<Option<_>>()?;
    for (index, endpoint) in endpoints.iter().enumerate() {
        if let Some(twin) =
            endpoints.iter().take(index).find(|other| other.target == endpoint.target)
        {
            let name = &endpoint.name;
            let message =
                format!("endpoints {} and {name} have the same URL; remove one", twin.name);
            reader.complain(&format!("endpoint.{name}"), "url", message);
        }
    }

    // A provider that is believed alone could forge a deposit, or the outcome of a transfer.
    if let [only] = endpoints.as_slice()
        && !only.is_local()
        && quorum == Some(0)
        && chain.is_some_and(|chain| !is_test_network(chain))
    {
        let message = format!(
            "[{table}] has one endpoint, which could report false payments; add independent ones, or set quorum = 1 if it is your own node"
        );
        reader.complain(table, "id", message);
    }

    let quorum = usize::try_from(quorum?).ok()?;
    Some(RpcSettings {
        endpoints,
        quorum: if quorum == 0 { majority(count) } else { quorum },
        timeout: Duration::from_millis(timeout?),
        connections: CONNECTIONS,
    })
}

const fn majority(count: usize) -> usize {
    (count / 2).saturating_add(1)
}
