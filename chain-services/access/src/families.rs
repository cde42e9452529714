//! The driver and the error table of each chain family.

use quorate_policy::chain::{Chain, implementation};

use crate::{
    driver::DriverFactory,
    rpc::error_tables::{self, ErrorTable},
};

/// Returns the name of a chain's family.
pub fn name(chain: Chain) -> &'static str {
    implementation(chain.family()).info().prefix
}

/// Returns the driver of a chain, if there is one.
pub fn factory(chain: Chain) -> Option<DriverFactory> {
    match name(chain) {
        "bitcoin" => Some(crate::bitcoin::FACTORY),
        "ethereum" => Some(crate::evm::FACTORY),
        "solana" => Some(crate::solana::FACTORY),
        "tron" => Some(crate::tron::FACTORY),
        _ => None,
    }
}

pub(crate) fn error_table(chain: Chain) -> &'static ErrorTable {
    match name(chain) {
        "bitcoin" => &error_tables::BITCOIN,
        "solana" => &error_tables::SOLANA,
        "tron" => &error_tables::TRON,
        _ => &error_tables::EVM,
    }
}
