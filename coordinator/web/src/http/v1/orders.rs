//! Key operations (`orders` in the API): reshare, retire, export.

use prost::bytes::Bytes;
use quorate_coordinator_engine::api::{LIST_BYTES, is_final};
use quorate_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{
    CURSOR, Call, Failure, Hex, ID, LIMIT, Problem, Route, SignedStatements, WAIT, each, present,
};

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::post("/v1/orders", submit).named(
            "submitOrder",
            "Add statements to a key operation; it runs once a quorum has signed",
        ),
        Route::post("/v1/orders/explain", explain)
            .named("explainOrder", "Evaluate the statements as a dry run"),
        Route::get("/v1/orders", list)
            .named("listOrders", "List the latest 1000 key operations, newest first")
            .with(&[LIMIT, CURSOR]),
        Route::get("/v1/orders/{id}", status)
            .named("getOrder", "Read a key operation, or wait for it")
            .with(&[ID, WAIT]),
        Route::post("/v1/orders/{id}/cancel", cancel)
            .named("cancelOrder", "Cancel a key operation and stop its running attempt")
            .with(&[ID]),
    ];
    routes.map(Route::for_operators).into()
}

/// A key operation. The sealed shares of an export are not included; `quorate key export` fetches
/// them.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Order {
    id: Hex,
    /// Such as `reshare`, `refresh`, `retire`, `export` or `scheduled`.
    kind: String,
    /// `waiting` for signatures, `running`, `done`, `failed`, `cancelled` or `expired`.
    state: String,
    /// A human-readable description of the operation.
    lines: Vec<String>,
    statements: Vec<Hex>,
    /// The signatures that are still missing.
    missing: Vec<String>,
    keys: Vec<OrderKey>,
    created_ms: u64,
    updated_ms: u64,
    expires_ms: Option<u64>,
    failure: Option<Failure>,
}

impl From<wire::OrderStatus> for Order {
    fn from(wire: wire::OrderStatus) -> Self {
        Self {
            id: Hex(wire.request_id),
            kind: wire.kind,
            state: wire.state,
            lines: wire.lines,
            statements: Hex::all(wire.statements),
            missing: wire.missing,
            keys: each(wire.keys),
            created_ms: wire.created_ms,
            updated_ms: wire.updated_ms,
            expires_ms: present(wire.expires_ms),
            failure: wire.failure.map(Failure::from),
        }
    }
}

/// The progress of an operation on one key.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct OrderKey {
    key_id: Hex,
    name: String,
    epoch: u32,
    attempt: u32,
    /// From `queued` to `done` or `failed`.
    stage: String,
    failure: Option<Failure>,
}

impl From<wire::OrderKey> for OrderKey {
    fn from(wire: wire::OrderKey) -> Self {
        Self {
            key_id: Hex(wire.key_id),
            name: wire.name,
            epoch: wire.epoch,
            attempt: wire.attempt,
            stage: wire.stage,
            failure: wire.failure.map(Failure::from),
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct OrderPage {
    items: Vec<Order>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

/// `{}`. Every call that changes something has a JSON body, which no form of another site can send.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Empty {}

async fn submit_statements(
    call: Call,
    body: SignedStatements,
    dry_run: bool,
) -> Result<Order, Problem> {
    let order = wire::KeyOrderRequest { statements: Hex::bytes(body.statements), dry_run };
    let status = call.calls.operator()?.into_approver().submit_order(order).await;
    Ok(status.map_err(Problem::about("statements"))?.into())
}

async fn submit(call: Call, body: SignedStatements) -> Result<Order, Problem> {
    submit_statements(call, body, false).await
}

async fn explain(call: Call, body: SignedStatements) -> Result<Order, Problem> {
    submit_statements(call, body, true).await
}

async fn list(call: Call) -> Result<OrderPage, Problem> {
    let cursor = call.cursor(|bytes| <[u8; 40]>::try_from(bytes).ok())?;
    let query = wire::ListOrdersQuery {
        ended: true,
        limit: call.limit()?,
        cursor: cursor.map(|cursor| Bytes::copy_from_slice(&cursor)).unwrap_or_default(),
    };
    let page = call.calls.operator()?.into_approver().orders(&query, LIST_BYTES / 2);
    Ok(OrderPage {
        items: page.orders.into_iter().map(Order::from).collect(),
        next_cursor: present(hex::encode(page.next_cursor)),
    })
}

async fn status(call: Call) -> Result<Order, Problem> {
    let calls = call.calls.operator()?.into_approver();
    let wait_ms = call.number::<u64>(&WAIT)?;
    let mut changes = calls.follow_order(&call.id()?)?;
    if let Some(wait_ms @ 1..) = wait_ms {
        let _slot = calls.watcher()?;
        tokio::select! {
            _ = changes.wait_for(is_final) => {}
            () = call.poll_deadline(wait_ms) => {}
        }
    }
    let latest = changes.borrow().clone();
    Ok(latest.into())
}

async fn cancel(call: Call, _: Empty) -> Result<Order, Problem> {
    let id = Bytes::copy_from_slice(&call.id()?);
    Ok(call.calls.operator()?.cancel_order(id).await?.into())
}
