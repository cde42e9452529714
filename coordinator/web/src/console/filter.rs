//! Parses the filter form of the payment list into a search.

use std::collections::{BTreeMap, BTreeSet};

use quorate_coordinator_store::{state::State, store::search::Search};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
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

use super::{text::Text, timeline::ListPosition};
use crate::http::{Problem, input::Query};
use quorate_formats::address_book::entry::search_text;

const FIELDS: [&str; 12] = [
    "text",
    "direction",
    "sweeps",
    "from",
    "until",
    "wallet",
    "state",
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

/// The fields of a form that are filled in.
pub(super) type Fields = BTreeMap<&'static str, String>;

pub(super) struct Filter(Fields);

/// Reads a query that may have only these fields.
pub(super) fn filled_fields(
    query: Option<&str>,
    names: &[&'static str],
) -> Result<Fields, Problem> {
    let mut query = Query::parse(query)?;
    let given = names.iter().filter_map(|name| Some((*name, query.text(name)?.trim().to_owned())));
    let fields = given.filter(|(_, value)| !value.is_empty()).collect();
    query.finish().map(|()| fields)
}

/// Returns the query string of a form, without its cursor.
pub(super) fn first_page_query(fields: &Fields) -> String {
    let fields = fields.iter().filter(|(name, _)| **name != "after");
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}

/// An invalid field, and the translation key of its error message.
pub(super) struct FieldError {
    field: &'static str,
    message_key: &'static str,
}

impl FieldError {
    pub(super) const fn new(field: &'static str, message_key: &'static str) -> Self {
        Self { field, message_key }
    }

    pub(super) fn problem(&self, t: Text) -> Problem {
        Problem::malformed(
            self.field,
            t.fill("value.named", &[&t.name("filter", self.field), &t.say(self.message_key)]),
        )
    }
}

impl Filter {
    pub(super) fn read(query: Option<&str>) -> Result<Self, Problem> {
        filled_fields(query, &FIELDS).map(Self)
    }

    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns whether one of the collapsed fields is filled in.
    pub(super) fn has_advanced_fields(&self) -> bool {
        self.0.keys().any(|name| !["text", "direction", "sweeps", "after"].contains(name))
    }

    /// Returns the query string of the first page.
    pub(super) fn query(&self) -> String {
        first_page_query(&self.0)
    }

    fn parsed<T>(
        &self,
        name: &'static str,
        why: &'static str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, FieldError> {
        self.0
            .get(name)
            .map(|text| parse(text).ok_or(FieldError { field: name, message_key: why }))
            .transpose()
    }

    /// Returns `None` for both directions.
    pub(super) fn direction(&self) -> Result<Option<Direction>, FieldError> {
        self.parsed("direction", "fault.choice", |text| match text {
            "in" => Some(Direction::Incoming),
            "out" => Some(Direction::Outgoing),
            _ => None,
        })
    }

    /// Returns whether routine sweeps and top-ups are left out. A search text finds them too, so
    /// that a hash or reference never seems to be unknown.
    pub(super) fn hides_sweeps(&self) -> Result<bool, FieldError> {
        let show = self.parsed("sweeps", "fault.choice", |text| (text == "show").then_some(()))?;
        Ok(show.is_none() && self.get("text").is_empty())
    }

    pub(super) fn after(&self) -> Result<Option<ListPosition>, FieldError> {
        self.parsed("after", "fault.choice", ListPosition::parse)
    }

    pub(super) fn search(&self, document: &Document, limit: u32) -> Result<Search, FieldError> {
        let day = |name| {
            self.parsed(name, "fault.date", |text| parse_utc(&format!("{text}T00:00:00Z")).ok())
        };
        let asset = self.parsed("asset", "fault.choice", |text| {
            let (chain, asset) = text.split_once('/')?;
            Chain::parse(chain).ok().zip(Asset::parse(asset).ok())
        })?;
        let amount = |name| match asset {
            Some((chain, asset)) => {
                let unit = network_unit(document, chain, asset);
                let amount = self.0.get(name).map(|text| base_units(text, unit)).transpose();
                amount.map_err(|error| FieldError::new(name, message_key(&error)))
            }
            None => self.parsed(name, "fault.no_asset", |_| None),
        };

        let (chain, asset) = asset.unzip();
        let wallet =
            document.wallets().values().find(|wallet| wallet.id.as_str() == self.get("wallet"));
        let labelled =
            |label: &str| labelled(document, chain.or_else(|| Some(wallet?.chain)), label);

        let mut search = Search::default();
        search.text = self.0.get("text").map(|text| search_text(text));
        search.from_ms = day("from")?;
        search.until_ms = day("until")?.map(|ms| ms.saturating_add(DAY_MS));
        search.wallet = self.0.get("wallet").cloned();
        search.state = self.parsed("state", "fault.choice", State::parse)?;
        search.chain = chain;
        search.recipient =
            self.parsed("recipient", "fault.recipient", |text| match PastedAddress::parse(text) {
                Ok(pasted) => Some(pasted.address()),
                Err(_) => labelled(text),
            })?;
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
    let (entries, label) = (document.addresses().iter(), composed(label).to_lowercase());
    let found = entries.filter(|entry| {
        entry.label.to_lowercase() == label && chain.is_none_or(|chain| chain == entry.chain)
    });
    let mut found: BTreeSet<Address> = found.map(|entry| entry.to).collect();
    found.pop_first().filter(|_| found.is_empty())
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
