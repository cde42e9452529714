//! Estimates the calls that a service makes to each endpoint of a chain.

use std::time::Duration;

use quorate_chain_access::{families, rpc::IDENTITY_INTERVAL, settings::ChainSettings};

pub(super) const SECONDS_PER_DAY: u64 = 86_400;

/// Returns the daily calls of a relayer that always has open transfers, without their own calls.
pub(super) fn of_relayer(settings: &ChainSettings) -> u64 {
    per_day(&[(2, settings.poll_interval), (1, IDENTITY_INTERVAL)])
}

/// Returns the daily calls of a watcher that has caught up and finished its first searches. A chain
/// with an unknown block time is taken to have one block in each poll interval.
pub(super) fn of_watcher(settings: &ChainSettings, allowance_interval: Duration) -> u64 {
    let poll = settings.poll_interval;
    let block = settings.block_time.unwrap_or(poll);
    let identity = (1, IDENTITY_INTERVAL);
    match families::name(settings.chain) {
        "bitcoin" => per_day(&[(2, poll), (2, block), (2, IDENTITY_INTERVAL)]),
        "solana" => per_day(&[(3, poll), (1, block), identity]),
        // A poll downloads the newest block.
        "tron" => {
            let finality = (1, block.saturating_mul(8).max(poll));
            per_day(&[(1, poll.min(block)), (1, block), finality, identity])
        }
        _ => {
            let finality = (u64::from(settings.confirmations.is_none()), poll.saturating_mul(3));
            per_day(&[(1, poll), (2, block), finality, (1, allowance_interval), identity])
        }
    }
}

/// Adds up numbers of calls that each repeat at an interval.
fn per_day(parts: &[(u64, Duration)]) -> u64 {
    let daily = |&(calls, interval): &(u64, Duration)| {
        let day = Duration::from_secs(SECONDS_PER_DAY.saturating_mul(calls));
        u64::try_from(day.as_millis().checked_div(interval.as_millis())?).ok()
    };
    parts.iter().filter_map(daily).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use quorate_chain_access::settings::RpcSettings;
    use quorate_policy::chain::Chain;

    use super::*;

    #[test]
    fn the_reference_lists_the_defaults_and_their_load() {
        let page = include_str!("../../../../docs/reference/relayer.md").replace(',', "");
        let evm = [1, 8_453, 42_161, 137, 56].map(Chain::Ethereum);
        let others = ["bitcoin:mainnet", "solana:mainnet", "tron:mainnet"];
        for chain in evm.into_iter().chain(others.map(|id| Chain::parse(id).unwrap())) {
            let mut rpc = RpcSettings::from_urls(&["https://rpc.example".to_owned()]).unwrap();
            rpc.endpoints[0].calls_per_second = None;
            let rate = rpc.endpoints[0].call_ceiling(chain);
            let settings = ChainSettings::with_defaults(chain, rpc);
            let (relayer, watcher) =
                (of_relayer(&settings), of_watcher(&settings, Duration::from_secs(30)));
            let row = format!(
                "| `{chain}` | {:?} | {:?} | {rate} | {} | {relayer} | {watcher} |",
                settings.block_time.unwrap(),
                settings.poll_interval,
                settings.min_fee_rate,
            );
            assert!(page.contains(&row), "{row}");
            assert!(watcher * 4 < u64::from(rate) * SECONDS_PER_DAY, "{chain} cannot catch up");
        }
    }
}
