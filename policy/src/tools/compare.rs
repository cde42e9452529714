//! The differences between two policy versions, for the governors who sign the new one.
//!
//! Only [`classify`] decides what counts as a tightening. It is run on each difference in
//! isolation, both applied to the old document and reverted in the new one. A loosening has at
//! least one difference that loosens; a tightening has none.

mod cautions;
pub mod explanation;
pub mod first_governors;
mod words;

use std::collections::BTreeSet;

pub use self::cautions::{Cautions, NewKey, TinyAmount, cautions};
pub use self::words::{KEYS, PARTS};
use crate::base::id::WalletId;
use crate::base::time::Period;
use crate::governance::classify::classify;
use crate::rules::document::amount_format::AmountFormat;
use crate::rules::document::sections::{Key, Section, Visitor, size, without_common_entries};
pub use crate::rules::document::signers::Signers;
pub use crate::rules::document::words::Value;
use crate::rules::document::{Document, sections};
use crate::rules::installed::Change;

/// The work budget per document section: the number of individually classified differences times
/// the document's [`size`]. Further differences inherit the classification of the whole change.
const WORK_BUDGET: usize = 150_000;

/// The changes that a document makes, and the requirements for activating it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Comparison {
    /// The classification of the whole change.
    pub change: Change,
    /// All differences, except `version`, `prev_hash`, comments, formatting and the order of
    /// entries.
    pub differences: Vec<Difference>,
    /// The reasons why it is a loosening, from [`classify`].
    pub reasons: Vec<String>,
    /// The required signers. Every entry must be satisfied.
    pub signers: Vec<Signers>,
    /// The delay after installation. The document's `not_before` may be later still.
    pub delay: Period,
}

/// An added or removed entry, or a change to one of its keys. `Display` writes it in English.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// One of [`PARTS`].
    pub part: &'static str,
    /// The entry's name; empty for a section that occurs only once.
    pub name: String,
    /// The wallets that a changed rule names in the new document. Empty for any other difference.
    pub wallets: Vec<WalletId>,
    /// The kind of edit.
    pub action: Action,
    /// The changed key, or all keys of an added or removed entry.
    pub fields: Vec<FieldChange>,
    /// The classification of this difference.
    pub direction: Direction,
}

/// The kind of edit made to an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Only the new document has it.
    Added,
    /// Both have it.
    Changed,
    /// Only the old document has it.
    Removed,
}

/// The classification of one difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// It may permit something new.
    Loosens,
    /// It permits the same, or other differences compensate for it.
    Neutral,
    /// It permits nothing new, and reverting it would be a loosening.
    Tightens,
}

/// A key's value in both documents. An empty list means "none".
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldChange {
    /// One of [`KEYS`].
    pub key: &'static str,
    /// In the old document.
    pub before: Vec<Value>,
    /// In the new document.
    pub after: Vec<Value>,
    /// The units of `before` and of `after`.
    pub(super) formats: [AmountFormat; 2],
}

impl FieldChange {
    /// Returns the values that only the old document has.
    #[must_use]
    pub fn removed(&self) -> Vec<Value> {
        without(&self.before, &self.after)
    }

    /// Returns the values that only the new document has.
    #[must_use]
    pub fn added(&self) -> Vec<Value> {
        without(&self.after, &self.before)
    }
}

fn without(all: &[Value], others: &[Value]) -> Vec<Value> {
    // Texts are indexed: a rule may name thousands of addresses.
    let mut texts = BTreeSet::new();
    let mut rest = Vec::new();
    for other in others {
        match other {
            Value::Text(text) => texts.extend([text]),
            _ => rest.push(other),
        }
    }
    let is_kept = |value: &&Value| match value {
        Value::Text(text) => !texts.contains(text),
        _ => !rest.contains(value),
    };
    all.iter().filter(is_kept).cloned().collect()
}

/// Compares a document with its predecessor.
#[must_use]
pub fn compare(old: &Document, new: &Document) -> Comparison {
    let whole = classify(old, new);
    let whole_old = old;
    let whole_new = new;
    let (old, new) = &without_common_entries(old, new);
    let size = size(old).max(size(new));

    let mut walk = DifferenceCollector {
        old,
        new,
        change: whole.change,
        per_section: WORK_BUDGET.checked_div(size).unwrap_or(WORK_BUDGET).max(1),
        classifications_left: 0,
        found: Vec::new(),
    };
    sections::visit(&mut walk);
    let mut differences = walk.found;
    set_formats(&mut differences, whole_old, whole_new);
    set_wallets(&mut differences, new);

    if whole.change == Change::Loosen
        && differences.iter().all(|difference| difference.direction != Direction::Loosens)
    {
        // The differences loosen only in combination.
        for difference in &mut differences {
            difference.direction = Direction::Loosens;
        }
    }

    let clause = match whole.change {
        Change::Loosen => &old.authority().loosen,
        Change::Tighten => &old.authority().tighten,
    };
    let signers = clause.quorum.iter().map(|requirement| Signers {
        group: requirement.group.clone(),
        min: requirement.min,
        people: old.people_of(&requirement.group),
    });
    Comparison {
        change: whole.change,
        differences,
        reasons: whole.loosened,
        signers: signers.collect(),
        delay: clause.delay,
    }
}

