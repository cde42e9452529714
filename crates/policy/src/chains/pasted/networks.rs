//! The names that EIP-3770 and CAIP-2 give to chains.

use super::error::{PasteError, excerpt};
use crate::chains::types::{Chain, Network};

/// The short names and ids of well-known EVM chains, as Safe writes them. EIP-3770 takes them from
/// the registry `ethereum-lists/chains`.
const SHORT_NAMES: &[(&str, u64)] = &[
    ("eth", 1),
    ("oeth", 10),
    ("flr", 14),
    ("cro", 25),
    ("rsk", 30),
    ("xdc", 50),
    ("bnb", 56),
    ("bnbt", 97),
    ("gno", 100),
    ("unichain", 130),
    ("matic", 137),
    ("pol", 137),
    ("monad", 143),
    ("sonic", 146),
    ("manta", 169),
    ("okb", 196),
    ("opbnb", 204),
    ("lens", 232),
    ("ftm", 250),
    ("fraxtal", 252),
    ("boba", 288),
    ("filecoin", 314),
    ("zksync", 324),
    ("wc", 480),
    ("metis-andromeda", 1088),
    ("zkevm", 1101),
    ("core", 1116),
    ("lisk", 1135),
    ("mbeam", 1284),
    ("mriver", 1285),
    ("mbase", 1287),
    ("sei", 1329),
    ("soneium", 1868),
    ("kava", 2222),
    ("abstract", 2741),
    ("morph", 2818),
    ("mantle", 5000),
    ("base", 8453),
    ("imx", 13_371),
    ("holesky", 17_000),
    ("apechain", 33_139),
    ("mode", 34_443),
    ("arb1", 42_161),
    ("arb-nova", 42_170),
    ("celo", 42_220),
    ("fuji", 43_113),
    ("avax", 43_114),
    ("alfa", 44_787),
    ("zircuit-mainnet", 48_900),
    ("ink", 57_073),
    ("linea-sepolia", 59_141),
    ("linea", 59_144),
    ("bob", 60_808),
    ("polygonamoy", 80_002),
    ("berachain", 80_094),
    ("blastmainnet", 81_457),
    ("basesep", 84_532),
    ("tko-mainnet", 167_000),
    ("arb-sep", 421_614),
    ("scr-sepolia", 534_351),
    ("scr", 534_352),
    ("hoe", 560_048),
    ("katana", 747_474),
    ("zora", 7_777_777),
    ("sep", 11_155_111),
    ("opsep", 11_155_420),
    ("aurora", 1_313_161_554),
];

/// Returns the chain with a short name of EIP-3770, given in lower case.
pub(super) fn by_short_name(name: &str) -> Result<Chain, PasteError> {
    let row = SHORT_NAMES.iter().find(|(known, _)| *known == name);
    row.map(|(_, id)| Chain::Ethereum(*id)).ok_or_else(|| PasteError::UnknownNetwork(excerpt(name)))
}

/// Returns the chain with an id of CAIP-2, or with that name in a policy. The references of Bitcoin
/// and Solana are the first 32 characters of the genesis block's hash.
pub(super) fn by_caip_2(namespace: &str, reference: &str) -> Result<Chain, PasteError> {
    let id = format!("{namespace}:{reference}");
    let chain = match (namespace, reference) {
        ("eip155", _) => Chain::parse(&format!("ethereum:{reference}")).ok(),
        ("bip122", "000000000019d6689c085ae165831e93") => Some(Chain::Bitcoin(Network::Mainnet)),
        // Testnet3 and testnet4 are one chain here.
        ("bip122", "000000000933ea01ad0ee984209779ba" | "00000000da84f2bafbbc53dee25a72ae") => {
            Some(Chain::Bitcoin(Network::Testnet))
        }
        ("bip122", "00000008819873e925422c1ff0f99f7c") => Some(Chain::Bitcoin(Network::Signet)),
        ("bip122", "0f9188f13cb7b2c71f2a335e3a4fc328") => Some(Chain::Bitcoin(Network::Regtest)),
        ("solana", "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp") => Some(Chain::SolanaMainnet),
        ("solana", "EtWTRABZaYq6iMfeYKouRu166VU2xqa1") => Some(Chain::SolanaDevnet),
        _ => Chain::parse(&id).ok(),
    };
    chain.ok_or_else(|| PasteError::UnknownNetwork(excerpt(&id)))
}
