//! The use of the policy's budgets.

use quorate_coordinator_store::store::RequestId;
use quorate_proto::v1;
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{Call, Form, Parameter, Problem, Route, each, present};

const REQUEST: Parameter = Parameter {
    name: "request",
    about: "Only the bounds that apply to this request or transfer; none unless it waits.",
    form: Form::Pattern("^[0-9a-fA-F]{64}$"),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/budgets", list)
            .named("listBudgets", "List the budgets, with what is left and when they refill")
            .with(&[REQUEST]),
    ]
}

/// One bound of a budget, as the coordinator sees it. Amounts are decimal numbers in `unit`, such as
/// `1.5`, and not base units.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct BudgetStatus {
    /// The budget's id in the policy.
    budget: String,
    /// `max` bounds the total in a window, `count` the number of payments in it, and `each` one
    /// payment. `each` is listed only for a request that exceeds it or whose value is unknown.
    bound: String,
    /// The symbol of an asset or a currency. Left out for `count`.
    unit: Option<String>,
    /// Only if the budget has a counter for each initiator.
    initiator: Option<String>,
    /// Only if the budget has a counter for each wallet.
    wallet: Option<String>,
    /// Left out for `each`.
    window_ms: Option<u64>,
    /// The bound's value. Left out for `each` if the budget has no such key.
    max: Option<String>,
    /// Includes transfers that are about to be signed. Left out for `each`.
    used: Option<String>,
    /// The largest payment that fits now. Left out for `each`.
    left: Option<String>,
    /// `left` is below `max` less `used`: a quota holder is away or has no quota, or was away for a
    /// payment in the window. Left out otherwise.
    reduced: Option<bool>,
    /// The time at which `left` next rises. With `request`, the time from which the request fits if
    /// nothing else is paid.
    refills_ms: Option<u64>,
    /// No approval lets a payment exceed the budget.
    hard_cap: bool,
    /// The request's charge. Left out without `request`, or if its value is unknown.
    asked: Option<String>,
    /// The request does not fit.
    exceeded: bool,
}

impl From<v1::BudgetStatus> for BudgetStatus {
    fn from(wire: v1::BudgetStatus) -> Self {
        Self {
            budget: wire.budget,
            bound: wire.bound,
            unit: present(wire.unit),
            initiator: present(wire.initiator),
            wallet: present(wire.wallet),
            window_ms: present(wire.window_ms),
            max: present(wire.max),
            used: present(wire.used),
            left: present(wire.left),
            reduced: present(wire.is_reduced),
            refills_ms: present(wire.refills_ms),
            hard_cap: wire.is_hard_cap,
            asked: present(wire.asked),
            exceeded: wire.is_exceeded,
        }
    }
}

#[derive(Serialize, ToSchema)]
struct BudgetList {
    /// At most 1,000.
    items: Vec<BudgetStatus>,
    /// The number of further bounds.
    omitted: u32,
}

async fn list(call: Call) -> Result<BudgetList, Problem> {
    let list = call.calls.budgets(call.bytes(&REQUEST)?.map(RequestId::from_bytes)).await?;
    Ok(BudgetList { items: each(list.budgets), omitted: list.omitted })
}
