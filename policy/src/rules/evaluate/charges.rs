//! Measures a request in the unit of each budget that covers it.
//!
//! Everything that leaves the wallet is charged, except the fee. An outflow that a budget cannot
//! measure never fits it, unless the budget ignores other assets. The result depends on neither the
//! approvals nor earlier spending.

use super::Facts;
use super::lists;
use super::request::Request;
use super::rules::Fit;
use crate::base::amount::Amount;
use crate::base::moment::Moment;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Asset, Kind};
use crate::rules::deposit::sweep::is_payment;
use crate::rules::document::Destinations;
use crate::rules::document::budget::{Budget, BudgetSplit};
use crate::rules::document::prices::{BudgetUnit, Denomination};
use crate::rules::limit_counter::budget::{BudgetCharge, budget_counters};
use crate::rules::limit_counter::{CountedQuantity, LimitDemand};
use crate::rules::reach::Reach;

/// A transfer that budgets count.
struct CountedTransfer<'r> {
    transfer: &'r Transfer,
    /// The amount that limits count too, in base units.
    amount: Amount,
    denomination: Option<Denomination<'r>>,
    has_unknown_effect: bool,
}

/// The outflow of a request, as one budget sees it.
struct Measurement {
    worth: Amount,
    /// The part of `worth` that is rent.
    rent: Amount,
    payments: u64,
}

impl Default for Measurement {
    fn default() -> Self {
        Self { worth: Amount::ZERO, rent: Amount::ZERO, payments: 0 }
    }
}

/// The transfers of a request that budgets count.
struct Outflows<'r> {
    request: &'r Request<'r>,
    facts: &'r Facts<'r>,
    transfers: Vec<CountedTransfer<'r>>,
    reach: Reach,
}

/// Returns the request's charge on each budget that covers it and does not exempt all of it.
pub(super) fn charges<'d>(
    budgets: &'d [Budget],
    request: &Request<'_>,
    facts: &Facts<'_>,
) -> Vec<BudgetCharge<'d>> {
    if budgets.is_empty() {
        return Vec::new();
    }

    let transfers = counted_transfers(request);
    let outflows = Outflows { request, facts, transfers, reach: Reach::default() };
    let covering =
        budgets.iter().filter(|budget| budget.covers(&request.wallet.id, &request.initiator));
    covering.filter_map(|budget| outflows.charge(budget)).collect()
}

/// Returns all transfers but cancellations, texts, revocations and those that stay with the wallet
/// or go to its vaults.
fn counted_transfers<'r>(request: &'r Request<'_>) -> Vec<CountedTransfer<'r>> {
    let Request { transaction, remarks, document, wallet, .. } = request;

    let mut counted = Vec::new();
    for (index, transfer) in transaction.transfers.iter().enumerate() {
        let amount = remarks.counted_amounts.get(&index).copied().unwrap_or(transfer.amount);
        let class = transfer.kind.class();
        let has_unknown_effect = !wallet.chain.decodes_effects()
            || (matches!(class, Kind::ContractCall | Kind::TypedData)
                && !remarks.calls.is_exempt(index));

        let is_revocation = class == Kind::Erc20Approve && amount.is_zero();
        let stays = transaction.caveats.deposit.is_exempt(index)
            || remarks.calls.is_exempt(index)
            || remarks.vault_payments.contains(&index);
        if has_unknown_effect || !(transfer.is_empty() || is_revocation || stays) {
            let denomination = document.denomination(wallet.chain, transfer.asset);
            counted.push(CountedTransfer { transfer, amount, denomination, has_unknown_effect });
        }
    }
    counted
}

