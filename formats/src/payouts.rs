//! Reads payout files: CSV with one payment per row. One problem refuses the whole file.

pub(crate) mod amounts;
mod assets;
mod columns;
mod terms;
#[cfg(test)]
mod tests;
mod unread;

use std::collections::BTreeMap;

use quorate_client::{Transfer, TransferStatus, input};
use quorate_formats::{
    address_book::{
        entry::read_recipient,
        table::{Row, Table, is_rounded_number},
    },
    statement::decimal,
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain, implementation},
    deposit::SenderError,
    document::{
        Document,
        units::{format::network_unit, written::WrittenAmount},
    },
    id::WalletId,
    intent::{MAX_IDEMPOTENCY_KEY, MAX_NOTE},
    payload::TransferIntent,
    prepare::{Prepared, prepare},
    text::{check_line, composed},
    wallet_selector::wallet_id,
};
use sha2::{Digest as _, Sha256};

use self::{
    amounts::AmountCell,
    assets::Unit,
    columns::{Column, Columns},
    terms::Vocabulary,
    unread::{Paid, Unread},
};
use crate::args::transfer::{DecimalMark, TransferImportArgs};

/// The maximum number of payments in a file.
const MAX_PAYOUTS: usize = 10_000;
/// The maximum number of rows, with room for titles and comments.
const MAX_ROWS: usize = MAX_PAYOUTS + 1_000;
/// The maximum number of lines that a message lists.
const MAX_LISTED: usize = 20;
/// The longest reference, which leaves room for a suffix such as `#2`.
const MAX_REFERENCE: usize = MAX_IDEMPOTENCY_KEY - 2;
/// The longest batch name, in bytes.
const MAX_BATCH: usize = 64;

/// The fields by which two payments are equal, as the API spells them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Payment {
    chain: String,
    pub(crate) asset: String,
    pub(crate) amount: String,
    pub(crate) recipient: String,
    pub(crate) memo: String,
}

impl Payment {
    pub(crate) fn of(status: &TransferStatus) -> Self {
        let TransferStatus { chain, asset, amount, recipient, memo, .. } = status.clone();
        Self { chain, asset, amount, recipient, memo }
    }
}

/// One valid row.
#[derive(Clone, Debug)]
pub(crate) struct Payout {
    /// The line in the file, from 1.
    pub(crate) line: usize,
    pub(crate) transfer: Transfer,
    pub(crate) payment: Payment,
    pub(crate) chain: Chain,
    pub(crate) asset: Asset,
    pub(crate) amount: Amount,
}

impl Payout {
    /// Returns the idempotency key of the row's transfer with this number, from 1.
    pub(crate) fn idempotency_key(&self, number: u8) -> String {
        let first = &self.transfer.idempotency_key;
        if number == 1 { first.clone() } else { format!("{first}#{number}") }
    }
}

/// The contents of a valid file.
#[derive(Debug)]
pub(crate) struct PayoutFile {
    pub(crate) payouts: Vec<Payout>,
    /// Equal rows, the decimal mark if it was inferred, and the lines and columns that were skipped.
    pub(crate) notes: Vec<String>,
}

/// Derives an idempotency key. Later releases must derive the same, or a payout is paid again.
pub(crate) fn derived_key(prefix: &str, fields: &[&str]) -> String {
    let hash =
        fields.iter().fold(Sha256::new(), |hash, field| hash.chain_update(Sha256::digest(field)));
    format!("{prefix}/{:.32}", hex::encode(hash.finalize()))
}

/// Returns a key without the suffix, such as `#2`, of a row's later transfers.
pub(crate) fn without_suffix(key: &str) -> &str {
    let split = key.rsplit_once('#').filter(|(_, end)| matches!(end.as_bytes(), [b'2'..=b'9']));
    split.map_or(key, |(first, _)| first)
}

/// Joins the first lines of a list, and counts the rest.
pub(crate) fn shortened(mut lines: Vec<String>) -> String {
    if let Some(more @ 1..) = lines.len().checked_sub(MAX_LISTED) {
        lines.truncate(MAX_LISTED);
        lines.push(format!("and {more} more"));
    }
    lines.join("\n")
}

