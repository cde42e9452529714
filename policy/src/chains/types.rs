//! The types that identify chains, addresses, assets and transfer kinds.
//!
//! A *transfer* here is one effect that rules match and limits count.

mod address;
mod base58;
mod coin;
mod spelling;

use core::fmt;
use std::collections::BTreeSet;

pub use self::address::Address;
pub use self::coin::Coin;
pub use self::spelling::SpellingError;
use super::hooks::Syntax;
use super::{families, token_at};

/// A blockchain network.
///
/// Each wallet is on one chain. An Ethereum transaction contains its chain id, which must be the
/// wallet's. Solana and Bitcoin transactions do not name their network, so a policy may not use one
/// key on two of their networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Chain {
    /// `bitcoin:mainnet`, `bitcoin:regtest`, `bitcoin:signet`, `bitcoin:testnet`
    Bitcoin(Network),
    /// `ethereum:<chain id>`: any EVM chain, by its EIP-155 chain id.
    Ethereum(u64),
    /// `solana:devnet`
    SolanaDevnet,
    /// `solana:localnet`
    SolanaLocalnet,
    /// `solana:mainnet`
    SolanaMainnet,
    /// A chain of a family that is added through a cargo feature.
    Extension(super::extension::ExtensionChain),
}

/// A Bitcoin network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Network {
    /// The production network.
    Mainnet,
    /// A private network for tests.
    Regtest,
    /// A test network with signed blocks.
    Signet,
    /// The public test network.
    Testnet,
}

/// A group of chains that share a transaction format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Family {
    /// Bitcoin's networks.
    Bitcoin,
    /// Ethereum and other EVM chains.
    Ethereum,
    /// Solana's clusters.
    Solana,
    /// A family that is added through a cargo feature.
    Extension(super::extension::ExtensionId),
}

/// The coin or token that a transfer moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Asset {
    /// An ERC-20 token by the 20 bytes of its contract: `erc20:<address>`.
    Erc20([u8; 20]),
    /// The coin of the chain, in which fees are paid: `native`.
    Native,
    /// An SPL token by the 32 bytes of its mint: `spl:<base58>`.
    SplMint([u8; 32]),
    /// A token of a family that is added through a cargo feature.
    Extension(super::extension::asset::ExtensionAsset),
}

/// The kind of a transfer, as wallets and rules name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Kind {
    /// A call whose effect the decoder does not know; a rule must name contract and selector:
    /// `contract_call`.
    ContractCall,
    /// An ERC-20 allowance, which counts as spending its whole amount: `erc20_approve`.
    Erc20Approve,
    /// A transfer of an ERC-20 token: `erc20_transfer`.
    Erc20Transfer,
    /// A text that is signed and moves nothing; a rule must name the kind: `message`.
    Message,
    /// Funding, managing or withdrawing from a Solana or Tron account that only the wallet
    /// controls: `own_account`.
    OwnAccount,
    /// A transfer of an SPL token: `spl_transfer`.
    SplTransfer,
    /// Staking: a Solana delegation, an Ethereum deposit or validator request, or a Tron vote:
    /// `stake`.
    Stake,
    /// A transfer of the native coin: `transfer`. In a policy it also covers `stake` and
    /// `own_account`.
    Transfer,
    /// Typed data with an unknown effect; a rule must name contract and type: `typed_data`.
    TypedData,
    /// A kind of a family that is added through a cargo feature.
    Extension(super::extension::kind::ExtensionKind),
}

/// A function selector: the first four bytes of calldata, shown as `0x` and 8 digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Selector(pub [u8; 4]);

/// Error of parsing a chain, address, asset, selector or kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// The text is not an address.
    #[error(
        "address must be base58 of 32 bytes (Solana), 0x and 40 digits in the case of EIP-55 (Ethereum), or a Bitcoin address in lower case{}",
        alternatives(|syntax| syntax.address)
    )]
    BadAddress,
    /// The text names no asset.
    #[error(
        "asset must be \"native\", \"spl:<mint in base58>\" or \"erc20:<contract address in the case of EIP-55>\"{}",
        alternatives(|syntax| syntax.asset)
    )]
    BadAsset,
    /// The text names no chain.
    #[error(
        "chain must be one of \"solana:mainnet|devnet|localnet\", \"ethereum:<chain id>\", \"bitcoin:mainnet|testnet|signet|regtest\"{}",
        alternatives(|syntax| syntax.chain)
    )]
    BadChain,
    /// The text is not a selector.
    #[error("selector must be 0x and 8 lower-case hexadecimal digits")]
    BadSelector,
    /// The text names no kind.
    #[error(
        "kind must be \"transfer\", \"stake\", \"own_account\", \"spl_transfer\", \"erc20_transfer\", \"erc20_approve\", \"contract_call\", \"message\" or \"typed_data\"{}",
        Kind::all().skip(Kind::ALL.len()).map(|kind| format!(", or \"{kind}\"")).collect::<String>()
    )]
    BadKind,
}

