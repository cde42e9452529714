//! One of three hosts that pay only the address `COLD`. Reads commands from standard input.
#![expect(clippy::print_stdout, reason = "the results are this program's output")]

use std::{env, fs, io, iter};

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{Address, Signature, hex};
use quorate_committee::{
    Action, Committee, Host, Item, Members, Purpose, Request, Scheme, StoreKey,
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
const PATH: &str = "m/0/7";

/// Builds the only kind of transaction that the policy allows. 31337 is anvil's chain id.
fn payment(nonce: u64, wei: u128) -> Result<(TxEip1559, Item)> {
    let cold: Address = env::var("COLD")?.parse()?;
    let mut tx = TxEip1559 { chain_id: 31337, nonce, to: cold.into(), ..TxEip1559::default() };
    tx.value = wei.try_into()?;
    tx.gas_limit = 21_000; // Enough only if the recipient exists (EIP-8037).
    tx.max_fee_per_gas = 50_000_000_000;
    let item = Item::new(Scheme::EcdsaKeccak256, PATH.parse()?, tx.encoded_for_signing());
    Ok((tx, item))
}

/// Runs at every participant. The minimum amount keeps fees from draining the key.
async fn approve(request: Request) -> Result<()> {
    match (request.key(), request.action()) {
        ("eth", Action::Generate(Purpose::Ecdsa) | Action::Replace) => Ok(()),
        ("eth", Action::Sign(item)) => {
            let fields = item.preimage.strip_prefix(&[2]).ok_or("not EIP-1559")?;
            let tx: TxEip1559 = alloy_rlp::decode_exact(fields)?;
            let wei = tx.value.try_into()?;
            let is_allowed = wei >= 10_u128.pow(17) && *item == payment(tx.nonce, wei)?.1;
            if is_allowed { Ok(()) } else { Err("outside the policy".into()) }
        }
        _ => Err("unknown request".into()),
    }
}

async fn run(committee: &Committee, command: &str) -> Result<String> {
    match *command.split_whitespace().collect::<Vec<_>>() {
        ["address"] => {
            let key = committee.generate("eth", Purpose::Ecdsa).await?.derive(&PATH.parse()?)?;
            let [_, point @ ..] = key.uncompressed_public_key().ok_or("not an ECDSA key")?;
            Ok(format!("address {}", Address::from_raw_public_key(&point)))
        }
        ["pay", nonce, wei] => {
            let (tx, item) = payment(nonce.parse()?, wei.parse()?)?;
            let signed = committee.sign("eth", item).await?;
            let is_odd = signed.recovery_id() == Some(1);
            let signature = Signature::from_bytes_and_parity(&signed.to_bytes(), is_odd);
            let mut raw = Vec::new();
            tx.into_signed(signature).eip2718_encode(&mut raw);
            Ok(format!("transaction {}", hex::encode_prefixed(raw)))
        }
        ["backup", recipient] => {
            let backup = committee.backup("eth", &recipient.parse()?).await?;
            fs::write(format!("eth-{}.backup", backup.key().epoch().0), backup.encode())?;
            Ok(format!("epoch {}", backup.key().epoch().0))
        }
        ["replace"] => Ok(format!("epoch {}", committee.replace("eth").await?.epoch().0)),
        _ => Err("unknown command; use address, pay NONCE WEI, backup RECIPIENT or replace".into()),
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let host = Host::open("state", StoreKey::read("store.key")?).await?;
    println!("card {}", host.card());
    let Some(listen) = env::args().nth(1) else { return Ok(()) };
    let host = host.with_time_scale(6); // for three debug builds on one machine
    let committee = host.start(listen, Members::read("members.txt")?, approve).await?;

    // No failed command ends the program: the other members may need this host's share.
    for command in iter::once(Ok("address".to_owned())).chain(io::stdin().lines()) {
        let result = run(&committee, &command?).await;
        println!("{}", result.unwrap_or_else(|error| format!("error {error}")));
    }
    Err(committee.stopped().await.into())
}
