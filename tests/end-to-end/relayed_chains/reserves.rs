//! A proof of reserves on an EVM chain, Bitcoin and Solana.

use std::{
    ffi::OsStr,
    fmt::Write as _,
    fs,
    path::Path,
    process::{Command, Output},
};

use bitcoin::{Address, address::NetworkUnchecked};
use quorate_client::TransferState;
use quorate_demo::local::{LocalCluster, anvil::Anvil};
use quorate_founding::sample;
use quorate_testkit::{edit::EditText as _, files::write_private};
use serde_json::{Value, json};

use super::{
    Backend, OBSERVED, TestWallet,
    server::{Server, python},
    transfer,
};
use crate::{
    chain_services::{create_observer, start_anvil},
    verbs::{ok, quorate},
    world::start_cluster,
};

const CHALLENGE: &str = "audit 2027-Q1 \"7f3a9c\"";
const BITCOIN: &str = "bitcoin:regtest";
const EVM: &str = "ethereum:31337";
const SOLANA: &str = "solana:localnet";
const ERC20: &str = "0x1111111111111111111111111111111111111111";
const MINT: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";
const TOKEN_PROGRAM: &str = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA";
const PAYEE: &str = "bcrt1qw508d6qejxtdg4y5r3zarvary0c5xw7kygt080";
const ENDPOINTS: [&str; 2] = ["--endpoints", "endpoints.toml"];

/// Returns tables in which `sol` needs an approval for a message, and `mute` has no rule for one.
async fn policy(cluster: &LocalCluster) -> String {
    let paying = TestWallet {
        id: "p2wpkh",
        scheme: "ecdsa",
        chain: BITCOIN,
        max_fee: "10000",
        tokens: None,
    };
    let mut text = paying.policy(cluster).await.edit("kinds = [", "kinds = [\"message\", ");
    let wallets = [
        ("eth", "ecdsa", EVM),
        ("taproot", "bip340", BITCOIN),
        ("sol", "ed25519", SOLANA),
        ("mute", "ed25519", SOLANA),
        ("devnet", "ed25519", "solana:devnet"),
    ];
    for (id, scheme, chain) in wallets {
        let key = hex::encode(cluster.create_key_of(id, scheme).await.expect("a key").id);
        writeln!(
            text,
            "[[wallet]]\nid = \"{id}\"\nkey_id = \"{key}\"\npath = \"m/0\"\nchildren = \"m/0/0/0-19\"\n\
             chain = \"{chain}\"\nkinds = [\"message\"]\nmax_fee = \"0\""
        )
        .expect("text");
    }
    let approval = format!("require = [{{ group = \"{}\", min = 1 }}]", sample::GROUP);
    for (id, require) in [("eth", ""), ("p2wpkh", ""), ("taproot", ""), ("sol", &approval)] {
        writeln!(
            text,
            "[[rule]]\nid = \"reserves-{id}\"\neffect = \"allow\"\n{require}\n\
             match = {{ wallet = \"{id}\", kind = \"message\", initiator = \"{}\" }}",
            sample::INITIATOR
        )
        .expect("text");
    }
    text + &format!(
        "[[asset]]\nchain = \"{EVM}\"\nasset = \"erc20:{ERC20}\"\nname = \"TOKEN\"\ndecimals = 6\n\
         [[asset]]\nchain = \"{SOLANA}\"\nasset = \"spl:{MINT}\"\nname = \"USDC\"\ndecimals = 6\n"
    )
}

fn mine(node: &Server, blocks: u32, address: &str) {
    let address = address.parse::<Address<NetworkUnchecked>>().expect("an address");
    let descriptor = format!("raw({})", address.assume_checked().script_pubkey().to_hex_string());
    node.call("generatetodescriptor", &json!([blocks, descriptor]));
}

