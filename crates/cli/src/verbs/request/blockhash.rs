//! Recent blockhashes for Solana messages that left theirs open.

use std::{path::Path, process::Stdio, time::Duration};

use quorate_client::{Client, RequestId, Status, late::Completion};
use quorate_policy::initiator::InitiatorKey;
use tokio::{process::Command, time::timeout};

use super::{Reply, address, failed, parse_id, released};
use crate::{
    args::{BlockhashArgs, InitiatorArgs},
    context::Context,
    device_key,
    fail::{Exit, Fail},
};

/// How long the program may take that prints a blockhash.
const PATIENCE: Duration = Duration::from_secs(15);
/// How long to wait for the signature, in seconds: the chain forgets the blockhash soon after.
const SIGNING_SECONDS: u64 = 60;
/// How much of what it prints on its standard error is told.
const WORDS: usize = 200;

/// `quorate request blockhash`.
pub(super) async fn put(context: &Context, args: &BlockhashArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let id = parse_id(&args.request.id)?;
    let blockhash = address("blockhash", &args.blockhash)?;
    let (initiator, key) = initiator(&args.initiator)?;
    client.put_blockhash(id, blockhash, initiator, &*key).await?;
    // It was the last thing that was missing.
    super::wait(context, &client, id, SIGNING_SECONDS, None).await
}

/// Waits for a request to end, and puts in a blockhash that `program` prints when nothing else is missing.
pub(super) async fn wait(
    context: &Context,
    client: &Client,
    id: RequestId,
    seconds: u64,
    (program, who): (&Path, &InitiatorArgs),
) -> Result<Reply, Fail> {
    let (initiator, key) = initiator(who)?;
    let progress = context.output.spinner("waiting");
    let told = |status: &Status| progress.message(&super::told(status));
    let completion = Completion { initiator, key: &*key, recent: || recent(program) };
    let patience = Duration::from_secs(seconds);
    let end = client
        .wait_completing(id, patience, told, completion)
        .await
        .map_err(|error| failed(id, error))?;
    drop(progress);
    Ok(released(&end))
}

fn initiator(args: &InitiatorArgs) -> Result<(&str, Box<dyn InitiatorKey>), Fail> {
    let missing = |what: &str| Fail::new(Exit::Usage, format_args!("{what} is missing"));
    let name = args.initiator.as_deref();
    let name = name.ok_or_else(|| missing("--initiator"))?;
    let seed = args.initiator_key.as_deref();
    let seed = seed.ok_or_else(|| missing("--initiator-key"))?;
    Ok((name, device_key::initiator(seed)?))
}

/// Runs the program and reads one blockhash from what it prints.
async fn recent(program: &Path) -> Result<[u8; 32], String> {
    let named = program.display();
    let running = Command::new(program).stdin(Stdio::null()).kill_on_drop(true).output();
    let output = match timeout(PATIENCE, running).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) => return Err(format!("{named} cannot be run: {error}")),
        Err(_) => return Err(format!("{named} said nothing for {PATIENCE:?}")),
    };
    if !output.status.success() {
        let words = String::from_utf8_lossy(&output.stderr);
        let words: String = words.trim().chars().take(WORDS).collect();
        return Err(format!("{named} failed ({}): {words}", output.status));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    address("blockhash", text.trim().trim_matches('"')).map_err(|fail| fail.message)
}
