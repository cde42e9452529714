//! Reads address book entries from a CSV file, and writes them as one.
//!
//! Every row that may hold an address becomes an entry, a note or a problem. One problem refuses
//! the whole file.

use std::{
    collections::{BTreeMap, btree_map},
    fmt,
};

use quorate_audit::export::inert;
use quorate_policy::{
    chain::{Address, SpellingError},
    document::{Document, address_book::entry::AddressListEntry, address_list::AddressList},
    pasted::{PasteError, PastedAddress},
    records::addresses::{EntryState, MAX_BOOK_ENTRIES},
};
use quorate_proto::v1;

use super::{
    entry::{EntryFields, quoted, read_address},
    table::{Row, Table, TableError, heading_words, long_words},
};

/// The maximum number of rows: a full book, with room for titles and comments.
const MAX_ROWS: usize = MAX_BOOK_ENTRIES + 1_000;

/// The number of rows among which the heading is sought.
const HEADING_ROWS: usize = 100;

/// The maximum number of problems that an error message quotes.
const MAX_QUOTED: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Address,
    Assets,
    Chain,
    Label,
    List,
    State,
    Tag,
}

/// The accepted headings, in lower case and without spaces or punctuation.
const HEADINGS: [(Column, &str); 7] = [
    (
        Column::Address,
        "address addresses addr walletaddress recipientaddress destinationaddress withdrawaladdress \
         toaddress adresse dirección 地址 钱包地址 收款地址",
    ),
    (
        Column::Assets,
        "asset assets assetid token tokens coin currency symbol tokenaddress tokencontract mint \
         资产 币种",
    ),
    (Column::Chain, "chain network blockchain 链 网络"),
    (
        Column::Label,
        "label name nickname alias recipientname walletname addressname addresslabel counterparty \
         beneficiary payee bezeichnung nom nombre 名称",
    ),
    (Column::List, "list addresslist 列表"),
    (Column::State, "state"),
    (Column::Tag, "tag memo destinationtag memotag tagmemo 附言"),
];

/// Headings that some files use for the address and others for the name. They stand for whichever
/// has no heading of its own.
const EITHER: &str = "recipient wallet destination account to 收款人";

/// Headings that stand for the chain if no other does.
const CHAIN_IDS: &str = "chainid networkid chainname networkname";

/// Words that mark an unknown heading as a column that must not be ignored: a payment without its
/// memo, or on another chain, can be lost.
const ESSENTIAL: [(Column, &str, &str); 2] = [
    (Column::Chain, "chain", "chain chainid network blockchain"),
    (Column::Tag, "tag", "tag memo"),
];

/// A remark on one line of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineNote {
    /// The line number, from 1.
    pub line: usize,
    /// The remark. Values from the file are quoted and escaped.
    pub message: String,
}

impl LineNote {
    fn new(row: &Row<'_>, message: impl Into<String>) -> Self {
        Self { line: row.line, message: message.into() }
    }
}

impl fmt::Display for LineNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.message)
    }
}

/// The entries of a file.
#[derive(Debug, Default)]
pub struct Import {
    /// The entries, in the order of the file and each once.
    pub entries: Vec<AddressListEntry>,
    /// The titles, columns and repeated rows that were skipped.
    pub notes: Vec<LineNote>,
}

/// Error for a file that is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// The file is not a table.
    #[error(transparent)]
    Table(#[from] TableError),
    /// The file has no entry.
    #[error(
        "the file has no address; it needs a heading such as `address,label`, then one row per recipient"
    )]
    Empty,
    /// These lines have problems.
    #[error("{}", describe(.0))]
    Lines(Vec<LineNote>),
}

impl From<LineNote> for ImportError {
    fn from(problem: LineNote) -> Self {
        Self::Lines(vec![problem])
    }
}

fn describe(problems: &[LineNote]) -> String {
    let mut lines = vec!["nothing was imported; correct these lines:".to_owned()];
    lines.extend(problems.iter().take(MAX_QUOTED).map(LineNote::to_string));
    if let Some(more @ 1..) = problems.len().checked_sub(MAX_QUOTED) {
        lines.push(format!("and {more} more"));
    }
    lines.join("\n")
}

