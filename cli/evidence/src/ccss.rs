//! Collects evidence for each requirement of the CryptoCurrency Security Standard. It never
//! declares a requirement met; only an auditor can.

mod facts;

use serde::Serialize;

pub use self::facts::Facts;

/// Version of the standard that the requirement numbers refer to.
pub const STANDARD: &str = "CCSS 9.0";

const REQUIREMENTS: &str = include_str!("ccss/requirements.txt");

/// One requirement and the evidence for it.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The heading under which the standard lists it.
    pub aspect: &'static str,
    /// Its number in the standard.
    pub id: &'static str,
    /// Lowest level of the standard that includes the requirement.
    pub asked_from: &'static str,
    /// The text of the requirement.
    pub asks: &'static str,
    /// Evidence that holds for every installation.
    pub built_in: Option<&'static str>,
    /// Evidence found in this installation.
    pub seen: Vec<String>,
    /// Findings in this installation that an auditor will question.
    pub concerns: Vec<String>,
    /// The evidence that the operator must supply.
    pub operator_adds: &'static str,
}

/// Returns every requirement, with the evidence for it among the facts.
#[must_use]
pub fn rows(facts: &Facts) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut aspect = "";
    for line in REQUIREMENTS.lines().filter(|line| !line.starts_with('#')) {
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let [id, asked_from, asks, built_in, operator_adds] = fields[..] else {
            aspect = line;
            continue;
        };
        let found = facts.findings(id);
        rows.push(Row {
            aspect,
            id,
            asked_from,
            asks,
            built_in: Some(built_in).filter(|text| !text.is_empty()),
            seen: found.seen,
            concerns: found.concerns,
            operator_adds,
        });
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requirement_counts_match_the_standard() {
        let rows = rows(&Facts::default());
        let at = |level| rows.iter().filter(|row| row.asked_from == level).count();
        assert_eq!([at("I"), at("II"), at("III"), rows.len()], [30, 18, 11, 59]);
        for row in &rows {
            assert_eq!(row.id.get(..4), row.aspect.get(..4), "{}", row.id);
            assert!(row.seen.is_empty(), "{} reports evidence without any facts", row.id);
        }
    }
}
