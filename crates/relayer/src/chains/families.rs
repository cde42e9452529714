//! The driver and the default intervals of each chain family.

use quorate_policy::{chain::Chain, internal::implementation};

use crate::chains::driver::DriverFactory;

/// Returns the driver of a chain, if there is one.
pub(crate) fn factory(chain: Chain) -> Option<DriverFactory> {
    match implementation(chain.family()).info().prefix {
        "bitcoin" => Some(crate::chains::bitcoin::FACTORY),
        "ethereum" => Some(crate::chains::evm::FACTORY),
        "solana" => Some(crate::chains::solana::FACTORY),
        "tron" => Some(crate::chains::tron::FACTORY),
        _ => None,
    }
}

/// Returns the defaults of `poll_interval` and `replace_after`, in milliseconds.
pub(crate) fn default_intervals_ms(chain: Chain) -> (u64, u64) {
    match implementation(chain.family()).info().prefix {
        "bitcoin" => (10_000, 1_800_000),
        "solana" => (1_000, 60_000),
        _ => (2_000, 60_000),
    }
}
