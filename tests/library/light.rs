//! A backend that uses the client with no features, run against `quorate demo --keep-running`. It
//! pays on Solana and rejects what it cannot verify. `features.sh` builds it outside the workspace,
//! where no other crate enables a feature.

use std::{env, error::Error, fs, path::Path, time::Duration};

use ed25519_dalek::SigningKey;
use quorate_client::{Client, Options, Order, Released};
use quorate_policy::chain::Address;
use quorate_policy::cluster::ClusterFile;
use quorate_policy::credential::CredentialKey;
use quorate_policy::intent::SignedIntent;
use quorate_policy::solana::{Version, build};

type Outcome = Result<(), Box<dyn Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let connection = fs::read_to_string(
        env::args().nth(1).ok_or("pass the connection file as the first argument")?,
    )?;
    let connection = toml::de::DeTable::parse(&connection)?.into_inner();
    let get = |name: &str| connection[name].get_ref().as_str().expect("a text");
    let client = Client::connect(&Options::beside(Path::new(get("cluster")), "client")).await?;
    let seed = fs::read_to_string(get("initiator_key"))?;
    let key = SigningKey::from_bytes(&hex::FromHex::from_hex(seed.trim_end())?);

    let wallet = client.wallet(get("solana_wallet")).await?;
    let (from, to) = (Address::parse(&wallet.address)?, Address::parse(get("solana_to"))?);
    let message = build::transfer(from, to, 1_000_000, [0x4c; 32], Version::V0)?;
    let order = Order::new(&wallet.id, message, "light", get("initiator"));
    let prepared = client.prepare(&order, &key).await?;
    client.submit(&prepared).await?;
    let released = client.wait(prepared.id(), Duration::from_secs(60)).await?;
    assert_eq!(client.fetch(prepared.id()).await?.signed_tx(), released.signed_tx());

    let mut forged = released.signature().to_vec();
    forged[0] ^= 1;
    let task = &wallet.decode(&order.raw_tx)?.tasks[0];
    assert!(!task.is_signed_by(&wallet, &forged));

    refuses_chain(&client, get("bitcoin_wallet"), "`bitcoin`").await?;
    refuses_chain(&client, get("ethereum_wallet"), "`ethereum`").await?;
    let wallets = client.wallets().await?;
    let tron = wallets.iter().find(|it| it.chain.starts_with("tron:")).ok_or("no Tron wallet")?;
    assert_eq!(tron.address, "");
    assert!(tron.decode(b"any payload").is_err());
    takes_ssh_keys_of_governors_only(&fs::read_to_string(get("cluster"))?)?;
    println!("the client without features pays on Solana and refuses the other chains");
    Ok(())
}

/// Checks that even valid signatures from the demo are rejected on a chain whose feature is off.
async fn refuses_chain(client: &Client, id: &str, feature: &str) -> Outcome {
    let wallets = client.wallets().await?;
    let wallet = wallets.iter().find(|wallet| wallet.id == id).ok_or(id)?;
    assert_eq!(wallet.address, "");
    assert!(wallet.decode(&wallet.message("hello")?).is_err());
    let listed = client.list("released", id, 20).await?;
    assert!(!listed.is_empty());
    for request in listed {
        let refusal = client.fetch(request.id).await.unwrap_err().to_string();
        assert!(refusal.contains(feature), "{refusal}");
        let status = client.status(request.id).await?;
        let signed = SignedIntent::decode(&status.signed_intent)?;
        assert!(wallet.decode(&signed.intent().raw_tx).is_err());
        assert!(Released::check(request.id, status, wallet).is_err());
    }
    Ok(())
}

fn takes_ssh_keys_of_governors_only(cluster: &str) -> Outcome {
    let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea";
    let governor = format!("person = 'zoe'\ncredential = 'a'\nkind = 'ssh'\nkey = '{key} zoe'");
    let cluster = format!("{cluster}\n[[genesis.governor]]\n{governor}\n");
    let governors = ClusterFile::parse(cluster.as_bytes())?.genesis.governors;
    assert!(governors.iter().any(|one| one.key.to_string() == key));
    assert!(CredentialKey::parse("ssh", key).is_err());
    Ok(())
}
