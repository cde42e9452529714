//! `quorate-node share`: lists, reactivates and erases the sharings in a node's store.
//!
//! A *sharing* is one generation of a key's shares, and a *certificate* attests the ceremony that
//! made it. A node signs with the *active* sharing. It *retains* a share from which the active
//! sharing does not descend, so that its operator can return to that share if a certificate was
//! forged.

use quorate_signer_node::{
    Config, OpenError,
    engine::retained::{self, KeySharings, ShareChange, ShareError, SharingSummary},
    store::StoreError,
};
use serde_json::{Value, json};

use crate::{
    args::{
        NodeConfig,
        share::{ShareArgs, ShareCommand},
    },
    config::ConfigFile,
    fail::{Exit, Fail},
    output::{Output, Reply, printable},
    store::{forbid_core_files, open_failure},
    terminal,
};

/// The fewest hex digits that select a sharing.
const MIN_PREFIX: usize = 8;

const LIST_HINT: &str = "`quorate node share list` shows the sharings of this node";

pub(super) async fn run(output: Output, command: &ShareCommand) -> Result<Reply, Fail> {
    forbid_core_files()?;
    match command {
        ShareCommand::List(node) => list(&load(node)?),
        ShareCommand::Resume(args) => {
            let config = load(&args.node)?;
            let effect = "This node will sign with this sharing and discard all later certificates. If one of those is genuine, this undoes a reshare.";
            let (key, id) = confirm(output, &config, args, "resume", effect)?;
            let change = retained::resume(&config, &id).await?;
            Ok(changed("resumed", &key, &change))
        }
        ShareCommand::Erase(args) => {
            let config = load(&args.node)?;
            let effect = "This share will be erased permanently. If the active sharing is forged, the key may be lost.";
            let (key, id) = confirm(output, &config, args, "erase", effect)?;
            let change = retained::erase(&config, &id).await?;
            Ok(changed("erased the share of", &key, &change))
        }
    }
}

fn load(node: &NodeConfig) -> Result<Config, Fail> {
    ConfigFile::trusted(&node.config)?.node_settings()
}

impl From<ShareError> for Fail {
    fn from(error: ShareError) -> Self {
        let (exit, hint) = match error {
            ShareError::Open(OpenError::Store(StoreError::Busy(_))) => {
                (Exit::Conflict, "stop the node first")
            }
            ShareError::Open(error) => return open_failure(error),
            ShareError::Refused(..) | ShareError::Superseded(..) | ShareError::ProvenConflict => {
                (Exit::Denied, "see docs/runbooks/key-fork.md")
            }
            _ => (Exit::Invalid, LIST_HINT),
        };
        Self::new(exit, error).hint(hint)
    }
}

fn id_of(summary: &SharingSummary) -> String {
    hex::encode(summary.sharing.id.as_bytes())
}

fn line(key: &KeySharings, summary: &SharingSummary) -> String {
    let role = if summary.is_active { key.state } else { "retained" };
    let share = if summary.is_held { "held" } else { "no-share" };
    let certificate = match summary {
        SharingSummary { has_proofs: true, .. } => "proven",
        SharingSummary { is_certified: true, .. } => "unproven",
        _ => "uncertified",
    };

    let place = format!("{}.{}", summary.sharing.epoch.0, summary.sharing.attempt.0);
    format!(
        "{:<16} {place:<8} {role:<9} {share:<9} {certificate:<12} {}\n",
        printable(&key.name),
        id_of(summary)
    )
}

fn to_json(key: &KeySharings) -> Value {
    let sharing = |summary: &SharingSummary| {
        json!({
            "id": id_of(summary), "epoch": summary.sharing.epoch.0, "attempt": summary.sharing.attempt.0, "active": summary.is_active,
            "held": summary.is_held, "certified": summary.is_certified, "proofs": summary.has_proofs,
        })
    };
    let sharings: Vec<Value> = key.sharings.iter().map(sharing).collect();
    json!({"name": key.name, "state": key.state, "requires_proofs": key.requires_proofs, "sharings": sharings})
}

fn sharings(keys: &[KeySharings]) -> impl Iterator<Item = (&KeySharings, &SharingSummary)> {
    keys.iter().flat_map(|key| key.sharings.iter().map(move |summary| (key, summary)))
}

fn list(config: &Config) -> Result<Reply, Fail> {
    let keys = retained::list(config).map_err(open_failure)?;
    let human: String = sharings(&keys).map(|(key, summary)| line(key, summary)).collect();
    let keys: Vec<Value> = keys.iter().map(to_json).collect();
    Ok(Reply::new(human, json!({"keys": keys})))
}

/// Finds the sharing that the arguments select and has the operator confirm it. Returns the key's
/// name and the sharing's id.
fn confirm(
    output: Output,
    config: &Config,
    args: &ShareArgs,
    word: &str,
    effect: &str,
) -> Result<(String, [u8; 32]), Fail> {
    let prefix = args.sharing.to_ascii_lowercase();
    if prefix.len() < MIN_PREFIX {
        let message = format!("a sharing id needs at least {MIN_PREFIX} digits");
        return Err(Fail::new(Exit::Usage, message).hint(LIST_HINT));
    }

    let keys = retained::list(config).map_err(open_failure)?;
    let mut matches = sharings(&keys).filter(|(_, summary)| id_of(summary).starts_with(&prefix));
    let (Some((key, summary)), None) = (matches.next(), matches.next()) else {
        let message = format!("{} does not select exactly one sharing", printable(&prefix));
        return Err(Fail::invalid(message).hint(LIST_HINT));
    };

    if !args.yes {
        output.must_see(&format!("{}{effect}", line(key, summary)));
    }
    terminal::confirm(args.yes, word)?;
    Ok((key.name.clone(), *summary.sharing.id.as_bytes()))
}

fn changed(done: &str, key: &str, change: &ShareChange) -> Reply {
    let sharing = change.sharing;
    let human = format!("{done} sharing {sharing} of key {}", printable(key));
    let json = json!({
        "key": key, "id": hex::encode(sharing.id.as_bytes()), "epoch": sharing.epoch.0, "attempt": sharing.attempt.0,
        "unrecorded": change.unrecorded,
    });
    let reply = Reply::new(human, json);
    match &change.unrecorded {
        Some(why) => {
            reply.line(&format!("failed to write the entry for the node's audit log: {why}"))
        }
        None => reply,
    }
}
