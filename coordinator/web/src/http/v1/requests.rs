//! Requests: submit, explain, follow, list, cancel, approve.

use quorate_coordinator_engine::api::LIST_BYTES;
use quorate_coordinator_store::{
    state::State,
    store::{
        RequestId,
        lists::{ListCursor, Query},
    },
};
use quorate_policy::id::WalletId;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{
    CURSOR, ID, LIMIT, NAME, WAIT, each,
    status::{Request, RequestState, revision},
    submission::Submission,
};
use crate::http::{
    Problem,
    call::Call,
    hexadecimal::Hex,
    route::{Form, MAX_NUMBER, Parameter, Route, shape},
};

pub(super) const REVISION: Parameter = Parameter {
    name: "revision",
    about: "With `wait_ms`: returns as soon as the revision differs from this one.",
    form: Form::Pattern("^[0-9a-fA-F]{16}$"),
};
pub(super) const STATE: Parameter = Parameter {
    name: "state",
    about: "Only those in this state.",
    form: Form::Shape(shape::<RequestState>),
};
pub(super) const WALLET: Parameter =
    Parameter { name: "wallet", about: "Only those of this wallet.", form: NAME };
pub(super) const FROM: Parameter = Parameter {
    name: "from_ms",
    about: "Only those submitted then or later.",
    form: Form::Number(0, MAX_NUMBER),
};
pub(super) const UNTIL: Parameter = Parameter {
    name: "until_ms",
    about: "Only those submitted before then.",
    form: Form::Number(0, MAX_NUMBER),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/v1/requests", submit).named(
            "submitRequest",
            "Submit a signed intent; repeating it returns the same request",
        ),
        Route::post("/v1/requests/explain", explain)
            .named("explainRequest", "Evaluate an intent as a dry run"),
        Route::get("/v1/requests", list)
            .named("listRequests", "List requests, newest first")
            .with(&[STATE, WALLET, FROM, UNTIL, LIMIT, CURSOR]),
        Route::get("/v1/requests/{id}", status)
            .named("getRequest", "Read a request, or wait for it")
            .with(&[ID, WAIT, REVISION]),
        Route::post("/v1/requests/{id}/cancel", cancel)
            .named("cancelRequest", "Cancel a request, as its initiator")
            .with(&[ID]),
        Route::post("/v1/requests/{id}/approve", approve)
            .named("approveRequest", "Submit an approval, a rejection or a late blockhash")
            .with(&[ID]),
    ]
}

/// A statement signed by one person or machine.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SignedStatement {
    /// The encoded statement with its signature.
    statement: Hex,
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct RequestPage {
    items: Vec<Request>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

async fn submit(call: Call, body: Submission) -> Result<Request, Problem> {
    Ok(call.calls.submit(body.encode()?).await?.into())
}

async fn explain(call: Call, body: Submission) -> Result<Request, Problem> {
    Ok(call.calls.explain(body.encode()?).await?.into())
}

async fn status(call: Call) -> Result<Request, Problem> {
    let id = RequestId::from_bytes(call.id()?);
    let known = call.bytes(&REVISION)?;
    let Some(wait_ms @ 1..) = call.number::<u64>(&WAIT)? else {
        return Ok(call.calls.status(id).await?.into());
    };
    // The channel closes when the request has ended.
    let (mut changes, _slot) = call.calls.follow(id).await?;
    tokio::select! {
        _ = changes.wait_for(|status| known.is_some_and(|known| revision(status) != known)) => {}
        () = call.poll_deadline(wait_ms) => {}
    }
    let latest = changes.borrow().clone();
    Ok(call.calls.present(latest).await?.into())
}

/// Parses the filters that request and payment lists share.
pub(super) fn query(call: &Call) -> Result<Query, Problem> {
    let state = |word: &str| {
        State::parse(word).ok_or_else(|| {
            format!("a state is one of: {}", State::ALL.map(State::as_str).join(", "))
        })
    };
    let query = Query {
        state: call.parsed(&STATE, state)?,
        wallet: call.parsed(&WALLET, WalletId::parse)?.map(|id| id.to_string()),
        from_ms: call.number(&FROM)?.unwrap_or(0),
        until_ms: call.number(&UNTIL)?.unwrap_or(MAX_NUMBER),
        after: call.cursor(ListCursor::from_bytes)?,
        limit: call.limit()?,
        bytes: LIST_BYTES / 2,
    };
    if query.until_ms < query.from_ms {
        return Err(Problem::malformed(UNTIL.name, "until_ms is before from_ms"));
    }
    Ok(query)
}

async fn list(call: Call) -> Result<RequestPage, Problem> {
    let page = call.calls.page(query(&call)?).await?;
    Ok(RequestPage {
        items: each(page.requests),
        next_cursor: page.next.map(|place| hex::encode(place.to_bytes())),
    })
}

async fn cancel(call: Call, body: SignedStatement) -> Result<Request, Problem> {
    let id = RequestId::from_bytes(call.id()?);
    let status = call.calls.cancel(id, body.statement.0).await;
    Ok(status.map_err(Problem::about("statement"))?.into())
}

async fn approve(call: Call, body: SignedStatement) -> Result<Request, Problem> {
    let id = RequestId::from_bytes(call.id()?);
    let status = call.calls.approve(id, body.statement.0).await;
    Ok(status.map_err(Problem::about("statement"))?.into())
}
