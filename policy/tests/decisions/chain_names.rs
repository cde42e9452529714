//! Chains as other tools name them. The short names are those of Safe's protocol kit 8.0.7.

use quorate_policy::chain::Chain;
use quorate_policy::pasted::PastedAddress;

const NAMES: [(&str, &[&str]); 9] = [
    ("ethereum:1", &["1", "Ethereum", "ETH", "eip155:1", "ETHEREUM:1", "Ethereum (ERC20)"]),
    ("ethereum:56", &["0x38", "BSC", "BNB Chain", "BNB Smart Chain (BEP20)"]),
    ("ethereum:143", &["mon", "Monad"]),
    ("ethereum:999", &["hyper_evm", "HyperEVM"]),
    ("ethereum:8453", &["8453", "base", "Base Mainnet"]),
    ("ethereum:42161", &["arb1", "Arbitrum", "Arbitrum One"]),
    ("ethereum:84532", &["Base Sepolia", "base-sepolia"]),
    ("solana:mainnet", &["SOL", "Solana", "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp"]),
    ("tron:mainnet", &["Tron (TRC20)", "tron:0x2b6653dc", "tron:728126428"]),
];

#[test]
fn each_name_stands_for_one_chain() {
    for (chain, _) in NAMES {
        for (named, names) in NAMES {
            for name in names {
                let is_named = Chain::parse(chain).unwrap().is_named(name);
                assert_eq!(is_named, chain == named, "{name} for {chain}");
            }
        }
        for name in ["", "Mainnet", "Ethereum Classic", "Ethereum (Base)", "EVM"] {
            assert!(!Chain::parse(chain).unwrap().is_named(name), "{name} for {chain}");
        }
    }
}

#[test]
fn an_address_may_have_the_prefix_of_tron_or_monad() {
    for (text, chain) in [
        ("tron:0x2b6653dc:TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t", "tron:mainnet"),
        ("mon:0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359", "ethereum:143"),
    ] {
        assert_eq!(PastedAddress::parse(text).unwrap().chain(), Chain::parse(chain).ok());
    }
}
