//! The heading of a payout file, and the rows that are not payments.

use std::collections::{BTreeMap, BTreeSet};

use super::{PayoutError, terms::Vocabulary};
use crate::{
    address_book::entry::read_address,
    message::{LineNote, quoted},
    number::AmountCell,
    table::{
        HEADING_ROWS, Row, Table,
        words::{is_among, letters, name_and_unit},
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    Amount,
    Asset,
    Chain,
    Memo,
    Name,
    Note,
    Recipient,
    Reference,
    TokenAddress,
    TokenType,
    Wallet,
}

const AMOUNTS: &str = "amount value quantity betrag montant importe 金额 数量";

/// The accepted headings, in lower case and without spaces or punctuation. Those of the reference
/// decide idempotency keys, so a later release must neither add nor remove one.
const HEADINGS: [(Column, &str); 11] = [
    (Column::Amount, AMOUNTS),
    (Column::Asset, "asset token coin currency symbol währung 资产 币种"),
    (Column::Chain, "chain network blockchain 链 网络"),
    (Column::Memo, "memo tag destinationtag 附言"),
    (Column::Name, "name label recipientname payeename 名称"),
    (Column::Note, "note notes description comment 备注"),
    (
        Column::Recipient,
        "address recipientaddress destinationaddress toaddress walletaddress adresse 地址 收款地址",
    ),
    (Column::Reference, "reference ref idempotencykey paymentid payoutid"),
    (Column::TokenAddress, "tokenaddress"),
    (Column::TokenType, "tokentype"),
    (Column::Wallet, "wallet from fromwallet sourcewallet"),
];

/// Headings that stand for the address, or for the name if another column has the address.
const RECIPIENT_OR_NAME: &str = "recipient to destination receiver payee beneficiary 收款人";

/// The labels of a row that sums up the others. A name that only starts with one is a payee.
const TOTALS: &str =
    "total totals subtotal grandtotal totalamount totaldue sum summe gesamt gesamtsumme 合计 总计";

fn column_of(heading: &str) -> Option<Column> {
    let (name, _unit) = name_and_unit(heading);
    match HEADINGS.iter().find(|(_, names)| is_among(heading, names)) {
        Some((column, _)) => Some(*column),
        None if is_among(name, AMOUNTS) => Some(Column::Amount),
        None => None,
    }
}

/// Returns the columns that a row would name if it were the heading, with their positions.
fn named_columns(row: &Row<'_>, vocabulary: &Vocabulary) -> Vec<(usize, Column)> {
    let mut named =
        Vec::from_iter(row.columns().filter_map(|(index, cell)| Some((index, column_of(cell)?))));

    // As in `Amount USDC`. Beside a plain `Amount`, such a column is not read.
    if !includes(&named, Column::Amount) {
        for (index, cell) in row.columns() {
            if unit_in(cell).is_some_and(|unit| vocabulary.topic(unit).is_some()) {
                named.push((index, Column::Amount));
            }
        }
    }

    let meaning =
        if includes(&named, Column::Recipient) { Column::Name } else { Column::Recipient };
    for (index, cell) in row.columns() {
        if is_among(cell, RECIPIENT_OR_NAME) {
            named.push((index, meaning));
        }
    }

    // The asset column decides, and exports put placeholders for the coin's address beside it.
    if includes(&named, Column::Asset) {
        named.retain(|(_, column)| *column != Column::TokenAddress);
    }
    named
}

fn includes(named: &[(usize, Column)], wanted: Column) -> bool {
    named.iter().any(|(_, column)| *column == wanted)
}

/// Returns all that a heading of amounts says apart from its name: `€` for `Amount €`, and `sats`
/// for `amount_in_sats`.
fn unit_in(heading: &str) -> Option<&str> {
    let is_punctuation = |c: char| c.is_whitespace() || "*:._-#?/'()[]".contains(c);
    let heading = heading.trim_matches(is_punctuation);
    let rest = AMOUNTS.split(' ').find_map(|name| {
        let is_name = |text: &str| text.eq_ignore_ascii_case(name);
        match heading.split_at_checked(name.len()) {
            Some((start, rest)) if is_name(start) => Some(rest),
            _ => {
                let (rest, end) =
                    heading.split_at_checked(heading.len().checked_sub(name.len())?)?;
                is_name(end).then_some(rest)
            }
        }
    })?;
    let rest = rest.trim_matches(is_punctuation);
    Some(["in ", "in_", "In "].iter().find_map(|word| rest.strip_prefix(word)).unwrap_or(rest))
}

/// The rows of a file, apart from its heading.
#[derive(Default)]
pub(super) struct SortedRows<'t> {
    /// The rows that must be payments.
    pub(super) payments: Vec<Row<'t>>,
    /// Titles, comments, totals and footers.
    pub(super) skipped: Vec<Row<'t>>,
}