/// Quotes a value for a message, with control characters escaped.
pub(crate) fn quoted(value: &str) -> String {
    format!("{:?}", value.chars().take(100).collect::<String>())
}

/// Reads a file and checks each row against the policy's wallets and assets.
pub(crate) fn read(
    bytes: &[u8],
    policy: &Document,
    args: &TransferImportArgs,
    initiator: &str,
) -> Result<PayoutFile, String> {
    if input::text(bytes).is_some_and(|text| input::is_safe_batch(&text)) {
        return Err(input::SAFE_BATCH.to_owned());
    }
    let table = Table::read(bytes, MAX_ROWS).map_err(|error| error.to_string())?;
    let vocabulary = Vocabulary::of(policy);
    let columns = Columns::of(&table, &vocabulary, &args.ignore_column)?;
    let (rows, skipped) = columns.payment_rows(&table);
    let note = |row: &Row<'_>| format!("line {}: skipped {}", row.line, quoted(row.text));
    let mut notes = Vec::from_iter(skipped.iter().map(note).chain(columns.ignored()));
    if rows.is_empty() || rows.len() > MAX_PAYOUTS {
        return Err(format!("the file has {} payments; it needs 1 to {MAX_PAYOUTS}", rows.len()));
    }
    check_batch(columns.has(Column::Reference), args.batch.as_deref())?;

    let mark = args.decimal_mark.or_else(|| decimal_mark(&columns, &rows));
    if args.decimal_mark.is_none() {
        let note = rows.iter().find_map(|row| inferred_amount(&columns, row, mark));
        notes.splice(..0, note);
    }
    let reader = RowReader { columns: &columns, policy, args, initiator, mark };

    let mut unread = Unread::new(policy, &vocabulary, &columns);
    let (mut payouts, mut problems, mut lines) = (Vec::new(), Vec::new(), BTreeMap::new());
    let mut kinds: Vec<Paid> = Vec::new();
    for row in &rows {
        let mut refuse = |problem| problems.push(format!("line {}: {problem}", row.line));
        let (payout, paid) = match reader.read(row) {
            Ok(read) => read,
            Err(problem) => {
                refuse(problem);
                continue;
            }
        };

        unread.check_row(row, paid).into_iter().for_each(&mut refuse);
        match *lines.entry(payout.transfer.idempotency_key.clone()).or_insert(row.line) {
            first if first == row.line => payouts.push(payout),
            first if args.batch.is_some() => refuse(format!(
                "line {first} pays the same recipient the same asset; merge the rows, or put one into another batch"
            )),
            first => refuse(format!("line {first} has the same reference")),
        }
        if !kinds.iter().any(|kind| (kind.chain, kind.unit) == (paid.chain, paid.unit)) {
            kinds.push(paid);
        }
    }

    // A row that was refused may be the one that a title speaks of.
    if problems.is_empty() {
        for row in &skipped {
            let problem = unread.check_text(row.text, &kinds).err();
            problems.extend(problem.map(|problem| format!("line {}: {problem}", row.line)));
        }
    }
    if problems.is_empty() {
        // First, because only the first notes are shown.
        notes.splice(..0, equal_rows(&payouts));
        return Ok(PayoutFile { payouts, notes });
    }
    Err(format!("nothing was sent; correct these lines:\n{}", shortened(problems)))
}

/// Names the rows that make the same payment as an earlier row, under another reference. It is one
/// note, so that many such rows cannot hide the other notes.
fn equal_rows(payouts: &[Payout]) -> Option<String> {
    let (mut lines, mut pairs) = (BTreeMap::new(), Vec::new());
    for Payout { line, payment, .. } in payouts {
        let first = *lines.entry(payment).or_insert(line);
        if first != line {
            pairs.push(format!("lines {first} and {line}"));
        }
    }
    let pairs = shortened(pairs).replace('\n', ", ");
    (!pairs.is_empty()).then(|| format!("{pairs}: same recipient and amount; each row is paid"))
}

