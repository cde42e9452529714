//! From libraries/committee/README.md.

use quorate_committee::{Action, Host, Item, Members, Purpose, Request, Scheme, StoreKey};

/// Runs at every participant, including the proposer.
async fn approve(request: Request) -> Result<(), &'static str> {
    match (request.key(), request.action()) {
        ("main", Action::Generate(Purpose::Ecdsa) | Action::Replace) => Ok(()),
        ("main", Action::Sign(item)) if item.preimage == b"hello" => Ok(()),
        _ => Err("outside the policy"),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let host = Host::open("state", StoreKey::read("store.key")?).await?;
    println!("card {}", host.card());
    let Some(listen) = std::env::args().nth(1) else { return Ok(()) };
    let committee = host.start(listen, Members::read("members.txt")?, approve).await?;

    // No failed request ends the program: the other members may need this host's share.
    match committee.generate("main", Purpose::Ecdsa).await {
        Ok(key) => println!("key {}", key.xpub()?), // local after a restart
        Err(error) => eprintln!("{error}"),
    }
    if std::env::args().any(|argument| argument == "--replace") {
        println!("{:?}", committee.replace_all().await);
    }

    let item = Item::new(Scheme::EcdsaSha256, "m/0/7".parse()?, b"hello");
    println!("{:?}", committee.sign("main", item).await);
    Err(committee.stopped().await.into()) // serves the others until the store fails
}
