//! A cases file: payments in order, each with the verdict that its author expects.
//!
//! No case passes by accident. Every key must be known and must apply to the expected verdict, and
//! a signed payment must have needed each of its approvers and exactly its delay.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::BTreeSet;

use super::operation::{Calldata, Operation};
use super::{GateReply, Outcome, Payment, Trial, TrialError, TrialVerdict};
use crate::base::id::{GroupId, PrincipalId, RuleId};
use crate::base::problem::{DocumentError, Problems};
use crate::base::text::composed;
use crate::base::text::label::{LabelError, check_label};
use crate::base::time::{Period, format_utc};
use crate::base::toml_reader::{Table, Value};
use crate::rules::document::incomplete::without_byte_order_mark;
use crate::rules::document::{Document, MAX_DOCUMENT, parse_toml};
use crate::rules::evaluate::Code;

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
    at_ms: Option<u64>,
    repeat: u32,
    payment: Payment,
    approved_by: Vec<String>,
    approved_after: Period,
    expected: Expectation,
}

#[derive(Debug)]
struct Expectation {
    verdict: TrialVerdict,
    delay: Option<Period>,
    until_ms: Option<u64>,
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
    /// is the first case's `at`, or the time from which the policy and its whole allow-list are in
    /// force.
    #[must_use]
    pub fn trial<'d>(&self, policy: &'d Document) -> Trial<'d> {
        let usable = policy.addresses().iter().map(|entry| entry.usable_after_ms);
        let in_force_ms = usable.fold(policy.not_before_ms(), u64::max);
        let first_ms = self.cases.first().and_then(|case| case.at_ms);
        Trial::new(policy, self.start_ms.or(first_ms).unwrap_or(in_force_ms))
    }
}

impl Case {
    /// Runs the case after the earlier ones of its file, and returns its first failure.
    ///
    /// # Errors
    /// The payment cannot be tried.
    pub fn run(&self, trial: &mut Trial<'_>) -> Result<Option<Failure>, TrialError> {
        trial.wait(self.after);
        let start_ms = trial.ledger.now_ms.max(self.at_ms.unwrap_or(0));
        trial.ledger.now_ms = start_ms;

        let Expectation { verdict, delay, until_ms, .. } = self.expected;
        let expects_wait =
            verdict == TrialVerdict::Waiting && (delay.is_some() || until_ms.is_some());
        for number in 1..=self.repeat {
            let outcome = trial.follow(
                &self.payment,
                &self.approved_by,
                self.approved_after,
                expects_wait,
            )?;
            let differences = self.differences(start_ms, &outcome);
            if !differences.is_empty() {
                let repetition = (self.repeat > 1).then_some(number);
                return Ok(Some(Failure { differences, outcome, repetition }));
            }
        }
        Ok(None)
    }

