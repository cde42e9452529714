//! Statements from the coordinator's index of the books.

use std::{io, sync::Arc};

use futures_util::{
    StreamExt as _,
    future::{OptionFuture, join},
    stream::{self, BoxStream},
};
use quorate_coordinator_engine::{
    api::{
        Calls,
        books::{MAX_ROWS, RowList, StatementQuery},
    },
    clock,
};
use quorate_formats::statement::{
    AccountStatement, CsvEncoder, StatementLine, StatementScope, StatementSums, lines,
};
use quorate_policy::{document::Document, governance::Installed};
use quorate_proto::{
    books::SignedAmount,
    v1::{Failure, FailureCode},
};

use crate::http::Problem;

/// Consecutive lines of a statement.
pub(crate) struct LineList {
    pub(crate) lines: Vec<StatementLine>,
    /// The cursor of the following lines, in hexadecimal. It also carries the running balance.
    pub(crate) next: Option<String>,
}

impl LineList {
    fn new(policy: &Document, balance: SignedAmount, list: RowList) -> Self {
        let rows = list.rows.into_iter().map(|listed| (listed.row, listed.references));
        let lines = lines(policy, clock::now_ms(), balance, rows);
        let balance = lines.last().map_or(balance, |line| line.balance);
        Self { lines, next: list.next.map(|next| hex::encode(format!("{balance} {next}"))) }
    }
}

/// A statement as a CSV file.
pub(crate) struct CsvFile {
    pub(crate) name: String,
    /// The contents. After an error the transfer must be aborted, not ended.
    pub(crate) parts: BoxStream<'static, Result<Vec<u8>, Problem>>,
}

fn query(scope: &StatementScope) -> StatementQuery {
    StatementQuery {
        wallet: scope.wallet.clone(),
        asset: scope.asset.to_string(),
        from_ms: scope.period.from_ms,
        to_ms: scope.period.until_ms,
    }
}

/// Returns a statement and its first lines.
pub(crate) async fn first(
    calls: &Calls,
    policy: &Document,
    scope: &StatementScope,
    limit: u32,
) -> Result<(AccountStatement, LineList), Problem> {
    let (statement, rows) = first_rows(calls, policy, scope, limit).await?;
    let list = LineList::new(policy, statement.opening, rows);
    Ok((statement, list))
}

async fn first_rows(
    calls: &Calls,
    policy: &Document,
    scope: &StatementScope,
    limit: u32,
) -> Result<(AccountStatement, RowList), Problem> {
    let found = calls.statement(query(scope), limit).await?;
    let status = &found.status;
    let sums = StatementSums {
        chain: found.chain.as_deref(),
        opening: found.opening,
        kinds: found.kinds,
        has_unexplained_address: found.has_unexplained_address,
        chains: &status.chains,
        stale_since_ms: status.is_silent(clock::now_ms()).then_some(status.issued_ms),
    };
    Ok((AccountStatement::new(policy, scope, sums)?, found.rows))
}

/// Returns the lines at a cursor, from the books as they were for the first lines.
pub(crate) async fn following(
    calls: &Calls,
    policy: &Document,
    scope: &StatementScope,
    cursor: &str,
    limit: u32,
) -> Result<LineList, Problem> {
    let (balance, next) = parse_cursor(cursor).ok_or_else(|| {
        Problem::malformed("cursor", "the cursor does not belong to a statement")
            .hint("send `next_cursor` unchanged")
    })?;
    let list = calls.statement_rows(query(scope), next, limit).await;
    Ok(LineList::new(policy, balance, list.map_err(Problem::about("cursor"))?))
}

/// Splits a cursor into the running balance and the index's own cursor.
fn parse_cursor(cursor: &str) -> Option<(SignedAmount, String)> {
    let text = String::from_utf8(hex::decode(cursor).ok()?).ok()?;
    let (balance, next) = text.split_once(' ')?;
    Some((SignedAmount::parse(balance).ok()?, next.to_owned()))
}

/// Starts a CSV file. It reads the first lines at once, so that a refusal precedes the headers, and
/// the others only as the file is read.
pub(crate) async fn csv(
    calls: Calls,
    policy: Arc<Installed>,
    scope: StatementScope,
) -> Result<CsvFile, Problem> {
    let (statement, list) = first_rows(&calls, policy.document(), &scope, MAX_ROWS).await?;
    let name = scope.file_name(&statement.unit.name);
    let encoder = CsvEncoder::new(statement, false);
    let head = encoded(encoder.head());
    let download = CsvDownload { calls, policy, scope, encoder, list: Some(list) };
    let rest = stream::try_unfold(Some(download), CsvDownload::next_part);
    Ok(CsvFile { name, parts: stream::iter([head]).chain(rest).boxed() })
}

struct CsvDownload {
    calls: Calls,
    policy: Arc<Installed>,
    scope: StatementScope,
    encoder: CsvEncoder,
    /// The rows of the next part; `None` before the tail.
    list: Option<RowList>,
}

impl CsvDownload {
    /// Returns the next part, with the download unless that part is its last.
    async fn next_part(download: Option<Self>) -> Result<Option<(Vec<u8>, Option<Self>)>, Problem> {
        let Some(mut download) = download else {
            return Ok(None);
        };
        let Some(mut rows) = download.list.take() else {
            return Ok(Some((encoded(download.encoder.tail())?, None)));
        };
        let Self { calls, policy, scope, encoder, .. } = &mut download;
        let read =
            rows.next.take().map(|cursor| calls.statement_rows(query(scope), cursor, MAX_ROWS));
        let encode = async {
            encoder.rows(&LineList::new(policy.document(), encoder.running_balance(), rows).lines)
        };
        // The store's thread reads the next rows while this one encodes.
        let (list, part) = join(OptionFuture::from(read), encode).await;
        download.list = list.transpose()?;
        Ok(Some((encoded(part)?, Some(download))))
    }
}

fn encoded(part: io::Result<Vec<u8>>) -> Result<Vec<u8>, Problem> {
    part.map_err(|error| Failure::new(FailureCode::Internal, error.to_string()).into())
}