/// Returns the decimal mark that the file's format or its amounts show.
fn decimal_mark(columns: &Columns<'_>, rows: &[Row<'_>]) -> Option<DecimalMark> {
    let cells = rows.iter().map(|row| columns.cell(row, Column::Amount));
    // CSV Airdrop has only decimal points, so a comma shows that another program wrote the file.
    if columns.is_airdrop() && !cells.clone().any(|cell| cell.contains(',')) {
        return Some(DecimalMark::Point);
    }
    amounts::detect_mark(cells.filter_map(|cell| AmountCell::parse(cell).ok()))
}

/// Describes the reading of an amount that only the rest of the file makes unambiguous.
fn inferred_amount(
    columns: &Columns<'_>,
    row: &Row<'_>,
    mark: Option<DecimalMark>,
) -> Option<String> {
    let text = columns.cell(row, Column::Amount);
    let cell = AmountCell::parse(text).ok().filter(|cell| cell.number(None).is_err())?;
    Some(format!(
        "line {}: amount {} is read as {}, with the file's decimal mark; --decimal-mark overrides it",
        row.line,
        quoted(text),
        cell.number(mark).ok()?
    ))
}

/// Keys come from exactly one source, so that a forgotten flag cannot change them.
fn check_batch(has_references: bool, batch: Option<&str>) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    match (has_references, batch) {
        (true, Some(_)) => Err("the column `reference` identifies each payment; omit --batch".into()),
        (false, None) => Err("nothing identifies the payments; name the payout with --batch, or add a column `reference` with your id for each payment".into()),
        (false, Some(name))
            if name.len() > MAX_BATCH
                || !name.starts_with(|c: char| c.is_ascii_alphanumeric())
                || !name.chars().all(is_allowed) =>
        {
            Err(format!("--batch takes up to {MAX_BATCH} letters, digits and - _ . and starts with a letter or digit"))
        }
        _ => Ok(()),
    }
}

/// The unit and the amount of a row.
struct RowAmount {
    unit: Unit,
    amount: Amount,
    /// The amount with its symbol, in the notation of the policy.
    stated: String,
}

struct RowReader<'a> {
    columns: &'a Columns<'a>,
    policy: &'a Document,
    args: &'a TransferImportArgs,
    initiator: &'a str,
    mark: Option<DecimalMark>,
}

