//! The API's operations, and the types and parameters that they share.
//!
//! Doc comments on the JSON types become their descriptions in the OpenAPI document.

use quorate_coordinator_engine::api::lists;
use quorate_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{
    Problem,
    call::Call,
    hexadecimal::{self, Hex},
    problem,
    route::{Form, Parameter, Route},
};

mod addresses;
mod audit;
mod books;
mod budgets;
mod cluster;
mod orders;
mod payments;
mod policies;
mod requests;
mod restrictions;
mod statements;
mod status;
pub(super) mod submission;
mod summaries;
mod transfer_status;
mod transfers;
mod wallets;

pub(super) fn routes() -> Vec<Route> {
    let parts = [
        requests::routes,
        transfers::routes,
        payments::routes,
        books::routes,
        statements::routes,
        summaries::routes,
        wallets::routes,
        policies::routes,
        budgets::routes,
        restrictions::routes,
        addresses::routes,
        cluster::routes,
        orders::routes,
        audit::routes,
    ];
    parts.iter().flat_map(|routes| routes()).collect()
}

/// The pattern of any name in a policy.
const NAME: Form = Form::Pattern("^[a-z0-9._:-]{1,64}$");

const ID: Parameter =
    Parameter { name: "id", about: "32 bytes.", form: Form::Pattern("^[0-9a-fA-F]{64}$") };

const LIMIT: Parameter = Parameter {
    name: "limit",
    about: "Maximum items per page; default 100. A shorter page need not be the last.",
    form: Form::Number(1, lists::MAX_PAGE as u64),
};

const CURSOR: Parameter = Parameter {
    name: "cursor",
    about: "The `next_cursor` of the previous page, with the same filters.",
    form: Form::Pattern("^([0-9a-fA-F]{2})+$"),
};

const WAIT: Parameter = Parameter {
    name: "wait_ms",
    about: "Waits at most this long for a final state, then returns the current state.",
    form: Form::Number(0, 25_000),
};

impl Call {
    fn id(&self) -> Result<[u8; 32], Problem> {
        hexadecimal::array(ID.name, self.text(&ID).unwrap_or_default())
    }

    /// Parses a parameter of exactly `N` bytes.
    fn bytes<const N: usize>(&self, parameter: &Parameter) -> Result<Option<[u8; N]>, Problem> {
        self.text(parameter).map(|text| hexadecimal::array(parameter.name, text)).transpose()
    }

    fn limit(&self) -> Result<u32, Problem> {
        Ok(self.number(&LIMIT)?.unwrap_or(lists::DEFAULT_PAGE))
    }

    /// Returns the limit as a length, for a list that is truncated here.
    fn page_length(&self) -> Result<usize, Problem> {
        Ok(self.limit()?.try_into().unwrap_or(usize::MAX))
    }

    fn cursor<T>(&self, read: fn(&[u8]) -> Option<T>) -> Result<Option<T>, Problem> {
        let Some(text) = self.text(&CURSOR) else {
            return Ok(None);
        };
        let place = hex::decode(text).ok().and_then(|bytes| read(&bytes));
        place.map(Some).ok_or_else(|| {
            Problem::malformed(CURSOR.name, "the cursor does not belong to this list")
                .hint("send `next_cursor` unchanged")
        })
    }
}

/// Converts a wire field in which zero, an empty string or an empty list means absent.
fn present<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// Converts a list of wire values to their JSON types.
fn each<W, T: From<W>>(list: Vec<W>) -> Vec<T> {
    list.into_iter().map(T::from).collect()
}

/// Statements signed by approvers.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SignedStatements {
    /// Each an encoded statement with its signature.
    #[schema(min_items = 1, max_items = 64)]
    statements: Vec<Hex>,
}

/// The failure of a request or operation that had been accepted.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Failure {
    /// The same codes as in a problem document.
    code: String,
    message: String,
    hint: Option<String>,
    reasons: Vec<String>,
    /// Numbers of the nodes at fault.
    culprits: Vec<u32>,
}

impl From<wire::Failure> for Failure {
    fn from(wire: wire::Failure) -> Self {
        Self {
            code: problem::code_name(wire.code()),
            message: wire.message,
            hint: present(wire.hint),
            reasons: wire.reasons,
            culprits: wire.culprits,
        }
    }
}