fn is_among(cell: &str, names: &str) -> bool {
    let letters: String = cell.chars().take(64).filter(|c| c.is_alphanumeric()).collect();
    let letters = letters.to_lowercase();
    names.split(' ').any(|name| name == letters)
}

fn column_of(cell: &str) -> Option<Column> {
    HEADINGS.iter().find(|(_, names)| is_among(cell, names)).map(|(column, _)| *column)
}

/// Returns the addresses anywhere in a cell, including those with a wrong checksum.
fn addresses_in(cell: &str) -> impl Iterator<Item = Address> {
    long_words(cell).filter_map(|word| match Address::read(word) {
        Ok(address) | Err(SpellingError::Case(address) | SpellingError::Checksum(address)) => {
            Some(address)
        }
        Err(_) => None,
    })
}

/// The positions of a file's columns.
#[derive(Debug)]
struct Layout<'t> {
    columns: BTreeMap<Column, usize>,
    heading: Option<Row<'t>>,
}

impl<'t> Layout<'t> {
    fn of(table: &'t Table) -> Result<Self, ImportError> {
        let is_known = |cell: &str| column_of(cell).is_some() || is_among(cell, EITHER);
        let known = |row: &Row<'_>| row.cells.iter().filter(|cell| is_known(cell)).count();
        let top = table.rows().take(HEADING_ROWS).filter(|row| !row.may_have_address());
        let heading =
            top.filter(|row| known(row) > 0).min_by_key(|it| std::cmp::Reverse(known(it)));
        let first = table.rows().find(|row| row.may_have_address() && !row.is_comment());
        match heading {
            // One known word below the first address is a label, not a heading.
            Some(row) if known(&row) > 1 || first.as_ref().is_none_or(|it| row.line < it.line) => {
                Self::from_heading(row, first.as_ref())
            }
            _ => Self::from_first_row(&first.ok_or(ImportError::Empty)?),
        }
    }

    fn from_heading(heading: Row<'t>, first: Option<&Row<'_>>) -> Result<Self, ImportError> {
        let mut columns = BTreeMap::new();
        for (index, cell) in heading.cells.iter().enumerate() {
            if let Some(earlier) = column_of(cell).and_then(|it| columns.insert(it, index)) {
                let (one, other) = (quoted(heading.cell(earlier)), quoted(cell));
                let message = format!("columns {one} and {other} mean the same; remove one");
                return Err(LineNote::new(&heading, message).into());
            }
        }

        let either = heading.cells.iter().enumerate().filter(|(_, cell)| is_among(cell, EITHER));
        for (index, _) in either {
            let has_address = first.is_some_and(|row| read_address(row.cell(index)).is_ok());
            columns
                .entry(if has_address { Column::Address } else { Column::Label })
                .or_insert(index);
        }

        // Some files have a chain's id beside its name.
        if let Some(index) = heading.cells.iter().position(|cell| is_among(cell, CHAIN_IDS)) {
            columns.entry(Column::Chain).or_insert(index);
        }

        if first.is_none() && !columns.contains_key(&Column::Address) {
            return Err(ImportError::Empty);
        }
        for (column, name) in [(Column::Address, "address"), (Column::Label, "label")] {
            if !columns.contains_key(&column) {
                let message = format!("no column is headed `{name}`; rename or add one");
                return Err(LineNote::new(&heading, message).into());
            }
        }

        for (_, name, words) in ESSENTIAL.iter().filter(|(it, ..)| !columns.contains_key(it)) {
            let has_word =
                |cell: &str| heading_words(cell).iter().any(|word| is_among(word, words));
            if let Some(cell) = heading.cells.iter().find(|cell| has_word(cell)) {
                let cell = quoted(cell);
                let message = format!(
                    "column {cell} may hold the {name}; rename it to `{name}`, or delete it"
                );
                return Err(LineNote::new(&heading, message).into());
            }
        }

        Ok(Self { columns, heading: Some(heading) })
    }

