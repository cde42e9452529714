//! The columns and lines that no payment is read from.
//!
//! A file is paid only if everything in it that could bear on the amount, asset, network or
//! recipient is understood, which here means that it agrees with the payment.

use std::collections::BTreeSet;

use quorate_policy::{
    chain::{Address, Asset, Chain, token_at},
    document::{Document, units::format::network_unit},
};

use super::{
    assets::{self, Unit},
    columns::{Column, Columns},
    terms::{Term, Topic, Vocabulary, words},
};
use crate::{
    address_book::entry::read_address,
    message::{LineNote, quoted},
    table::{
        Row,
        words::{has_word, is_among},
    },
};

/// The subject that a heading gives its cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    Amount,
    Asset,
    Network,
    Memo,
    /// Its cells are names or text, as "Sol", "Base" and "ENG" are under `Team`.
    Unrelated,
    Unknown,
}

/// The first subject that has a word of a heading is the heading's.
const SUBJECTS: [(Subject, &str); 5] = [
    (Subject::Network, "chain chainid network blockchain netzwerk réseau reseau 链 网络"),
    (
        Subject::Asset,
        "asset token coin currency ccy cur curr crypto cryptocurrency fiat denomination denom mint \
         symbol ticker unit units uom decimals scale multiplier währung waehrung einheit devise \
         unité moneda unidad moeda valuta 单位 币种 货币",
    ),
    (Subject::Amount, "amount amt value quantity qty betrag montant importe 金额 数量"),
    (Subject::Memo, "memo tag"),
    (
        Subject::Unrelated,
        "name firstname lastname surname employee manager approver approved owner author contact \
         initials email team department dept division office center centre project role title grade \
         level city country region location language skill status state date day weekday month \
         period timezone hours invoice order bank",
    ),
];

/// The headings that have a word of another subject, but are unrelated.
const UNRELATED_HEADINGS: &str = "businessunit orgunit organizationalunit unitprice valuedate";

/// The words of a heading that make a quantity beside it a number of items.
const PRICE_WORDS: &str = "price prices rate cost costs total subtotal sum 单价 总价 小计";

/// The words by which a title scales the amounts.
const SCALES: &str = "hundreds thousand thousands million millions billion billions 000 000s";

/// The columns of a results file that are about a transfer's outcome.
const OUTCOME_HEADINGS: &str = "fee detail";

/// The addresses that exports write for a chain's coin.
const COIN_PLACEHOLDERS: &str =
    "0x0000000000000000000000000000000000000000 0xeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee";

/// The parts of a payment that the rest of its row must agree with.
#[derive(Clone, Copy, Debug)]
pub(super) struct Paid {
    pub(super) chain: Chain,
    pub(super) unit: Unit,
    pub(super) recipient: Address,
}

#[derive(Debug)]
struct UnreadColumn<'a> {
    index: usize,
    heading: &'a str,
    subject: Subject,
    terms: Vec<Term>,
}

/// Checks the parts of a file that are not read.
#[derive(Debug)]
pub(super) struct Unread<'a> {
    policy: &'a Document,
    vocabulary: &'a Vocabulary,
    columns: Vec<UnreadColumn<'a>>,
    /// The columns that have refused the file, so that each is named once.
    refused: BTreeSet<usize>,
}

impl<'a> Unread<'a> {
    pub(super) fn new(
        policy: &'a Document,
        vocabulary: &'a Vocabulary,
        columns: &'a Columns<'_>,
    ) -> Self {
        // On an invoice, the quantity counts items, and the amount is their total price.
        let may_count_items = has_word(columns.amount_heading(), "quantity 数量");
        let mut unread = Vec::new();
        for (index, heading) in columns.unread() {
            // Its amounts have their symbols, and the fee is in another.
            if columns.is_results_file() && is_among(heading, OUTCOME_HEADINGS) {
                continue;
            }
            let subject = match subject_of(heading) {
                Subject::Memo if columns.has(Column::Memo) => Subject::Unknown,
                Subject::Unrelated | Subject::Unknown
                    if may_count_items
                        && has_word(heading, PRICE_WORDS)
                        && !has_word(heading, "center centre code") =>
                {
                    Subject::Amount
                }
                subject => subject,
            };
            let terms = vocabulary.in_heading(heading);
            unread.push(UnreadColumn { index, heading, subject, terms });
        }
        Self { policy, vocabulary, columns: unread, refused: BTreeSet::new() }
    }

