//! Describes a restriction for the people who sign it.

use core::fmt;

use super::{Measure, Restriction, VERSION};
use crate::base::time::Period;
use crate::rules::document::Document;
use crate::rules::document::amount_format::AmountFormat;
use crate::rules::document::words::Value as Words;
use crate::rules::statement::{PolicyConsent, StatementHeader};

impl Restriction {
    /// Builds the consent statement for this restriction.
    #[must_use]
    pub fn consent(&self, common: StatementHeader) -> PolicyConsent {
        PolicyConsent {
            common,
            policy_id: self.policy_id.to_string(),
            version: VERSION,
            policy: *self.record.as_bytes(),
        }
    }
}

impl Measure {
    /// Describes the measure like `Display`, with amounts in the units of a policy and periods in
    /// words.
    #[must_use]
    pub fn describe(&self, policy: &Document) -> String {
        let (Self::Bound(rule) | Self::Deny(rule)) = self else {
            return self.to_string();
        };
        let limits: Vec<Words> = rule.limits.iter().cloned().map(Words::Limit).collect();
        let format = AmountFormat::of_rule([policy, policy], &rule.matches, &limits);
        fmt::from_fn(|f| self.write(&format, Period::in_words, f)).to_string()
    }
}