    /// Without a heading, only an address and a label can be told apart.
    fn from_first_row(row: &Row<'_>) -> Result<Self, ImportError> {
        let filled = (0..row.cells.len()).filter(|index| !row.cell(*index).is_empty());
        let (addresses, others): (Vec<usize>, Vec<usize>) =
            filled.partition(|index| read_address(row.cell(*index)).is_ok());
        if addresses.is_empty()
            && let Some(cell) = row.cells.iter().find(|cell| addresses_in(cell).next().is_some())
            && let Err(error) = read_address(cell)
        {
            return Err(LineNote::new(row, error.message).into());
        }
        let (&[address], &[label]) = (addresses.as_slice(), others.as_slice()) else {
            let message = "expected a valid address and a label; for other columns, add a heading such as `address,label,chain,assets,tag`";
            return Err(LineNote::new(row, message).into());
        };
        let columns = [(Column::Address, address), (Column::Label, label)].into();
        Ok(Self { columns, heading: None })
    }

    fn is_used(&self, index: usize) -> bool {
        self.columns.values().any(|used| *used == index)
    }

    fn cell<'r>(&self, row: &'r Row<'_>, column: Column) -> &'r str {
        self.columns.get(&column).map_or("", |index| row.cell(*index))
    }

    fn is_named_entry(&self, row: &Row<'_>) -> bool {
        self.heading.is_none()
            && !self.cell(row, Column::Label).is_empty()
            && PastedAddress::parse(self.cell(row, Column::Address)) == Err(PasteError::Name)
    }

    /// The first column may lack a heading, as row numbers do. Others are refused if they do.
    fn ignored_columns(&self) -> Option<LineNote> {
        let heading = self.heading.as_ref()?;
        let all = heading.cells.iter().enumerate();
        let unused = all.filter(|(at, cell)| !self.is_used(*at) && (*at == 0 || !cell.is_empty()));
        let names: Vec<String> = unused.map(|(_, cell)| quoted(cell)).collect();
        let message = format!("ignored columns: {}", names.join(", "));
        (!names.is_empty()).then(|| LineNote::new(heading, message))
    }

    /// Refuses a row in which something that matters would be overlooked.
    fn check(&self, row: &Row<'_>, list: &AddressList) -> Result<(), String> {
        row.check_quotes()?;
        if row.is_comment() {
            return Err("the line starts with # but has an address; delete the line, or put its first cell in quotes".to_owned());
        }
        let own = addresses_in(self.cell(row, Column::Address)).next();
        // A token or a memo may be an address. In a label, one could pass for the recipient's.
        let exempt = [Column::Address, Column::Assets, Column::Tag];
        let exempt = exempt.map(|column| self.columns.get(&column).copied());
        let others = row.cells.iter().enumerate();
        for (index, cell) in
            others.filter(|(at, it)| !exempt.contains(&Some(*at)) && !it.is_empty())
        {
            let heading = self.heading.as_ref().map_or("", |heading| heading.cell(index));
            let cause = if addresses_in(cell).any(|address| Some(address) != own) {
                "has a second address; give it a row of its own, or delete it"
            } else if heading.is_empty() && index > 0 && !self.is_used(index) {
                "has no heading; add one, or put quotes around a label that contains the separator"
            } else {
                continue;
            };
            return Err(format!("cell {} {cause}", quoted(cell)));
        }

        let is_gone = |cell: &str| {
            let state = EntryState::parse(&cell.to_ascii_lowercase());
            matches!(state, Some(EntryState::Removed | EntryState::Vetoed))
        };
        match (self.cell(row, Column::List), self.cell(row, Column::State)) {
            (other, _) if !other.is_empty() && other != list.id.as_str() => {
                Err(format!("the row is for list {}, not for {}", quoted(other), list.id))
            }
            (_, state) if is_gone(state) => {
                Err(format!("the entry is marked as {state}; delete the row, or clear its state"))
            }
            _ => Ok(()),
        }
    }
}

/// Undoes [`inert`], so that an exported file imports unchanged.
fn without_formula_guards(cell: &str) -> String {
    let pieces = cell.split_inclusive(';').map(|piece| match piece.strip_prefix('\'') {
        Some(rest) if inert(rest) == piece => rest,
        _ => piece,
    });
    pieces.collect()
}

