//! The status of a key operation, as text and JSON.

use quorate_client::ceremony;
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::{OrderKey, OrderStatus},
};
use serde_json::{Value, json};

use super::sheet;
use crate::{
    fail::{Exit, Fail},
    output::Reply,
};

/// Formats one line of live status: `hot: attempt 1, round2 (last reports: node 1 round2, node 2
/// starting, node 3 away), 3 of 10 keys done`.
pub(super) fn stage(key: &OrderKey, order: &OrderStatus) -> String {
    let nodes = Vec::from_iter(key.nodes.iter().map(|node| {
        let stage = match (node.connected, node.stage.as_str()) {
            (false, _) => "away",
            (true, "") => "starting",
            (true, stage) => stage,
        };
        format!("node {} {stage}", node.node)
    }));
    format!(
        "{}: attempt {}, {} (last reports: {}), {} done",
        key.name,
        key.attempt,
        key.stage,
        nodes.join(", "),
        finished_keys(order)
    )
}

/// Formats the number of finished keys: `3 of 10 keys`.
fn finished_keys(order: &OrderStatus) -> String {
    let noun = if order.total == 1 { "key" } else { "keys" };
    format!("{} of {} {noun}", order.finished, order.total)
}

pub(super) fn line(order: &OrderStatus) -> String {
    let mut line = format!(
        "{:.16} {:<10} {:<9} {}",
        hex::encode(&order.request_id),
        order.kind,
        order.state,
        finished_keys(order)
    );
    if !order.missing.is_empty() {
        line.push_str(&format!(", missing: {}", order.missing.join(", ")));
    }
    line.push('\n');
    line
}

/// Describes an order with the full text that approvers sign, unless it was scheduled.
pub(super) fn full_reply(order: &OrderStatus, cluster: &str) -> Result<Reply, Fail> {
    if order.statements.is_empty() {
        return Ok(status_reply(order));
    }

    let operation = ceremony::matter(order)?;
    let text = sheet::body(&operation, cluster);
    let mut human = String::from("the text that approvers sign:\n");
    human.extend(sheet::numbered(&text).map(|line| format!("{line}\n")));
    human.push_str(&describe(order));

    let reply = Reply::new(human, object(order)).exit(exit_of(order));
    Ok(reply.field("text", text.into()).field("ordered", sheet::object(&operation)))
}

pub(super) fn status_reply(order: &OrderStatus) -> Reply {
    Reply::new(describe(order), object(order)).exit(exit_of(order))
}

fn describe(order: &OrderStatus) -> String {
    let name = hex::encode(&order.request_id);
    let mut human = format!("order {name}: {}, {}\n", order.kind, order.state);

    // The keys come first, because the summary may refer to them as listed above.
    for key in &order.keys {
        human.push_str(&format!(
            "  {:<16} {} (epoch {} attempt {})\n",
            key.name, key.stage, key.epoch, key.attempt
        ));
        if let Some(failure) = &key.failure {
            human.push_str(&format!("    {}; {}\n", failure.message, failure.hint));
        }
    }

    for text in &order.lines {
        human.push_str(&format!("  {text}\n"));
    }
    if !order.missing.is_empty() {
        human.push_str(&format!(
            "missing: {}\nthe next approver signs with: quorate proposal sign {:.16}\n",
            order.missing.join(", "),
            name
        ));
    }
    if let Some(failure) = &order.failure {
        human.push_str(&format!("{}\nhint: {}\n", failure.message, failure.hint));
    }
    human
}

fn exit_of(order: &OrderStatus) -> Exit {
    match order.state() {
        Some(OperationState::Waiting) => Exit::Waiting,
        Some(OperationState::Failed | OperationState::Cancelled | OperationState::Expired) => {
            Exit::Ended
        }
        _ => Exit::Done,
    }
}

/// An order's status as JSON.
pub(super) fn object(order: &OrderStatus) -> Value {
    json!({
        "order": hex::encode(&order.request_id), "kind": order.kind, "state": order.state, "lines": order.lines,
        "missing": order.missing, "keys": Value::from_iter(order.keys.iter().map(key_object)),
        "total": order.total, "finished": order.finished, "failed": order.failed,
        "failure": order.failure.as_ref().map(|failure| &failure.message),
    })
}

fn key_object(key: &OrderKey) -> Value {
    let nodes = key.nodes.iter().map(|node| {
        json!({
            "node": node.node, "stage": node.stage, "dealer": node.dealer, "member": node.member,
            "acked": node.acked, "connected": node.connected,
        })
    });
    json!({
        "name": key.name, "key_id": hex::encode(&key.key_id), "epoch": key.epoch, "attempt": key.attempt,
        "stage": key.stage, "nodes": Value::from_iter(nodes),
        "failure": key.failure.as_ref().map(|failure| &failure.message),
        "ms": key.ended_ms.saturating_sub(key.started_ms),
    })
}
