//! The rules of a new wallet or token: one with the daily limit, and one with the approvals for
//! large payments.

use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{
        Document, Limit, Scope,
        units::{
            Units,
            written::{UnitError, WrittenAmount},
        },
    },
    id::WalletId,
    time::Period,
};

use crate::{
    ApprovalTerms, Cause, Caution, EditError,
    conditions::{Conditions, DAY},
    quorums,
    render::{NewTable, string},
    widening,
};

/// The limit and approvals of a new wallet or token.
#[derive(Clone, Debug)]
pub struct Spending {
    /// The most that the wallet may spend in any 24 hours.
    pub daily_limit: WrittenAmount,
    /// Payments above this amount need approvals.
    pub approve_above: WrittenAmount,
    /// The approvals of such a payment.
    pub approval: ApprovalTerms,
    /// Whether existing rules may come to allow more, outside the new limit and approvals.
    pub widen_existing_rules: bool,
}

impl Spending {
    /// States the risk of rules that pay any address.
    pub(crate) fn any_recipient_caution(&self, wallet: &WalletId) -> Caution {
        Caution::AnyRecipient {
            wallet: wallet.clone(),
            daily_limit: self.daily_limit.clone(),
            approve_above: self.approve_above.clone(),
        }
    }

    /// Checks that the edit allows no more than its new rules do, and that their quorums can be met.
    pub(crate) fn check_edit(
        &self,
        before: &Document,
        after: &Document,
        wallet: &WalletId,
    ) -> Result<(), EditError> {
        if !self.widen_existing_rules {
            widening::check(before, after, wallet)?;
        }
        quorums::check_added(before, after)
    }
}

/// Parses an amount that a person typed for a policy. Limits are round, and nobody writes 80 as
/// `80,000`.
///
/// # Errors
/// The text is no amount, or its number has two readings.
pub fn typed_amount(text: &str) -> Result<WrittenAmount, UnitError> {
    if !text.contains(",000 ") {
        WrittenAmount::check_typed(text)?;
    }
    WrittenAmount::parse(text)
}

/// Converts an amount to base units. A plain number is refused if the asset has a unit, because
/// "50" is far more likely to mean 50 coins than 50 base units.
pub(crate) fn resolve(
    units: &Units<'_>,
    flag: &str,
    written: &WrittenAmount,
    asset: Asset,
) -> Result<Amount, EditError> {
    if written.symbol().is_none()
        && let Ok((symbol, _)) = units.unit(asset)
    {
        return Err(EditError::invalid(format_args!("{flag} {written} has no unit"))
            .hint(format_args!("write the amount with its unit, as in \"50 {symbol}\"")));
    }
    match units.resolve(written, Some(asset)) {
        Ok((_, amount)) => Ok(amount),
        Err(error) => Err(EditError::of_amount(format_args!("{flag}: {error}"), &error)),
    }
}

/// Renders an amount of the coin with its unit, or in base units if that would not read back.
pub(crate) fn coin_amount(units: &Units<'_>, amount: Amount) -> String {
    match WrittenAmount::parse(&units.format(Asset::Native, amount)) {
        Ok(written) if units.resolve(&written, None) == Ok((Asset::Native, amount)) => {
            written.to_string()
        }
        _ => amount.to_string(),
    }
}

/// Renders a limit on an amount; without a window it limits each transaction.
pub(crate) fn amount_limit(window: Option<Period>, asset: Asset, max: &str) -> NewTable {
    let scope = if window.is_some() { Scope::Wallet } else { Scope::Tx };
    NewTable::of("scope", scope.as_str())
        .with_optional("window", window.map(string))
        .with_string("asset", asset)
        .with_string("max", max)
}

/// Renders a limit on a wallet's number of requests in 24 hours.
pub(crate) fn daily_count_limit(count: u32) -> NewTable {
    NewTable::of("scope", Scope::Wallet.as_str()).with_string("window", DAY).with("count", count)
}

/// Copies a limit on the coin or on the number of requests.
pub(crate) fn copy_limit(units: &Units<'_>, limit: &Limit) -> NewTable {
    NewTable::of("scope", limit.scope.as_str())
        .with_optional("window", limit.window.map(string))
        .with_optional("asset", limit.asset.map(string))
        .with_optional("max", limit.max.map(|max| string(coin_amount(units, max))))
        .with_optional("count", limit.count)
}

/// The payments of one asset from one wallet.
#[derive(Debug)]
pub(crate) struct Payments<'a> {
    /// The start of the rules' ids.
    pub(crate) prefix: String,
    pub(crate) asset: Asset,
    /// The keys of `match`. Any `asset` is replaced.
    pub(crate) matches: NewTable,
    /// The conditions of the coin's rules that apply to all these payments too.
    pub(crate) conditions: Vec<Conditions<'a>>,
    /// The conditions of the coin's rules for large payments, which are the defaults here.
    pub(crate) large_conditions: Vec<Conditions<'a>>,
}

impl Payments<'_> {
    /// Returns the rules, the one with the limit first. Each set of conditions gets its own.
    pub(crate) fn rules(
        self,
        document: &Document,
        units: &Units<'_>,
        spending: &Spending,
    ) -> Result<Vec<NewTable>, EditError> {
        let Self { prefix, asset, matches, mut conditions, large_conditions } = self;
        let daily_limit = resolve(units, "--daily-limit", &spending.daily_limit, asset)?;
        let approve_above = resolve(units, "--approve-above", &spending.approve_above, asset)?;
        if approve_above > daily_limit {
            let message =
                "--approve-above exceeds --daily-limit, so no payment would need approval";
            return Err(EditError::invalid(message)
                .because(Cause::ThresholdAboveLimit)
                .hint("check that the two amounts are not swapped"));
        }

        let limit = amount_limit(Some(DAY), asset, &spending.daily_limit.to_string());
        if conditions.is_empty() {
            conditions.push(Conditions::default());
        }
        if let Some(first) = conditions.first_mut() {
            first.add_limit(limit);
        }
        let matches = matches.replacing("asset", string(asset));
        let mut rules = numbered_rules(&format!("{prefix}-payouts"), &matches, &conditions);

        let large_conditions = spending.approval.apply_to(document, large_conditions)?;
        let matches = matches.with_string("amount_over", &spending.approve_above);
        rules.extend(numbered_rules(&format!("{prefix}-large"), &matches, &large_conditions));
        Ok(rules)
    }
}

/// Renders an allow rule for each set of conditions, with the ids `ID`, `ID-2` and so on.
fn numbered_rules(id: &str, matches: &NewTable, all: &[Conditions<'_>]) -> Vec<NewTable> {
    let rule = |(conditions, number): (&Conditions<'_>, usize)| {
        let id = if number == 1 { id.to_owned() } else { format!("{id}-{number}") };
        conditions.add_to(NewTable::allow_rule(id, matches))
    };
    all.iter().zip(1..).map(rule).collect()
}
