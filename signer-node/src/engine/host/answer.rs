//! The node's answer to governance records that its operator submits: one outcome and one line of
//! text for each record. A clock confirmation is answered like one record, in plain text.
//!
//! A *stop* is a record that only forbids, such as a freeze or a suspension.

use serde_json::Value;

/// The result of submitting one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordOutcome {
    /// The node has the record. For a stop, this does not say whether it is in force.
    Accepted,
    /// The record is a stop, and it is in force.
    InForce,
    /// The record is a stop that another record has ended.
    Ended,
    /// The node refused the record.
    Refused,
    /// The record is part of an export, and the node does not need it.
    Skipped,
}

impl RecordOutcome {
    const ALL: [Self; 5] =
        [Self::Accepted, Self::InForce, Self::Ended, Self::Refused, Self::Skipped];

    /// The name in answers and in JSON output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::InForce => "in_force",
            Self::Ended => "ended",
            Self::Refused => "refused",
            Self::Skipped => "skipped",
        }
    }

    /// Returns whether the submission failed for this record.
    #[must_use]
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Ended | Self::Refused)
    }

    /// The first word of the line. A plain line has no other sign of its outcome.
    const fn label(self) -> &'static str {
        match self {
            Self::Accepted | Self::InForce => "taken",
            Self::Ended | Self::Refused => "refused",
            Self::Skipped => "skipped",
        }
    }
}

/// The node's answer for one record, or for a file that it cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordAnswer {
    /// The result.
    pub outcome: RecordOutcome,
    /// The text for the operator.
    pub line: String,
}

impl RecordAnswer {
    pub(crate) fn new(outcome: RecordOutcome, detail: impl core::fmt::Display) -> Self {
        Self { outcome, line: format!("{}: {detail}", outcome.label()) }
    }
}

/// Encodes the answer to a submission as one line of JSON.
pub(super) fn encode_answer(answers: &[RecordAnswer]) -> String {
    let pairs =
        answers.iter().map(|answer| Value::from([answer.outcome.as_str(), answer.line.as_str()]));
    Value::from_iter(pairs).to_string()
}

/// Decodes the answer to a submission or to a clock confirmation. An outcome that this build does
/// not know counts as a refusal.
#[must_use]
pub fn decode_answer(text: &str) -> Vec<RecordAnswer> {
    let Ok(pairs) = serde_json::from_str::<Vec<(String, String)>>(text) else {
        return text.lines().map(decode_plain_line).collect();
    };
    let decode = |(name, line): (String, String)| {
        let outcome = RecordOutcome::ALL.into_iter().find(|outcome| outcome.as_str() == name);
        RecordAnswer { outcome: outcome.unwrap_or(RecordOutcome::Refused), line }
    };
    pairs.into_iter().map(decode).collect()
}

/// A plain line has no outcome but its first word, and never confirms that a stop is in force.
fn decode_plain_line(line: &str) -> RecordAnswer {
    let mut outcomes = [RecordOutcome::Refused, RecordOutcome::Skipped].into_iter();
    let outcome = outcomes
        .find(|outcome| line.starts_with(outcome.label()))
        .unwrap_or(RecordOutcome::Accepted);
    RecordAnswer { outcome, line: line.to_owned() }
}
