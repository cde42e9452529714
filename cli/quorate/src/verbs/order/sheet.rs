//! Presents an order to its signer: the full signed text, checked against this cluster's nodes.
//!
//! The summary at the end of the text names only a few keys, no attempts, and nodes only by index.
//! The signer is therefore shown every field, and the indexes are checked against the local cluster
//! file. A refresh changes no node and no threshold, so its keys and summary suffice at a prompt.

use quorate_core::identity::IdentityPublic;
use quorate_policy::{
    cluster::ClusterFile,
    governance::KeyOperation,
    statement::{
        KeyRef, Statement, StatementHeader, pair_setups::PairSetups, reshare::CommitteeMember,
    },
};
use serde_json::{Value, json};

use crate::{
    fail::{Exit, Fail},
    output::printable,
};

/// The prefixes of the lines that identify the signer and the time rather than the operation.
const SIGNER_LINES: [&str; 5] = ["person: ", "credential: ", "nonce: ", "issued: ", "expires: "];

/// The text that is signed, line by line.
#[must_use]
pub(super) fn lines(statement: &Statement) -> Vec<String> {
    let text = statement.render();
    String::from_utf8_lossy(&text).lines().map(str::to_owned).collect()
}

/// The signed text without the signer's lines: the part that all statements share.
#[must_use]
pub(super) fn body(matter: &KeyOperation, cluster: &str) -> Vec<String> {
    let nobody = StatementHeader {
        cluster: cluster.to_owned(),
        person: String::new(),
        credential: String::new(),
        nonce: [0; 16],
        issued_ms: 0,
        expires_ms: 0,
    };
    let mut lines = lines(&matter.clone().statement(nobody));
    lines.retain(|line| !SIGNER_LINES.iter().any(|key| line.starts_with(key)));
    lines
}

/// Lists what the summary of a refresh omits: its id, and every key with its sharing and attempts.
/// Returns `None` for any other operation.
#[must_use]
pub(super) fn refresh_details(matter: &KeyOperation) -> Option<Vec<String>> {
    let KeyOperation::Reshare(plan) = matter else {
        return None;
    };
    let keys = plan.keys.iter().map(|one| {
        format!(
            "key {} ({}, {:.16}): epoch {}, sharing {:.16}, attempts {} to {}",
            printable(&one.key.name),
            printable(&one.key.scheme),
            hex::encode(one.key.key),
            one.key.epoch,
            hex::encode(one.key.sharing),
            one.first,
            one.last
        )
    });
    let id = format!("key operation {}", hex::encode(plan.request));
    plan.is_refresh().then(|| std::iter::once(id).chain(keys).collect())
}

/// Checks that the order's node indexes mean the same nodes as in the local cluster file.
///
/// # Errors
/// [`Exit::Security`] if they do not.
pub(super) fn check_node_indexes(matter: &KeyOperation, cluster: &ClusterFile) -> Result<(), Fail> {
    let KeyOperation::Reshare(plan) = matter else {
        return Ok(());
    };
    for seat in plan.holders.iter().chain(&plan.members) {
        let known = cluster.nodes.iter().find(|node| node.index == seat.node);
        let known = known.and_then(|node| IdentityPublic::from_bytes(&node.identity).ok());
        if known.is_some_and(|known| *known.node_id().as_bytes() == seat.id) {
            continue;
        }
        return Err(Fail::new(
            Exit::Security,
            format_args!(
                "the order lists {} as node {}, but the local cluster file does not",
                hex::encode(seat.id),
                seat.node
            ),
        )
        .hint("do not sign; find out whether cluster.toml on this machine is out of date or the order is forged"));
    }
    Ok(())
}

/// Returns whether two orders are equal apart from the request id, which is new in each draft.
#[must_use]
pub(super) fn equal_except_request_id(one: &KeyOperation, other: &KeyOperation) -> bool {
    // A reshare's request id also selects whether bans are lifted.
    if let (KeyOperation::Reshare(one), KeyOperation::Reshare(other)) = (one, other)
        && one.pair_setups != other.pair_setups
    {
        return false;
    }

    let mut one = one.clone();
    let request = other.request();
    match &mut one {
        KeyOperation::Export(it) => it.request = request,
        KeyOperation::Reshare(it) => it.request = request,
        KeyOperation::Retire(it) => it.request = request,
    }
    one == *other
}

/// An order's fields as JSON.
#[must_use]
pub(super) fn object(matter: &KeyOperation) -> Value {
    match matter {
        KeyOperation::Export(it) => json!({
            "keys": [key(&it.key)], "recipient": hex::encode(it.recipient), "reason": it.reason,
        }),
        KeyOperation::Retire(it) => json!({"keys": [key(&it.key)], "reason": it.reason}),
        KeyOperation::Reshare(plan) => {
            let keys: Vec<Value> = plan
                .keys
                .iter()
                .map(|one| {
                    let mut object = key(&one.key);
                    if let Value::Object(fields) = &mut object {
                        fields.insert("first_attempt".to_owned(), one.first.into());
                        fields.insert("last_attempt".to_owned(), one.last.into());
                    }
                    object
                })
                .collect();
            json!({
                "keys": keys, "holders": seats(&plan.holders), "threshold": plan.threshold,
                "dealers": plan.dealers, "members": seats(&plan.members),
                "new_threshold": plan.new_threshold, "fresh_pairs": plan.pair_setups != PairSetups::Kept,
                "pair_setups": plan.pair_setups.as_str(),
            })
        }
    }
}

fn key(key: &KeyRef) -> Value {
    json!({
        "key_id": hex::encode(key.key), "name": key.name, "scheme": key.scheme, "epoch": key.epoch,
        "attempt": key.attempt, "sharing": hex::encode(key.sharing),
    })
}

fn seats(seats: &[CommitteeMember]) -> Vec<Value> {
    seats
        .iter()
        .map(
            |seat| json!({"index": seat.index, "node": seat.node, "node_id": hex::encode(seat.id)}),
        )
        .collect()
}
