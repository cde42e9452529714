//! `quorate policy try` and `quorate policy test`: payments under a draft, without keys or a cluster.

use std::path::Path;

use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    document::Document,
    time::{Period, format_utc},
    trial::{
        Outcome, Payment, Trial, TrialVerdict,
        cases::{Case, Cases, Failure},
        operation::{Calldata, Operation},
    },
};
use serde_json::{Value, json};

use super::{document_errors, eval, read_draft};
use crate::{
    args::policy_trial::{PolicyTestArgs, PolicyTryArgs},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::budgets::relabel,
};

pub(in crate::verbs) fn try_payment(
    context: &Context,
    args: &PolicyTryArgs,
) -> Result<Reply, Fail> {
    let policy = read_draft(context, &args.document)?.document;
    if args.gate.is_none()
        && let Some(gate) = policy.gate()
    {
        context.output.note(&format!("assuming that risk gate {} says go", gate.id()));
    }

    let payment = Payment {
        initiator: args.initiator.clone(),
        wallet: args.wallet.clone(),
        operation: operation(args),
        amount: args.amount.clone().unwrap_or_default(),
        gate: args.gate,
        public_key: args.public_key.clone(),
        to: args.to.clone(),
        listed_in: args.listed_in.clone(),
        ..Payment::default()
    };

    // Otherwise the wait for a rule's hours would be shown in milliseconds.
    let now_ms = now_ms()?;
    let whole_second_ms = now_ms.saturating_sub(now_ms % 1000);
    let mut trial = Trial::new(&policy, args.at.unwrap_or(whole_second_ms));
    let approved_after = args.approved_after.unwrap_or_default();
    let outcome = trial.pay(&payment, &args.approved_by, approved_after).map_err(Fail::invalid)?;

    let exit = match outcome.verdict {
        TrialVerdict::Signed => Exit::Done,
        TrialVerdict::Waiting => Exit::Waiting,
        TrialVerdict::Denied => Exit::Denied,
    };
    Ok(Reply::new(describe(&policy, &outcome).join("\n"), outcome_object(&outcome)).exit(exit))
}

pub(in crate::verbs) fn test(context: &Context, args: &PolicyTestArgs) -> Result<Reply, Fail> {
    let policy = read_draft(context, &args.document)?.document;
    let mut lines = Vec::new();
    let mut objects = Vec::new();
    let mut failed = 0_usize;
    for path in &args.cases {
        let bytes = bounded::read(path, bounded::POLICY_FILE)?;
        let file = Cases::parse(&bytes)
            .map_err(|error| Fail { exit: Exit::Invalid, ..document_errors(path, &error) })?;

        let mut trial = file.trial(&policy);
        for case in &file.cases {
            let place = format!("{}:{}", path.display(), case.line);
            let failure = case
                .run(&mut trial)
                .map_err(|error| Fail::invalid(format_args!("{place}: {error}")))?;

            match &failure {
                None => lines.push(format!("ok      {}", case.name)),
                Some(failure) => {
                    failed = failed.saturating_add(1);
                    lines.extend(failure_lines(&policy, case, &place, failure));
                }
            }
            objects.push(case_object(path, case, failure.as_ref()));
        }
    }

    let passed = objects.len().saturating_sub(failed);
    lines.push(format!("{passed} passed, {failed} failed"));
    let json = json!({"passed": passed, "failed": failed, "cases": objects});
    let exit = if failed == 0 { Exit::Done } else { Exit::CheckFailed };
    Ok(Reply::new(lines.join("\n"), json).exit(exit))
}

/// Returns the request that the options describe, unless it is a transfer.
fn operation(args: &PolicyTryArgs) -> Option<Operation> {
    if let Some(contract) = &args.contract {
        let calldata = match &args.function {
            Some(function) => Calldata::Function(function.clone(), args.argument.clone()),
            None => Calldata::Hex(args.data.clone().unwrap_or_default()),
        };
        return Some(Operation::Call(contract.clone(), calldata));
    }

    let operations = [
        args.allowance.clone().map(Operation::Allowance),
        args.permit.clone().map(Operation::Permit),
        args.raw.clone().map(Operation::Raw),
        args.message.clone().map(Operation::Message),
        args.typed_data.clone().map(Operation::TypedData),
    ];
    operations.into_iter().flatten().next()
}

/// Returns the verdict and its reasons as lines.
fn describe(policy: &Document, outcome: &Outcome) -> Vec<String> {
    let verdict = outcome.verdict.as_str();
    let mut lines = vec![match outcome.delay {
        Period::ZERO => verdict.to_owned(),
        delay => format!("{verdict} after a wait of {}", delay.in_words()),
    }];
    lines.extend(outcome.reasons.iter().map(|reason| relabel(Some(policy), format!("  {reason}"))));
    if let Some(until_ms) = outcome.until_ms {
        lines.push(format!("  the wait ends at {}", format_utc(until_ms)));
    }
    if outcome.verdict == TrialVerdict::Signed && !outcome.unasked.is_empty() {
        lines.push(format!("  it needs no approval of {}", outcome.unasked.join(", ")));
    }
    lines
}

fn failure_lines(policy: &Document, case: &Case, place: &str, failure: &Failure) -> Vec<String> {
    let repetition = failure.repetition.map(|number| format!(", payment {number}"));
    let mut details = Vec::new();
    for difference in &failure.differences {
        details.push(format!("- {}: {}", difference.key, difference.expected));
        details.push(format!("+ {}: {}", difference.key, difference.actual));
    }
    details.extend(describe(policy, &failure.outcome).into_iter().skip(1));

    let heading = format!("FAILED  {} ({place}{})", case.name, repetition.unwrap_or_default());
    [heading].into_iter().chain(details.iter().map(|line| format!("        {line}"))).collect()
}

/// The JSON form of an outcome.
pub(in crate::verbs) fn outcome_object(outcome: &Outcome) -> Value {
    json!({
        "verdict": outcome.verdict.as_str(),
        "reasons": eval::reasons(&outcome.reasons),
        "groups": eval::groups(&outcome.groups),
        "delay_ms": outcome.delay.as_ms(),
        "until_ms": outcome.until_ms,
        "unasked": outcome.unasked,
    })
}

fn case_object(path: &Path, case: &Case, failure: Option<&Failure>) -> Value {
    let failure = failure.map(|failure| {
        let differences = failure.differences.iter().map(|difference| {
            json!({"key": difference.key, "expected": difference.expected, "actual": difference.actual})
        });
        json!({
            "differences": Value::from_iter(differences),
            "outcome": outcome_object(&failure.outcome),
            "repetition": failure.repetition,
        })
    });
    let file = path.display().to_string();
    json!({"file": file, "line": case.line, "name": case.name, "failure": failure})
}
