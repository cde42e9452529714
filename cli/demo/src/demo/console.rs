//! `quorate demo --console`: a cluster with sample payments, in which the user acts as carol.

mod colleague;
mod payments;

use std::time::Duration;

use quorate_client::RequestId;
use quorate_founding::sample;
use quorate_node_cli::output::{Output, Reply};
use quorate_policy::credential::CredentialKey;
use serde_json::json;

use self::colleague::SimulatedApprover;
use super::{DemoDir, WebListener, chain::ChainServices, leave_running, report::Report, story};
use crate::{
    DemoError, Result,
    args::DemoArgs,
    local::{ACTIVE_POLICY, Key, LocalCluster, anvil::require_anvil, executable},
};

const USER: &str = "carol";
/// Interval at which the simulated approvers poll the console.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until interrupted or, with `--keep-running`, until the cluster is ready.
/// `--chain` adds a local chain, a relayer and a watcher.
pub(super) async fn run(args: &DemoArgs, output: Output, mut report: Report) -> Result<Reply> {
    let anvil = if args.chain { Some(require_anvil()?) } else { None };
    let place = DemoDir::new(args)?;
    report.heading("Three nodes and a coordinator with its console");
    let mut cluster = LocalCluster::create(&executable()?, &place.dir(), args.keep_running)?;
    let web = WebListener::configure(&cluster)?;
    cluster.start().await?;
    let keys = story::create_keys(&cluster).await?;
    report.check_and_show("dkg", true, "keys for Solana, Ethereum and Bitcoin");

    let mut colleagues =
        [SimulatedApprover::new("alice", &web)?, SimulatedApprover::new("bob", &web)?];
    let sample = policy(&cluster, &keys, if args.keep_running { &[] } else { &colleagues });
    let [_, ecdsa, _] = &keys;
    let chain = match anvil {
        Some(anvil) => {
            Some(ChainServices::start(&executable()?, &anvil, &cluster, sample, ecdsa).await?)
        }
        None => {
            cluster.install_text(&sample, &story::policy_text(&sample)).await?;
            None
        }
    };

    let waiting = payments::make(&cluster, &keys).await?;
    report.check_and_show(
        "payments",
        true,
        "sample payments submitted; 25,000 USDC and 5 SOL are waiting for two approvals",
    );

    let origin = web.origin();
    let layout = cluster.layout();
    let details = |address: &str| {
        json!({
            "console": address, "http": origin, "cluster_id": cluster.id(), "cluster": layout.cluster(),
            "initiator": sample::INITIATOR, "initiator_key": layout.initiator_key(),
            "waiting": Vec::from_iter(waiting.iter().map(RequestId::to_string)),
        })
    };
    if args.keep_running {
        let human = format!(
            "\nThe console is at {origin}\nNo passkey is registered yet: create one there and add it with `quorate approver add`.\n\
             Without --keep-running, the demo does this for you."
        );
        let reply = Reply::new(human, details(&origin));
        let instructions = leave_running(cluster, chain, place, &web, args)?;
        return Ok(reply.line(&format!("\n{instructions}")));
    }

    let [alice, _] = &mut colleagues;
    let link = alice.invite(USER).await?;
    let human = format!(
        "\nYou are {USER}. Open this address, create a passkey, and approve a payment:\n\n  {link}\n\n\
         The demo simulates alice and bob. They add your passkey to the policy and co-sign what you sign.\n\
         Press Ctrl-C to stop."
    );
    let _exit = output.finish(Ok(Reply::new(human, details(&link))));
    play(&mut cluster, &mut colleagues, &waiting, output).await
}

/// Returns the main demo's policy, with passkeys added for the simulated approvers.
fn policy(
    cluster: &LocalCluster,
    keys: &[Key; 3],
    colleagues: &[SimulatedApprover],
) -> sample::Sample {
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
    sample
}

/// Has the simulated approvers answer the user until the demo is stopped.
async fn play(
    cluster: &mut LocalCluster,
    colleagues: &mut [SimulatedApprover; 2],
    waiting: &[RequestId],
    output: Output,
) -> Result<Reply> {
    let client = cluster.client("client").await?;
    let mut last_error = None;
    let mut version = 1;
    loop {
        let round = async {
            for colleague in &mut *colleagues {
                for subject in colleague.co_sign(cluster).await? {
                    output.say(&format!("{} has signed {subject}", colleague.name));
                }
            }

            let [alice, _] = &mut *colleagues;
            let active_version = client.policy(ACTIVE_POLICY).await?.version;
            if version != active_version {
                version = active_version;
                output.say(&format!(
                    "each link works only once; to add another passkey, open:\n  {}",
                    alice.invite(USER).await?
                ));
            }

            // An approval is bound to one policy version, so alice approves again after every
            // change.
            for id in waiting {
                if payments::awaits_approval_by(&client, *id, alice.name).await? {
                    alice.sign("approve", &id.to_string()).await?;
                }
            }
            Ok::<_, DemoError>(())
        };

        // The user may stop a node or remove someone from the policy; report errors and continue.
        let error = round.await.and_then(|()| cluster.check()).err().map(|error| error.to_string());
        if let Some(message) = &error
            && error != last_error
        {
            output.note(message);
        }
        last_error = error;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
