//! One of three hosts that pay Bitcoin withdrawals on regtest. Each line of standard input is
//! an unsigned PSBT in hexadecimal, with P2WPKH inputs.
//!
//! Each host pays only the withdrawals in its own `withdrawals.txt`, which has lines of the form
//! `ADDRESS SATOSHI TXID:VOUT`. The transaction must spend that coin, so no withdrawal is paid
//! twice, whichever hosts approve it.
#![expect(clippy::print_stdout, reason = "the results are this program's output")]

use std::path::PathBuf;
use std::str::FromStr;
use std::{env, io};

use bitcoin::consensus::encode::serialize_hex;
use bitcoin::hex::FromHex as _;
use bitcoin::{Address, Amount, Network, OutPoint, Psbt, TxOut};
use quorate_committee::{
    Action, BitcoinPayment, Committee, Host, Members, Purpose, Request, StoreKey,
};

type Error = Box<dyn std::error::Error + Send + Sync>;

const KEY: &str = "btc";
const MAX_FEE: Amount = Amount::from_sat(200_000);

/// A payment that this host's operator has approved.
struct Withdrawal {
    output: TxOut,
    coin: OutPoint,
}

impl FromStr for Withdrawal {
    type Err = Error;

    fn from_str(line: &str) -> Result<Self, Error> {
        let [address, satoshi, coin] = *line.split_whitespace().collect::<Vec<_>>() else {
            return Err("invalid withdrawal; write ADDRESS SATOSHI TXID:VOUT".into());
        };
        let address = Address::from_str(address)?.require_network(Network::Regtest)?;
        let value = Amount::from_sat(satoshi.parse()?);
        Ok(Self {
            output: TxOut { value, script_pubkey: address.script_pubkey() },
            coin: coin.parse()?,
        })
    }
}

/// Runs at every participant, once for the whole transaction.
async fn approve(request: Request, withdrawals_file: PathBuf) -> Result<(), Error> {
    match (request.key(), request.action()) {
        (KEY, Action::Generate(Purpose::Ecdsa) | Action::Replace) => Ok(()),
        (KEY, Action::SignBatch(_)) => {
            let text = tokio::fs::read_to_string(withdrawals_file).await?;
            let withdrawals = text.lines().map(str::parse).collect::<Result<_, Error>>()?;
            check_payment(&request.bitcoin().await?, withdrawals)
        }
        _ => Err("unknown request".into()),
    }
}

/// Accepts a transaction only if its outputs, apart from change, are exactly the withdrawals whose
/// coins it spends. There must be at least one, or repeated fees could drain the key.
fn check_payment(payment: &BitcoinPayment, mut unpaid: Vec<Withdrawal>) -> Result<(), Error> {
    let inputs = &payment.transaction().input;
    unpaid.retain(|it| inputs.iter().any(|input| input.previous_output == it.coin));
    if unpaid.is_empty() {
        return Err("no withdrawal names a coin of this transaction".into());
    }

    for output in payment.payments() {
        let Some(position) = unpaid.iter().position(|withdrawal| withdrawal.output == *output)
        else {
            return Err(format!("no withdrawal of {} to that recipient", output.value).into());
        };
        unpaid.swap_remove(position);
    }

    if let Some(Withdrawal { coin, .. }) = unpaid.first() {
        return Err(
            format!("the transaction spends {coin}, so it must also pay its withdrawal").into()
        );
    }
    if payment.fee() > MAX_FEE {
        return Err(format!("the fee is {}; pay at most {MAX_FEE}", payment.fee()).into());
    }
    Ok(())
}

async fn run(committee: &Committee, line: &str) -> Result<String, Error> {
    let psbt = Psbt::deserialize(&Vec::<u8>::from_hex(line.trim())?)?;
    Ok(format!("transaction {}", serialize_hex(&committee.sign_psbt(KEY, &psbt).await?)))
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
