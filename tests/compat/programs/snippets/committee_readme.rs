//! From libraries/committee/README.md.

use std::{env, fs, io};

use alloy_consensus::TxEip1559;
use alloy_primitives::Address;
use alloy_provider::{Provider as _, ProviderBuilder};
use quorate_committee::{Action, Committee, Host, Members, Purpose, Request, StoreKey};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Finds `ID FROM TO NONCE WEI` in this host's own list, which no other host can change.
fn withdrawal(id: &str) -> Result<(Address, TxEip1559)> {
    let list = fs::read_to_string("withdrawals.txt")?;
    let mut rows = list.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let row = rows.find(|row| row.first() == Some(&id)).ok_or("unknown withdrawal")?;
    let [_, from, to, nonce, wei] = row[..] else { return Err("invalid withdrawal".into()) };
    let mut tx = TxEip1559 { chain_id: 31337, nonce: nonce.parse()?, ..TxEip1559::default() };
    tx.to = to.parse::<Address>()?.into();
    tx.value = wei.parse()?;
    tx.gas_limit = 21_000; // Enough only if the recipient exists (EIP-8037).
    tx.max_fee_per_gas = 50_000_000_000;
    Ok((from.parse()?, tx))
}

/// Runs at every participant, including the proposer.
async fn approve(request: Request) -> Result<()> {
    if let ("main", Action::Generate(Purpose::Ecdsa) | Action::Replace) = (request.key(), request.action()) {
        return Ok(());
    }
    let payment = request.ethereum()?; // Its sender comes from this host's own key.
    let (from, tx) = withdrawal(str::from_utf8(payment.context())?)?;
    Ok(payment.require(from, &tx)?)
}

/// `CUSTOMER` gives that customer's address, and `CUSTOMER ID` pays a withdrawal from it.
async fn run(committee: &Committee, line: &str) -> Result<String> {
    committee.generate("main", Purpose::Ecdsa).await?; // Local once the key exists.
    let (customer, id) = line.split_once(' ').unwrap_or((line, ""));
    let signer = committee.ethereum("main", format!("m/0/{customer}").parse()?)?;
    if id.is_empty() {
        return Ok(signer.address().to_string());
    }
    let provider = ProviderBuilder::new().wallet(signer.with_context(id)).connect(&env::var("RPC_URL")?).await?;
    Ok(provider.send_transaction(withdrawal(id)?.1.into()).await?.tx_hash().to_string())
}

#[tokio::main]
async fn main() -> Result<()> {
    let host = Host::open("state", StoreKey::read("store.key")?).await?.with_batches();
    println!("card {}", host.card());
    let Some(listen) = env::args().nth(1) else { return Ok(()) };
    let committee = host.start(listen, Members::read("members.txt")?, approve).await?;
    // No failed request ends the program: the other members may need this host's share.
    for line in io::stdin().lines() {
        println!("{:?}", run(&committee, &line?).await);
    }
    Err(committee.stopped().await.into()) // Serves the others until the store fails.
}
