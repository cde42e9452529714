//! A cases file: payments in order, each with the verdict that its author expects.
//!
//! No case passes by accident. Every key must be known and must apply to the expected verdict, and
//! a signed payment must have needed each of its approvers and exactly its delay.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::BTreeSet;

use super::{Outcome, Payment, Trial, TrialError, TrialVerdict};
use crate::base::id::{GroupId, PrincipalId, RuleId};
use crate::base::problem::{DocumentError, Problems};
use crate::base::text::composed;
use crate::base::text::label::{LabelError, check_label};
use crate::base::time::Period;
use crate::base::toml_reader::{Table, Value};
use crate::rules::document::incomplete::without_byte_order_mark;
use crate::rules::document::{Document, MAX_DOCUMENT, parse_toml};

/// The most payments of a file, with repetitions.
const MAX_PAYMENTS: u32 = 10_000;
/// The longest name of a case, in characters.
const MAX_NAME: usize = 200;

/// The contents of a cases file.
#[derive(Debug)]
#[non_exhaustive]
pub struct Cases {
    /// The cases in order; never empty.
    pub cases: Vec<Case>,
    start_ms: Option<u64>,
}

/// A payment with its expected outcome.
#[derive(Debug)]
#[non_exhaustive]
pub struct Case {
    /// The description.
    pub name: String,
    /// The line in the file, from 1.
    pub line: usize,
    after: Period,
    repeat: u32,
    payment: Payment,
    approved_by: Vec<String>,
    approved_after: Period,
    expected: Expectation,
}

#[derive(Debug)]
struct Expectation {
    verdict: TrialVerdict,
    delay: Period,
    needs: Option<BTreeSet<GroupId>>,
    because: Option<RuleId>,
    code: Option<String>,
}

/// A case whose outcome is not the expected one.
#[derive(Debug)]
#[non_exhaustive]
pub struct Failure {
    /// The differences; never empty.
    pub differences: Vec<Difference>,
    /// The actual outcome.
    pub outcome: Outcome,
    /// The number of the payment that failed, from 1, if the case repeats.
    pub repetition: Option<u32>,
}

/// A key of a case with its expected and its actual value.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The key in the cases file.
    pub key: &'static str,
    /// The value in the file.
    pub expected: String,
    /// The value in the trial.
    pub actual: String,
}

impl Cases {
    /// Parses and validates a cases file.
    ///
    /// # Errors
    /// Every problem with its line and path.
    pub fn parse(bytes: &[u8]) -> Result<Self, DocumentError> {
        let bytes = without_byte_order_mark(bytes);
        parse_toml(bytes, MAX_DOCUMENT, |mut table, problems| {
            let start_ms = table.optional("start", problems, Value::instant);
            let initiator = table.optional("initiator", problems, read_text).flatten();
            let wallet = table.optional("wallet", problems, read_text).flatten();
            let defaults = Defaults { initiator, wallet };
            let cases = table.required("case", problems, |v, p| {
                let cases = v.list(p, |item, p| read_case(item, &defaults, bytes, p))?;
                match cases.iter().map(|case| case.repeat).fold(0, u32::saturating_add) {
                    1..=MAX_PAYMENTS => Some(cases),
                    _ => v.fault(format!("a file must have 1 to {MAX_PAYMENTS} payments"), p),
                }
            });
            table.finish(problems);
            Some(Self { cases: cases?, start_ms: start_ms? })
        })
    }

    /// Starts the trial in which the cases run. Its default start does not depend on the clock: it
    /// is the time from which the policy and its whole allow-list are in force.
    #[must_use]
    pub fn trial<'d>(&self, policy: &'d Document) -> Trial<'d> {
        let usable = policy.addresses().iter().map(|entry| entry.usable_after_ms);
        let in_force_ms = usable.fold(policy.not_before_ms(), u64::max);
        Trial::new(policy, self.start_ms.unwrap_or(in_force_ms))
    }
}

impl Case {
    /// Runs the case after the earlier ones of its file, and returns its first failure.
    ///
    /// # Errors
    /// The payment cannot be tried.
    pub fn run(&self, trial: &mut Trial<'_>) -> Result<Option<Failure>, TrialError> {
        trial.wait(self.after);
        for number in 1..=self.repeat {
            let outcome = trial.pay(&self.payment, &self.approved_by, self.approved_after)?;
            let differences = self.differences(&outcome);
            if !differences.is_empty() {
                let repetition = (self.repeat > 1).then_some(number);
                return Ok(Some(Failure { differences, outcome, repetition }));
            }
        }
        Ok(None)
    }

    fn differences(&self, outcome: &Outcome) -> Vec<Difference> {
        let Expectation { verdict, delay, needs, because, code } = &self.expected;
        let mut differences = Vec::new();
        let mut differ = |key, expected, actual| {
            differences.push(Difference { key, expected, actual });
        };

        if outcome.verdict != *verdict {
            differ("expect", verdict.as_str().to_owned(), outcome.verdict.as_str().to_owned());
            return differences;
        }
        if *verdict == TrialVerdict::Signed && !outcome.unasked.is_empty() {
            let asked = self.approved_by.iter().filter(|name| !outcome.unasked.contains(name));
            differ("approved_by", listed(&self.approved_by), listed(asked));
        }
        if *verdict == TrialVerdict::Signed && outcome.delay != *delay {
            differ("delay", delay.to_string(), outcome.delay.to_string());
        }

        let groups = BTreeSet::from_iter(outcome.groups.iter().map(|it| it.group.clone()));
        if let Some(needs) = needs.as_ref().filter(|needs| **needs != groups) {
            differ("needs", listed(needs), listed(&groups));
        }
        let rules = BTreeSet::from_iter(outcome.reasons.iter().filter_map(|it| it.rule.as_ref()));
        if let Some(because) = because.as_ref().filter(|id| !rules.contains(id)) {
            differ("because", because.to_string(), listed(&rules));
        }
        let codes = BTreeSet::from_iter(outcome.reasons.iter().map(|it| it.code.as_str()));
        if let Some(code) = code.as_ref().filter(|code| !codes.contains(code.as_str())) {
            differ("code", code.clone(), listed(&codes));
        }
        differences
    }
}

fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let names = Vec::from_iter(items.into_iter().map(|item| item.to_string()));
    if names.is_empty() { "(none)".to_owned() } else { names.join(", ") }
}

/// The top-level values that apply to each case without its own.
struct Defaults {
    initiator: Option<String>,
    wallet: Option<String>,
}

/// Nobody signs a case's name, so its spaces and accents are normalised instead of refused.
fn parse_name(text: &str) -> Result<String, LabelError> {
    let name = composed(&Vec::from_iter(text.split_whitespace()).join(" "));
    check_label(&name, MAX_NAME)?;
    Ok(name)
}

fn read_case(
    value: &Value<'_, '_>,
    defaults: &Defaults,
    file: &[u8],
    problems: &mut Problems<'_>,
) -> Option<Case> {
    let mut table = value.table(problems)?;
    let name = table.required("name", problems, |v, p| v.parsed(p, parse_name));
    let after = table.optional("after", problems, read_period);
    let repeat = table.optional("repeat", problems, |v, p| match v.number(p)? {
        0 => v.fault("a case must run at least once", p),
        count => Some(count),
    });

    let initiator = read_or(&mut table, "initiator", defaults.initiator.as_ref(), problems);
    let wallet = read_or(&mut table, "wallet", defaults.wallet.as_ref(), problems);
    let amount = table.required("amount", problems, read_text);
    let to = table.optional("to", problems, read_text);
    let listed_in = table.optional("listed_in", problems, |v, p| v.one_or_more(p, RuleId::parse));

    let approved_by = table.optional("approved_by", problems, read_approvers);
    let approved_after = table.optional("approved_after", problems, |v, p| match approved_by {
        Some(None) => v.fault("nobody approves; add approved_by, or remove this key", p),
        _ => read_period(v, p),
    });
    let expected = read_expectation(&mut table, problems);
    table.finish(problems);

    let before = file.get(..value.offset).unwrap_or(file);
    Some(Case {
        name: name?,
        line: before.split(|byte| *byte == b'\n').count(),
        after: after?.unwrap_or_default(),
        repeat: repeat?.unwrap_or(1),
        payment: Payment {
            initiator: initiator?,
            wallet: wallet?,
            amount: amount?,
            to: to?,
            listed_in: listed_in?.iter().flatten().map(RuleId::to_string).collect(),
            ..Payment::default()
        },
        approved_by: approved_by?.unwrap_or_default(),
        approved_after: approved_after?.unwrap_or_default(),
        expected: expected?,
    })
}

fn read_expectation(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Option<Expectation> {
    use TrialVerdict::{Denied, Signed, Waiting};

    let verdict = table.required("expect", problems, |v, p| {
        let text = v.text(p)?;
        let verdict = [Signed, Waiting, Denied].into_iter().find(|it| it.as_str() == text);
        verdict.or_else(|| v.fault("expected \"signed\", \"waiting\" or \"denied\"", p))
    });

    let applicable: [(&str, &[TrialVerdict]); 4] = [
        ("delay", &[Signed]),
        ("needs", &[Waiting]),
        ("because", &[Waiting, Denied]),
        ("code", &[Waiting, Denied]),
    ];
    for (key, verdicts) in applicable {
        if let Some(value) = table.take(key)
            && let Some(verdict) = verdict.filter(|verdict| !verdicts.contains(verdict))
        {
            let message = format!("a {} payment has no such value; remove it", verdict.as_str());
            value.fault::<()>(message, problems);
        }
    }

    let delay = table.optional("delay", problems, read_period);
    let needs = table.optional("needs", problems, |v, p| {
        if v.is_text() {
            return v.one_or_more(p, GroupId::parse);
        }
        v.set(p, |item, p| item.parsed(p, GroupId::parse))
    });
    let because = table.optional("because", problems, |v, p| v.parsed(p, RuleId::parse));
    let code = table.optional("code", problems, read_text);
    Some(Expectation {
        verdict: verdict?,
        delay: delay?.unwrap_or_default(),
        needs: needs?,
        because: because?,
        code: code?,
    })
}

/// Reads one name, or a list of distinct names in the order of their approvals.
fn read_approvers(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Vec<String>> {
    value.one_or_more(problems, PrincipalId::parse)?;
    if value.is_text() {
        return read_text(value, problems).map(|name| vec![name]);
    }
    value.list(problems, read_text)
}

/// Reads a key that is required unless it has a default.
fn read_or(
    table: &mut Table<'_, '_>,
    key: &'static str,
    default: Option<&String>,
    problems: &mut Problems<'_>,
) -> Option<String> {
    match default {
        Some(default) => {
            let own = table.optional(key, problems, read_text)?;
            Some(own.unwrap_or_else(|| default.clone()))
        }
        None => table.required(key, problems, read_text),
    }
}

fn read_text(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<String> {
    value.text(problems).map(str::to_owned)
}

fn read_period(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Period> {
    value.parsed(problems, Period::parse)
}
