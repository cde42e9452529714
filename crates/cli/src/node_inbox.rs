//! Submits a file to the node on this host, without a coordinator.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use prost::Message as _;
use quorate_proto::v1::Records;
use quorate_signer_node::host::{self, Submission};

use crate::{
    context::Context,
    fail::{Exit, Fail},
    interrupt,
    service_config::ConfigFile,
};

/// How long to wait for the node, which looks at every heartbeat.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Submits records page by page, and returns the node's answer: one line for each record.
pub(crate) async fn deliver_records(
    context: &Context,
    config: &Path,
    ending: &str,
    records: &Records,
) -> Result<String, Fail> {
    let pages = quorate_proto::limits::record_pages(records);
    let mut answers = vec![String::new(); pages.len()];
    // A record may depend on one in a later page, so a page with a refusal gets a second try.
    for _pass in 0..pages.len().min(2) {
        for (page, answer) in pages.iter().zip(&mut answers) {
            if !answer.is_empty() && !answer.lines().any(|line| line.starts_with("refused")) {
                continue;
            }
            let delivered = deliver(context, config, ending, &page.encode_to_vec()).await;
            *answer = delivered.map_err(|fail| match (pages.len(), fail.exit) {
                (2.., Exit::Unavailable) => fail.hint(
                    "the node may have only the older records: run the same command again once it answers",
                ),
                _ => fail,
            })?;
        }
    }
    Ok(answers.concat())
}

/// Submits a file to the node with this configuration, and returns its answer.
pub(crate) async fn deliver(
    context: &Context,
    config: &Path,
    ending: &str,
    bytes: &[u8],
) -> Result<String, Fail> {
    // Only the store's path is used, and `Submission` checks it against the configuration's owner.
    let config = ConfigFile::read(config)?;
    let (owner, store) = (config.owner()?, config.node_settings()?.store);
    let failed = |error: std::io::Error| {
        let folder = host::folder(&store);
        let message = format!("cannot use {}: {error}", folder.display());
        let fail = Fail::new(Exit::Unavailable, message);
        match error.kind() {
            std::io::ErrorKind::PermissionDenied => fail.hint("run this as the node's user"),
            _ => fail,
        }
    };
    let whole = interrupt::defer()?;
    let submission = Submission::new(&store, owner, ending, bytes).map_err(failed)?;
    drop(whole);
    let _progress = context.output.spinner("waiting for the node");
    let begun = Instant::now();
    while begun.elapsed() < TIMEOUT {
        if let Some(answer) = submission.take_answer().map_err(failed)? {
            return Ok(answer);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let file = submission.path().display();
    let message = format!("the node has not answered; {file} waits for it");
    Err(Fail::new(Exit::Unavailable, message)
        .hint("start the node: it looks there when it starts. Or remove the file"))
}