/// Reads the entries for a list. The chain and assets of `defaults` fill in empty cells.
///
/// # Errors
/// The file is not a table, has no entry, or has lines with problems.
pub fn read_entries(
    bytes: &[u8],
    document: &Document,
    list: &AddressList,
    defaults: EntryFields<'_>,
) -> Result<Import, ImportError> {
    let table = Table::read(bytes, MAX_ROWS)?;
    let layout = Layout::of(&table)?;
    let mut with_address = table.rows().filter(Row::may_have_address).map(|row| row.line);
    let first = with_address.next().unwrap_or(usize::MAX);
    let last = with_address.last().unwrap_or(first);
    let top = layout.heading.as_ref().map_or(first, |heading| heading.line);

    let resolve = |row: &Row<'_>| {
        layout.check(row, list)?;
        let cell = |column| layout.cell(row, column);
        let or =
            |column, default| Some(cell(column)).filter(|it| !it.is_empty()).unwrap_or(default);
        let fields = EntryFields {
            address: cell(Column::Address).trim_matches('\''),
            label: &without_formula_guards(cell(Column::Label)),
            chain: or(Column::Chain, defaults.chain),
            assets: or(Column::Assets, defaults.assets),
            tag: &without_formula_guards(cell(Column::Tag)),
        };
        fields.resolve(document, list).map_err(|error| error.message)
    };
    let mut import =
        Import { entries: Vec::new(), notes: Vec::from_iter(layout.ignored_columns()) };
    let (mut problems, mut seen) = (Vec::new(), BTreeMap::new());
    for row in table.rows() {
        if layout.heading.as_ref().is_some_and(|heading| heading.cells == row.cells) {
            continue;
        }
        // A single word after the last address may be a mistyped one; a phrase is a footer.
        let is_footer = row.line > last && row.cells.len() == 1 && row.cell(0).contains(' ');
        // Without a heading, a name such as `example.eth` with a label is an entry, not a title.
        let is_above = row.line < top && !layout.is_named_entry(&row);
        if !row.may_have_address() && (is_above || is_footer || row.is_comment()) {
            import.notes.push(LineNote::new(&row, format!("skipped {}", quoted(row.text))));
            continue;
        }
        let resolved = if is_above {
            Err("the line is above the heading but may have an address; move or delete it".into())
        } else {
            resolve(&row)
        };
        let entry = match resolved {
            Ok(entry) => entry,
            Err(message) => {
                problems.push(LineNote::new(&row, message));
                continue;
            }
        };
        match seen.entry(entry.recipient.clone()) {
            btree_map::Entry::Vacant(place) => {
                place.insert((row.line, import.entries.len()));
                import.entries.push(entry);
            }
            btree_map::Entry::Occupied(place) => {
                let (line, index) = *place.get();
                // Other products list one row per asset.
                match import.entries.get_mut(index).filter(|it| it.label == entry.label) {
                    Some(earlier) => {
                        earlier.assets.extend(entry.assets);
                        let message =
                            format!("merged with line {line}, which has the same recipient");
                        import.notes.push(LineNote::new(&row, message));
                    }
                    None => {
                        let message =
                            format!("line {line} has the same recipient under another label");
                        problems.push(LineNote::new(&row, message));
                    }
                }
            }
        }
    }
    match (problems.is_empty(), import.entries.is_empty()) {
        (false, _) => Err(ImportError::Lines(problems)),
        (true, true) => Err(ImportError::Empty),
        (true, false) => Ok(import),
    }
}

/// Writes entries as CSV that [`read_entries`] accepts. No cell is a formula in a spreadsheet.
#[must_use]
pub fn write_entries(entries: &[v1::ListedAddress]) -> String {
    // Without the byte order mark Excel does not read UTF-8.
    let mut text =
        "\u{feff}list,chain,address,label,assets,tag,state,usable_from,addition\n".to_owned();
    for it in entries {
        let (assets, addition) = (it.assets.join(","), hex::encode(&it.addition));
        let from = quorate_policy::time::format_utc(it.effective_ms);
        let cells = [
            &it.list,
            &it.chain,
            &it.address,
            &it.label,
            &assets,
            &it.tag,
            &it.state,
            &from,
            &addition,
        ];

        let cells = cells.map(|cell| {
            let cell: String = cell.chars().filter(|c| !c.is_control()).collect();
            format!("\"{}\"", inert(&cell).replace('"', "\"\""))
        });
        text.push_str(&cells.join(","));
        text.push('\n');
    }

    text
}
