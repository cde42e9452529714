//! Contracts whose code is known from their chain and address. At any other address, the same
//! selectors could do anything.

use alloy_primitives::hex;

/// The system contract for validator exits and withdrawals (EIP-7002).
pub(crate) const WITHDRAWAL_REQUESTS: [u8; 20] = hex!("00000961Ef480Eb55e80D19ad83579A64c007002");
/// The system contract for validator consolidations (EIP-7251).
pub(super) const CONSOLIDATION_REQUESTS: [u8; 20] =
    hex!("0000BBdDc7CE488642fb579F8B00f3a590007251");

/// An ERC-20 interface to the balance of the chain's own coin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CoinContract {
    pub(crate) address: [u8; 20],
    /// The base units of the coin in one base unit of the token.
    pub(super) scale: u64,
    /// Whether `transfer` forwards the attached value, which must equal its amount.
    pub(super) takes_value: bool,
}

/// Returns the chain's ERC-20 interface to its own coin.
pub(crate) const fn coin_contract(chain_id: u64) -> Option<CoinContract> {
    /// The token has 6 decimals and the coin has 18.
    const SIX_DECIMALS: u64 = 1_000_000_000_000;
    let (address, scale, takes_value) = match chain_id {
        // Polygon (maticnetwork/contracts, `MRC20.sol`)
        137 | 80_002 => (hex!("0000000000000000000000000000000000001010"), 1, true),
        // ZKsync chains. The contract has no `transfer` yet, but token lists name it as the coin.
        232 | 300 | 324 | 2741 => (hex!("000000000000000000000000000000000000800A"), 1, false),
        // Stable
        988 => (hex!("779Ded0c9e1022225f8E0630b35a9b54bE713736"), SIX_DECIMALS, false),
        // Metis
        1088 => (hex!("DeadDeAddeAddEAddeadDEaDDEAdDeaDDeAD0000"), 1, false),
        // Moonbeam, Moonriver and Moonbase Alpha
        1284 | 1285 | 1287 => (hex!("0000000000000000000000000000000000000802"), 1, false),
        // Arc
        5042 | 5_042_002 => (hex!("3600000000000000000000000000000000000000"), SIX_DECIMALS, false),
        // Celo, Celo Sepolia and Alfajores
        42_220 | 11_142_220 => (hex!("471EcE3750Da237f93B8E339c536989b8978a438"), 1, false),
        44_787 => (hex!("F194afDf50B03e69Bd7D057c1Aa9e10c9954E4C9"), 1, false),
        _ => return None,
    };
    Some(CoinContract { address, scale, takes_value })
}

/// Returns whether a contract is the chain's ERC-20 interface to its own coin.
pub(crate) fn is_coin_contract(chain_id: u64, contract: [u8; 20]) -> bool {
    coin_contract(chain_id).is_some_and(|coin| coin.address == contract)
}

/// Returns the chain's canonical wrapped coin, such as WETH. The addresses are those of
/// `@uniswap/sdk-core` 7.22 and `sushi` 7.3.
pub(super) const fn wrapped_coin(chain_id: u64) -> Option<[u8; 20]> {
    Some(match chain_id {
        10 | 130 | 480 | 1301 | 1868 | 4326 | 8453 | 57_073 | 84_532 | 7_777_777 | 11_155_420 => {
            hex!("4200000000000000000000000000000000000006")
        }
        1 => hex!("c02aaa39b223fe8d0a0e5c4f27ead9083c756cc2"),
        25 => hex!("5c7f8a570d578ed84e63fdfa7b1ee72deae1ae23"),
        56 => hex!("bb4cdb9cbd36b01bd1cbaebf2de08d9173bc095c"),
        100 => hex!("e91d153e0b41518a2ce8dd3d7944fa863463a97d"),
        137 => hex!("0d500b1d8e8ef31e21c99d1db9a6444d3adf1270"),
        143 => hex!("3bd359c1119da7da1d913d1c4d2b7c461115433a"),
        146 => hex!("039e2fb66102314ce7b64ce5ce3e5183bc94ad38"),
        196 => hex!("e538905cf8410324e03a5a23c1c177a474d59b2b"),
        250 => hex!("21be370d5312f44cb42ce377bc9b8a0cef1a4c83"),
        314 => hex!("60e1773636cf5e4a227d9ac24f20feca034ee25a"),
        324 => hex!("5aea5775959fbc2557cc8789bc1bf90a239d9a91"),
        1116 => hex!("40375c92d9faf44d2f9db9bd9ba41a3317a2404f"),
        2222 => hex!("c86c7c0efbd6a49b35e8714c5f59d99de09a225b"),
        5000 => hex!("78c1b0c915c4faa5fffa6cabf0219da63d7f4cb8"),
        9745 => hex!("6100e367285b01f48d07953803a2d8dca5d19873"),
        33_139 => hex!("48b62137edfa95a428d35c09e44256a739f6b557"),
        42_161 => hex!("82af49447d8a07e3bd95bd0d56f35241523fbab1"),
        43_114 => hex!("b31f66aa3c1e785363f0875a1b74e27b85fd66c7"),
        59_144 => hex!("e5d7c2a44ffddf6b295a15c148167daaaf5cf34f"),
        80_094 => hex!("6969696969696969696969696969696969696969"),
        81_457 => hex!("4300000000000000000000000000000000000004"),
        421_614 => hex!("980b62da83eff3d4576c647993b0c1d7faf17c73"),
        11_155_111 => hex!("fff9976782d46cc05630d1f6ebab18b2324d6b14"),
        _ => return None,
    })
}

/// Returns the staking deposit contract of Ethereum, Hoodi or Holesky. Sepolia's contract is left
/// out because it takes a token instead of ether.
pub(super) const fn deposit_contract(chain_id: u64) -> Option<[u8; 20]> {
    match chain_id {
        1 | 560_048 => Some(hex!("00000000219ab540356cBB839Cbe05303d7705Fa")),
        17_000 => Some(hex!("4242424242424242424242424242424242424242")),
        _ => None,
    }
}

/// Returns whether the chain has the system contracts of EIP-7002 and EIP-7251.
pub(super) const fn has_validator_requests(chain_id: u64) -> bool {
    matches!(chain_id, 1 | 17_000 | 560_048 | 11_155_111)
}
