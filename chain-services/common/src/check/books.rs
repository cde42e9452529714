//! Says what a watcher will make of coins that a contract sends to a watched address.

use std::time::Duration;

use quorate_chain_access::{
    capabilities::{Capability, OLD_STATE, RECENT_STATE, RECENT_STATE_AGE, TRACES},
    evm::MAX_BALANCES,
    families,
    settings::ChainSettings,
};
use quorate_policy::document::{Document, children::children_of};

use super::{Check, load::SECONDS_PER_DAY};
use crate::settings::WatchSettings;

/// The blocks whose state an ordinary node keeps (go-ethereum, `TriesInMemory`).
const RECENT_STATES: u32 = 128;

/// The watcher's *rotation* on one chain: it reads every address's balance in turn, to find coins
/// that no block has shown.
#[derive(Clone, Copy)]
pub(super) struct Rotation {
    calls_per_day: u32,
    is_enabled: bool,
    addresses: u64,
}

impl Rotation {
    /// Counts the addresses that a new watcher derives. Their number grows with deposits.
    pub(super) fn of(watch: &WatchSettings, policy: &Document, settings: &ChainSettings) -> Self {
        let wallets = policy.wallets().values().filter(|wallet| {
            wallet.chain == settings.chain && !watch.ignored_wallets.contains(wallet.id.as_str())
        });
        let addresses = wallets.map(|wallet| {
            let range = children_of(policy, &wallet.id).map(|children| children.indices());
            let size = range
                .map_or(0, |range| range.end().saturating_sub(*range.start()).saturating_add(1));
            u64::from(size.min(watch.lookahead)).saturating_add(1)
        });
        Self {
            calls_per_day: watch.books.calls_per_day,
            is_enabled: watch.books.rotation != Some(false),
            addresses: addresses.sum(),
        }
    }

    /// Returns the time that it takes to read every address's coins, with four fifths of its calls.
    fn period(self) -> Duration {
        let calls = self.addresses.div_ceil(u64::try_from(MAX_BALANCES).unwrap_or(1));
        let seconds = calls.saturating_mul(SECONDS_PER_DAY * 5 / 4);
        Duration::from_secs(seconds.checked_div(self.calls_per_day.into()).unwrap_or(u64::MAX))
    }
}

/// Returns the calls that the rotation adds for each endpoint of a chain.
pub(super) fn daily_calls(watch: &WatchSettings, settings: &ChainSettings) -> u64 {
    let rotates =
        watch.books.rotation != Some(false) && families::name(settings.chain) != "bitcoin";
    if rotates { watch.books.calls_per_day.into() } else { 0 }
}

/// Describes the outcome, given the checks of the chain's endpoints. Returns `None` for a chain
/// whose blocks show every payment.
pub(super) fn contract_deposits(
    settings: &ChainSettings,
    rotation: Rotation,
    endpoints: &[&Check],
) -> Option<String> {
    let has_quorum = |name| {
        let is_supported = |found: &Capability| found.name == name && found.supported == Some(true);
        let capable = endpoints.iter().filter(|check| check.capabilities.iter().any(is_supported));
        capable.count() >= settings.rpc.quorum
    };

    match families::name(settings.chain) {
        "bitcoin" | "solana" => None,
        _ if rotation.calls_per_day == 0 => Some(
            "coins that contracts send are never reported; set books.calls_per_day above 0".into(),
        ),
        "tron" => Some(
            "TRX that contracts send will mostly end as balance.unexplained unless a quorum of endpoints has vm.saveInternalTx = true, which this check cannot test".into(),
        ),
        _ if has_quorum(OLD_STATE) => Some(on_evm(rotation, Duration::MAX, has_quorum(TRACES))),
        _ => {
            let block_time = settings.block_time.unwrap_or(settings.poll_interval);
            let by_age = if has_quorum(RECENT_STATE) { RECENT_STATE_AGE } else { Duration::ZERO };
            let kept = block_time.saturating_mul(RECENT_STATES).max(by_age);
            Some(on_evm(rotation, kept, has_quorum(TRACES)))
        }
    }
}

/// `kept` is the time for which the endpoints keep a block's state.
fn on_evm(rotation: Rotation, kept: Duration, has_traces: bool) -> String {
    let event = if has_traces {
        "deposit.confirmed"
    } else {
        "deposit.found, without a sender, because too few endpoints have traces"
    };
    if !rotation.is_enabled {
        return format!(
            "coins that contracts send are missed unless the transaction names the address; set books.rotation = true. Those that are found raise {event}"
        );
    }
    let period = rotation.period();
    let pass = format!(
        "reading {} addresses takes {} min",
        rotation.addresses,
        period.as_secs().div_ceil(60)
    );
    if period <= kept {
        return format!("coins that contracts send raise {event}; {pass}");
    }
    format!(
        "coins that contracts send will mostly end as balance.unexplained unless the transaction names the address: {pass}, and the endpoints may keep only {} seconds of state; use archive nodes, raise books.calls_per_day or lower watch.lookahead",
        kept.as_secs()
    )
}

#[cfg(test)]
mod tests {
    use quorate_chain_access::settings::RpcSettings;
    use quorate_policy::chain::Chain;

    use super::*;

    #[test]
    fn a_rotation_that_outlasts_the_endpoints_state_is_reported() {
        let usual = Rotation { calls_per_day: 25_000, is_enabled: true, addresses: 100_000 };
        let (none, traces, both) = (&[][..], &[TRACES][..], &[TRACES, OLD_STATE][..]);
        for (id, rotation, capabilities, expected) in [
            (
                1,
                usual,
                [traces, traces],
                "deposit.confirmed; reading 100000 addresses takes 15 min",
            ),
            (1, usual, [traces, none], "deposit.found"),
            (1, Rotation { addresses: 1_000_000, ..usual }, [traces; 2], "balance.unexplained"),
            (8_453, usual, [both, traces], "balance.unexplained"),
            (8_453, usual, [both, both], "deposit.confirmed"),
            (42_161, usual, [traces; 2], "balance.unexplained"),
            (42_161, usual, [&[TRACES, RECENT_STATE][..]; 2], "deposit.confirmed"),
            (1, Rotation { is_enabled: false, ..usual }, [both; 2], "books.rotation = true"),
            (1, Rotation { calls_per_day: 0, ..usual }, [both; 2], "never reported"),
        ] {
            let urls = ["https://a.example", "https://b.example"].map(str::to_owned);
            let rpc = RpcSettings::from_urls(&urls).unwrap();
            let settings = ChainSettings::with_defaults(Chain::Ethereum(id), rpc);
            let supported = |&name| Capability {
                name,
                supported: Some(true),
                required: false,
                detail: String::new(),
            };
            let checks = capabilities.map(|names| Check {
                capabilities: names.iter().map(supported).collect(),
                ..Check::new("endpoint", Ok(String::new()))
            });
            let text = contract_deposits(&settings, rotation, &checks.each_ref()).unwrap();
            assert!(text.contains(expected), "{text}");
        }
    }
}