/// Lists the notations of the optional families, to end the text of a [`ChainError`].
fn alternatives(part: fn(&Syntax) -> &'static str) -> String {
    let notations = families().filter_map(|family| family.syntax().map(|syntax| part(&syntax)));
    notations
        .filter(|notation| !notation.is_empty())
        .map(|notation| format!(", or {notation}"))
        .collect()
}

impl Network {
    /// Every network.
    pub const ALL: [Self; 4] = [Self::Mainnet, Self::Regtest, Self::Signet, Self::Testnet];

    /// The name, such as `regtest`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Mainnet => "mainnet",
            Self::Regtest => "regtest",
            Self::Signet => "signet",
            Self::Testnet => "testnet",
        }
    }
}

impl Chain {
    /// Parses a name such as `solana:mainnet`, `ethereum:1` or `bitcoin:regtest`. Each chain has
    /// exactly one, except that `bitcoin:testnet4` is an alias of `bitcoin:testnet`.
    ///
    /// # Errors
    /// [`ChainError::BadChain`] for any other text.
    pub fn parse(text: &str) -> Result<Self, ChainError> {
        let (prefix, name) = text.split_once(':').ok_or(ChainError::BadChain)?;
        let family = families().find(|family| family.info().prefix == prefix);
        family.and_then(|family| family.parse_network(name)).ok_or(ChainError::BadChain)
    }

    /// Returns the chain's family.
    #[must_use]
    pub const fn family(self) -> Family {
        match self {
            Self::Bitcoin(_) => Family::Bitcoin,
            Self::Ethereum(_) => Family::Ethereum,
            Self::SolanaDevnet | Self::SolanaLocalnet | Self::SolanaMainnet => Family::Solana,
            Self::Extension(chain) => chain.family.family(),
        }
    }

    /// Returns whether something that is signed for one of the two chains can be valid on the other.
    #[must_use]
    pub fn shares_transactions_with(self, other: Self) -> bool {
        if self.family() == other.family() {
            return self.implementation().shares_transactions(self, other);
        }
        self.implementation().accepts_signatures_of(other.family())
            || other.implementation().accepts_signatures_of(self.family())
    }
}

impl Kind {
    /// Every kind, except those of families that are added through a cargo feature.
    pub const ALL: [Self; 9] = [
        Self::ContractCall,
        Self::Erc20Approve,
        Self::Erc20Transfer,
        Self::Message,
        Self::OwnAccount,
        Self::SplTransfer,
        Self::Stake,
        Self::Transfer,
        Self::TypedData,
    ];

    /// The name, such as `transfer`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ContractCall => "contract_call",
            Self::Erc20Approve => "erc20_approve",
            Self::Erc20Transfer => "erc20_transfer",
            Self::Message => "message",
            Self::OwnAccount => "own_account",
            Self::SplTransfer => "spl_transfer",
            Self::Stake => "stake",
            Self::Transfer => "transfer",
            Self::TypedData => "typed_data",
            Self::Extension(kind) => kind.name(),
        }
    }

    /// Returns every kind of this build, the basic ones first.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let kinds = families().flat_map(|family| family.info().kinds).copied();
        Self::ALL.into_iter().chain(kinds.filter(|kind| !Self::ALL.contains(kind)))
    }

    /// Returns the basic kind that this one acts like, which for a basic kind is itself.
    pub(crate) const fn class(self) -> Self {
        if let Self::Extension(kind) = self {
            return kind.class();
        }
        self
    }

    /// Reads a name.
    ///
    /// # Errors
    /// [`ChainError::BadKind`] for any other text.
    pub fn parse(text: &str) -> Result<Self, ChainError> {
        Self::all().find(|kind| kind.as_str() == text).ok_or(ChainError::BadKind)
    }

    /// Adds the kinds that `transfer` implies. It lets coins go anywhere, so it also covers those
    /// that leave them under the wallet's control. Naming `stake` or `own_account` does not imply
    /// `transfer`.
    pub(crate) fn meant_by(named: BTreeSet<Self>) -> BTreeSet<Self> {
        Self::meant_among(named, &Self::ALL)
    }

    /// Like [`meant_by`](Self::meant_by), but adds only kinds that are in `supported`.
    pub(crate) fn meant_among(mut named: BTreeSet<Self>, supported: &[Self]) -> BTreeSet<Self> {
        if named.contains(&Self::Transfer) {
            let implied = [Self::OwnAccount, Self::Stake].into_iter();
            named.extend(implied.filter(|kind| supported.contains(kind)));
        }
        named
    }

    /// Returns whether a transfer of this kind can move the asset.
    #[must_use]
    pub const fn moves(self, asset: &Asset) -> bool {
        match self {
            Self::ContractCall
            | Self::Message
            | Self::OwnAccount
            | Self::Stake
            | Self::Transfer
            | Self::TypedData => matches!(asset, Asset::Native),
            Self::Erc20Approve | Self::Erc20Transfer => matches!(asset, Asset::Erc20(_)),
            Self::SplTransfer => matches!(asset, Asset::SplMint(_)),
            Self::Extension(kind) => kind.moves(asset),
        }
    }
}

