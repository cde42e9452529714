//! The operations of the API, and what several of them share.
//!
//! Comments on the JSON types are their descriptions in the OpenAPI document.

use quorate_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    Problem,
    hexadecimal::{self, Hex},
    problem,
    route::{Call, Form, Parameter, Route},
};
use crate::api::lists;

mod audit;
mod cluster;
mod orders;
mod payments;
mod policies;
mod readings;
mod requests;
mod restrictions;
mod status;
mod wallets;

pub(super) fn routes() -> Vec<Route> {
    let parts = [
        requests::routes,
        payments::routes,
        readings::routes,
        wallets::routes,
        policies::routes,
        restrictions::routes,
        cluster::routes,
        orders::routes,
        audit::routes,
    ];
    parts.iter().flat_map(|routes| routes()).collect()
}

/// Of the name of anything in a policy.
const NAME: Form = Form::Pattern("^[a-z0-9._:-]{1,64}$");

const ID: Parameter =
    Parameter { name: "id", about: "32 bytes.", form: Form::Pattern("^[0-9a-fA-F]{64}$") };

const LIMIT: Parameter = Parameter {
    name: "limit",
    about: "Items on the page at most; 100 if it is left out. A shorter page need not be the last.",
    form: Form::Number(1, lists::MOST as u64),
};

const CURSOR: Parameter = Parameter {
    name: "cursor",
    about: "`next_cursor` of the page before, with the same filters.",
    form: Form::Pattern("^([0-9a-fA-F]{2})+$"),
};

const WAIT: Parameter = Parameter {
    name: "wait_ms",
    about: "Waits at most so long for its end, and then answers with how it stands.",
    form: Form::Number(0, 25_000),
};

impl Call {
    fn id(&self) -> Result<[u8; 32], Problem> {
        hexadecimal::array(ID.name, self.text(&ID).unwrap_or_default())
    }

    fn limit(&self) -> Result<u32, Problem> {
        Ok(self.number(&LIMIT)?.unwrap_or(lists::USUAL))
    }

    /// The limit, for a list that is cut here.
    fn page_length(&self) -> Result<usize, Problem> {
        Ok(self.limit()?.try_into().unwrap_or(usize::MAX))
    }

    fn cursor<T>(&self, read: fn(&[u8]) -> Option<T>) -> Result<Option<T>, Problem> {
        let Some(text) = self.text(&CURSOR) else {
            return Ok(None);
        };
        let place = hex::decode(text).ok().and_then(|bytes| read(&bytes));
        place.map(Some).ok_or_else(|| {
            Problem::malformed(CURSOR.name, "the cursor is not one of this list")
                .hint("send `next_cursor` as it came")
        })
    }
}

/// Of a field of the wire, where zero or the empty text means absent.
fn present<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

fn each<W, T: From<W>>(list: Vec<W>) -> Vec<T> {
    list.into_iter().map(T::from).collect()
}

/// What people have signed.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SignedStatements {
    /// Each an encoded statement with its signature.
    #[schema(min_items = 1, max_items = 64)]
    statements: Vec<Hex>,
}

/// Why something that was taken in did not succeed.
#[derive(Serialize, ToSchema)]
struct Failure {
    /// As in a problem.
    code: String,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
    reasons: Vec<String>,
    /// Numbers of the nodes at fault.
    culprits: Vec<u32>,
}

impl From<wire::Failure> for Failure {
    fn from(wire: wire::Failure) -> Self {
        Self {
            code: problem::word(wire.code()),
            message: wire.message,
            hint: present(wire.hint),
            reasons: wire.reasons,
            culprits: wire.culprits,
        }
    }
}
