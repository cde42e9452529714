//! The names, coins and fee models of well-known EVM chains.
//!
//! Chain ids, names and coins follow the chain definitions of viem 2.58. All of these coins have 18
//! decimals. Version 2 of the transaction summary prints these values, so changing or adding a row
//! needs a new summary version.

use crate::chains::types::Coin;

/// Whether a chain charges for publishing a transaction's data on layer 1, in addition to gas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataFee {
    /// Gas covers everything: a layer 1, or a rollup that converts the cost of data into gas.
    None,
    /// The sender also pays an L1 data fee, which no field of the transaction bounds.
    Extra,
    /// The chain is unknown, or its operator can turn such a fee on.
    Possible,
}

/// One well-known chain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Network {
    pub(crate) chain_id: u64,
    pub(crate) name: &'static str,
    /// The symbol of the native coin.
    pub(crate) coin: &'static str,
    #[cfg_attr(not(feature = "ethereum"), expect(dead_code, reason = "only the decoder reads it"))]
    pub(crate) data_fee: DataFee,
}

const fn row(chain_id: u64, name: &'static str, coin: &'static str, data_fee: DataFee) -> Network {
    Network { chain_id, name, coin, data_fee }
}

pub(crate) const NETWORKS: &[Network] = &[
    row(1, "Ethereum", "ETH", DataFee::None),
    row(10, "OP Mainnet", "ETH", DataFee::Extra),
    row(14, "Flare", "FLR", DataFee::None),
    row(25, "Cronos", "CRO", DataFee::None),
    row(30, "Rootstock", "RBTC", DataFee::None),
    row(50, "XDC Network", "XDC", DataFee::None),
    row(56, "BNB Smart Chain", "BNB", DataFee::None),
    row(97, "BNB Smart Chain Testnet", "tBNB", DataFee::None),
    row(100, "Gnosis", "XDAI", DataFee::None),
    row(130, "Unichain", "ETH", DataFee::Extra),
    row(137, "Polygon", "POL", DataFee::None),
    row(143, "Monad", "MON", DataFee::None),
    row(146, "Sonic", "S", DataFee::None),
    row(169, "Manta Pacific", "ETH", DataFee::Possible),
    row(196, "X Layer", "OKB", DataFee::Possible),
    row(204, "opBNB", "BNB", DataFee::Extra),
    row(232, "Lens", "GHO", DataFee::None),
    row(250, "Fantom", "FTM", DataFee::None),
    row(252, "Fraxtal", "FRAX", DataFee::Extra),
    row(288, "Boba Network", "ETH", DataFee::Possible),
    row(300, "ZKsync Sepolia", "ETH", DataFee::None),
    row(314, "Filecoin", "FIL", DataFee::None),
    row(324, "ZKsync Era", "ETH", DataFee::None),
    row(480, "World Chain", "ETH", DataFee::Extra),
    row(747, "Flow EVM", "FLOW", DataFee::None),
    row(988, "Stable", "USDT0", DataFee::None),
    row(999, "HyperEVM", "HYPE", DataFee::None),
    row(1088, "Metis", "METIS", DataFee::Possible),
    row(1101, "Polygon zkEVM", "ETH", DataFee::None),
    row(1116, "Core", "CORE", DataFee::None),
    row(1135, "Lisk", "ETH", DataFee::Extra),
    row(1284, "Moonbeam", "GLMR", DataFee::None),
    row(1285, "Moonriver", "MOVR", DataFee::None),
    row(1287, "Moonbase Alpha", "DEV", DataFee::None),
    row(1301, "Unichain Sepolia", "ETH", DataFee::Extra),
    row(1329, "Sei", "SEI", DataFee::None),
    row(1868, "Soneium", "ETH", DataFee::Extra),
    row(2020, "Ronin", "RON", DataFee::Possible),
    row(2222, "Kava EVM", "KAVA", DataFee::None),
    row(2741, "Abstract", "ETH", DataFee::None),
    row(2818, "Morph", "ETH", DataFee::Possible),
    row(4326, "MegaETH", "ETH", DataFee::Extra),
    row(5000, "Mantle", "MNT", DataFee::Possible),
    row(5042, "Arc", "USDC", DataFee::None),
    row(8217, "Kaia", "KAIA", DataFee::None),
    row(8453, "Base", "ETH", DataFee::Extra),
    row(9745, "Plasma", "XPL", DataFee::None),
    row(13_371, "Immutable zkEVM", "IMX", DataFee::None),
    row(17_000, "Holesky", "ETH", DataFee::None),
    row(33_139, "ApeChain", "APE", DataFee::None),
    row(34_443, "Mode", "ETH", DataFee::Extra),
    row(42_161, "Arbitrum One", "ETH", DataFee::None),
    row(42_170, "Arbitrum Nova", "ETH", DataFee::None),
    row(42_220, "Celo", "CELO", DataFee::Possible),
    row(43_113, "Avalanche Fuji", "AVAX", DataFee::None),
    row(43_114, "Avalanche", "AVAX", DataFee::None),
    row(44_787, "Celo Alfajores", "A-CELO", DataFee::Possible),
    row(48_900, "Zircuit", "ETH", DataFee::Extra),
    row(57_073, "Ink", "ETH", DataFee::Extra),
    row(59_141, "Linea Sepolia", "ETH", DataFee::None),
    row(59_144, "Linea", "ETH", DataFee::None),
    row(60_808, "BOB", "ETH", DataFee::Extra),
    row(80_002, "Polygon Amoy", "POL", DataFee::None),
    row(80_094, "Berachain", "BERA", DataFee::None),
    row(81_457, "Blast", "ETH", DataFee::Extra),
    row(84_532, "Base Sepolia", "ETH", DataFee::Extra),
    row(167_000, "Taiko", "ETH", DataFee::None),
    row(421_614, "Arbitrum Sepolia", "ETH", DataFee::None),
    row(534_351, "Scroll Sepolia", "ETH", DataFee::Extra),
    row(534_352, "Scroll", "ETH", DataFee::Extra),
    row(560_048, "Hoodi", "ETH", DataFee::None),
    row(747_474, "Katana", "ETH", DataFee::Possible),
    row(5_042_002, "Arc Testnet", "USDC", DataFee::None),
    row(7_777_777, "Zora", "ETH", DataFee::Extra),
    row(11_142_220, "Celo Sepolia", "S-CELO", DataFee::Possible),
    row(11_155_111, "Sepolia", "ETH", DataFee::None),
    row(11_155_420, "OP Sepolia", "ETH", DataFee::Extra),
    row(1_313_161_554, "Aurora", "ETH", DataFee::None),
];

/// Returns the chain with this id, if it is well known.
pub(crate) fn network(chain_id: u64) -> Option<&'static Network> {
    NETWORKS.iter().find(|network| network.chain_id == chain_id)
}

/// Returns whether a chain charges an L1 data fee.
#[cfg(feature = "ethereum")]
pub(crate) fn data_fee(chain_id: u64) -> DataFee {
    network(chain_id).map_or(DataFee::Possible, |network| network.data_fee)
}

/// Returns the name of a chain, or its id if it is not well known.
pub(crate) fn name(chain_id: u64) -> String {
    network(chain_id)
        .map_or_else(|| format!("EVM chain {chain_id}"), |network| network.name.to_owned())
}

/// Returns the symbol of a chain's coin, or a neutral word if the chain is not well known.
pub(crate) fn coin(chain_id: u64) -> &'static str {
    network(chain_id).map_or(Coin::UNNAMED, |network| network.coin)
}