fn prove(dir: &Path, more: &[&str]) -> Output {
    let command =
        ["audit", "reserves", "prove", "--json", "--challenge", CHALLENGE, "--out", "proof.json"];
    let initiator = ["--initiator", sample::INITIATOR, "--initiator-key", "client/initiator.key"];
    quorate(dir, &[&command[..], &initiator, &ENDPOINTS, more].concat())
}

/// Verifies a file in a directory that has no cluster file.
fn verify(dir: &Path, file: &[u8], more: &[&str]) -> Output {
    fs::write(dir.join("proof.json"), file).expect("a file");
    let command = ["audit", "reserves", "verify", "--json", "proof.json"];
    let challenge = ["--challenge", CHALLENGE];
    let challenge = if more.contains(&"--challenge") { &[][..] } else { &challenge };
    quorate(dir, &[&command[..], challenge, more].concat())
}

fn reply(output: &Output, code: i32) -> Value {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[track_caller]
fn assert_refused(dir: &Path, proof: &Value, problem: &str, change: impl FnOnce(&mut Value)) {
    let mut changed = proof.clone();
    change(&mut changed);
    let challenge = changed["challenge"].as_str().expect("a challenge");
    let options = [&ENDPOINTS[..], &["--challenge", challenge]].concat();
    let result = reply(&verify(dir, changed.to_string().as_bytes(), &options), 11);
    assert!(result["problems"].to_string().contains(problem), "not `{problem}`: {result}");
}

fn accounts(proof: &mut Value) -> &mut Vec<Value> {
    proof["accounts"].as_array_mut().expect("accounts")
}

fn on_chain<'a>(proof: &'a mut Value, chain: &'a str) -> impl Iterator<Item = &'a mut Value> {
    accounts(proof).iter_mut().filter(move |account| account["chain"] == chain)
}

fn first<'a>(proof: &'a mut Value, chain: &'a str) -> &'a mut Value {
    on_chain(proof, chain).next().expect("an account")
}

fn assert_tampering_is_refused(dir: &Path, proof: &Value) {
    let more = json!("9000000000000");
    for (chain, problem) in
        [(EVM, "not 9000"), (SOLANA, "less than"), (BITCOIN, "sum of the coins")]
    {
        assert_refused(dir, proof, problem, |it| {
            first(it, chain)["holdings"][0]["amount"] = more.clone();
        });
        assert_refused(dir, proof, "duplicate address", |it| {
            let copy = first(it, chain).clone();
            accounts(it).push(copy);
        });
        assert_refused(dir, proof, "block differs", |it| first(it, chain)["block"] = json!(1_000));
    }
    assert_refused(dir, proof, "has no output", |it| {
        let account = first(it, BITCOIN);
        account["holdings"][0]["amount"] = more.clone();
        account["coins"][0]["amount"] = more.clone();
    });
    assert_refused(dir, proof, "has no output", |it| {
        first(it, BITCOIN)["coins"][0]["txid"] = json!("ab".repeat(32));
    });
    assert_refused(dir, proof, "duplicate coin", |it| {
        let coins = first(it, BITCOIN)["coins"].clone();
        on_chain(it, BITCOIN).for_each(|account| account["coins"] = coins.clone());
    });
    assert_refused(dir, proof, "duplicate asset", |it| {
        let holdings = first(it, EVM)["holdings"].as_array_mut().expect("holdings");
        holdings.push(holdings[0].clone());
    });
    assert_refused(dir, proof, "not the stated one", |it| {
        on_chain(it, EVM).for_each(|it| it["block_hash"] = json!(format!("0x{}", "ab".repeat(32))));
    });
    assert_refused(dir, proof, "does not belong", |it| first(it, EVM)["address"] = json!(ERC20));
    assert_refused(dir, proof, "differs from the raw", |it| {
        first(it, EVM)["signature"] = json!("0x");
    });
    assert_refused(dir, proof, "statement", |it| it["statement"] = json!("We are solvent."));
    assert_refused(dir, proof, "message does not match", |it| it["challenge"] = json!("another"));
    assert_refused(dir, proof, "invalid signature", |it| *it = with_another_challenge(it));

    let file = proof.to_string();
    reply(&verify(dir, file.as_bytes(), &["--signatures-only", "--challenge", "another"]), 11);
    assert_eq!(verify(dir, file.as_bytes(), &[]).status.code(), Some(2));
    let without_challenge = ["audit", "reserves", "verify", "proof.json", "--signatures-only"];
    assert_eq!(quorate(dir, &without_challenge).status.code(), Some(2));
    for damaged in [&b""[..], b"{}", b"\xff\x00\xff", &file.as_bytes()[..file.len() / 2]] {
        assert_eq!(verify(dir, damaged, &["--signatures-only"]).status.code(), Some(3));
    }
}

/// Changes the challenge and all messages alike.
fn with_another_challenge(proof: &Value) -> Value {
    serde_json::from_str(&proof.to_string().replace("2027-Q1", "2027-Q2")).expect("JSON")
}

fn third_party_check(python: &OsStr, dir: &Path, proof: &Value) -> (bool, String) {
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/chains/verify_reserves.py");
    fs::write(dir.join("python.json"), proof.to_string()).expect("a file");
    let output = Command::new(python).arg("-B").arg(script).arg(dir.join("python.json")).output();
    let Output { status, stdout, stderr } = output.expect("Python");
    (status.success(), String::from_utf8([stdout, stderr].concat()).expect("text"))
}

/// Creates the proof, with an approval in between.
fn create_proof(dir: &Path) -> Value {
    let denied = prove(dir, &["--wallet", "mute"]);
    assert_eq!(denied.status.code(), Some(4), "{denied:?}");
    let wallets = ["eth", "p2wpkh", "taproot", "sol", "devnet"].map(|id| ["--wallet", id]).concat();
    let waiting = reply(&prove(dir, &["--wallet", "sol", "--wait", "1"]), 5);
    assert!(!dir.join("proof.json").exists());
    let pending = waiting["pending"].as_array().expect("requests");
    assert_eq!(pending.len(), 2, "{waiting}");
    for request in pending {
        let id = request["request_id"].as_str().expect("an id");
        let approver =
            ["--person", "bob", "--credential", "key", "--signing-key", "people/bob.key"];
        ok(&quorate(dir, &[&["approve", id, "--yes", "--json"][..], &approver].concat()));
    }
    let made = ok(&prove(dir, &[&wallets[..], &["--deposit-addresses", "20"]].concat()));
    assert_eq!(made["left_out"][0]["wallet"], "devnet");
    assert_eq!(made["partly_read"], json!(["p2wpkh"]));
    assert!(!prove(dir, &wallets).status.success(), "the file is not overwritten");
    serde_json::from_slice(&fs::read(dir.join("proof.json")).expect("a file")).expect("JSON")
}

async fn fund(backend: &Backend, anvil: &Anvil, litecoind: &Server, solana: &Server) {
    let (main, child) = (backend.address("eth").await, backend.address("eth/7").await);
    anvil.set_coins(&main, 3_000).await.expect("coins");
    anvil.install_token(ERC20).await.expect("a token");
    anvil.set_tokens(ERC20, &child, 250).await.expect("tokens");
    anvil.call("anvil_mine", json!(["0x5"])).await.expect("blocks");
    for wallet in ["p2wpkh", "taproot", "taproot/7"] {
        mine(litecoind, 1, &backend.address(wallet).await);
    }
    mine(litecoind, 100, PAYEE);
    for wallet in ["sol", "mute"] {
        solana.call("testAirdrop", &json!([backend.address(wallet).await, 2_000_000_000]));
    }
    let owner = backend.address("sol/7").await;
    solana.call("testSetTokens", &json!([owner, MINT, TOKEN_PROGRAM, 70, false]));
    solana.call("testAwaitFinality", &json!([]));
}

fn assert_totals(result: &Value) {
    let total = |asset: &str, amount: &str| json!({"asset": asset, "amount": amount});
    let chains = result["chains"].as_array().expect("chains");
    let found = chains.iter().map(|it| json!([it["chain"], it["addresses"], it["totals"]]));
    let expected = json!([
        [BITCOIN, 3, [total("native", "15000000000")]],
        [EVM, 2, [total(&format!("erc20:{ERC20}"), "250"), total("native", "3000")]],
        [SOLANA, 2, [total("native", "2000000000"), total(&format!("spl:{MINT}"), "70")]],
    ]);
    assert_eq!(found.collect::<Value>(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_of_reserves_verifies_and_a_changed_one_does_not() {
    let Some(python) = python() else { return };
    let Some(litecoind) = Server::bitcoin().await else { return };
    let Some(solana) = Server::solana() else { return };
    let Some(anvil) = start_anvil().await else { return };
    let (cluster, _dir) = start_cluster().await;
    let (mut observer, entry) = create_observer(&cluster);
    let policy = policy(&cluster).await + &entry;
    let relayer_keys = format!("{OBSERVED}wallets = [\"p2wpkh\"]");
    let (backend, mut relayer) = Backend::with_relayer(&cluster, &relayer_keys, &policy).await;
    fund(&backend, &anvil, &litecoind, &solana).await;

    let bitcoin_tables = litecoind.tables("min_fee_rate = 2");
    let tables = format!(
        "{bitcoin_tables}{}[chain.evm]\nid = \"{EVM}\"\n[endpoint.evm]\nchain = \"evm\"\nurl = \"{}\"\n",
        solana.tables(""),
        anvil.url()
    );
    let verifier = tempfile::tempdir().expect("a directory");
    let verifier = verifier.path();
    let prover = cluster.layout().root();
    write_private(&prover.join("endpoints.toml"), &tables);
    write_private(&verifier.join("endpoints.toml"), &tables);

    let proof = create_proof(prover);
    let file = proof.to_string();
    let full = [&ENDPOINTS[..], &["--challenge", CHALLENGE]].concat();
    let result = ok(&verify(verifier, file.as_bytes(), &full));
    assert_eq!([&result["valid"], &result["balances_checked"]], [true, true]);
    assert_totals(&result);
    let windows = format!("\u{feff}{file}\r\n");
    let windows: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(ok(&verify(verifier, &windows, &["--signatures-only"]))["balances_checked"], false);
    assert_tampering_is_refused(verifier, &proof);

    let (is_valid, output) = third_party_check(&python, verifier, &proof);
    assert!(is_valid && output.matches(": valid").count() == 7, "{output}");
    let (is_valid, output) = third_party_check(&python, verifier, &with_another_challenge(&proof));
    assert!(!is_valid && output.matches(": INVALID").count() == 7, "{output}");

    // The proof stays valid after the funds have moved, but only for its own blocks.
    anvil.set_coins(&backend.address("eth").await, 1).await.expect("coins");
    anvil.call("anvil_mine", json!(["0x5"])).await.expect("blocks");
    for service in [&mut relayer, &mut observer] {
        service.configure(&bitcoin_tables).expect("a configuration");
        service.start().expect("a process");
    }
    let payment = backend.send(&transfer("p2wpkh", "0.5 BTC", PAYEE, "after-the-proof")).await;
    backend.reaches(&payment, TransferState::Sent).await;
    mine(&litecoind, 2, PAYEE);
    assert_totals(&ok(&verify(verifier, file.as_bytes(), &full)));
    assert_refused(verifier, &proof, "already spent", |it| {
        for account in on_chain(it, BITCOIN) {
            account["block"] = litecoind.call("getblockcount", &json!([]));
            account["block_hash"] = litecoind.call("getbestblockhash", &json!([]));
        }
    });
}
