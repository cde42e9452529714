//! `quorate cert sign` with the file from `cert fetch`.

use std::path::Path;

use quorate_founding::authority::{
    ClusterDir, Decision, Exceptions, Holder, Renewals, format_time,
};
use quorate_policy::document::PolicyHash;
use serde_json::json;

use super::confirm;
use crate::{
    args::setup::CertSignArgs,
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, shell_word},
};

pub(super) fn run(
    context: &Context,
    ca: &ClusterDir,
    args: &CertSignArgs,
    path: &Path,
    policy: &str,
    requests: &[String],
) -> Result<Reply, Fail> {
    let exceptions = Exceptions { include: &args.include, exclude: &args.exclude };
    let mut renewals = Renewals::decide(ca, path, policy, requests, exceptions)?;
    let hash = hex::encode(PolicyHash::of(policy.as_bytes()).as_bytes());
    let mut human = describe(&renewals, &hash);
    if !args.yes {
        let question = "Check that this is the policy in force, and that every holder to renew still belongs to the cluster.";
        confirm(context, &format!("{human}{question}"))?;
    }

    let number = renewals.sign(args.days)?;
    let Renewals { decisions, invalid, out, policy_version, .. } = &renewals;
    let signed = decisions
        .iter()
        .filter(|(_, decision)| matches!(decision, Decision::Renew(_) | Decision::Repeat));
    let list_end = ca.revocations()?.next_update;
    human.push_str(&format!(
        "wrote {} certificates and revocation list {number}, which is good until {}\n\
         Take the public file to a host that reaches the coordinator, and run\n  quorate cert publish {}",
        signed.count(),
        format_time(list_end),
        shell_word(out)
    ));

    let mut rows = Vec::new();
    for (Holder { name, kind, present, .. }, decision) in decisions {
        rows.push(json!({
            "who": name, "kind": kind.to_string(), "decision": word(decision).to_lowercase(),
            "reason": reason(decision), "serial": present.serial.to_string(), "not_after": present.not_after,
        }));
    }
    let json = json!({
        "holders": rows, "invalid": invalid, "file": out.to_string_lossy(), "number": number,
        "next_update": list_end, "policy_version": policy_version, "policy_hash": hash,
    });
    let is_clean =
        invalid.is_empty() && decisions.iter().all(|(_, decision)| reason(decision).is_none());
    Ok(Reply::new(human, json).exit(if is_clean { Exit::Done } else { Exit::CheckFailed }))
}

fn describe(renewals: &Renewals<'_>, policy_hash: &str) -> String {
    let version = renewals.policy_version;
    let mut text =
        format!("the coordinator reports policy version {version}, hash {policy_hash}\n");
    for (Holder { kind, name, present, .. }, decision) in &renewals.decisions {
        let until = format_time(present.not_after);
        let reason = reason(decision).map(|reason| format!(": {reason}")).unwrap_or_default();
        text.push_str(&format!(
            "{kind:<9} {name:<16} expires {until}  {}{reason}\n",
            word(decision)
        ));
    }
    text.extend(renewals.invalid.iter().map(|line| format!("REFUSED   {line}\n")));
    text
}

const fn word(decision: &Decision) -> &'static str {
    match decision {
        Decision::Renew(_) => "renew",
        Decision::Repeat => "signed before",
        Decision::Refuse(_) => "REFUSED",
        Decision::Excluded => "excluded",
        Decision::NoRequest => "no request",
    }
}

fn reason(decision: &Decision) -> Option<&str> {
    if let Decision::Refuse(reason) = decision { Some(reason) } else { None }
}
