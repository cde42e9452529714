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
pub(super) fn lines(statement: &Statement) -> Vec<String> {
    let text = statement.render();
    String::from_utf8_lossy(&text).lines().map(str::to_owned).collect()
}

/// Numbers lines, so that two people can compare them by phone.
pub(super) fn numbered(lines: &[String]) -> impl Iterator<Item = String> {
    (1_u32..).zip(lines).map(|(number, line)| format!("{number:>4}  {line}"))
}

/// The signed text without the signer's lines: the part that all statements share.
pub(super) fn body(operation: &KeyOperation, cluster: &str) -> Vec<String> {
    let nobody = StatementHeader {
        cluster: cluster.to_owned(),
        person: String::new(),
        credential: String::new(),
        nonce: [0; 16],
        issued_ms: 0,
        expires_ms: 0,
    };
    let mut lines = lines(&operation.clone().statement(nobody));
    lines.retain(|line| !SIGNER_LINES.iter().any(|key| line.starts_with(key)));
    lines
}

/// Lists what the summary of a refresh omits: its id, and every key with its sharing and attempts.
/// Returns `None` for any other operation.
pub(super) fn refresh_details(operation: &KeyOperation) -> Option<Vec<String>> {
    let KeyOperation::Reshare(plan) = operation else {
        return None;
    };
    if !plan.is_refresh() {
        return None;
    }

    let mut lines = vec![format!("key operation {}", hex::encode(plan.request))];
    lines.extend(plan.keys.iter().map(|planned| {
        format!(
            "key {} ({}, {:.16}): epoch {}, sharing {:.16}, attempts {} to {}",
            printable(&planned.key.name),
            printable(&planned.key.scheme),
            hex::encode(planned.key.key),
            planned.key.epoch,
            hex::encode(planned.key.sharing),
            planned.first,
            planned.last
        )
    }));
    Some(lines)
}

/// Checks that the order's node indexes mean the same nodes as in the local cluster file.
///
/// # Errors
/// [`Exit::Security`] if they do not.
pub(super) fn check_node_indexes(
    operation: &KeyOperation,
    cluster: &ClusterFile,
) -> Result<(), Fail> {
    let KeyOperation::Reshare(plan) = operation else {
        return Ok(());
    };
    for member in plan.holders.iter().chain(&plan.members) {
        let known = cluster.nodes.iter().find(|node| node.index == member.node);
        let known = known.and_then(|node| IdentityPublic::from_bytes(&node.identity).ok());
        if known.is_some_and(|known| *known.node_id().as_bytes() == member.id) {
            continue;
        }
        return Err(Fail::new(
            Exit::Security,
            format_args!(
                "the order lists {} as node {}, but the local cluster file does not",
                hex::encode(member.id),
                member.node
            ),
        )
        .hint("do not sign; find out whether cluster.toml on this machine is out of date or the order is forged"));
    }
    Ok(())
}

/// Returns whether two orders are equal apart from the request id, which is new in each draft.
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
        KeyOperation::Export(export) => export.request = request,
        KeyOperation::Reshare(plan) => plan.request = request,
        KeyOperation::Retire(retirement) => retirement.request = request,
    }
    one == *other
}

/// An order's fields as JSON.
pub(super) fn object(operation: &KeyOperation) -> Value {
    match operation {
        KeyOperation::Export(export) => json!({
            "keys": [key(&export.key)], "recipient": hex::encode(export.recipient), "reason": export.reason,
        }),
        KeyOperation::Retire(retirement) => {
            json!({"keys": [key(&retirement.key)], "reason": retirement.reason})
        }
        KeyOperation::Reshare(plan) => {
            let keys: Vec<Value> = plan
                .keys
                .iter()
                .map(|planned| {
                    let mut object = key(&planned.key);
                    if let Value::Object(fields) = &mut object {
                        fields.insert("first_attempt".to_owned(), planned.first.into());
                        fields.insert("last_attempt".to_owned(), planned.last.into());
                    }
                    object
                })
                .collect();
            json!({
                "keys": keys, "holders": members(&plan.holders), "threshold": plan.threshold,
                "dealers": plan.dealers, "members": members(&plan.members),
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

fn members(members: &[CommitteeMember]) -> Vec<Value> {
    let object = |member: &CommitteeMember| json!({"index": member.index, "node": member.node, "node_id": hex::encode(member.id)});
    members.iter().map(object).collect()
}
