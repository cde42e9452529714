//! `quorate policy eval`: evaluates an intent against a document locally, with an empty ledger.

mod inputs;

use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    document::{PolicyHash, restriction::in_force::with_restrictions},
    evaluate::{
        Explanation, Facts, Fraction, Missing, Reason, explain,
        explanation::{Outflow, outflow_of},
        transfers::is_ready,
    },
    intent::SignedIntent,
    ledger::Ledger,
};
use serde_json::{Value, json};

use super::PolicyFile;
use crate::{
    args::PolicyEvalArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::proposal::read_statements,
};

pub(in crate::verbs) async fn run(context: &Context, args: &PolicyEvalArgs) -> Result<Reply, Fail> {
    let PolicyFile { bytes, document } = PolicyFile::read(&args.document)?;
    let intent = SignedIntent::decode(&bounded::read(&args.intent, bounded::TRANSACTION_FILE)?)
        .map_err(|error| Fail::invalid(format_args!("{}: {error}", args.intent.display())))?;

    let (keys, restrictions) = inputs::collect(context, args, &document, intent.intent()).await?;
    let records: Value =
        restrictions.iter().map(|restriction| restriction.record.to_string()).collect();
    let document = with_restrictions(document, restrictions);
    let approvals = read_statements(&args.approvals)?;

    let now_ms = match &args.at {
        Some(text) => instant("--at", text)?,
        None => now_ms()?,
    };
    let first_seen_ms = match &args.first_seen {
        Some(text) => Some(instant("--first-seen", text)?),
        None => None,
    };

    let ledger = Ledger::default();
    let view = ledger.view(intent.digest());
    let facts = Facts {
        now_ms,
        first_seen_ms,
        frozen: false,
        ledger: &view,
        share_of_limit: Fraction::WHOLE,
    };

    let hash = PolicyHash::of(&bytes);
    let reply = verdict_reply(&explain(&document, &hash, &keys, &intent, &approvals, &facts));
    let reply = reply.field("restrictions", records);
    Ok(match outflow_of(&document, &keys, &intent, now_ms) {
        Some(outflow) => with_outflow(reply, &outflow),
        None => reply,
    })
}

/// Adds the summary, the transfers and the amounts that limits count.
fn with_outflow(reply: Reply, outflow: &Outflow) -> Reply {
    let Outflow { transaction, debits, sweeps, lines, .. } = outflow;
    let transfers = transaction.transfers.iter().enumerate().map(|(index, transfer)| {
        json!({
            "kind": transfer.kind.to_string(), "asset": transfer.asset.to_string(),
            "from": transfer.from.to_string(), "to": transfer.to.to_string(),
            "amount": transfer.amount.to_string(), "sweep": sweeps.binary_search(&index).is_ok(),
        })
    });
    let debits = debits.iter().map(|debit| {
        json!({
            "asset": debit.asset.to_string(), "amount": debit.amount.to_string(),
            "destination": debit.destination.map(|to| to.to_string()),
        })
    });
    reply
        .field("headlines", lines.headlines().into())
        .field("lines", lines.details().into())
        .field("transfers", transfers.collect())
        .field("debits", debits.collect())
        .field("fee_max", transaction.fee_max.to_string().into())
        .field("rent", transaction.rent.to_string().into())
}

fn instant(name: &str, text: &str) -> Result<u64, Fail> {
    quorate_policy::time::instant::parse_instant(text)
        .map_err(|error| Fail::invalid(format_args!("{name} {text}: {error}")))
}

fn verdict_reply(explanation: &Explanation) -> Reply {
    match explanation {
        Explanation::Denied(denied) => {
            let human = format!("denied\n{}", lines(&denied.reasons));
            let json = json!({"verdict": "denied", "reasons": reasons(&denied.reasons)});
            Reply::new(human, json).exit(Exit::Denied)
        }
        Explanation::Needs(needs) if is_ready(needs) => {
            let json = json!({"verdict": "ready", "expires_ms": needs.expires_ms});
            Reply::new("ready: the policy allows the relayer to have it signed", json)
        }
        Explanation::Needs(needs) => {
            let human = format!("not yet\n{}", lines(&needs.reasons));
            let json = json!({
                "verdict": "needs", "reasons": reasons(&needs.reasons), "groups": groups(&needs.groups),
                "not_before_ms": needs.not_before_ms, "expires_ms": needs.expires_ms,
            });
            Reply::new(human, json).exit(Exit::Waiting)
        }
        Explanation::WouldSign { outline, expires_ms } => {
            let rules: Vec<&str> = outline.rules.iter().map(AsRef::as_ref).collect();
            let human =
                format!("would sign, under {}\n{}", rules.join(", "), outline.lines.join("\n"));
            let json = json!({"verdict": "sign", "rules": rules, "expires_ms": expires_ms});
            Reply::new(human, json)
        }
    }
}

fn lines(reasons: &[Reason]) -> String {
    reasons.iter().map(|reason| format!("  {reason}\n")).collect()
}

pub(super) fn groups(groups: &[Missing]) -> Value {
    let object = |missing: &Missing| {
        let candidates: Vec<&str> = missing.candidates.iter().map(AsRef::as_ref).collect();
        json!({
            "group": missing.group.as_str(), "rule": missing.rule.as_str(), "min": missing.min,
            "have": missing.have, "candidates": candidates,
        })
    };
    groups.iter().map(object).collect()
}

pub(super) fn reasons(reasons: &[Reason]) -> Value {
    let object = |reason: &Reason| {
        let rule = reason.rule.as_ref().map(AsRef::<str>::as_ref);
        json!({"code": reason.code.as_str(), "rule": rule, "message": reason.message, "remedy": reason.remedy})
    };
    reasons.iter().map(object).collect()
}
