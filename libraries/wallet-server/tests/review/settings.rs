//! The validation of settings, and the names of counters.

use quorate_wallet_server::review::ReviewSettings;
use sha2::{Digest as _, Sha256};

use super::{BTC, ETH, REVIEWER, SETTINGS, USD, evm, reviewer};

const TOKEN: &str = "erc20:0x1111111111111111111111111111111111111111";

fn limit(chain: &str, asset: &str, amount: &str, window: &str) -> String {
    format!("[[limit]]\nchain='{chain}'\nasset='{asset}'\namount='{amount}'\nwindow='{window}'\n")
}

#[test]
fn amounts_have_the_units_of_a_policy() {
    let limits = REVIEWER.limits();
    let amounts = [ETH, USD, BTC].map(|position| limits[position].amount);
    assert_eq!(amounts, [10_u128.pow(18), 1_000_000_000, 10_000_000]);
    assert_eq!((limits[USD].symbol.as_deref(), limits[USD].decimals), (Some("USD"), Some(6)));
    assert_eq!((limits[USD].window.as_str(), limits[USD].window_ms), ("24h", 86_400_000));

    let coin = "[[asset]]\nchain='ethereum:31337'\nasset='native'\nname='ETH'\ndecimals=18\n";
    let local = reviewer(&(limit("ethereum:31337", "native", "0.5 ETH", "1h") + coin)).unwrap();
    assert_eq!(local.limits()[0].amount, 5 * 10_u128.pow(17));
}

#[test]
fn a_counter_depends_only_on_chain_asset_and_window() {
    let edited = limit("ethereum:1", TOKEN, "5", "1d") + &limit("ethereum:1", "native", "5", "1d");
    let edited = reviewer(&edited).unwrap();
    let counters = Vec::from_iter(edited.limits().iter().map(|limit| &limit.counter));
    assert_eq!(counters, [USD, ETH].map(|position| &REVIEWER.limits()[position].counter));

    let hash = alloy_primitives::hex::encode(&Sha256::digest(TOKEN)[..12]);
    assert_eq!(counters, [&format!("ethereum:1/{hash}/1d"), "ethereum:1/native/1d"]);

    let longest = limit(&format!("ethereum:{}", u64::MAX), TOKEN, "5", "31622399s");
    assert_eq!(reviewer(&longest).unwrap().limits()[0].counter.len(), 64);
}

#[test]
fn a_family_or_coin_without_a_limit_is_declined() {
    for (settings, words) in [
        (limit("solana:mainnet", "native", "5", "1d"), "no Ethereum chain"),
        (limit("ethereum:1", TOKEN, "5", "1d"), "no limit for asset native"),
    ] {
        let refusal = evm::batch(&evm::payment(0)).review(&reviewer(&settings).unwrap());
        assert!(refusal.unwrap_err().to_string().contains(words));
    }
}

#[test]
fn an_invalid_setting_is_named() {
    let coin = |chain| limit(chain, "native", "5", "1d");
    let amount = |text: &str| limit("ethereum:1", "native", text, "1d");
    let polygon_coin = "erc20:0x0000000000000000000000000000000000001010";
    for (settings, key) in [
        (String::new(), "limit"),
        (coin("ethereum:1").repeat(257), "limit"),
        (coin("ethereum"), "limit[0].chain"),
        (coin("tron:mainnet"), "limit[0].chain"),
        (coin("solana:mainnet") + &coin("solana:devnet"), "limit[1].chain"),
        (coin("bitcoin:mainnet") + &coin("bitcoin:signet"), "limit[1].chain"),
        (coin("ethereum:1") + &limit("ethereum:1", "native", "6", "24h"), "limit[1]"),
        (limit("solana:mainnet", TOKEN, "5", "1d"), "limit[0].asset"),
        (limit("ethereum:137", polygon_coin, "5", "1d"), "limit[0].asset"),
        (limit("ethereum:1", "native", "5", "0s"), "limit[0].window"),
        (limit("ethereum:1", "native", "5", "367d"), "limit[0].window"),
        (limit("ethereum:1", TOKEN, "5 USD", "1d"), "limit[0].amount"),
        (limit("ethereum:31337", "native", "5 ETH", "1d"), "limit[0].amount"),
        (amount("0,5 ETH"), "limit[0].amount"),
        (amount("5") + "ceiling = '4'", "limit[0].ceiling"),
        (amount("5") + "ceiling = '6 SOL'", "limit[0].ceiling"),
        (amount("5 SOL"), "limit[0].amount"),
        (amount(&u128::MAX.to_string()), "limit[0].amount"),
        (SETTINGS.replace("m/84", "m/84h"), "bitcoin_path"),
        (SETTINGS.replace("name = \"ART\"", "name = \"usd\""), "asset[1]"),
        (SETTINGS.replace("decimals = 6", "decimals = 78"), "asset[0]"),
    ] {
        assert_eq!(reviewer(&settings).unwrap_err().key, key, "{settings}");
    }
    assert!(toml::from_str::<ReviewSettings>(&SETTINGS.replace("window", "per")).is_err());
}

#[test]
fn the_settings_in_the_manual_are_valid() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/wallet-server.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, review) = page.split_once("\n## The review\n").unwrap();
    let settings = review.split("```").find_map(|block| block.strip_prefix("toml")).unwrap();
    assert_eq!(reviewer(settings).unwrap().limits()[1].amount, 2_000_000_000);
}
