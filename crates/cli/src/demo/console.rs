//! `quorate demo --console`: a cluster with some payments, in which whoever opens the address plays carol.

mod colleague;
mod payments;

use std::time::Duration;

use quorate_client::RequestId;
use quorate_policy::credential::CredentialKey;
use serde_json::json;

use self::colleague::Colleague;
use super::{Place, Web, executable, leave_running, report::Report, story};
use crate::{
    args::DemoArgs,
    fail::Fail,
    local::{Key, LocalCluster},
    output::{Output, Reply},
    sample,
};

const NEWCOMER: &str = "carol";
/// How often her colleagues look at the console.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Runs until it is interrupted; with `--keep-running`, until the cluster is ready.
pub(crate) async fn run(args: &DemoArgs, output: Output) -> Result<Reply, Fail> {
    let place = Place::new(args)?;
    let mut report = Report::new(output);
    report.title("Three nodes and a coordinator with its console");
    let mut cluster = LocalCluster::create(&executable()?, &place.dir(), args.keep_running)?;
    let web = Web::configure(&cluster)?;
    cluster.start().await?;
    let keys = [
        cluster.create_key(story::WALLET).await?,
        cluster.create_key_of("ecdsa", "ecdsa").await?,
        cluster.create_key_of("taproot", "bip340").await?,
    ];
    report.check("dkg", true, "keys for Solana, Ethereum and Bitcoin");
    let mut colleagues = [Colleague::new("alice", &web)?, Colleague::new("bob", &web)?];
    install(&cluster, &keys, if args.keep_running { &[] } else { &colleagues }).await?;
    let waiting = payments::make(&cluster, &keys).await?;
    report.check(
        "payments",
        true,
        "some payments are made; 25,000 USDC and 5 SOL wait for two people",
    );

    let (origin, layout) = (web.origin(), cluster.layout());
    let told = |address: &str| {
        json!({
            "console": address, "http": origin, "cluster_id": cluster.id(), "cluster": layout.cluster(),
            "initiator": sample::INITIATOR, "initiator_key": layout.initiator_key(),
            "waiting": Vec::from_iter(waiting.iter().map(RequestId::to_string)),
        })
    };
    if args.keep_running {
        let human = format!(
            "\nThe console is at {origin}\nNobody has a passkey yet: make one there and sign it in with `quorate policy edit`.\n\
             Without --keep-running the demonstration does that for you."
        );
        let reply = Reply::new(human, told(&origin));
        leave_running(cluster, place, &web, args, &report)?;
        return Ok(reply);
    }
    let [alice, _] = &mut colleagues;
    let link = alice.invite(NEWCOMER).await?;
    let human = format!(
        "\nYou are {NEWCOMER}. Open this address, create a passkey, and approve a payment:\n\n  {link}\n\n\
         This program plays alice and bob. They sign your passkey into the policy, and second what you sign. Ctrl-C ends it."
    );
    let _exit = output.finish(Ok(Reply::new(human, told(&link))));
    play(&mut cluster, &mut colleagues, &waiting, output).await
}

/// The policy of the other demonstration, with passkeys for those who are played.
async fn install(
    cluster: &LocalCluster,
    keys: &[Key; 3],
    colleagues: &[Colleague],
) -> Result<(), Fail> {
    let mut sample = story::policy(cluster, keys.each_ref(), None);
    for colleague in colleagues {
        for person in sample.people.iter_mut().filter(|person| person.id == colleague.name) {
            person
                .credentials
                .push(("laptop".to_owned(), CredentialKey::from(colleague.passkey())));
        }
    }
    for wallet in sample.wallets.iter_mut().filter(|wallet| wallet.id == story::chains::ETHEREUM) {
        wallet.addresses.iter_mut().for_each(|(label, _)| label.push_str("-eth"));
    }
    story::install(cluster, &sample).await.map(drop)
}

async fn play(
    cluster: &mut LocalCluster,
    colleagues: &mut [Colleague; 2],
    waiting: &[RequestId],
    output: Output,
) -> Result<Reply, Fail> {
    let client = cluster.client("client").await?;
    let (mut last_trouble, mut version) = (None, 1);
    loop {
        let round = async {
            for colleague in &mut *colleagues {
                for deed in colleague.second().await? {
                    output.say(&format!("{} has signed {deed}", colleague.name));
                }
            }
            let [alice, _] = &mut *colleagues;
            let now = client.policy(0).await?.version;
            if std::mem::replace(&mut version, now) != now {
                output.say(&format!(
                    "a link works once; for another passkey: {}",
                    alice.invite(NEWCOMER).await?
                ));
            }
            // An approval names its policy, so she is asked again after every change.
            for id in waiting {
                if payments::lacks(&client, *id, alice.name).await? {
                    alice.sign("approve", &id.to_string()).await?;
                }
            }
            Ok::<_, Fail>(())
        };
        // Whoever tries things out may stop a node or take somebody out of the policy.
        let trouble = round.await.and_then(|()| cluster.check()).err().map(|fail| fail.message);
        if let Some(new) = trouble.as_ref().filter(|_| trouble != last_trouble) {
            output.note(new);
        }
        last_trouble = trouble;
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}
