//! Submits a file to the node on this host, without a coordinator.
//!
//! The node's *inbox* is a folder that the running node polls. The `ending` of a file's name tells
//! the node what kind of request it holds.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use quorate_signer_node::host::{self, Submission};

use crate::{
    config::ConfigFile,
    fail::{Exit, Fail},
    interrupt,
};

/// The time to wait for the node, which checks its inbox at every heartbeat.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a progress indicator with this message; dropping the result ends it.
///
/// The caller supplies it so that `quorate-node` need not link a terminal library.
pub type Spinner = Box<dyn FnOnce(&str) -> Box<dyn Send> + Send>;

/// Submits a file to the node with this configuration, and returns its answer.
pub async fn deliver(
    spinner: Spinner,
    config: &Path,
    ending: &str,
    bytes: &[u8],
) -> Result<String, Fail> {
    // Only the store's path is used, and `Submission` checks it against the configuration's owner.
    let config = ConfigFile::read(config)?;
    let owner = config.owner()?;
    let store = config.node_settings()?.store;
    let failed = |error: std::io::Error| {
        let folder = host::folder(&store);
        let message = format!("cannot use {}: {error}", folder.display());
        let fail = Fail::new(Exit::Unavailable, message);
        match error.kind() {
            std::io::ErrorKind::PermissionDenied => fail.hint("run this as the node's user"),
            _ => fail,
        }
    };

    let deferral = interrupt::defer()?;
    let submission = Submission::new(&store, owner, ending, bytes).map_err(failed)?;
    drop(deferral);

    let _progress = spinner("waiting for the node");
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        if let Some(answer) = submission.take_answer().map_err(failed)? {
            return Ok(answer);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    let file = submission.path().display();
    let message = format!("the node has not answered; {file} is still queued");
    Err(Fail::new(Exit::Unavailable, message)
        .hint("start the node, which reads its inbox at startup, or remove the file"))
}