    /// Returns a problem for each column of the row that disagrees with its payment for the first
    /// time.
    pub(super) fn check_row(&mut self, row: &Row<'_>, paid: Paid) -> Vec<LineNote> {
        let mut problems = Vec::new();
        for column in &self.columns {
            if !self.refused.contains(&column.index)
                && let Err(problem) = self.check_cell(column, row.cell(column.index), paid)
            {
                self.refused.insert(column.index);
                problems.push(row.note(problem));
            }
        }
        problems
    }

    /// Refuses a title, comment or total that names something which no row pays.
    pub(super) fn check_text(&self, text: &str, payments: &[Paid]) -> Result<(), String> {
        let mut terms = self.vocabulary.in_phrase(text);
        terms.extend(labelled_terms(text));
        terms.extend(unit_of_amounts(text));
        terms.extend(scale_of_amounts(text));

        let is_paid = |term: &Term| payments.iter().any(|paid| self.agrees(term, *paid));
        let Some(term) = terms.iter().find(|term| !is_paid(term)) else {
            return Ok(());
        };
        let cause = match term.topic {
            Topic::Network => {
                "but no row is paid on that network; pay from a wallet on it, or only if the text is about something else, delete the line"
            }
            _ => {
                "which no row pays, and Quorate does not convert currencies; check that each amount is in its row's asset, then delete the line"
            }
        };
        Err(format!("the text names {}, {cause}", quoted(&term.text)))
    }

    fn check_cell(&self, column: &UnreadColumn<'_>, cell: &str, paid: Paid) -> Result<(), String> {
        let disagrees = |term: &&Term| !self.agrees(term, paid);
        if let Some(term) = column.terms.iter().find(disagrees) {
            return Err(self.describe(column.heading, term, paid));
        }

        let cell = cell.trim_start_matches('\'');
        let is_understood = match column.subject {
            _ if cell.is_empty() => return Ok(()),
            Subject::Asset => self.is_paid_unit(cell, paid),
            Subject::Network => paid.chain.is_named(cell),
            Subject::Amount | Subject::Memo | Subject::Unrelated | Subject::Unknown => false,
        };
        if is_understood {
            return Ok(());
        }

        let terms = match column.subject {
            Subject::Unrelated => self.vocabulary.in_phrase(cell),
            _ => self.vocabulary.in_unknown_cell(cell),
        };
        if let Some(term) = terms.iter().find(disagrees) {
            return Err(self.describe(column.heading, term, paid));
        }

        let (about, remedy) = match column.subject {
            Subject::Unrelated | Subject::Unknown => return Ok(()),
            Subject::Amount => ("amount", "keep one column of amounts"),
            Subject::Asset => {
                ("asset or unit", "name the asset in a column `asset`, and write the amounts in it")
            }
            Subject::Network => ("network", "pay from a wallet on that network"),
            Subject::Memo => ("memo", "rename the column to `memo`"),
        };
        Err(format!(
            "column {} may give the {about}, but its value {} is not understood; if it does, {remedy}; only if it does not, pass {}",
            quoted(column.heading),
            quoted(cell),
            ignore_flag(column.heading)
        ))
    }

    fn agrees(&self, term: &Term, paid: Paid) -> bool {
        let Term { text, topic } = term;
        match topic {
            Topic::Currency | Topic::Subunit | Topic::Asset => self.is_paid_unit(text, paid),
            Topic::Network => {
                paid.chain.is_named(text) || assets::is_of_type(paid.unit.asset, text)
            }
            Topic::Address => {
                read_address(text).is_ok_and(|address| {
                    address == paid.recipient || token_at(address) == Some(paid.unit.asset)
                }) || self.is_paid_unit(text, paid)
            }
        }
    }

    fn is_paid_unit(&self, name: &str, paid: Paid) -> bool {
        if is_among(name, COIN_PLACEHOLDERS) {
            return paid.unit.asset == Asset::Native;
        }
        assets::resolve_name(self.policy, paid.chain, name).is_ok_and(|unit| unit == paid.unit)
    }