impl Outflows<'_> {
    /// Returns `None` if the budget exempts the whole request.
    fn charge<'d>(&self, budget: &'d Budget) -> Option<BudgetCharge<'d>> {
        let id = &budget.id;
        let never_fits = |asked, obstacle| {
            Some(BudgetCharge { budget, asked, demands: Vec::new(), obstacle: Some(obstacle) })
        };

        let measurement = match self.measure(budget) {
            Ok(measurement) => measurement?,
            Err(what) => return never_fits(None, format!("budget {id} cannot measure {what}")),
        };
        let worth = measurement.worth;
        if let Some(each) = budget.each.filter(|each| worth > *each) {
            let each = budget.format(each);
            let mut asked = budget.format(worth);
            if !measurement.rent.is_zero() {
                let rent = budget.format(measurement.rent);
                asked = format!("{asked}, including {rent} of rent for new accounts");
            }
            let obstacle = format!("budget {id} covers up to {each} a request; this asks {asked}");
            return never_fits(Some(worth), obstacle);
        }

        let demands = self.demands(budget, &measurement);
        Some(BudgetCharge { budget, asked: Some(worth), demands, obstacle: None })
    }

    fn demands(&self, budget: &Budget, measurement: &Measurement) -> Vec<LimitDemand> {
        let id = budget.id.as_str();
        let owner = budget.per.map(|per| match per {
            BudgetSplit::Initiator => self.request.initiator.as_str(),
            BudgetSplit::Wallet => self.request.wallet.id.as_str(),
        });

        let demands = budget_counters(budget, owner).map(|(meter, limit)| {
            let asked = match meter.counted() {
                CountedQuantity::Amounts => measurement.worth,
                CountedQuantity::Requests => Amount::from_u64(measurement.payments.max(1)),
            };
            let name = match owner {
                Some(owner) => ["budget ", id, " of ", owner].concat(),
                None => ["budget ", id].concat(),
            };
            LimitDemand { meter, name, asked, limit }
        });
        demands.collect()
    }

    /// Adds up the transfers that a budget does not exempt, if there are any. The error names an
    /// outflow that it cannot measure.
    fn measure(&self, budget: &Budget) -> Result<Option<Measurement>, String> {
        let mut total: Option<Measurement> = None;
        let mut has_charged_recipient = false;
        for counted in &self.transfers {
            let CountedTransfer { transfer, amount, denomination, has_unknown_effect } = *counted;
            if budget.except_to.as_ref().is_some_and(|exempt| self.is_exempt(exempt, transfer)) {
                continue;
            }
            has_charged_recipient = true;

            if has_unknown_effect && !budget.ignores_other_assets {
                return Err("a call or message of unknown effect".to_owned());
            }
            // The coins that an ignored call carries are known, and so are charged.
            if has_unknown_effect && amount.is_zero() {
                continue;
            }

            if let Some(worth) = worth(budget, transfer.asset, denomination, amount)? {
                let total = total.get_or_insert_default();
                total.worth = total.worth.saturating_add(worth);
                total.payments = total.payments.saturating_add(u64::from(!amount.is_zero()));
            }
        }

        // A recipient can close its new account and keep the rent.
        let Request { transaction, document, wallet, .. } = self.request;
        if has_charged_recipient && !transaction.rent.is_zero() {
            let coin = document.denomination(wallet.chain, Asset::Native);
            let rent = worth(budget, Asset::Native, coin, transaction.rent).map_err(|what| {
                format!("the rent of new accounts in {what}; see `quorate policy explain`")
            })?;
            if let Some(rent) = rent {
                let total = total.get_or_insert_default();
                total.worth = total.worth.saturating_add(rent);
                total.rent = rent;
            }
        }
        Ok(total)
    }

    /// Returns whether a transfer is a plain payment to an exempt recipient past its cool-off. A
    /// contract that names the recipient need not pay it, and data may make it forward the funds.
    fn is_exempt(&self, exempt: &Destinations, transfer: &Transfer) -> bool {
        let Self { request, facts, reach, .. } = self;
        let Request { transaction, remarks, document, wallet, .. } = request;
        let is_direct =
            remarks.is_plain_transfer || wallet.chain.implementation().contracts().is_none();
        // Only the entry of an address list can vouch for a memo.
        let has_unlisted_memo = transaction.caveats.has_memo
            && !(exempt.is_list() && transaction.caveats.memo.is_some());
        if !is_direct || !is_payment(transfer.kind) || remarks.has_data || has_unlisted_memo {
            return false;
        }

        let now_ms = facts.now_ms;
        match exempt {
            Destinations::Addresses(addresses) => reach.is_to_one(addresses, transfer),
            Destinations::Allowlist => {
                let reached_ms = facts.ledger.reached(now_ms);
                let entries = document.addresses();
                let usable_ms = reach.usable_after_ms(entries, wallet.chain, transfer, reached_ms);
                usable_ms.is_some_and(|usable_ms| usable_ms <= reached_ms)
            }
            Destinations::List(id) => document.address_lists().get(id).is_some_and(|list| {
                let now = Moment { wall_ms: now_ms, witnessed_ms: facts.ledger.witnessed(now_ms) };
                lists::fit(document, list, request, transfer, &now) == Fit::Yes
            }),
            Destinations::Any => false,
        }
    }
}

/// Converts an amount of an asset into a budget's unit. Returns `None` if the budget ignores the
/// asset. The error names an asset that it cannot measure.
fn worth(
    budget: &Budget,
    asset: Asset,
    denomination: Option<Denomination<'_>>,
    amount: Amount,
) -> Result<Option<Amount>, String> {
    let Some(unit) = &budget.unit else {
        return Ok(Some(Amount::ZERO));
    };
    if let Some(rate) = denomination.and_then(|known| known.rate(unit)) {
        return Ok(Some(rate.convert(amount)));
    }
    if budget.ignores_other_assets {
        return Ok(None);
    }

    let name = denomination.map_or_else(|| asset.to_string(), |known| known.symbol.to_owned());
    Err(match unit {
        BudgetUnit::Asset(symbol) => format!("{name}, because it counts {symbol}"),
        BudgetUnit::Currency(_) => format!("{name}, which has no price"),
    })
}
