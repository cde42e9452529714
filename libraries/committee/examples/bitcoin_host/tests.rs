//! Three hosts spend 100 coins in one transaction, which litecoind mines.
#![expect(clippy::arithmetic_side_effects, reason = "an overflow fails the test")]

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};

use bitcoin::bip32::{ChildNumber, Fingerprint, KeySource};
use bitcoin::consensus::encode::{deserialize_hex, serialize_hex};
use bitcoin::transaction::Version;
use bitcoin::{
    Address, Amount, Block, CompressedPublicKey, Network, OutPoint, Psbt, ScriptBuf, Transaction,
    TxIn, TxOut, absolute,
};
use quorate_committee::{
    Committee, DerivationPath, ErrorKind, Host, Members, PublicKeyPackage, Purpose, StoreKey,
};
use quorate_testkit::{skip, wait::eventually};

use super::{KEY, MAX_FEE, approve};

/// Debian's wrapper in `/usr/bin` writes to the home directory.
const LITECOIND: &str = "/usr/lib/litecoin/litecoind";
const COINS: usize = 100;
const COINBASE_MATURITY: usize = 100;
const DEPOSIT: [u32; 2] = [0, 7];
const CHANGE: [u32; 2] = [1, 0];
const AMOUNT: u64 = 100_000_000;

/// A regtest node without peers. Dropping it kills the process.
struct Chain {
    process: Child,
    options: [String; 3],
}

impl Chain {
    async fn start(folder: &Path) -> Self {
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let options = [
            "-regtest".to_owned(),
            format!("-datadir={}", folder.display()),
            format!("-rpcport={}", free.port()),
        ];
        let process = Command::new(LITECOIND)
            .args(&options)
            .args(["-listen=0", "-connect=0", "-dnsseed=0", "-networkactive=0", "-disablewallet"])
            .args(["-rpcbind=127.0.0.1", "-rpcallowip=127.0.0.1"])
            .args(["-acceptnonstdtxn=0", "-vbparams=mweb:-2:0"])
            .stdout(Stdio::null())
            .spawn();
        let chain = Self { process: process.unwrap(), options };
        eventually("the node starts", || chain.try_call(&["getblockcount"]).is_ok()).await;
        chain
    }