    /// Says what a column names. Skipping one that names a unit would pay the wrong amount, so that
    /// is not offered.
    fn describe(&self, heading: &str, term: &Term, paid: Paid) -> String {
        let chain = paid.chain;
        let flag = ignore_flag(heading);
        let symbol =
            network_unit(self.policy, chain, paid.unit.asset).map_or("", |(symbol, _)| symbol);
        let cause = match term.topic {
            Topic::Currency => format!(
                "a currency, but the row pays {symbol}, and Quorate does not convert currencies; work out each amount in its asset, then delete the column"
            ),
            Topic::Subunit => "a unit that the amount's heading does not; if the column is about the amounts, put the amounts' unit into that heading, as in `Amount (sats)`; if it is about something else, such as a fee, delete it".to_owned(),
            Topic::Network => format!(
                "but the wallet is on {chain}; pay from a wallet on that network, or only if the column is about something else, pass {flag}"
            ),
            Topic::Asset | Topic::Address => format!(
                "but the row pays {symbol} to {}; correct the row, or only if the column bears on neither the amount, the asset nor the recipient, pass {flag}",
                paid.recipient
            ),
        };
        format!("column {} names {}, {cause}", quoted(heading), quoted(&term.text))
    }
}

/// Returns the networks and assets of a line such as `Batch: 7, Chain ID: 8453` or `Token,PEPE`.
fn labelled_terms(text: &str) -> Vec<Term> {
    let cells = text.split([',', ';', '|', '\t']).map(|cell| cell.trim_matches([' ', '"']));
    let cells = Vec::from_iter(cells.filter(|cell| !cell.is_empty()));

    let mut pairs = Vec::from_iter(cells.iter().filter_map(|cell| cell.split_once([':', '='])));
    // A later cell without a colon may be a value or a heading, as in `Team,Network,Month,May`.
    if let [label, value, ..] = cells.as_slice() {
        pairs.push((label, value));
    }
    pairs.into_iter().filter_map(|(label, value)| labelled_term(label, value.trim())).collect()
}

fn labelled_term(label: &str, value: &str) -> Option<Term> {
    let label = label.trim_matches(|c: char| !c.is_alphanumeric());
    // As in `Payment currency`. The other subjects' words also end labels such as `Business unit`.
    let last_word = words(label).pop().filter(|word| is_among(word, "currency token asset"));
    let label = last_word.unwrap_or(label);
    let first_word = value.split_whitespace().next()?;
    match SUBJECTS.iter().find(|(_, names)| is_among(label, names))? {
        (Subject::Network, _) => Some(Term::new(value, Topic::Network)),
        (Subject::Asset, _) => Some(Term::new(first_word, Topic::Asset)),
        _ => None,
    }
}

/// Returns the unit of a line such as `All amounts are in RON`.
fn unit_of_amounts(text: &str) -> Option<Term> {
    let mut words = words(text);
    words.retain(|word| !is_among(word, "are is"));
    words.array_windows().find_map(|[noun, word, unit]| {
        let is_unit = is_among(noun, "amount amounts values figures") && is_among(word, "in");
        is_unit.then(|| Term::new(unit, Topic::Asset))
    })
}

/// Returns the scale of a line such as `Payouts in thousands` or `Amounts in ETH (millions)`.
fn scale_of_amounts(text: &str) -> Option<Term> {
    let words = words(text);
    let [_, scale] = words.array_windows().find(|[before, word]| {
        let is_marked = || is_among(before, "in") || text.contains(&format!("({word}"));
        (is_among(word, SCALES) && is_marked()) || is_among(word, "x100 x1000")
    })?;
    Some(Term::new(scale, Topic::Asset))
}

fn subject_of(heading: &str) -> Subject {
    if is_among(heading, UNRELATED_HEADINGS) {
        return Subject::Unrelated;
    }
    let known = SUBJECTS.iter().find(|(_, names)| has_word(heading, names));
    known.map_or(Subject::Unknown, |(subject, _)| *subject)
}

/// Returns the option that skips a column.
pub(super) fn ignore_flag(heading: &str) -> String {
    let name = Vec::from_iter(heading.split_whitespace()).join(" ");
    if !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_') {
        return format!("--ignore-column {name}");
    }
    format!("--ignore-column {}", quoted(&name))
}
