//! The defaults that depend on the chain. `docs/reference/relayer.md` lists them.

use quorate_policy::chain::{Chain, Network};

use crate::families;

/// The highest `calls_per_second`, which is as good as no limit.
pub(super) const MAX_CALLS_PER_SECOND: u32 = 10_000;

/// The default settings of a chain.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChainDefaults {
    /// The usual interval of blocks, on a known public chain.
    pub(super) block_ms: Option<u64>,
    pub(super) poll_ms: u64,
    pub(super) replace_ms: u64,
    pub(super) min_fee_rate: u64,
    pub(super) concurrent_blocks: u8,
    pub(super) calls_per_second: u32,
    /// The same for a plain HTTP URL, which is always on this machine.
    pub(super) local_calls_per_second: u32,
}

impl ChainDefaults {
    pub(super) const GENERIC: Self = Self {
        block_ms: None,
        poll_ms: 2_000,
        replace_ms: 60_000,
        min_fee_rate: 0,
        concurrent_blocks: 4,
        calls_per_second: 25,
        local_calls_per_second: MAX_CALLS_PER_SECOND,
    };

    pub(super) fn of(chain: Chain) -> Self {
        let usual = Self::GENERIC;
        let fast = Self { concurrent_blocks: 8, calls_per_second: 50, ..usual };
        match (families::name(chain), chain) {
            // Ethereum, Base and Arbitrum One: alloy-rs/chains, `average_blocktime_hint`.
            (_, Chain::Ethereum(1)) => Self { block_ms: Some(12_000), poll_ms: 12_000, ..usual },
            (_, Chain::Ethereum(8_453)) => Self { block_ms: Some(2_000), ..usual },
            (_, Chain::Ethereum(42_161)) => Self { block_ms: Some(260), ..fast },
            // Polygon: PIP-86 for the interval, PIP-35 for the minimum tip.
            (_, Chain::Ethereum(137)) => {
                Self { block_ms: Some(1_500), min_fee_rate: 25_000_000_000, ..usual }
            }
            // BSC: BEP-619.
            (_, Chain::Ethereum(56)) => Self { block_ms: Some(450), ..fast },
            (_, Chain::Bitcoin(network)) => Self {
                block_ms: (network == Network::Mainnet).then_some(600_000),
                poll_ms: 10_000,
                replace_ms: 1_800_000,
                ..usual
            },
            // solana-foundation/solana-com/pull/2111.
            ("solana", _) => Self {
                block_ms: (chain != Chain::SolanaLocalnet).then_some(300),
                poll_ms: 1_000,
                ..fast
            },
            // TronGrid bans a key above 15 calls a second (TRON-US/trongrid/issues/8), and a local
            // URL may be a proxy for it.
            ("tron", _) => Self {
                block_ms: Some(3_000),
                poll_ms: 3_000,
                calls_per_second: 10,
                local_calls_per_second: 10,
                ..usual
            },
            _ => usual,
        }
    }
}
