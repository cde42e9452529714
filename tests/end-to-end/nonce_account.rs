//! The lifecycle of a Solana durable nonce account, and a payment that uses it.
//! `tests/chains/solana_runtime.py` checks such transactions against Solana's own runtime.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use quorate_founding::sample::SampleWallet;
use quorate_policy::{
    chain::{Address, Asset, Kind},
    solana::{Transaction, build, decode},
};
use serde_json::{Value, json};

use crate::{
    verbs::{ok, quorate},
    world::{PAYEE, WALLET, start_cluster},
};

/// Decodes the signed message, which follows one 64-byte signature.
fn signed(told: &Value, wallet: &[u8; 32]) -> Transaction {
    assert_eq!(told["state"], "released", "{told}");
    let tx = hex::decode(told["signed_tx"].as_str().expect("a transaction")).expect("hex");
    assert_eq!(tx[0], 1);
    decode(&tx[65..], wallet).expect("a message of the wallet")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_waits_on_a_nonce_account_of_the_wallet() {
    let (cluster, _dir) = start_cluster().await;
    let key = cluster.create_key(WALLET).await.expect("a key");
    let limits = (1_000_000_000, 5_000_000);
    let mut wallet = SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "0s");
    wallet.kinds.push("own_account");
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(wallet);
    cluster.install(&sample).await.expect("the policy");
    let wallet = key.solana().expect("a solana key");

    let dir = cluster.layout().root().to_owned();
    let run = |words: &[&str]| quorate(&dir, &[words, &["--json"]].concat());
    let blockhash = bs58::encode([5; 32]).into_string();
    // Submits at once and waits for the signature.
    let submit = |words: &[&str], name: &str| {
        let (key, hash) = ("client/initiator.key", blockhash.as_str());
        let rest = [
            "--wallet",
            WALLET,
            "--idempotency-key",
            name,
            "--initiator",
            "backend",
            "--initiator-key",
            key,
            "--wait",
            "30",
        ];
        let hash: &[&str] = match words {
            ["wallet", "nonce-account", ..] => &["--blockhash", hash],
            _ => &[],
        };
        run(&[words, hash, &rest].concat())
    };

    let made = signed(&ok(&submit(&["wallet", "nonce-account", "create"], "create")), &wallet);
    let account = build::nonce_account(Address::from_bytes(wallet), "quorate").expect("short");
    let [created] = made.transfers.as_slice() else { panic!("one movement: {:?}", made.transfers) };
    assert_eq!((created.kind, created.to), (Kind::OwnAccount, account));
    assert_eq!(created.asset, Asset::Native);

    // `wallet nonce-account show`, without and with the on-chain account data.
    let account = account.to_string();
    let told = ok(&run(&["wallet", "nonce-account", "show", "--wallet", WALLET]));
    assert_eq!(told["account"], account.as_str());
    let value = bs58::encode([6; 32]).into_string();
    let answer = |authority: &[u8; 32]| {
        let data = [&[1, 0, 0, 0, 1, 0, 0, 0], &authority[..], &[6; 32], &5_000_u64.to_le_bytes()]
            .concat();
        let data = json!([BASE64_STANDARD.encode(data), "base64"]);
        let text = json!({"pubkey": account, "account": {"data": data, "lamports": 1_447_680}});
        std::fs::write(dir.join("nonce.json"), text.to_string()).expect("written");
        let from = ["--data", "nonce.json"];
        run(&[&["wallet", "nonce-account", "show", "--wallet", WALLET], &from[..]].concat())
    };
    let told = ok(&answer(&wallet));
    let shown = (&told["nonce"], &told["is_wallets"], &told["lamports"]);
    assert_eq!(shown, (&json!(value), &json!(true), &json!(1_447_680)), "{told}");
    let others = answer(&PAYEE);
    assert_eq!(others.status.code(), Some(11), "{others:?}");

    let to = bs58::encode(PAYEE).into_string();
    let pay = |lamports: &str, name: &str| {
        let words = [
            "request",
            "submit",
            "--to",
            &to,
            "--lamports",
            lamports,
            "--nonce-account",
            &account,
            "--nonce",
            &value,
        ];
        submit(&words, name)
    };
    let paid = signed(&ok(&pay("4000000", "patient")), &wallet);
    assert_eq!(paid.blockhash, [6; 32]);
    let nonce = paid.nonce_account.map(|account| account.to_string());
    assert_eq!(nonce, Some(account.clone()));
    let movements = paid.transfers.iter().map(|it| (it.to, it.amount.to_u64())).collect::<Vec<_>>();
    assert_eq!(movements, [(Address::from_bytes(PAYEE), Some(4_000_000))]);
    // A nonce value serves only one payment.
    let second = pay("3000000", "greedy");
    assert_eq!(second.status.code(), Some(4), "{second:?}");

    // A message written to a file can be submitted like one that is sent directly.
    let words = ["wallet", "nonce-account", "close", "--wallet", WALLET];
    let out = ["--blockhash", &blockhash, "--out", "close.bin"];
    ok(&run(&[&words[..], &out].concat()));
    let closed = submit(&["request", "submit", "--tx", "close.bin"], "close");
    let closed = signed(&ok(&closed), &wallet);
    assert_eq!(closed.transfers[0].to, Address::from_bytes(wallet));
    let voided = signed(&ok(&submit(&["wallet", "nonce-account", "advance"], "advance")), &wallet);
    assert_eq!(voided.nonce_account.map(|it| it.to_string()), Some(account));
}
