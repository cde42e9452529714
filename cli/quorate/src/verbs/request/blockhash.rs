//! Recent blockhashes for Solana messages that left theirs open.

use std::{path::Path, process::Stdio, time::Duration};

use quorate_client::{Client, RequestId, Status, late::Completion};
use quorate_policy::initiator::InitiatorKey;
use tokio::{process::Command, time::timeout};

use super::{Reply, failed, missing, parse_id, prepare::base58_bytes, report::released};
use crate::{
    args::{BlockhashArgs, InitiatorArgs},
    context::Context,
    device_key,
    fail::Fail,
    output::Progress,
};

/// The timeout for the program that prints a blockhash.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(15);
/// The time to wait for the signature, in seconds; the blockhash expires soon after.
const SIGNING_SECONDS: u64 = 60;
/// The number of characters of the program's standard error that are reported.
const MAX_STDERR_CHARS: usize = 200;

/// The program that prints a blockhash, and the initiator that signs it.
pub(super) struct LateBlockhash<'a> {
    program: &'a Path,
    initiator: &'a InitiatorArgs,
}

impl<'a> LateBlockhash<'a> {
    pub(super) fn of(program: Option<&'a Path>, initiator: &'a InitiatorArgs) -> Option<Self> {
        Some(Self { program: program?, initiator })
    }
}

/// `quorate request blockhash`.
pub(super) async fn put(context: &Context, args: &BlockhashArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let id = parse_id(&args.request.id)?;
    let blockhash = base58_bytes("blockhash", &args.blockhash)?;
    let (initiator, key) = initiator(context, &args.initiator)?;
    client.put_blockhash(id, blockhash, initiator, &*key).await?;
    // The blockhash was the last thing missing.
    super::wait(context, &client, id, SIGNING_SECONDS, None).await
}

/// Waits for a request to finish, and supplies a blockhash from the program once nothing else is
/// missing.
pub(super) async fn wait(
    context: &Context,
    client: &Client,
    id: RequestId,
    seconds: u64,
    late: LateBlockhash<'_>,
) -> Result<Reply, Fail> {
    let (initiator, key) = initiator(context, late.initiator)?;
    let progress = Progress::spinner(context.output, "waiting");
    let on_status = |status: &Status| progress.message(&super::progress_line(status));
    let completion = Completion { initiator, key: &*key, recent: || recent(late.program) };
    let patience = Duration::from_secs(seconds);
    let end = client
        .wait_completing(id, patience, on_status, completion)
        .await
        .map_err(|error| failed(id, error))?;
    drop(progress);
    Ok(released(&end))
}

fn initiator<'a>(
    context: &Context,
    args: &'a InitiatorArgs,
) -> Result<(&'a str, Box<dyn InitiatorKey>), Fail> {
    let name = args.initiator.as_deref().ok_or_else(|| missing("--initiator"))?;
    let seed = args.initiator_key.as_deref().ok_or_else(|| missing("--initiator-key"))?;
    context.announce_signer();
    Ok((name, device_key::initiator(seed)?))
}

/// Runs the program and parses a blockhash from its output.
async fn recent(program: &Path) -> Result<[u8; 32], String> {
    let named = program.display();
    let running = Command::new(program).stdin(Stdio::null()).kill_on_drop(true).output();
    let output = match timeout(PROGRAM_TIMEOUT, running).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) => return Err(format!("failed to run {named}: {error}")),
        Err(_) => return Err(format!("{named} timed out after {PROGRAM_TIMEOUT:?}")),
    };
    if !output.status.success() {
        let words = String::from_utf8_lossy(&output.stderr);
        let words: String = words.trim().chars().take(MAX_STDERR_CHARS).collect();
        return Err(format!("{named} failed ({}): {words}", output.status));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    base58_bytes("blockhash", text.trim().trim_matches('"')).map_err(|fail| fail.message)
}
