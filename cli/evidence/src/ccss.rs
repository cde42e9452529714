//! Collects evidence for each requirement of the CryptoCurrency Security Standard. It never
//! declares a requirement met; only an auditor can.

mod evidence;

use serde::Serialize;

pub(crate) use self::evidence::Facts;

/// Version of the standard that the requirement numbers refer to.
pub(crate) const STANDARD: &str = "CCSS 9.0";

const REQUIREMENTS: &str = include_str!("ccss/requirements.txt");

/// One requirement and the evidence for it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Row {
    pub(crate) aspect: &'static str,
    pub(crate) id: &'static str,
    /// Lowest level of the standard that includes the requirement.
    pub(crate) asked_from: &'static str,
    pub(crate) asks: &'static str,
    /// Evidence that holds for every installation.
    pub(crate) built_in: Option<&'static str>,
    /// Evidence found in this installation.
    pub(crate) seen: Vec<String>,
    /// Findings in this installation that an auditor will question.
    pub(crate) concerns: Vec<String>,
    pub(crate) operator_adds: &'static str,
}

pub(crate) fn rows(facts: &Facts) -> Vec<Row> {
    let (mut rows, mut aspect) = (Vec::new(), "");
    for line in REQUIREMENTS.lines().filter(|line| !line.starts_with('#')) {
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let [id, asked_from, asks, built_in, operator_adds] = fields[..] else {
            aspect = line;
            continue;
        };
        let found = facts.about(id);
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
