//! The search among requests by what they pay.

use policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};
use serde::Serialize;
use utoipa::ToSchema;

use super::{
    CURSOR, Call, Form, Hex, LIMIT, NAME, Parameter, Problem, Route, each,
    requests::{self, FROM, STATE, UNTIL, WALLET},
    status::RequestState,
};
use crate::store::search::{self, Search};

const AMOUNT: Form = Form::Pattern("^[0-9]{1,78}$");

const TEXT: Parameter = Parameter {
    name: "text",
    about: "Whole words of note, idempotency key or initiator; or 8 or more first digits of an id; or a recipient.",
    form: Form::Pattern("^[\\s\\S]{0,256}$"),
};
const CHAIN: Parameter = Parameter {
    name: "chain",
    about: "Only those on this chain, such as `ethereum:1`.",
    form: NAME,
};
const RECIPIENT: Parameter = Parameter {
    name: "recipient",
    about: "An address. Recipient, asset and amounts hold for one and the same transfer.",
    form: Form::Pattern("^[!-~]+$"),
};
const ASSET: Parameter = Parameter {
    name: "asset",
    about: "As a policy writes it: `native`, `erc20:<contract>`, `spl:<mint>`.",
    form: Form::Pattern("^[!-~]+$"),
};
const LEAST: Parameter = Parameter {
    name: "min_amount",
    about: "At least so many base units.",
    form: AMOUNT,
};
const MOST: Parameter = Parameter {
    name: "max_amount",
    about: "At most so many base units.",
    form: AMOUNT,
};

pub(super) fn routes() -> Vec<Route> {
    let filters = &[
        TEXT, STATE, WALLET, CHAIN, RECIPIENT, ASSET, LEAST, MOST, FROM, UNTIL, LIMIT, CURSOR,
    ];
    vec![
        Route::get("/v1/payments", find)
            .named(
                "searchPayments",
                "Search requests by what they pay, newest first",
            )
            .with(filters),
    ]
}

/// A request in short, with what the coordinator reads in it.
#[derive(Serialize, ToSchema)]
struct Payment {
    /// The request's.
    id: Hex,
    state: RequestState,
    wallet: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    chain: Option<String>,
    initiator: String,
    idempotency_key: String,
    note: String,
    created_ms: u64,
    updated_ms: u64,
    expires_ms: u64,
    /// Empty if it does not decode.
    transfers: Vec<Transfer>,
}

/// One movement of a transaction.
#[derive(Serialize, ToSchema)]
struct Transfer {
    kind: String,
    asset: String,
    to: String,
    /// Base units. A string, because no JSON number of JavaScript holds 18 decimals.
    #[schema(pattern = "^[0-9]+$")]
    amount: String,
}

impl From<search::Payment> for Payment {
    fn from(found: search::Payment) -> Self {
        let transfers = found.transfers.iter().map(|one| Transfer {
            kind: one.kind.to_string(),
            asset: one.asset.to_string(),
            to: one.to.to_string(),
            amount: one.amount.to_string(),
        });
        Self {
            id: Hex::of(found.id.as_bytes()),
            state: RequestState(found.state.as_str().to_owned()),
            wallet: found.wallet,
            chain: found.chain.map(|chain| chain.to_string()),
            initiator: found.initiator,
            idempotency_key: found.idempotency_key,
            note: found.note,
            created_ms: found.created_ms,
            updated_ms: found.updated_ms,
            expires_ms: found.expires_ms,
            transfers: transfers.collect(),
        }
    }
}

#[derive(Serialize, ToSchema)]
struct PaymentPage {
    /// May be empty before the last page: the work for one page is bounded.
    items: Vec<Payment>,
    /// Left out on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_cursor: Option<String>,
}

async fn find(call: Call) -> Result<PaymentPage, Problem> {
    let query = requests::query(&call)?;
    let search = Search {
        text: call.text(&TEXT).map(str::to_owned),
        from_ms: Some(query.from_ms),
        until_ms: Some(query.until_ms),
        wallet: query.wallet,
        state: query.state,
        chain: call.parsed(&CHAIN, Chain::parse)?,
        recipient: call.parsed(&RECIPIENT, Address::read)?,
        asset: call.parsed(&ASSET, Asset::read)?,
        min_amount: call.parsed(&LEAST, Amount::parse)?,
        max_amount: call.parsed(&MOST, Amount::parse)?,
        after: query.after,
        limit: query.limit,
    };
    search
        .check()
        .map_err(|bad| Problem::malformed(bad.field, bad.to_string()))?;
    let found = call
        .calls
        .search(search)
        .await
        .map_err(Problem::about("asset"))?;
    Ok(PaymentPage {
        items: each(found.payments),
        next_cursor: found.next.map(|place| hex::encode(place.to_bytes())),
    })
}