/// The positions of a file's columns.
#[derive(Debug)]
pub(super) struct Columns<'t> {
    positions: BTreeMap<Column, usize>,
    /// The columns that are neither read nor named by `--ignore-column`.
    unread: BTreeSet<usize>,
    heading: Row<'t>,
    /// Whether the file is a plain list, so that `heading` is only implied.
    is_list: bool,
}

impl<'t> Columns<'t> {
    pub(super) fn of(
        table: &'t Table,
        vocabulary: &Vocabulary,
        ignored: &[String],
    ) -> Result<Self, PayoutError> {
        for row in table.rows().take(HEADING_ROWS) {
            let named = named_columns(&row, vocabulary);
            if includes(&named, Column::Amount) && includes(&named, Column::Recipient) {
                return Self::of_heading(row, named, ignored).map_err(PayoutError::Heading);
            }
        }
        Self::of_list(table)
    }

    fn of_heading(
        heading: Row<'t>,
        named: Vec<(usize, Column)>,
        ignored: &[String],
    ) -> Result<Self, LineNote> {
        heading.check_quotes().map_err(|cause| heading.note(cause))?;

        let ignored = BTreeSet::from_iter(ignored.iter().map(|name| letters(name)));
        let is_ignored = |index: usize| ignored.contains(&letters(heading.cell(index)));
        let mut unread: BTreeSet<_> =
            (0..heading.cells.len()).filter(|index| !is_ignored(*index)).collect();
        let mut positions = BTreeMap::new();
        for (index, column) in named {
            // Otherwise a forgotten flag would change idempotency keys, and pay rows again.
            if is_ignored(index) {
                return Err(heading.note(format!(
                    "column {} is part of the payments, so --ignore-column cannot skip it; omit the option",
                    quoted(heading.cell(index))
                )));
            }
            if let Some(earlier) = positions.insert(column, index) {
                return Err(heading.same_columns_note(earlier, index));
            }
            unread.remove(&index);
        }
        Ok(Self { positions, unread, heading, is_list: false })
    }

    /// Reads a list as Electrum and Disperse take it: an address and an amount in each line. It has
    /// no title, because that could be a heading which is not understood.
    fn of_list(table: &Table) -> Result<Self, PayoutError> {
        let first = table.rows().find(|row| !row.is_comment());
        if !first.is_some_and(|row| row.may_have_address()) {
            return Err(PayoutError::NoHeading);
        }
        let cells = vec!["recipient".to_owned(), "amount".to_owned()];
        Ok(Self {
            positions: [(Column::Recipient, 0), (Column::Amount, 1)].into(),
            unread: BTreeSet::new(),
            heading: Row { line: 0, text: "", cells, has_stray_quote: false },
            is_list: true,
        })
    }

    /// Returns whether `--out` has written the file.
    pub(super) fn is_results_file(&self) -> bool {
        self.heading.cells.iter().any(|cell| cell == "vouched_by")
    }

    /// Returns whether the file has the format of Safe's CSV Airdrop.
    pub(super) fn is_airdrop(&self) -> bool {
        self.has(Column::TokenAddress)
            && self.cell(&self.heading, Column::Recipient) == "receiver"
            && self.heading.text.contains(',')
    }

    /// Returns the position and the heading of each unread column.
    pub(super) fn unread(&self) -> impl Iterator<Item = (usize, &str)> {
        self.unread.iter().map(|at| (*at, self.heading.cell(*at)))
    }

    pub(super) fn has(&self, column: Column) -> bool {
        self.positions.contains_key(&column)
    }

    /// Returns a cell without the apostrophe that marks text in a spreadsheet.
    pub(super) fn cell<'r>(&self, row: &'r Row<'_>, column: Column) -> &'r str {
        self.positions.get(&column).map_or("", |index| row.unmarked_cell(*index))
    }

    pub(super) fn amount_heading(&self) -> &str {
        self.cell(&self.heading, Column::Amount)
    }

    /// Returns the unit in the heading of the amounts, or an empty string.
    pub(super) fn unit(&self) -> &str {
        let heading = self.amount_heading();
        unit_in(heading).unwrap_or(heading)
    }

    fn column_at(&self, index: usize) -> Option<Column> {
        self.positions.iter().find(|(_, at)| **at == index).map(|(column, _)| *column)
    }

    /// Returns a note about the columns that are not read.
    pub(super) fn ignored_note(&self) -> Option<String> {
        let mut names = Vec::new();
        for (index, name) in self.heading.columns() {
            if !name.is_empty() && self.column_at(index).is_none() {
                names.push(quoted(name));
            }
        }
        (!names.is_empty()).then(|| format!("ignored columns: {}", names.join(", ")))
    }

