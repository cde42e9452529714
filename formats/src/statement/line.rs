//! The rows of a statement with their running balance.

use quorate_core::id::RequestId;
use quorate_policy::{
    chain::{Asset, Chain, implementation},
    document::Document,
    labels::Labels,
};
use quorate_proto::books::{Row, SignedAmount};

/// The worth of an amount at a price that the user supplied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Valuation {
    /// The price of one unit, as a plain number.
    pub price: String,
    /// The amount times the price, as a plain number.
    pub value: String,
    /// The currency of both; empty if it is not known.
    pub currency: String,
}

/// A transfer or raw request, as its initiator knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaymentReference {
    /// The id of its request.
    pub id: RequestId,
    /// False for a raw request.
    pub is_transfer: bool,
    /// The idempotency key.
    pub reference: String,
    /// The initiator's note.
    pub note: String,
}

/// A row of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatementLine {
    /// The row of the books.
    pub row: Row,
    /// The balance after it.
    pub balance: SignedAmount,
    /// The counterparty's label in the policy or the address book, or empty.
    pub label: String,
    /// The payments that the row belongs to, as the coordinator has them.
    pub references: Vec<PaymentReference>,
    /// Its worth, if there is a price.
    pub valuation: Option<Valuation>,
}

impl StatementLine {
    pub(super) fn reference(&self) -> String {
        join_filled(self.references.iter().map(|payment| payment.reference.as_str()))
    }

    pub(super) fn note(&self) -> String {
        join_filled(self.references.iter().map(|payment| payment.note.as_str()))
    }
}

/// Joins the texts that are not empty into one cell.
pub(super) fn join_filled<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    Vec::from_iter(texts.into_iter().filter(|text| !text.is_empty())).join(" | ")
}

/// Makes the lines of consecutive rows of one chain and asset, given the balance before the first.
pub fn lines(
    policy: &Document,
    now_ms: u64,
    mut balance: SignedAmount,
    rows: impl Iterator<Item = (Row, Vec<PaymentReference>)>,
) -> Vec<StatementLine> {
    let labels = Labels::new(policy).with_address_book(now_ms);
    let mut rows = rows.peekable();
    let account = rows.peek().and_then(|(first, _)| {
        Some((Chain::parse(&first.chain).ok()?, Asset::parse(&first.asset).ok()?))
    });
    let label = |row: &Row| {
        let (chain, asset) = account?;
        // `Address::parse` would try every family, and encode the address again.
        let address = implementation(chain.family()).parse_address(row.counterparty.as_deref()?)?;
        labels.of(chain, asset, address)
    };
    let lines = rows.map(|(row, references)| {
        balance = balance.saturating_add(row.amount);
        let label = label(&row).unwrap_or_default().to_owned();
        StatementLine { row, balance, label, references, valuation: None }
    });
    lines.collect()
}
