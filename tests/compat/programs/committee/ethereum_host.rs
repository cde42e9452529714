//! One of three hosts that pay only the address `COLD`. Reads commands from standard input.
#![expect(clippy::print_stdout, reason = "the results are this program's output")]

use std::{env, io, iter};

use alloy_consensus::{SignableTransaction as _, Transaction as _, TxEip1559};
use alloy_network::TxSigner as _;
use alloy_primitives::{Address, U256, hex};
use quorate_committee::{Action, Committee, Host, Members, Purpose, Request, StoreKey};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
const PATH: &str = "m/0/7";
/// The minimum amount keeps fees from draining the key.
const MIN_WEI: u128 = 100_000_000_000_000_000;

/// Builds the only kind of transaction that the policy allows. 31337 is anvil's chain id.
fn to_cold(nonce: u64, value: U256) -> Result<TxEip1559> {
    let cold: Address = env::var("COLD")?.parse()?;
    let mut tx = TxEip1559 { chain_id: 31337, nonce, to: cold.into(), value, ..Default::default() };
    tx.gas_limit = 21_000; // Enough only if the recipient exists (EIP-8037).
    tx.max_fee_per_gas = 50_000_000_000;
    Ok(tx)
}

/// Runs at every participant.
async fn approve(request: Request) -> Result<()> {
    match (request.key(), request.action()) {
        ("eth", Action::Generate(Purpose::Ecdsa) | Action::Replace) => Ok(()),
        ("eth", Action::Sign(_)) => {
            let key = request.public().ok_or("unknown key")?.derive(&PATH.parse()?)?;
            let [_, point @ ..] = key.uncompressed_public_key().ok_or("not an ECDSA key")?;
            let payment = request.ethereum()?;
            let proposed = payment.transaction();
            if proposed.value() < U256::from(MIN_WEI) {
                return Err("the amount is too small".into());
            }
            let allowed = to_cold(proposed.nonce(), proposed.value())?;
            Ok(payment.require(Address::from_raw_public_key(&point), &allowed)?)
        }
        _ => Err("unknown request".into()),
    }
}

async fn run(committee: &Committee, command: &str) -> Result<String> {
    match *command.split_whitespace().collect::<Vec<_>>() {
        ["address"] => {
            committee.generate("eth", Purpose::Ecdsa).await?;
            Ok(format!("address {}", committee.ethereum("eth", PATH.parse()?)?.address()))
        }
        ["pay", nonce, wei] => {
            let mut tx = to_cold(nonce.parse()?, wei.parse()?)?;
            let signer = committee.ethereum("eth", PATH.parse()?)?;
            let signature = signer.sign_transaction(&mut tx).await?;
            let mut raw = Vec::new();
            tx.into_signed(signature).eip2718_encode(&mut raw);
            Ok(format!("transaction {}", hex::encode_prefixed(raw)))
        }
        ["backup", folder, recipient] => Ok(format!(
            "backups {}",
            committee.backup_all(folder, &recipient.parse()?).await?.len()
        )),
        ["reload"] => {
            committee.set_members(Members::read("members.txt")?)?;
            Ok(format!("unreplaced {}", committee.keys_to_replace().len()))
        }
        ["replace"] => Ok(format!("replaced {}", committee.replace_all().await?.len())),
        _ => {
            Err("unknown command; use address, pay NONCE WEI, backup FOLDER RECIPIENT, reload or \
                  replace"
                .into())
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let host = Host::open("state", StoreKey::read("store.key")?).await?;
    println!("card {}", host.card());
    let Some(listen) = env::args().nth(1) else { return Ok(()) };
    let committee = host.start(listen, Members::read("members.txt")?, approve).await?;

    // No failed command ends the program: the other members may need this host's share.
    for command in iter::once(Ok("address".to_owned())).chain(io::stdin().lines()) {
        let result = run(&committee, &command?).await;
        println!("{}", result.unwrap_or_else(|error| format!("error {error}")));
    }
    Err(committee.stopped().await.into())
}