    fn try_call(&self, arguments: &[&str]) -> Result<String, String> {
        let output = Command::new("litecoin-cli").args(&self.options).args(arguments).output();
        let output = output.map_err(|error| error.to_string())?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    /// Returns the hashes of the new blocks.
    fn mine(&self, blocks: usize, to: &ScriptBuf) -> Vec<String> {
        let descriptor = format!("raw({})", to.to_hex_string());
        let hashes = self.try_call(&["generatetodescriptor", &blocks.to_string(), &descriptor]);
        serde_json::from_str(&hashes.unwrap()).unwrap()
    }

    fn transactions(&self, block: &str) -> Vec<Transaction> {
        let text = self.try_call(&["getblock", block, "0"]).unwrap();
        deserialize_hex::<Block>(&text).unwrap().txdata
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// Starts three hosts. The first approves everything, as a hostile proposer would.
async fn start_hosts(folder: &Path, withdrawals: &Path) -> Vec<Committee> {
    // On a loopback address of its own, no other test takes a port before its host does.
    let [.., high, low] = process::id().to_be_bytes();
    let listeners = [(); 3].map(|()| TcpListener::bind((Ipv4Addr::new(127, 98, high, low), 0)));
    let addresses = listeners.map(|listener| listener.unwrap().local_addr().unwrap());

    let mut hosts = Vec::new();
    let mut lines = String::new();
    for (address, index) in addresses.into_iter().zip(1..) {
        let store = folder.join(format!("host-{index}"));
        let host = Host::open(store, StoreKey::take(&mut [7; 32])).await.unwrap();
        lines += &format!("{index} {} {address}\n", host.card());
        hosts.push((index == 1, address, host.with_batches().with_time_scale(30)));
    }
    let members_file = folder.join("members.txt");
    fs::write(&members_file, lines).unwrap();

    let mut committees = Vec::new();
    for (is_hostile, address, host) in hosts {
        let withdrawals = PathBuf::from(withdrawals);
        let callback = move |request| {
            let decision = approve(request, withdrawals.clone());
            async move { if is_hostile { Ok(()) } else { decision.await } }
        };
        let members = Members::read(&members_file).unwrap();
        committees.push(host.start(address, members, callback).await.unwrap());
    }
    committees
}

fn child_key(key: &PublicKeyPackage, path: [u32; 2]) -> CompressedPublicKey {
    let child = key.derive(&DerivationPath::new(path).unwrap()).unwrap();
    CompressedPublicKey::from_slice(&child.public_key).unwrap()
}

fn own_script(key: &PublicKeyPackage, path: [u32; 2]) -> ScriptBuf {
    ScriptBuf::new_p2wpkh(&child_key(key, path).wpubkey_hash())
}

fn origin(path: [u32; 2]) -> KeySource {
    (Fingerprint::default(), path.into_iter().map(ChildNumber::from).collect())
}

fn payee(number: u8) -> ScriptBuf {
    ScriptBuf::from_bytes([&[0, 20][..], &[number; 20]].concat())
}

/// Spends the first output of each of `coins`. Its last output is the change.
fn build_psbt(
    key: &PublicKeyPackage,
    coins: &[Transaction],
    payments: &[(u8, u64)],
    fee: u64,
) -> Psbt {
    let spend = |coin: &Transaction| TxIn {
        previous_output: OutPoint::new(coin.compute_txid(), 0),
        ..TxIn::default()
    };
    let mut change: u64 = coins.iter().map(|coin| coin.output[0].value.to_sat()).sum();
    let mut output = Vec::new();
    for &(number, satoshi) in payments {
        output.push(TxOut { value: Amount::from_sat(satoshi), script_pubkey: payee(number) });
        change -= satoshi;
    }
    let value = Amount::from_sat(change - fee);
    output.push(TxOut { value, script_pubkey: own_script(key, CHANGE) });

    let input = coins.iter().map(spend).collect();
    let lock_time = absolute::LockTime::ZERO;
    let transaction = Transaction { version: Version::TWO, lock_time, input, output };
    let mut psbt = Psbt::from_unsigned_tx(transaction).unwrap();
    for (input, coin) in psbt.inputs.iter_mut().zip(coins) {
        input.non_witness_utxo = Some(coin.clone());
        input.witness_utxo = Some(coin.output[0].clone());
        input.bip32_derivation.insert(child_key(key, DEPOSIT).0, origin(DEPOSIT));
    }
    psbt.outputs[payments.len()].bip32_derivation.insert(child_key(key, CHANGE).0, origin(CHANGE));
    psbt
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_approved_withdrawal_is_paid() {
    if !Path::new(LITECOIND).exists() {
        return skip::report("litecoind", "install Debian's package litecoind");
    }
    let folder = tempfile::tempdir().unwrap();
    let withdrawals = folder.path().join("withdrawals.txt");
    let chain = Chain::start(folder.path()).await;
    let hosts = start_hosts(folder.path(), &withdrawals).await;
    let (hostile, honest) = (&hosts[0], &hosts[1]);
    let generations = hosts.iter().map(|host| host.generate(KEY, Purpose::Ecdsa));
    let key = futures_util::future::try_join_all(generations).await.unwrap().remove(0);

    let blocks = chain.mine(COINS, &own_script(&key, DEPOSIT));
    let coins: Vec<_> = blocks.iter().map(|block| chain.transactions(block).remove(0)).collect();
    chain.mine(COINBASE_MATURITY, &payee(0));
    let line = |number, coin: &Transaction| {
        let address = Address::from_script(&payee(number), Network::Regtest).unwrap();
        format!("{address} {AMOUNT} {}:0\n", coin.compute_txid())
    };
    fs::write(&withdrawals, [line(1, &coins[0]), line(3, &coins[2])].concat()).unwrap();

    let (named_coin, other_coin) = (&coins[..1], &coins[1..2]);
    let theft = build_psbt(&key, named_coin, &[(2, AMOUNT)], 1_000);
    for (psbt, reason) in [
        (theft, "no withdrawal"),
        (build_psbt(&key, named_coin, &[(1, AMOUNT + 1)], 1_000), "no withdrawal"),
        (build_psbt(&key, named_coin, &[(1, AMOUNT), (1, AMOUNT)], 1_000), "no withdrawal"),
        (build_psbt(&key, other_coin, &[(1, AMOUNT)], 1_000), "no withdrawal"),
        (build_psbt(&key, other_coin, &[], 1_000), "no withdrawal"),
        (build_psbt(&key, named_coin, &[], 1_000), "must also pay"),
        (build_psbt(&key, &coins[..3], &[(1, AMOUNT)], 1_000), "must also pay"),
        (build_psbt(&key, named_coin, &[(1, AMOUNT)], MAX_FEE.to_sat() + 1), "the fee is"),
    ] {
        let error = hostile.sign_psbt(KEY, &psbt).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Declined, "{error}");
        assert!(error.to_string().contains(reason), "{error}");
    }

    let psbt = build_psbt(&key, &coins, &[(1, AMOUNT), (3, AMOUNT)], MAX_FEE.to_sat());
    let transaction = honest.sign_psbt(KEY, &psbt).await.unwrap();
    chain.try_call(&["sendrawtransaction", &serialize_hex(&transaction)]).unwrap();
    let block = chain.mine(1, &payee(0)).remove(0);
    assert_eq!(chain.transactions(&block)[1..], [transaction]);
}
