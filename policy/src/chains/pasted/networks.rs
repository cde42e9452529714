//! The names that EIP-3770, CAIP-2 and other tools' files give to chains.

use super::error::{PasteError, excerpt};
use crate::chains::evm;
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
    ("mon", 143),
    ("monad", 143),
    ("sonic", 146),
    ("manta", 169),
    ("okb", 196),
    ("opbnb", 204),
    ("lens", 232),
    ("ftm", 250),
    ("fraxtal", 252),
    ("boba", 288),
    ("zksync-sepolia", 300),
    ("filecoin", 314),
    ("zksync", 324),
    ("wc", 480),
    ("flow-mainnet", 747),
    ("stable", 988),
    ("hyper_evm", 999),
    ("metis-andromeda", 1088),
    ("zkevm", 1101),
    ("core", 1116),
    ("lisk", 1135),
    ("mbeam", 1284),
    ("mriver", 1285),
    ("mbase", 1287),
    ("unichain-sep", 1301),
    ("sei", 1329),
    ("soneium", 1868),
    ("kava", 2222),
    ("abstract", 2741),
    ("morph", 2818),
    ("megaeth", 4326),
    ("mantle", 5000),
    ("arc", 5042),
    ("kaia-mainnet", 8217),
    ("base", 8453),
    ("plasma", 9745),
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
    ("arc-testnet", 5_042_002),
    ("zora", 7_777_777),
    ("celo-sep", 11_142_220),
    ("sep", 11_155_111),
    ("opsep", 11_155_420),
    ("aurora", 1_313_161_554),
];

/// The names under which exchanges and wallets list networks, as [`plain`] spells them. A name
/// that ends in a colon stands for each network of a family.
const COMMON_NAMES: [(&str, &str); 11] = [
    ("btc", "bitcoin:"),
    ("sol spl", "solana:"),
    ("trx trc20", "tron:"),
    // Other EVM chains have the same addresses and token standard, but are listed by name.
    ("erc20", "ethereum:1"),
    ("optimism op", "ethereum:10"),
    ("bsc bep20 binancesmart", "ethereum:56"),
    ("xdai", "ethereum:100"),
    ("polygonpos", "ethereum:137"),
    ("arbitrum arb", "ethereum:42161"),
    ("avalanchec avaxc", "ethereum:43114"),
    ("ethereumsepolia", "ethereum:11155111"),
];

impl Chain {
    /// Returns whether a text names this chain: as a policy does, by an id such as `8453` or
    /// `eip155:8453`, or by a name such as `Base`, `arb1` or `BNB Smart Chain (BEP20)`.
    #[must_use]
    pub fn is_named(self, text: &str) -> bool {
        let text = text.trim();
        match text.strip_suffix(')').and_then(|rest| rest.split_once('(')) {
            Some((name, other)) => self.has_name(name.trim()) && self.has_name(other.trim()),
            None => self.has_name(text),
        }
    }

    fn has_name(self, text: &str) -> bool {
        let lower = text.to_ascii_lowercase();
        if let Some((namespace, reference)) = text.split_once(':') {
            return Self::parse(&lower) == Ok(self)
                || by_caip_2(&namespace.to_ascii_lowercase(), reference) == Ok(self);
        }

        let id = match lower.strip_prefix("0x") {
            Some(digits) => u64::from_str_radix(digits, 16),
            None => lower.parse(),
        };
        if let Some(named) = id.ok().map(Self::Ethereum).or_else(|| by_short_name(&lower).ok()) {
            return named == self;
        }

        let own = self.to_string();
        let name = plain(text);
        let is_common = COMMON_NAMES.iter().any(|(names, chain)| {
            let is_meant = own == *chain || (chain.ends_with(':') && own.starts_with(chain));
            is_meant && names.split(' ').any(|common| common == name)
        });
        let is_own = match self {
            Self::Ethereum(id) => plain(&evm::networks::name(id)) == name,
            _ => plain(&own) == name || own.starts_with(&format!("{name}:")),
        };
        is_common || is_own || by_short_name(&name) == Ok(self)
    }

    /// Returns the well-known EVM chain that has this full name, such as `Base`.
    #[must_use]
    pub fn with_full_name(text: &str) -> Option<Self> {
        let mut networks = evm::networks::NETWORKS.iter();
        let network = networks.find(|network| network.name.eq_ignore_ascii_case(text))?;
        Some(Self::Ethereum(network.chain_id))
    }
}

/// Reduces a network's name to the letters and digits that tell it from others.
fn plain(name: &str) -> String {
    let name = name.to_lowercase();
    let words = name.split(|c: char| !c.is_alphanumeric());
    words.filter(|word| !["chain", "mainnet", "network"].contains(word)).collect()
}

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
        // Tron has no entry in CAIP-2. Its tools use the chain id, the genesis hash's last 4 bytes.
        ("tron", "0x2b6653dc" | "728126428") => Chain::parse("tron:mainnet").ok(),
        ("tron", "0xcd8690dc" | "3448148188") => Chain::parse("tron:nile").ok(),
        ("tron", "0x94a9059e" | "2494104990") => Chain::parse("tron:shasta").ok(),
        _ => Chain::parse(&id).ok(),
    };
    chain.ok_or_else(|| PasteError::UnknownNetwork(excerpt(&id)))
}
