//! Counts outcomes by family, so that a run in which everything is denied cannot pass.

use std::collections::{BTreeMap, BTreeSet};

use super::fixture::Fixture;
use super::outcome::Outcome;

/// The fewest occurrences of a required row in one family.
const MIN_COUNT: u64 = 5;

/// The counts by row and family.
#[derive(Default)]
pub(super) struct Tally(BTreeMap<String, BTreeMap<&'static str, u64>>);

impl Tally {
    pub(super) fn add(&mut self, fixture: &Fixture, section: &str, name: &str) {
        let row = self.0.entry(format!("{section}: {name}")).or_default();
        *row.entry(fixture.family).or_default() += 1;
    }

    pub(super) fn add_outcome(&mut self, fixture: &Fixture, outcome: &Outcome, labels: &[&str]) {
        let verdict = match outcome {
            Outcome::Approved { rules, charges, .. } => {
                if !charges.is_empty() {
                    self.add(fixture, "budget", "charged");
                }
                if rules.iter().flatten().any(|id| id.starts_with("budget")) {
                    self.add(fixture, "budget", "above met");
                }
                BTreeSet::from_iter(labels).iter().for_each(|it| self.add(fixture, "approved", it));
                "approved"
            }
            Outcome::Needs { groups, .. } if groups.is_empty() => "needs time",
            Outcome::Needs { .. } => "needs approvals",
            Outcome::Denied { codes } => {
                codes.iter().for_each(|it| self.add(fixture, "denied", it));
                "denied"
            }
        };
        self.add(fixture, "verdict", verdict);
    }

    fn count(&self, row: &str, fixture: &Fixture) -> u64 {
        self.0.get(row).and_then(|it| it.get(fixture.family)).copied().unwrap_or(0)
    }

    /// Returns the counts as a Markdown table.
    pub(super) fn table(&self, fixtures: &[Fixture]) -> String {
        let line = |head: &str, cell: &dyn Fn(&Fixture) -> String| {
            format!("| {head} | {} |\n", Vec::from_iter(fixtures.iter().map(cell)).join(" | "))
        };
        let head =
            line("outcome", &|it| it.family.to_owned()) + &line("---", &|_| "---:".to_owned());
        head + &String::from_iter(
            self.0.keys().map(|row| line(row, &|it| self.count(row, it).to_string())),
        )
    }

    pub(super) fn require(&self, fixture: &Fixture, section: &str, names: &[&str]) {
        for row in names.iter().map(|name| format!("{section}: {name}")) {
            let (count, family) = (self.count(&row, fixture), fixture.family);
            assert!(
                count >= MIN_COUNT,
                "`{row}` occurred only {count} times on {family}; use more seeds or adjust the generator"
            );
        }
    }

    pub(super) fn require_verdicts(&self, fixture: &Fixture) {
        self.require(fixture, "verdict", &["approved", "needs approvals", "needs time", "denied"]);
    }
}
