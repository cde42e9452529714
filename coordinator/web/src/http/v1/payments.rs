//! Payment search.

use quorate_coordinator_store::store::search::{self, PaymentStatus, Search};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{ObjectBuilder, RefOr, Schema, Type},
};

use super::{
    CURSOR, Call, Form, Hex, LIMIT, NAME, Parameter, Problem, Route, each,
    requests::{self, FROM, STATE, UNTIL, WALLET},
    status::RequestState,
};
use crate::http::route::shape;

const AMOUNT: Form = Form::Pattern("^[0-9]{1,78}$");

const TEXT: Parameter = Parameter {
    name: "text",
    about: "Words of the note, idempotency key or initiator, each whole or its first 3 or more characters; or the first 8 or more digits of an id; or a transaction hash; or a recipient, its first 6 or last 4 or more characters, or both ends around `...`.",
    form: Form::Pattern("^[\\s\\S]{0,256}$"),
};
const STATUS: Parameter = Parameter {
    name: "status",
    about: "Only those with this status.",
    form: Form::Shape(shape::<PaymentStatusName>),
};
const CHAIN: Parameter = Parameter {
    name: "chain",
    about: "Only those on this chain, such as `ethereum:1`.",
    form: NAME,
};
const RECIPIENT: Parameter = Parameter {
    name: "recipient",
    about: "An address. Recipient, asset and amounts must all match the same transfer.",
    form: Form::Pattern("^[!-~]+$"),
};
const ASSET: Parameter = Parameter {
    name: "asset",
    about: "In the policy's notation: `native`, `erc20:<contract>`, `spl:<mint>`.",
    form: Form::Pattern("^[!-~]+$"),
};
const MIN_AMOUNT: Parameter =
    Parameter { name: "min_amount", about: "The minimum amount, in base units.", form: AMOUNT };
const MAX_AMOUNT: Parameter =
    Parameter { name: "max_amount", about: "The maximum amount, in base units.", form: AMOUNT };

pub(super) fn routes() -> Vec<Route> {
    let filters = &[
        TEXT, STATUS, STATE, WALLET, CHAIN, RECIPIENT, ASSET, MIN_AMOUNT, MAX_AMOUNT, FROM, UNTIL,
        LIMIT, CURSOR,
    ];
    vec![
        Route::get("/v1/payments", find)
            .named(
                "searchPayments",
                "Search payments, newest first; the versions of a payment are one item",
            )
            .with(filters),
    ]
}

#[derive(Serialize)]
struct PaymentStatusName(&'static str);

impl PartialSchema for PaymentStatusName {
    fn schema() -> RefOr<Schema> {
        let about = "What has become of a payment. Only `paid` means paid; a raw request ends at `signed`. A transfer's request is `released` also if the transfer was stopped and never paid.";
        let names = PaymentStatus::ALL.map(|status| status.name);
        let words = ObjectBuilder::new().schema_type(Type::String).enum_values(Some(names));
        words.description(Some(about)).into()
    }
}

impl ToSchema for PaymentStatusName {}

/// A payment with its versions. The other members describe its primary version: the oldest signed
/// one, unless a later one pays more.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Payment {
    /// The request id of the primary version.
    id: Hex,
    state: RequestState,
    #[schema(required = false)]
    status: PaymentStatusName,
    wallet: String,
    chain: Option<String>,
    initiator: String,
    idempotency_key: String,
    note: String,
    created_ms: u64,
    updated_ms: u64,
    expires_ms: u64,
    /// Empty if it does not decode.
    transfers: Vec<Transfer>,
    /// People who approved the payment, including approvals of signed versions with the same
    /// transfers.
    #[schema(required = false)]
    approvers: Vec<String>,
    /// All versions, including the primary one, oldest first. The chain confirms at most one.
    #[schema(required = false)]
    versions: Vec<PaymentVersion>,
    /// Other requests that use the same nonce or input, such as a payment to another recipient.
    #[schema(required = false)]
    conflicts_with: Vec<Hex>,
}

