//! The use of the policy's budgets, as the coordinator reports it. Nobody has verified it.

use std::time::Duration;

use quorate_proto::v1::{self, BudgetQuery};

use crate::{connect::Client, error::Error, requests::unknown_request, status::RequestId};

/// One bound of a budget. Amounts are decimal numbers in [`unit`](Self::unit), such as `1.5`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BudgetStatus {
    /// The budget's id in the policy.
    pub budget: String,
    /// `max` bounds the total in a window, `count` the number of payments in it, and `each` one
    /// payment.
    pub bound: String,
    /// The symbol of an asset or a currency; `None` for `count`.
    pub unit: Option<String>,
    /// The counter's initiator, if the budget has a counter for each.
    pub initiator: Option<String>,
    /// The counter's wallet, if the budget has a counter for each.
    pub wallet: Option<String>,
    /// The length of the window in milliseconds; `None` for `each`.
    pub window_ms: Option<u64>,
    /// The bound's value. `None` for `each` if the budget has no such key: then it cannot
    /// determine the payment's value.
    pub max: Option<String>,
    /// The charges in the window, including transfers that are about to be signed; `None` for
    /// `each`.
    pub used: Option<String>,
    /// The largest payment that fits now; `None` for `each`.
    pub left: Option<String>,
    /// Whether `left` is below `max` less `used`: a quota holder is away or has no quota, or was away
    /// for a payment in the window.
    pub is_reduced: bool,
    /// The time at which `left` next rises, in Unix milliseconds. For a request, the time from
    /// which it fits if nothing else is paid.
    pub refills_ms: Option<u64>,
    /// Whether no approval lets a payment exceed the budget.
    pub is_hard_cap: bool,
    /// The request's charge. `None` without a request, or if its value is unknown.
    pub asked: Option<String>,
    /// Whether the request does not fit.
    pub is_exceeded: bool,
}

/// A list of the bounds of budgets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BudgetList {
    /// At most 1,000 bounds.
    pub budgets: Vec<BudgetStatus>,
    /// The number of further bounds.
    pub omitted: u32,
}

fn from_wire(wire: v1::BudgetStatus) -> BudgetStatus {
    let text = |text: String| Some(text).filter(|text| !text.is_empty());
    let number = |number: u64| Some(number).filter(|number| *number > 0);
    BudgetStatus {
        budget: wire.budget,
        bound: wire.bound,
        unit: text(wire.unit),
        initiator: text(wire.initiator),
        wallet: text(wire.wallet),
        window_ms: number(wire.window_ms),
        max: text(wire.max),
        used: text(wire.used),
        left: text(wire.left),
        is_reduced: wire.is_reduced,
        refills_ms: number(wire.refills_ms),
        is_hard_cap: wire.is_hard_cap,
        asked: text(wire.asked),
        is_exceeded: wire.is_exceeded,
    }
}

impl Client {
    /// Returns the counters of all budgets.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unavailable.
    pub async fn budgets(&self) -> Result<BudgetList, Error> {
        self.list_budgets(BudgetQuery::default()).await
    }

    /// Returns the bounds that apply to a request or transfer. The list is empty unless it waits.
    ///
    /// # Errors
    /// As [`status`](Self::status).
    pub async fn request_budgets(&self, id: RequestId) -> Result<BudgetList, Error> {
        let query = BudgetQuery { request_id: id.as_bytes().to_vec().into() };
        self.list_budgets(query).await.map_err(unknown_request)
    }

    async fn list_budgets(&self, query: BudgetQuery) -> Result<BudgetList, Error> {
        let mut api = self.budgets_api();
        let call = api.list_budgets(query);
        let list = self.with_extended_timeout(Duration::ZERO, call).await?;
        let budgets = list.budgets.into_iter().map(from_wire).collect();
        Ok(BudgetList { budgets, omitted: list.omitted })
    }
}