    pub(super) fn sort_rows(&self, table: &'t Table) -> SortedRows<'t> {
        let last_with_address = table.rows().filter(Row::may_have_address).last();
        let is_below_addresses =
            |row: &Row<'_>| last_with_address.as_ref().is_none_or(|last| row.line > last.line);

        let mut rows = SortedRows::default();
        for mut row in table.rows().filter(|row| row.cells != self.heading.cells) {
            let is_title = row.line < self.heading.line;
            // In a list, a line such as `example.eth 7` is a payment.
            let is_footer = !self.is_list && is_below_addresses(&row) && row.is_phrase();
            let is_text = is_title || is_footer || row.is_comment() || self.is_total(&row);
            if is_text && !row.may_have_address() {
                rows.skipped.push(row);
                continue;
            }

            // Disperse also separates by a space or an equals sign.
            if self.is_list
                && let [cell] = row.cells.as_slice()
                && let Some((address, amount)) = cell.split_once([' ', '='])
            {
                row.cells =
                    vec![address.to_owned(), amount.trim_start_matches([' ', '=']).to_owned()];
            }
            rows.payments.push(row);
        }
        rows
    }

    fn is_total(&self, row: &Row<'_>) -> bool {
        let is_label = |cell: &str| is_among(name_and_unit(cell).0, TOTALS);
        let first = row.cells.iter().find(|cell| !cell.is_empty());
        let recipient = self.cell(row, Column::Recipient);
        first.is_some_and(|cell| is_label(cell)) && (recipient.is_empty() || is_label(recipient))
    }

    /// Refuses a row in which a part of a payment would be overlooked.
    pub(super) fn check(&self, row: &Row<'_>) -> Result<(), String> {
        row.check_quotes()?;
        // `5 100` may be an amount and a further column.
        let has_one_number =
            || AmountCell::parse(row.cell(1)).is_ok_and(|amount| !amount.has_space());
        if self.is_list && !(row.cells.len() == 2 && has_one_number()) {
            return Err("without a heading, a line must have an address and then a plain amount; add a heading that names the file's columns, such as `recipient,amount,note`".into());
        }
        if row.is_comment() || row.line < self.heading.line {
            return Err(
                "the line has an address, but starts with # or is above the heading; put quotes around its first cell, or move or delete it"
                    .into(),
            );
        }
        for (index, cell) in row.columns().filter(|(_, cell)| !cell.is_empty()) {
            // The first column may lack a heading, as row numbers do.
            if index > 0 && self.heading.cell(index).is_empty() {
                return Err(format!(
                    "cell {} has no heading; add one, or put quotes around a value that contains the separator",
                    quoted(cell)
                ));
            }
            if self.column_at(index) == Some(Column::Wallet) && read_address(cell).is_ok() {
                return Err(
                    "the column `wallet` names the paying wallet of the policy, but has an address"
                        .into(),
                );
            }
        }
        self.check_second_recipient(row)?;
        self.check_split_amount(row)
    }

    /// Returns whether the column of names has a heading that could also mean the address.
    pub(super) fn has_ambiguous_name(&self) -> bool {
        is_among(self.cell(&self.heading, Column::Name), RECIPIENT_OR_NAME)
    }

    /// In `receiver,address,amount`, the receiver is read as a name, and the address may be a token.
    fn check_second_recipient(&self, row: &Row<'_>) -> Result<(), String> {
        let heading = self.cell(&self.heading, Column::Name);
        let address = |column| read_address(self.cell(row, column)).ok();
        if self.has_ambiguous_name()
            && let Some(in_name) = address(Column::Name)
            && Some(in_name) != address(Column::Recipient)
        {
            return Err(format!(
                "columns {} and {} have different addresses; keep one recipient, and name a token's column `asset`",
                quoted(heading),
                quoted(self.cell(&self.heading, Column::Recipient))
            ));
        }
        Ok(())
    }

    /// An unquoted `1,234.50` is two cells, and would pay 1 if the next column takes any text.
    fn check_split_amount(&self, row: &Row<'_>) -> Result<(), String> {
        let index = self.positions.get(&Column::Amount).map_or(0, |at| at.saturating_add(1));
        let amount = self.cell(row, Column::Amount);
        let next = row.cell(index);
        let is_digits =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let number = next.split(' ').next().unwrap_or_default();
        let is_rest_of_amount = match number.split_once('.') {
            Some((whole, fraction)) => whole.len() == 3 && is_digits(whole) && is_digits(fraction),
            None if matches!(self.column_at(index), Some(Column::Name | Column::Note)) => true,
            // Other columns often hold integers, so only a surplus separator shows it.
            None => row.has_more_commas_than(&self.heading),
        };

        let joined = format!("{amount},{next}");
        if is_digits(&amount.replace('.', ""))
            && is_digits(&number.replace('.', ""))
            && is_rest_of_amount
            && row.text.contains(&joined)
        {
            return Err(format!(
                "{} may be one amount or two cells; put quotes around the amount",
                quoted(&joined)
            ));
        }
        Ok(())
    }
}
