//! One of three hosts of a `quorate-committee` that pay Bitcoin withdrawals on regtest. Each line of
//! standard input is an unsigned PSBT in hexadecimal, with P2WPKH inputs.
//!
//! Each host pays only the withdrawals in its own `withdrawals.txt`, which has lines of the form
//! `ADDRESS SATOSHI TXID:VOUT`. The transaction must spend that coin, so no withdrawal is paid
//! twice, whichever hosts approve it.
#![expect(clippy::print_stdout, reason = "the results are this program's output")]

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::str::FromStr;
use std::{env, io};

use bitcoin::consensus::encode::serialize_hex;
use bitcoin::hex::FromHex as _;
use bitcoin::sighash::SighashCache;
use bitcoin::{EcdsaSighashType, OutPoint, Psbt, Transaction, Witness, ecdsa, secp256k1};
use quorate_committee::{
    Action, Batch, Committee, DerivationPath, Host, Item, Members, PublicKeyPackage, Purpose,
    Request, Scheme, StoreKey,
};
use quorate_wallet_server::SigningBatch;
use quorate_wallet_server::review::Reviewer;

type Error = Box<dyn std::error::Error + Send + Sync>;

const KEY: &str = "btc";
const MAX_FEE_SATOSHI: u64 = 200_000;
/// The reviewer decodes only for chains that have a limit, but does not enforce the amount.
const REVIEW_SETTINGS: &str = r#"limit = [{ chain = "bitcoin:regtest", asset = "native", amount = "1 BTC", window = "24h" }]"#;

/// A payment that this host's operator has approved.
struct Withdrawal {
    address: String,
    satoshi: u64,
    coin: OutPoint,
}

impl FromStr for Withdrawal {
    type Err = Error;

    fn from_str(line: &str) -> Result<Self, Error> {
        let [address, satoshi, coin] = *line.split_whitespace().collect::<Vec<_>>() else {
            return Err("invalid withdrawal; write ADDRESS SATOSHI TXID:VOUT".into());
        };
        Ok(Self { address: address.to_owned(), satoshi: satoshi.parse()?, coin: coin.parse()? })
    }
}

/// Runs at every participant, once for the whole transaction.
async fn approve(request: Request, withdrawals_file: PathBuf) -> Result<(), Error> {
    match (request.key(), request.action()) {
        (KEY, Action::Generate(Purpose::Ecdsa) | Action::Replace) => Ok(()),
        (KEY, Action::SignBatch(batch)) => {
            let text = tokio::fs::read_to_string(withdrawals_file).await?;
            let withdrawals = text.lines().map(str::parse).collect::<Result<_, Error>>()?;
            check_transaction(request.public().ok_or("unknown key")?, batch, withdrawals)
        }
        _ => Err("unknown request".into()),
    }
}

/// Accepts a batch only if its outputs, apart from change, are exactly the withdrawals whose coins
/// it spends. There must be at least one, or repeated fees could drain the key.
fn check_transaction(
    public: &PublicKeyPackage,
    batch: &Batch,
    mut unpaid: Vec<Withdrawal>,
) -> Result<(), Error> {
    // The context is only the proposer's claim. The reviewer checks that the items sign exactly it.
    let mut claimed = SigningBatch::new(KEY, public, batch.items());
    claimed.context = batch.context();
    let review = Reviewer::builder(&toml::from_str(REVIEW_SETTINGS)?)?.forget_replaced_limits().review(claimed)?;
    let [payload] = review.payloads.as_slice() else { return Err("not one transaction".into()) };
    let [total] = payload.totals.as_slice() else { return Err("not one asset".into()) };

    let inputs = Psbt::deserialize(batch.context())?.unsigned_tx.input;
    unpaid.retain(|it| inputs.iter().any(|input| input.previous_output == it.coin));
    if unpaid.is_empty() {
        return Err("no withdrawal names a coin of this transaction".into());
    }

    let mut fee: u64 = total.amount.parse()?;
    for transfer in &payload.transfers {
        let satoshi: u64 = transfer.amount.parse()?;
        let found = unpaid.iter().position(|it| it.address == transfer.to && it.satoshi == satoshi);
        let Some(position) = found else {
            return Err(format!("no withdrawal of {satoshi} satoshi to {}", transfer.to).into());
        };
        unpaid.swap_remove(position);
        fee = fee.saturating_sub(satoshi);
    }

    if let Some(Withdrawal { address, coin, .. }) = unpaid.first() {
        return Err(format!("the transaction spends {coin}, so it must also pay {address}").into());
    }
    if fee > MAX_FEE_SATOSHI {
        return Err(format!("the fee is {fee} satoshi; pay at most {MAX_FEE_SATOSHI}").into());
    }
    Ok(())
}

/// Returns one BIP 143 preimage for each input.
fn items_of(psbt: &Psbt) -> Result<Vec<Item>, Error> {
    let mut cache = SighashCache::new(&psbt.unsigned_tx);
    let mut items = Vec::new();
    for (index, input) in psbt.inputs.iter().enumerate() {
        let coin = input.witness_utxo.as_ref().ok_or("an input lacks its spent output")?;
        let code = coin.script_pubkey.p2wpkh_script_code().ok_or("an input is not P2WPKH")?;
        let mut preimage = Vec::new();
        let kind = EcdsaSighashType::All;
        cache.segwit_v0_encode_signing_data_to(&mut preimage, index, &code, coin.value, kind)?;

        let (_, path) = input.bip32_derivation.values().next().ok_or("an input lacks its path")?;
        let path = DerivationPath::new(path.to_u32_vec())?;
        items.push(Item::new(Scheme::EcdsaDoubleSha256, path, preimage));
    }
    Ok(items)
}

async fn pay(committee: &Committee, psbt: Psbt) -> Result<Transaction, Error> {
    let batch = Batch::new(items_of(&psbt)?, psbt.serialize())?;
    let signatures = committee.sign_batch(KEY, batch).await?;

    let mut transaction = psbt.unsigned_tx;
    let inputs = transaction.input.iter_mut().zip(&psbt.inputs);
    for ((input, described), signed) in inputs.zip(signatures) {
        let key = described.bip32_derivation.keys().next().ok_or("an input lacks its key")?;
        let signature = secp256k1::ecdsa::Signature::from_compact(&signed.to_bytes())?;
        input.witness = Witness::p2wpkh(&ecdsa::Signature::sighash_all(signature), key);
    }
    Ok(transaction)
}

async fn run(committee: &Committee, line: &str) -> Result<String, Error> {
    let psbt = Psbt::deserialize(&Vec::<u8>::from_hex(line.trim())?)?;
    Ok(format!("transaction {}", serialize_hex(&pay(committee, psbt).await?)))
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let host = Host::open("state", StoreKey::read("store.key")?).await?;
    println!("card {}", host.card());
    let Some(listen) = env::args().nth(1) else { return Ok(()) };
    let callback = |request| approve(request, "withdrawals.txt".into());
    let committee = host.with_batches().start(listen, Members::read("members.txt")?, callback);
    let committee = committee.await?;

    // No failed request ends the program: the other members may need this host's share.
    match committee.generate(KEY, Purpose::Ecdsa).await {
        Ok(key) => println!("key {}", key.tpub()?),
        Err(error) => println!("error {error}"),
    }
    for line in io::stdin().lines() {
        let result = run(&committee, &line?).await;
        println!("{}", result.unwrap_or_else(|error| format!("error {error}")));
    }
    Err(committee.stopped().await.into())
}
