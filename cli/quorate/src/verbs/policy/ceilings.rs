//! `quorate policy lint --prices`: compares a policy's ceiling prices with those of a price file.

use quorate_formats::{
    prices::{PriceError, PriceList},
    statement::decimal,
};
use quorate_policy::{
    amount::Amount,
    document::{Document, prices::BUDGET_DECIMALS},
    lint::{Advice, Level},
    rule_keys::price_ceilings,
    time::format_utc,
};

use crate::{args::books::PriceArgs, bounded, fail::Fail};

/// Warns of each ceiling that is below its asset's latest price, or that the file cannot check.
pub(super) fn lint(document: &Document, args: &PriceArgs) -> Result<Vec<Advice>, Fail> {
    let Some(path) = &args.prices else {
        return Ok(Vec::new());
    };
    let bytes = bounded::read_or_stdin(path, bounded::LIST_FILE)?;

    let ceilings = Vec::from_iter(price_ceilings(document));
    if ceilings.is_empty() {
        let message = "the policy has no [prices], so the price file was not used".to_owned();
        return Ok(vec![Advice::new(Level::Note, message, &[])]);
    }
    // Only a file that names no asset can be read without a name.
    if ceilings.len() > 1 && PriceList::read(&bytes, &[], args.notation()).is_ok() {
        let message = format!("{} does not say which asset its prices are for", path.display());
        return Err(Fail::invalid(message).hint("add a column `asset`, as in `date,asset,price`"));
    }

    let findings = ceilings.into_iter().filter_map(|(symbol, ceiling, currency)| {
        let prices = PriceList::read(&bytes, &[symbol.to_owned()], args.notation());
        let compared = prices.and_then(|(prices, _)| compare(&prices, symbol, ceiling, currency));
        compared.unwrap_or_else(|cause| {
            let message =
                format!("the ceiling of {symbol} was not checked against {}", path.display());
            Some(Advice::new(Level::Warning, message, &Vec::from_iter(cause.to_string().lines())))
        })
    });
    Ok(findings.collect())
}

fn compare(
    prices: &PriceList,
    symbol: &str,
    ceiling: Amount,
    currency: &str,
) -> Result<Option<Advice>, PriceError> {
    prices.check_priced_in(currency)?;
    let Some((time_ms, price)) = prices.latest_above(ceiling, BUDGET_DECIMALS) else {
        return prices.check_complete().map(|()| None);
    };

    let ceiling = decimal(&ceiling.to_string(), BUDGET_DECIMALS.into());
    let message = format!(
        "the ceiling of {symbol} is {ceiling} {currency}, below its price of {price} {currency} at {}",
        format_utc(time_ms)
    );
    let details = [
        "budgets in that currency let more value leave than they say",
        "raise the ceiling well above the market; that is a tightening",
    ];
    Ok(Some(Advice::new(Level::Warning, message, &details)))
}
