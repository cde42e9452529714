//! The heading of an address file, and the checks that no part of a row is overlooked.

use std::{cmp::Reverse, collections::BTreeMap};

use quorate_policy::{
    chain::{Address, SpellingError},
    document::address_list::AddressList,
    pasted::{PasteError, PastedAddress},
    records::addresses::EntryState,
};

use super::{entry::read_address, import::ImportError};
use crate::{
    message::{LineNote, quoted},
    table::{
        HEADING_ROWS, Row, Table, long_words,
        words::{has_word, is_among},
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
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
pub(super) struct Columns<'t> {
    positions: BTreeMap<Column, usize>,
    pub(super) heading: Option<Row<'t>>,
}

impl<'t> Columns<'t> {
    pub(super) fn of(table: &'t Table) -> Result<Self, ImportError> {
        let is_known = |cell: &str| column_of(cell).is_some() || is_among(cell, EITHER);
        let known_words = |row: &Row<'_>| row.cells.iter().filter(|cell| is_known(cell)).count();
        let top = table.rows().take(HEADING_ROWS).filter(|row| !row.may_have_address());
        let heading =
            top.filter(|row| known_words(row) > 0).min_by_key(|row| Reverse(known_words(row)));
        let first_entry = table.rows().find(|row| row.may_have_address() && !row.is_comment());

        // One known word below the first address is a label, not a heading.
        if let Some(row) = heading
            && (known_words(&row) > 1
                || first_entry.as_ref().is_none_or(|first| row.line < first.line))
        {
            return Self::from_heading(row, first_entry.as_ref());
        }
        Self::from_first_row(&first_entry.ok_or(ImportError::Empty)?)
    }

    fn from_heading(heading: Row<'t>, first_entry: Option<&Row<'_>>) -> Result<Self, ImportError> {
        let mut positions = BTreeMap::new();
        for (index, cell) in heading.columns() {
            if let Some(column) = column_of(cell)
                && let Some(earlier) = positions.insert(column, index)
            {
                return Err(heading.same_columns_note(earlier, index).into());
            }
        }

        for (index, cell) in heading.columns() {
            if is_among(cell, EITHER) {
                let has_address =
                    first_entry.is_some_and(|row| read_address(row.cell(index)).is_ok());
                let column = if has_address { Column::Address } else { Column::Label };
                positions.entry(column).or_insert(index);
            } else if is_among(cell, CHAIN_IDS) {
                // Some files have a chain's id beside its name.
                positions.entry(Column::Chain).or_insert(index);
            }
        }

        if first_entry.is_none() && !positions.contains_key(&Column::Address) {
            return Err(ImportError::Empty);
        }
        for (column, name) in [(Column::Address, "address"), (Column::Label, "label")] {
            if !positions.contains_key(&column) {
                return Err(heading
                    .note(format!("no column is headed `{name}`; rename or add one"))
                    .into());
            }
        }
        for (column, name, words) in ESSENTIAL {
            if !positions.contains_key(&column)
                && let Some(cell) = heading.cells.iter().find(|cell| has_word(cell, words))
            {
                let cell = quoted(cell);
                let message = format!(
                    "column {cell} may hold the {name}; rename it to `{name}`, or delete it"
                );
                return Err(heading.note(message).into());
            }
        }
        Ok(Self { positions, heading: Some(heading) })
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
            return Err(row.note(error.message).into());
        }
        let (&[address], &[label]) = (addresses.as_slice(), others.as_slice()) else {
            let message = "expected a valid address and a label; for other columns, add a heading such as `address,label,chain,assets,tag`";
            return Err(row.note(message).into());
        };
        let positions = [(Column::Address, address), (Column::Label, label)].into();
        Ok(Self { positions, heading: None })
    }

    fn column_at(&self, index: usize) -> Option<Column> {
        self.positions.iter().find(|(_, at)| **at == index).map(|(column, _)| *column)
    }

    pub(super) fn cell<'r>(&self, row: &'r Row<'_>, column: Column) -> &'r str {
        self.positions.get(&column).map_or("", |index| row.cell(*index))
    }

    /// Returns whether a row of a file without a heading has a name such as `example.eth` and a
    /// label. That is an entry, not a title.
    pub(super) fn is_named_entry(&self, row: &Row<'_>) -> bool {
        self.heading.is_none()
            && !self.cell(row, Column::Label).is_empty()
            && PastedAddress::parse(self.cell(row, Column::Address)) == Err(PasteError::Name)
    }

    /// Returns a note about the columns that are not read. The first may lack a heading, as row
    /// numbers do; [`Self::check`] refuses cells in others that lack one.
    pub(super) fn ignored_note(&self) -> Option<LineNote> {
        let heading = self.heading.as_ref()?;
        let mut names = Vec::new();
        for (index, name) in heading.columns() {
            if self.column_at(index).is_none() && (index == 0 || !name.is_empty()) {
                names.push(quoted(name));
            }
        }
        (!names.is_empty()).then(|| heading.note(format!("ignored columns: {}", names.join(", "))))
    }

    /// Refuses a row in which something that matters would be overlooked.
    pub(super) fn check(&self, row: &Row<'_>, list: &AddressList) -> Result<(), String> {
        row.check_quotes()?;
        if row.is_comment() {
            return Err("the line starts with # but has an address; delete the line, or put its first cell in quotes".to_owned());
        }

        let own = addresses_in(self.cell(row, Column::Address)).next();
        for (index, cell) in row.columns() {
            let column = self.column_at(index);
            // A token or a memo may be an address. In a label, one could pass for the recipient's.
            if cell.is_empty()
                || matches!(column, Some(Column::Address | Column::Assets | Column::Tag))
            {
                continue;
            }
            let heading = self.heading.as_ref().map_or("", |heading| heading.cell(index));
            let cause = if addresses_in(cell).any(|address| Some(address) != own) {
                "has a second address; give it a row of its own, or delete it"
            } else if heading.is_empty() && index > 0 && column.is_none() {
                "has no heading; add one, or put quotes around a label that contains the separator"
            } else {
                continue;
            };
            return Err(format!("cell {} {cause}", quoted(cell)));
        }

        let named_list = self.cell(row, Column::List);
        if !named_list.is_empty() && named_list != list.id.as_str() {
            return Err(format!("the row is for list {}, not for {}", quoted(named_list), list.id));
        }
        let state = self.cell(row, Column::State);
        if let Some(EntryState::Removed | EntryState::Vetoed) =
            EntryState::parse(&state.to_ascii_lowercase())
        {
            return Err(format!(
                "the entry is marked as {state}; delete the row, or clear its state"
            ));
        }
        Ok(())
    }
}