/// Lists the whole content of a document as additions.
#[must_use]
pub fn describe(document: &Document) -> Vec<Difference> {
    struct All<'d>(&'d Document, Vec<Difference>);
    impl Visitor for All<'_> {
        fn section<T: Clone + PartialEq>(&mut self, section: &Section<T>) {
            let entries = (section.entries)(self.0).into_iter();
            self.1.extend(entries.map(|(name, entry)| Difference {
                part: section.name,
                name,
                wallets: Vec::new(),
                action: Action::Added,
                fields: changed_fields(section, None, Some(&entry)),
                direction: Direction::Loosens,
            }));
        }
    }
    let mut all = All(document, Vec::new());
    sections::visit(&mut all);
    set_formats(&mut all.1, document, document);
    all.1
}

/// Returns the keys of an entry whose values differ.
fn changed_fields<T>(
    section: &Section<T>,
    before: Option<&T>,
    after: Option<&T>,
) -> Vec<FieldChange> {
    let fields = section.keys.iter().map(|key| {
        let mut field = field_change(key, before, after);
        // Readers expect governance and additions to have a delay, so its absence is stated.
        if key.name.ends_with(".delay") && after.is_some() && field.after.is_empty() {
            field.after.push(Value::Period(Period::ZERO));
        }
        field
    });
    fields.filter(|field| field.before != field.after).collect()
}

struct DifferenceCollector<'d> {
    old: &'d Document,
    new: &'d Document,
    change: Change,
    /// The number of differences per section that are classified individually.
    per_section: usize,
    /// The number of classifications left for the current section.
    classifications_left: usize,
    found: Vec<Difference>,
}

impl Visitor for DifferenceCollector<'_> {
    fn section<T: Clone + PartialEq>(&mut self, section: &Section<T>) {
        self.classifications_left = self.per_section;
        let old = (section.entries)(self.old);
        let new = (section.entries)(self.new);
        for name in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let mut note = |action, fields, applied, reverted| {
                let direction = self.direction(section, name, applied, reverted);
                self.found.push(Difference {
                    part: section.name,
                    name: name.clone(),
                    wallets: Vec::new(),
                    action,
                    fields,
                    direction,
                });
            };
            match (old.get(name), new.get(name)) {
                (before, after) if before == after => {}
                (Some(before), Some(after)) => {
                    for key in section.keys {
                        let field = field_change(key, Some(before), Some(after));
                        if field.before == field.after {
                            continue;
                        }
                        let mut applied = before.clone();
                        let mut reverted = after.clone();
                        (key.swap)(&mut applied, &mut reverted);
                        note(Action::Changed, vec![field], Some(applied), Some(reverted));
                    }
                }
                (before, after) => {
                    let action = before.map_or(Action::Added, |_| Action::Removed);
                    note(
                        action,
                        changed_fields(section, before, after),
                        after.cloned(),
                        before.cloned(),
                    );
                }
            }
        }
    }
}

impl DifferenceCollector<'_> {
    /// Classifies one difference. `applied` is the old entry with the difference, `reverted` the
    /// new entry without it.
    fn direction<T>(
        &mut self,
        section: &Section<T>,
        name: &str,
        applied: Option<T>,
        reverted: Option<T>,
    ) -> Direction {
        let Some(left) = self.classifications_left.checked_sub(1) else {
            return match self.change {
                Change::Loosen => Direction::Loosens,
                Change::Tighten => Direction::Tightens,
            };
        };
        self.classifications_left = left;

        let with_entry = |document: &Document, entry| {
            let mut changed = document.clone();
            (section.put)(&mut changed, name, entry);
            changed
        };
        let loosens = |from: &Document, to: &Document| classify(from, to).change == Change::Loosen;

        let all_others = with_entry(self.new, reverted);
        let loosens_last = loosens(&all_others, self.new);
        let loosens_first = || loosens(self.old, &with_entry(self.old, applied));
        if self.change == Change::Loosen && (loosens_last || loosens_first()) {
            Direction::Loosens
        } else if !loosens_last && loosens(self.new, &all_others) {
            Direction::Tightens
        } else {
            Direction::Neutral
        }
    }
}

/// Sets the formats of the amounts before and after each difference.
fn set_formats(differences: &mut [Difference], old: &Document, new: &Document) {
    for Difference { part, name, fields, .. } in differences {
        for field in fields {
            field.formats = [
                AmountFormat::of_entry([old, new], part, name, &field.before),
                AmountFormat::of_entry([new, old], part, name, &field.after),
            ];
        }
    }
}

/// Sets the wallets of the changed rules.
fn set_wallets(differences: &mut [Difference], new: &Document) {
    for Difference { part, name, action, wallets, .. } in differences {
        if (*part, *action) == ("rule", Action::Changed)
            && let Some(rule) = new.rules().iter().find(|rule| rule.id.as_str() == name)
        {
            wallets.extend(rule.matches.wallets.iter().flatten().cloned());
        }
    }
}

fn field_change<T>(key: &Key<T>, before: Option<&T>, after: Option<&T>) -> FieldChange {
    FieldChange {
        key: key.name,
        before: before.map(key.read).unwrap_or_default(),
        after: after.map(key.read).unwrap_or_default(),
        formats: Default::default(),
    }
}
