//! Adds a budget, changes its bounds, and sets the prices at which budgets count assets.

use quorate_policy::{
    document::{Requirement, budget::Budget, units::written::WrittenAmount},
    id::{RuleId, WalletId},
    time::Period,
};
use toml_edit::Key;

use crate::{
    Draft, EditError,
    conditions::requirement_table,
    listed, quorums,
    render::{NewTable, array, string},
};

/// A budget on the total of a rolling window.
#[derive(Clone, Debug)]
pub struct NewBudget {
    /// A name that no rule or budget has.
    pub id: RuleId,
    /// The only wallet that it covers; by default all.
    pub wallet: Option<WalletId>,
    /// The highest total, in an asset or in the currency of the prices.
    pub max: WrittenAmount,
    /// The length of the window.
    pub window: Period,
    /// Whether each initiator has their own total.
    pub is_per_initiator: bool,
    /// The approvals of a payment that does not fit; `None` makes it a hard cap.
    pub above: Option<Requirement>,
}

impl NewBudget {
    /// Returns the draft with the budget.
    ///
    /// # Errors
    /// The name is taken, the wallets have no such unit, or too few people can approve.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let above = self.above.as_ref().map(|asked| {
            NewTable::default().with("require", array([requirement_table(&asked.group, asked.min)]))
        });
        let mut table = NewTable::of("id", &self.id)
            .with_optional("match", self.wallet.as_ref().map(|id| NewTable::of("wallet", id)))
            .with_string("max", &self.max)
            .with_string("window", self.window)
            .with_optional("above", above);
        if self.is_per_initiator {
            table = table.with_string("per", "initiator");
        }

        let edited = draft.append("budget", &[table])?;
        quorums::check_added(&draft.document, &edited.document)?;
        Ok(edited)
    }
}

/// New bounds of an existing budget. An omitted one stays as it is.
#[derive(Clone, Debug)]
pub struct BudgetBounds {
    /// The budget.
    pub id: RuleId,
    /// The highest total in a window.
    pub max: Option<WrittenAmount>,
    /// The highest amount of one request.
    pub each: Option<WrittenAmount>,
    /// The highest number of payments in a window.
    pub count: Option<u32>,
}

impl BudgetBounds {
    /// Returns the draft with these bounds.
    ///
    /// # Errors
    /// The budget is unknown or has another unit.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let id = &self.id;
        let budgets = draft.document.budgets();
        let Some(budget) = budgets.iter().find(|budget| budget.id() == id) else {
            let known = listed(budgets.iter().map(Budget::id));
            return Err(EditError::invalid(format_args!("the policy has no budget {id}"))
                .hint(format_args!("its budgets are: {known}")));
        };

        // Another unit would restart the budget's counters at zero.
        let mut symbols = self.max.iter().chain(&self.each).map(WrittenAmount::symbol);
        if let Some(unit) = budget.unit()
            && !symbols.all(|symbol| symbol.is_some_and(|symbol| symbol.eq_ignore_ascii_case(unit)))
        {
            return Err(EditError::invalid(format_args!("budget {id} counts in {unit}"))
                .hint(format_args!("write the amount in that unit, as in \"50 {unit}\"")));
        }

        let values = [
            ("max", self.max.as_ref().map(string)),
            ("each", self.each.as_ref().map(string)),
            ("count", self.count.as_ref().map(u32::to_string)),
        ];
        draft.edit(|editor| {
            for (key, value) in values {
                if let Some(value) = value {
                    editor.set(editor.entry("budget", id), key, &value)?;
                }
            }
            Ok(())
        })
    }
}

/// The ceiling price of an asset.
#[derive(Clone, Debug)]
pub struct NewPrice {
    /// The asset's symbol, in any letter case.
    pub symbol: String,
    /// The price of one whole token, in the currency of the other prices.
    pub price: WrittenAmount,
}

impl NewPrice {
    /// Returns the draft with the price.
    ///
    /// # Errors
    /// No asset has the symbol, or the price is zero or in another currency.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let price = string(&self.price);
        draft.edit(|editor| {
            let prices = editor.root().key("prices");
            match prices.keys().find(|key| key.eq_ignore_ascii_case(&self.symbol)) {
                Some(key) => editor.set(prices, key, &price),
                // A symbol such as USDC.e needs quotes.
                None => editor.set_in("prices", &Key::new(&self.symbol).to_string(), &price),
            }
        })
    }
}