    fn differences(&self, start_ms: u64, outcome: &Outcome) -> Vec<Difference> {
        let Expectation { verdict, delay, until_ms, needs, because, code } = &self.expected;
        let mut differences = Vec::new();
        let mut differ = |key, expected, actual| {
            differences.push(Difference { key, expected, actual });
        };

        // This is no error, because an earlier case may have failed by waiting too long.
        if let Some(at_ms) = self.at_ms.filter(|at_ms| *at_ms != start_ms) {
            differ("at", format_utc(at_ms), format_utc(start_ms));
        }
        if outcome.verdict != *verdict {
            differ("expect", verdict.as_str().to_owned(), outcome.verdict.as_str().to_owned());
            return differences;
        }
        if *verdict == TrialVerdict::Signed && !outcome.unasked.is_empty() {
            let asked = self.approved_by.iter().filter(|name| !outcome.unasked.contains(name));
            differ("approved_by", listed(&self.approved_by), listed(asked));
        }
        if let Some(delay) = delay.filter(|delay| *delay != outcome.delay) {
            differ("delay", delay.to_string(), outcome.delay.to_string());
        }
        if let Some(until_ms) = until_ms.filter(|until_ms| Some(*until_ms) != outcome.until_ms) {
            differ("until", format_utc(until_ms), listed(outcome.until_ms.map(format_utc)));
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

        // Mistyped bytes are denied too, which must not pass for a denial by the rules.
        let undecodable = Code::Undecodable.as_str();
        if self.payment.operation.is_some() && code.is_none() && codes.contains(undecodable) {
            differ("code", "(none)".to_owned(), undecodable.to_owned());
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
    let at_ms = table.optional("at", problems, |v, p| match after {
        Some(Some(_)) => v.fault("a case has one time; remove either at or after", p),
        _ => v.instant(p),
    });
    let repeat = table.optional("repeat", problems, |v, p| match v.number(p)? {
        0 => v.fault("a case must run at least once", p),
        count => Some(count),
    });

    let initiator = read_or(&mut table, "initiator", defaults.initiator.as_ref(), problems);
    let wallet = read_or(&mut table, "wallet", defaults.wallet.as_ref(), problems);
    let operation = read_operation(&mut table, problems);
    let amount = match operation {
        Some(None) => table.required("amount", problems, read_text).map(Some),
        None | Some(Some(Operation::Call(..))) => table.optional("amount", problems, read_text),
        Some(Some(_)) => Some(None),
    };
    let to = match operation {
        None | Some(None | Some(Operation::Allowance(_) | Operation::Permit(_))) => {
            table.optional("to", problems, read_text)
        }
        Some(Some(_)) => Some(None),
    };
    let public_key = table.optional("public_key", problems, read_text);
    let gate = table.optional("gate", problems, |v, p| v.parsed(p, GateReply::parse));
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
        at_ms: at_ms?,
        repeat: repeat?.unwrap_or(1),
        payment: Payment {
            initiator: initiator?,
            wallet: wallet?,
            operation: operation?,
            amount: amount?.unwrap_or_default(),
            gate: gate?,
            public_key: public_key?,
            to: to?,
            listed_in: listed_in?.iter().flatten().map(RuleId::to_string).collect(),
            ..Payment::default()
        },
        approved_by: approved_by?.unwrap_or_default(),
        approved_after: approved_after?.unwrap_or_default(),
        expected: expected?,
    })
}

/// Reads the keys of a request that is not a transfer. `Some(None)` means that there are none.
fn read_operation(
    table: &mut Table<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Option<Operation>> {
    let mut found = Vec::new();
    let mut read = |key: &'static str, operation: fn(String) -> Operation| {
        found.extend(table.take(key).map(|value| read_text(&value, problems).map(operation)));
    };
    read("allowance", Operation::Allowance);
    read("permit", Operation::Permit);
    read("raw", Operation::Raw);
    read("message", Operation::Message);
    read("typed_data", Operation::TypedData);
    if let Some(contract) = table.take("contract") {
        let call = read_text(&contract, problems).zip(read_calldata(table, problems));
        found.push(call.map(|(contract, calldata)| Operation::Call(contract, calldata)));
    }

    if found.len() > 1 {
        let message = "a case is one request; keep one of allowance, permit, contract, raw, message and typed_data";
        problems.add(table.offset, &table.path, message);
        return None;
    }
    found.pop().map_or(Some(None), |operation| operation.map(Some))
}

fn read_calldata(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Option<Calldata> {
    if let Some(data) = table.take("data") {
        return read_text(&data, problems).map(Calldata::Hex);
    }
    let function = table.required("function", problems, read_text);
    let arguments = table.optional("arguments", problems, |v, p| v.list(p, read_text));
    Some(Calldata::Function(function?, arguments?.unwrap_or_default()))
}

fn read_expectation(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Option<Expectation> {
    use TrialVerdict::{Denied, Signed, Waiting};

    let verdict = table.required("expect", problems, |v, p| {
        let text = v.text(p)?;
        let verdict = [Signed, Waiting, Denied].into_iter().find(|it| it.as_str() == text);
        verdict.or_else(|| v.fault("expected \"signed\", \"waiting\" or \"denied\"", p))
    });

    let applicable: [(&str, &[TrialVerdict]); 5] = [
        ("delay", &[Signed, Waiting]),
        ("until", &[Signed, Waiting]),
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
    let until_ms = table.optional("until", problems, Value::instant);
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
        delay: match (verdict?, delay?, until_ms?) {
            (Signed, None, None) => Some(Period::ZERO),
            (_, delay, _) => delay,
        },
        until_ms: until_ms?,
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