/// One request of a payment: the original, a fee bump or a cancellation.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct PaymentVersion {
    /// The request id.
    id: Hex,
    state: RequestState,
    idempotency_key: String,
    created_ms: u64,
    transfers: Vec<Transfer>,
    /// In the notation of the chain. On Solana only for the initiator and operators, because it is
    /// the signature.
    transaction_hash: Option<String>,
    /// People who approved this version, or the version in `approvals_from`.
    approvers: Vec<String>,
    /// The earlier version whose approvals this one inherited.
    approvals_from: Option<Hex>,
}

/// One transfer in a transaction.
#[derive(Serialize, ToSchema)]
struct Transfer {
    kind: String,
    asset: String,
    to: String,
    /// Base units. A string, because JavaScript numbers cannot hold 18 decimals exactly.
    #[schema(pattern = "^[0-9]+$")]
    amount: String,
}

impl From<search::Transfer> for Transfer {
    fn from(found: search::Transfer) -> Self {
        Self {
            kind: found.kind.to_string(),
            asset: found.asset.to_string(),
            to: found.to.to_string(),
            amount: found.amount.to_string(),
        }
    }
}

impl From<search::Version> for PaymentVersion {
    fn from(found: search::Version) -> Self {
        Self {
            id: Hex::of(found.id.as_bytes()),
            state: RequestState(found.state.as_str().to_owned()),
            idempotency_key: found.idempotency_key,
            created_ms: found.created_ms,
            transfers: each(found.transfers),
            transaction_hash: found.transaction_hash,
            approvers: found.approvers,
            approvals_from: found.approvals_from.map(|id| Hex::of(id.as_bytes())),
        }
    }
}

impl From<search::Payment> for Payment {
    fn from(found: search::Payment) -> Self {
        let conflicts = found.conflicts_with.iter();
        Self {
            id: Hex::of(found.id.as_bytes()),
            state: RequestState(found.state.as_str().to_owned()),
            status: PaymentStatusName(found.status.name),
            wallet: found.wallet,
            chain: found.chain.map(|chain| chain.to_string()),
            initiator: found.initiator,
            idempotency_key: found.idempotency_key,
            note: found.note,
            created_ms: found.created_ms,
            updated_ms: found.updated_ms,
            expires_ms: found.expires_ms,
            transfers: each(found.transfers),
            approvers: found.approvers,
            versions: each(found.versions),
            conflicts_with: conflicts.map(|id| Hex::of(id.as_bytes())).collect(),
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct PaymentPage {
    /// May be empty before the last page: the work for one page is bounded.
    items: Vec<Payment>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

async fn find(call: Call) -> Result<PaymentPage, Problem> {
    let query = requests::query(&call)?;
    let mut search = Search::default();
    search.text = call.text(&TEXT).map(str::to_owned);
    search.from_ms = Some(query.from_ms);
    search.until_ms = Some(query.until_ms);
    search.wallet = query.wallet;
    search.state = query.state;
    search.status =
        call.parsed(&STATUS, |name| PaymentStatus::parse(name).ok_or("is not a payment's status"))?;
    search.chain = call.parsed(&CHAIN, Chain::parse)?;
    search.recipient = call.parsed(&RECIPIENT, Address::read)?;
    search.asset = call.parsed(&ASSET, Asset::read)?;
    search.min_amount = call.parsed(&MIN_AMOUNT, Amount::parse)?;
    search.max_amount = call.parsed(&MAX_AMOUNT, Amount::parse)?;
    search.after = query.after;
    search.limit = query.limit;
    search.group_versions = true;
    search.check().map_err(|bad| Problem::malformed(bad.field, bad))?;
    let found = call.calls.search(search).await.map_err(Problem::about("asset"))?;
    Ok(PaymentPage {
        items: each(found.payments),
        next_cursor: found.next.map(|place| hex::encode(place.to_bytes())),
    })
}