impl Asset {
    /// Reads `native`, or a token such as `spl:<base58>` or `erc20:<address>`.
    ///
    /// # Errors
    /// [`ChainError::BadAsset`] for any other text.
    pub fn parse(text: &str) -> Result<Self, ChainError> {
        if text == "native" {
            return Ok(Self::Native);
        }

        let (prefix, name) = text.split_once(':').ok_or(ChainError::BadAsset)?;
        let token = Address::parse(name).ok().and_then(token_at);
        let has_prefix = |token: &Self| match token {
            Self::Erc20(_) => prefix == "erc20",
            Self::SplMint(_) => prefix == "spl",
            _ => token.to_string() == text,
        };
        token.filter(has_prefix).ok_or(ChainError::BadAsset)
    }
}

impl Selector {
    /// Reads `0x` and 8 lower-case digits.
    ///
    /// # Errors
    /// [`ChainError::BadSelector`] for any other text.
    pub fn parse(text: &str) -> Result<Self, ChainError> {
        let digits = text.strip_prefix("0x").ok_or(ChainError::BadSelector)?;
        let mut bytes = [0; 4];
        match hex::decode_to_slice(digits, &mut bytes) {
            Ok(()) if hex::encode(bytes) == digits => Ok(Self(bytes)),
            _ => Err(ChainError::BadSelector),
        }
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{}", hex::encode(self.0))
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bitcoin(network) => write!(f, "bitcoin:{}", network.as_str()),
            Self::Ethereum(id) => write!(f, "ethereum:{id}"),
            Self::SolanaDevnet => f.write_str("solana:devnet"),
            Self::SolanaLocalnet => f.write_str("solana:localnet"),
            Self::SolanaMainnet => f.write_str("solana:mainnet"),
            Self::Extension(chain) => write!(f, "{chain}"),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Asset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Erc20(contract) => write!(f, "erc20:{}", Address::Ethereum(*contract)),
            Self::Native => f.write_str("native"),
            Self::SplMint(mint) => write!(f, "spl:{}", Address::Solana(*mint)),
            Self::Extension(token) => write!(f, "{token}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Asset, Chain, ChainError, Family, Kind};

    #[test]
    fn names_round_trip() {
        for text in [
            "solana:devnet",
            "solana:localnet",
            "solana:mainnet",
            "ethereum:1",
            "ethereum:31337",
            "ethereum:18446744073709551615",
            "bitcoin:mainnet",
            "bitcoin:testnet",
            "bitcoin:signet",
            "bitcoin:regtest",
        ] {
            assert_eq!(Chain::parse(text).unwrap().to_string(), text);
        }
        for kind in Kind::all() {
            assert_eq!(Kind::parse(kind.as_str()), Ok(kind));
        }
        for asset in [Asset::Native, Asset::SplMint([7; 32]), Asset::Erc20([7; 20])] {
            assert_eq!(Asset::parse(&asset.to_string()), Ok(asset));
        }
        for text in [
            "solana:Mainnet",
            "solana",
            "ethereum:",
            "ethereum:0",
            "ethereum:01",
            "ethereum:+1",
            "ethereum:0x1",
            "ethereum:18446744073709551616",
            "bitcoin:main",
            "eip155:1",
        ] {
            assert_eq!(Chain::parse(text), Err(ChainError::BadChain), "{text}");
        }
        assert_eq!(Kind::parse("Transfer"), Err(ChainError::BadKind));
    }

    #[test]
    fn a104_assets_have_one_name() {
        let token = Asset::Erc20([0xab; 20]).to_string();
        let lower = token.to_lowercase();
        assert_ne!(token, lower);
        for text in [
            "Native",
            "",
            "spl:",
            "spl:native",
            "erc20:0xa0b8",
            &lower,
            &token.replace("erc20", "spl"),
        ] {
            assert_eq!(Asset::parse(text), Err(ChainError::BadAsset), "{text:?}");
        }
    }

    #[test]
    fn only_evm_chains_have_replay_protection() {
        let parse = |text| Chain::parse(text).unwrap();
        let shares = |a, b| parse(a).shares_transactions_with(parse(b));
        assert!(shares("bitcoin:mainnet", "bitcoin:regtest"));
        assert!(shares("solana:mainnet", "solana:devnet"));
        assert!(shares("ethereum:1", "ethereum:1"));
        assert!(!shares("ethereum:1", "ethereum:5"));
        assert!(!shares("ethereum:1", "bitcoin:mainnet"));
        assert_eq!(parse("ethereum:5").family(), Family::Ethereum);
    }
}
