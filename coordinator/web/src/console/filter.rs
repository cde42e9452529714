//! Parses the filter form of the payment list into a search.

use quorate_coordinator_store::store::search::{PaymentStatus, Search};
use quorate_formats::address_book::entry::search_text;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Chain},
    document::{
        Document,
        units::{
            format::network_unit,
            written::{UnitError, WrittenAmount},
        },
    },
    pasted::PastedAddress,
    text::composed,
    time::parse_utc,
};

use super::{
    books,
    display::only,
    form::{FieldError, Form},
    timeline::ListPosition,
};
use crate::http::Problem;

const FIELDS: [&str; 12] = [
    "text",
    "direction",
    "sweeps",
    "from",
    "until",
    "wallet",
    "status",
    "recipient",
    "asset",
    "min_amount",
    "max_amount",
    "after",
];

const DAY_MS: u64 = 86_400_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    /// Deposits, from the books.
    Incoming,
    /// Requests.
    Outgoing,
}

pub(super) struct Filter {
    pub(super) form: Form,
}

impl Filter {
    pub(super) fn read(query: Option<&str>) -> Result<Self, Problem> {
        Ok(Self { form: Form::read(query, &FIELDS)? })
    }

    /// Returns whether one of the collapsed fields is filled in.
    pub(super) fn has_advanced_fields(&self) -> bool {
        let is_advanced = |name: &&str| !["text", "direction", "sweeps", "after"].contains(name);
        FIELDS.into_iter().filter(is_advanced).any(|name| self.form.filled(name).is_some())
    }

    /// Returns `None` for both directions.
    pub(super) fn direction(&self) -> Result<Option<Direction>, FieldError> {
        self.form.parsed("direction", "fault.choice", |text| match text {
            "in" => Some(Direction::Incoming),
            "out" => Some(Direction::Outgoing),
            _ => None,
        })
    }

    /// Returns whether routine sweeps and top-ups are left out. A search text finds them too, so
    /// that a hash or reference never seems to be unknown.
    pub(super) fn hides_sweeps(&self) -> Result<bool, FieldError> {
        match self.form.filled("sweeps") {
            None => Ok(self.form.filled("text").is_none()),
            Some("show") => Ok(false),
            Some(_) => Err(FieldError::new("sweeps", "fault.choice")),
        }
    }

    pub(super) fn after(&self) -> Result<Option<ListPosition>, FieldError> {
        self.form.parsed("after", "fault.choice", ListPosition::parse)
    }

    pub(super) fn search(&self, document: &Document, limit: u32) -> Result<Search, FieldError> {
        let form = &self.form;
        let day = |name| {
            form.parsed(name, "fault.date", |text| parse_utc(&format!("{text}T00:00:00Z")).ok())
        };
        let chain_and_asset = form.parsed("asset", "fault.choice", |text| {
            let (chain, asset) = text.split_once('/')?;
            books::asset(chain, asset)
        })?;
        let amount = |name| {
            let Some(text) = form.filled(name) else { return Ok(None) };
            let (chain, asset) =
                chain_and_asset.ok_or_else(|| FieldError::new(name, "fault.no_asset"))?;
            let amount = base_units(text, network_unit(document, chain, asset));
            amount.map(Some).map_err(|error| FieldError::new(name, message_key(&error)))
        };

        let (chain, asset) = chain_and_asset.unzip();
        let wallet =
            document.wallets().values().find(|wallet| wallet.id.as_str() == form.get("wallet"));
        let recipient = |text: &str| match PastedAddress::parse(text) {
            Ok(pasted) => Some(pasted.address()),
            Err(_) => labelled(document, chain.or_else(|| Some(wallet?.chain)), text),
        };

        let mut search = Search::default();
        search.text = form.filled("text").map(search_text);
        search.from_ms = day("from")?;
        search.until_ms = day("until")?.map(|ms| ms.saturating_add(DAY_MS));
        search.wallet = form.filled("wallet").map(str::to_owned);
        search.status = form.parsed("status", "fault.choice", PaymentStatus::parse)?;
        search.chain = chain;
        search.recipient = form.parsed("recipient", "fault.recipient", recipient)?;
        search.asset = asset;
        search.min_amount = amount("min_amount")?;
        search.max_amount = amount("max_amount")?;
        search.after = self.after()?.map(ListPosition::among_requests);
        search.limit = limit;
        search.group_versions = true;

        search.check().map_err(|bad| match bad.field {
            "until_ms" => FieldError::new("until", "fault.order"),
            "max_amount" => FieldError::new("max_amount", "fault.order"),
            "text" => FieldError::new("text", "fault.text"),
            field => FieldError::new(field, "fault.choice"),
        })?;
        Ok(search)
    }
}

/// The address with this label, if there is exactly one.
fn labelled(document: &Document, chain: Option<Chain>, label: &str) -> Option<Address> {
    let label = composed(label).to_lowercase();
    let found = document.addresses().iter().filter(|entry| {
        entry.label.to_lowercase() == label && chain.is_none_or(|chain| chain == entry.chain)
    });
    only(found.map(|entry| entry.to))
}

/// Parses an amount in the chosen asset's unit, such as `25,000.5` or `25,000.5 USDC`. A token
/// without a unit is counted in base units.
fn base_units(text: &str, unit: Option<(&str, u8)>) -> Result<Amount, UnitError> {
    let (symbol, decimals) = unit.unwrap_or(("units", 0));
    WrittenAmount::parse_in(text, symbol)?.in_unit(symbol, decimals)
}

const fn message_key(error: &UnitError) -> &'static str {
    match error {
        UnitError::AmbiguousPoint { .. } | UnitError::Comma => "fault.separator",
        UnitError::TooManyDecimals { .. } => "fault.decimals",
        UnitError::WrongSymbol { .. } => "fault.symbol",
        _ => "fault.amount",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_exactly_or_not_at_all() {
        let read = |text| base_units(text, Some(("EUR", 2))).map_err(|error| message_key(&error));
        for (text, units) in [("25,000.5", 2_500_050), ("0.07 EUR", 7), ("0", 0), ("7", 700)] {
            assert_eq!(read(text), Ok(Amount::from_u64(units)), "{text}");
        }
        for (text, key) in [
            ("1,5", "fault.separator"),
            ("1.500", "fault.separator"),
            ("1.005", "fault.decimals"),
            ("1 SOL", "fault.symbol"),
            ("1e3", "fault.amount"),
            ("１", "fault.amount"),
        ] {
            assert_eq!(read(text), Err(key), "{text}");
        }
        assert_eq!(base_units("1,000", None), Ok(Amount::from_u64(1_000)));
    }
}
