//! Presents the watcher's books: their extent, and the kinds and marks of rows.

use askama::Template;
use quorate_coordinator_engine::{api::books::BooksStatus, clock};
use quorate_policy::{
    chain::{Asset, Chain},
    document::Document,
};
use quorate_proto::books::{ChainProgress, Row, RowKind, SignedAmount};

use super::{
    display::{self, Mark, Time, Tone},
    rounded::Rounded,
    text::Text,
    transfer_status::TransactionLink,
    visit::Visit,
};

/// The source of a page's amounts, and the time through which they are known to be right.
#[derive(Template)]
#[template(path = "books_source.html")]
pub(super) struct BooksSource {
    t: Text,
    watcher: String,
    /// The earliest time among the chains that are reconciled.
    reconciled: Option<Time>,
    /// The networks whose balances have not all been compared with the chain.
    unreconciled: Vec<String>,
    /// The time of the last page, if no other has followed in time.
    silent_since: Option<Time>,
}

impl BooksSource {
    pub(super) fn new<'c>(
        t: Text,
        status: &BooksStatus,
        chains: impl Iterator<Item = &'c ChainProgress> + Clone,
    ) -> Self {
        let unreconciled = chains.clone().filter(|chain| chain.reconciled_ms.is_none());
        Self {
            t,
            watcher: status.watcher.clone(),
            reconciled: chains.filter_map(|chain| chain.reconciled_ms).min().map(Time::at),
            unreconciled: unreconciled
                .map(|progress| display::network_named(&progress.chain))
                .collect(),
            silent_since: silent_since(status),
        }
    }
}

pub(super) fn silent_since(status: &BooksStatus) -> Option<Time> {
    status.is_silent(clock::now_ms()).then(|| Time::at(status.received_ms))
}

/// Reads a chain and an asset of the books. Returns `None` if this build lacks the chain.
pub(super) fn asset(chain: &str, asset: &str) -> Option<(Chain, Asset)> {
    Chain::parse(chain).ok().zip(Asset::parse(asset).ok())
}

/// Formats an amount of a row's asset. It is in base units if this build lacks the chain.
pub(super) fn format(
    visit: &Visit,
    row: &Row,
    amount: SignedAmount,
    style: fn(&Document, (Chain, Asset), SignedAmount) -> Rounded,
) -> Rounded {
    asset(&row.chain, &row.asset).map_or_else(
        || Rounded::new(&visit.guest.t.one("value.base_units", amount)),
        |asset| style(visit.document(), asset, amount),
    )
}

pub(super) fn transaction(visit: &Visit, row: &Row) -> Option<TransactionLink> {
    let chain = asset(&row.chain, &row.asset).map(|(chain, _)| chain);
    Some(TransactionLink::new(visit, chain, row.transaction_hash.as_deref()?))
}

pub(super) fn kind(t: Text, kind: RowKind) -> &'static str {
    t.name("row_kind", kind.as_str())
}

pub(super) fn marks(t: Text, row: &Row) -> Vec<Mark> {
    let marks = row.marks.iter().map(|mark| {
        let is_alarm = matches!(mark.as_str(), "block_list" | "lookalike" | "unsigned");
        (if is_alarm { Tone::Bad } else { Tone::Wait }).says(t.name("row_mark", mark))
    });
    let reversal = row.reverses.as_ref().map(|_| Tone::Calm.says(t.say("books.reversal")));
    reversal.into_iter().chain(marks).collect()
}

/// Returns the path of the statement of a wallet's asset.
pub(super) fn statement_path(wallet: &str, asset: &str) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("balance", &format!("{wallet}/{asset}"));
    format!("/console/books/statement?{}", query.finish())
}
