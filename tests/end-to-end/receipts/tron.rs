//! Payments on Tron: signed by the cluster, summarised for approvers, and verified from receipts.

use quorate_demo::local::Key;
use quorate_founding::sample::{SampleAsset, SampleWallet};
use serde_json::Value;

use super::ReceiptFixture;

const CHAIN: &str = "tron:nile";
const WALLET: &str = "tron";

fn vectors() -> Value {
    serde_json::from_str(include_str!("../../vectors/tron/transactions.json")).expect("JSON")
}

pub(super) fn wallet(key: &Key) -> SampleWallet {
    let [to, token] =
        ["to", "token"].map(|name| vectors()[name].as_str().expect("text").to_owned());
    let mut wallet = super::wallet(WALLET, key, ("m/195/0", CHAIN), &[to], 100_000_000);
    wallet.kinds.extend(["resource_delegation", "trc20_transfer"]);
    let name = format!("trc20:{token}");
    wallet.assets.push(SampleAsset { name, daily: 1_000_000_000, large: 1_000_000 });
    wallet
}

/// Returns one of tronweb's transactions with another sender, expiring in an hour.
fn transaction(name: &str, sender: &str) -> Vec<u8> {
    let vectors = vectors();
    let account = |text| hex::encode(bitcoin::base58::decode_check(text).expect("an address"));
    let varint = |value| {
        let mut bytes = Vec::new();
        prost::encoding::encode_varint(value, &mut bytes);
        hex::encode(bytes)
    };
    let now = std::time::UNIX_EPOCH.elapsed().expect("a clock");
    let expiration = vectors["json"]["raw_data"]["expiration"].as_u64().expect("a time");
    let raw = vectors["accepted"][name]["raw"].as_str().expect("a vector");
    let raw = raw.replace(&account(vectors["address"].as_str().expect("text")), &account(sender));
    let raw = raw.replace(&varint(expiration), &varint((now.as_secs() + 3_600) * 1_000));
    hex::decode(raw).expect("hexadecimal")
}

pub(super) async fn pay(fixture: &ReceiptFixture) {
    let own = fixture.client.wallet(WALLET).await.expect("a wallet");
    let raw = transaction("trc20_prefixed", &own.address);
    let told = fixture.pay("tron-approved", WALLET, raw, &["alice", "bob"]).await;
    let lines = told["lines"].to_string();
    assert!(lines.contains("on Tron nile") && lines.contains("tron-payee-1"), "{lines}");
    let raw = transaction("delegate", &own.address);
    fixture.pay("tron-delegation", WALLET, raw, &[]).await;
    let told = fixture.pay("tron-text", WALLET, own.message("ours").expect("a text"), &[]).await;
    assert_eq!(told["address"], own.address);
}
