//! Test vectors for the payloads of transfers and retries.

use ed25519_dalek::SigningKey;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    intent::{Intent, SignedIntent},
    payload::{RetryIntent, RoundKey, TransferIntent},
};
use serde_json::{Value, json};

use super::{CLUSTER, INITIATOR, NOW_MS, SEED};

/// An address from EIP-55.
const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const TOKEN: &str = "erc20:0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359";
const SOLANA_PAYEE: &str = "AKnL4NNf3DGWZJS6cPknBuEGnVsV4A4m5tgebLHaRSZ9";

fn transfer(asset: &str, amount: &str, stated_amount: &str, recipient: &str) -> TransferIntent {
    TransferIntent {
        asset: Asset::parse(asset).unwrap(),
        amount: Amount::parse(amount).unwrap(),
        stated_amount: stated_amount.to_owned(),
        recipient: Address::parse(recipient).unwrap(),
        memo: String::new(),
        fee_cap: None,
        authorization: Vec::new(),
    }
}

fn transfer_case(name: &str, transfer: &TransferIntent) -> Value {
    json!({
        "name": name,
        "transfer": {
            "asset": transfer.asset.to_string(),
            "amount": transfer.amount.to_string(),
            "stated_amount": transfer.stated_amount,
            "recipient": transfer.recipient.to_string(),
            "memo": transfer.memo,
            "fee_cap": transfer.fee_cap.map(|cap| cap.to_string()),
        },
        "payload": hex::encode(transfer.encode()),
    })
}

fn retry_case(transfer: &TransferIntent) -> Value {
    let intent = Intent {
        cluster_id: CLUSTER.to_owned(),
        key_id: [7; 32],
        wallet: "hot".to_owned(),
        chain: "ethereum:31337".to_owned(),
        raw_tx: transfer.encode(),
        initiator: INITIATOR.to_owned(),
        idempotency_key: "payout-7".to_owned(),
        created_ms: NOW_MS,
        expires_ms: NOW_MS.saturating_add(86_400_000),
        note: String::new(),
    };
    let signed = SignedIntent::sign(intent, &SigningKey::from_bytes(&SEED)).unwrap();

    let hashes = ["ab", "cd"].map(|byte| format!("0x{}", byte.repeat(32)));
    let conflict_key = format!("nonce:{PAYEE}:7");
    let keyed = RetryIntent::new(signed.clone(), 1, RoundKey::parse(&conflict_key).unwrap());
    let unverified = RetryIntent::unverified(signed.clone(), 1, hashes.to_vec());

    json!({
        "name": "a retry",
        "retry": {
            "signed_transfer": hex::encode(signed.encode()),
            "round": 1,
            "earlier_hashes": hashes,
            "conflict_key": conflict_key,
        },
        "payload": hex::encode(unverified.encode()),
        "keyed_payload": hex::encode(keyed.encode()),
    })
}

pub(super) fn cases() -> Vec<Value> {
    let token = transfer(TOKEN, "25000000", "25 USDC", PAYEE);
    let capped = TransferIntent {
        fee_cap: Some(Amount::parse("2000000000000000").unwrap()),
        ..transfer("native", "1", "0.000000000000000001 ETH", PAYEE)
    };
    let memo = TransferIntent {
        memo: "Invoice 7".to_owned(),
        ..transfer("native", "1500000000", "1.5 SOL", SOLANA_PAYEE)
    };
    let largest = TransferIntent {
        amount: Amount::from_be_bytes([u8::MAX; 32]),
        stated_amount: String::new(),
        ..token.clone()
    };
    vec![
        transfer_case("a token", &token),
        transfer_case("a coin with a fee cap", &capped),
        transfer_case("a memo", &memo),
        transfer_case("the largest amount", &largest),
        retry_case(&token),
    ]
}