impl RowReader<'_> {
    fn read(&self, row: &Row<'_>) -> Result<(Payout, Paid), String> {
        assets::refuse_nft(self.columns, row)?;
        self.columns.check(row)?;
        let cell = |column| self.columns.cell(row, column);

        let wallet = Some(cell(Column::Wallet)).filter(|cell| !cell.is_empty());
        let wallet = wallet.or(self.args.wallet.as_deref());
        let wallet = wallet.ok_or("no wallet given; pass --wallet, or add a column `wallet`")?;
        let chain = self.chain(wallet)?;

        let named = cell(Column::Chain);
        if !named.is_empty() && !chain.is_named(named) {
            return Err(format!(
                "the row names chain {}, but wallet {wallet} is on {chain}",
                quoted(named)
            ));
        }

        let RowAmount { unit, amount, stated } = self.amount(row, chain)?;
        let asset = unit.asset;
        let recipient = read_recipient(cell(Column::Recipient), chain, Some((asset, amount)))
            .map_err(|error| error.message)?;
        assets::refuse_token_as_recipient(self.columns, self.policy, chain, recipient)?;

        let fee_cap = self.args.options.fee_cap.as_deref().unwrap_or_default();
        let prepared = prepare(self.policy, wallet, &stated, &recipient.to_string(), fee_cap);
        let Prepared { transfer: intent, .. } = prepared.map_err(|error| error.to_string())?;

        let payment = Payment {
            chain: chain.to_string(),
            asset: asset.to_string(),
            amount: amount.to_string(),
            recipient: recipient.to_string(),
            memo: checked_memo(cell(Column::Memo), chain, intent)?,
        };

        // The amount is left out, so that a corrected row is a conflict and not a second payment.
        let key = match &self.args.batch {
            Some(batch) => derived_key(
                batch,
                &[&payment.chain, &payment.asset, &payment.recipient, &payment.memo],
            ),
            None => checked_reference(cell(Column::Reference))?,
        };

        let mut transfer = Transfer::new(wallet, stated, &payment.recipient, key, self.initiator);
        transfer.memo.clone_from(&payment.memo);
        transfer.note = checked_note([cell(Column::Name), cell(Column::Note)])?;
        transfer.fee_cap = fee_cap.to_owned();
        let payout = Payout { line: row.line, transfer, payment, chain, asset, amount };
        Ok((payout, Paid { chain, unit, recipient }))
    }

    fn chain(&self, selector: &str) -> Result<Chain, String> {
        let id = wallet_id(selector);
        let wallet = WalletId::parse(id).ok().and_then(|id| self.policy.wallets().get(&id));
        let unknown = || SenderError::UnknownWallet(id.to_owned()).to_string();
        wallet.map(|wallet| wallet.chain).ok_or_else(unknown)
    }

    fn amount(&self, row: &Row<'_>, chain: Chain) -> Result<RowAmount, String> {
        let text = self.columns.cell(row, Column::Amount);
        let invalid = |cause: &str| format!("amount {} {cause}", quoted(text));
        let cell = AmountCell::parse(text).map_err(invalid)?;
        let number = cell.number(self.mark).map_err(invalid)?;

        let default = self.args.asset.as_deref();
        let unit =
            assets::unit_of_row(self.policy, chain, self.columns, row, cell.symbol, default)?;
        let asset = unit.asset;
        let (symbol, decimals) = network_unit(self.policy, chain, asset).ok_or_else(|| {
            format!(
                "the policy does not name token {asset} on {chain}, so its decimals are unknown; check the address, or add the token with `quorate wallet asset add`"
            )
        })?;

        let (name, places) =
            unit.subunit.map_or((symbol, decimals), |subunit| (subunit.name, subunit.decimals));
        let amount = WrittenAmount::parse(&format!("{number} {name}"))
            .and_then(|written| written.in_unit(name, places))
            .map_err(|error| format!("invalid amount: {error}"))?;
        let stated = format!("{} {symbol}", decimal(&amount.to_string(), decimals.into()));
        Ok(RowAmount { unit, amount, stated })
    }
}

fn refuse_rounded(name: &str, cell: &str) -> Result<(), String> {
    if !is_rounded_number(cell) {
        return Ok(());
    }
    Err(format!(
        "{name} {} is a number that a spreadsheet has rounded; format the column as text and enter it again",
        quoted(cell)
    ))
}

fn checked_reference(cell: &str) -> Result<String, String> {
    refuse_rounded("reference", cell)?;
    let is_suffixed = without_suffix(cell) != cell;
    let is_allowed = |c: char| matches!(c, ' '..='~') && c != ';';
    if cell.is_empty() || cell.len() > MAX_REFERENCE || is_suffixed || !cell.chars().all(is_allowed)
    {
        return Err(format!(
            "reference {} must have 1 to {MAX_REFERENCE} ASCII characters, no semicolon, and no ending #2 to #9",
            quoted(cell)
        ));
    }
    Ok(cell.to_owned())
}

fn checked_memo(cell: &str, chain: Chain, intent: TransferIntent) -> Result<String, String> {
    refuse_rounded("memo", cell)?;
    if !cell.is_empty() && !implementation(chain.family()).has_memos() {
        return Err(format!(
            "{chain} has no memos; if it is for the approvers, rename the column to `note`"
        ));
    }
    let payload = TransferIntent { memo: cell.to_owned(), ..intent }.encode();
    TransferIntent::decode(&payload).map(|intent| intent.memo).map_err(|error| error.to_string())
}

/// Joins the name and the note on one line.
fn checked_note(cells: [&str; 2]) -> Result<String, String> {
    let parts = cells.map(|cell| Vec::from_iter(cell.split_whitespace()).join(" "));
    let note = composed(&Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join(": "));
    if note.contains(char::REPLACEMENT_CHARACTER) {
        return Err("the name or note is not valid UTF-8; save the file as CSV UTF-8".to_owned());
    }
    if note.len() > MAX_NOTE {
        return Err(format!("the name and note have more than {MAX_NOTE} bytes; shorten them"));
    }
    check_line(&note).map_err(|error| format!("the name or note: {error}"))?;
    Ok(note)
}
