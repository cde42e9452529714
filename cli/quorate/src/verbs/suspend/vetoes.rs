//! Lists the waiting changes that a suspended credential signed, with the commands that veto them.
//!
//! A change with a `version` is a loosening of the policy; one without is an unfreeze.

use std::path::Path;

use quorate_client::Client;
use quorate_policy::{
    document::Document,
    governance::{Change, classify},
    records::GovernanceRecord,
    time::format_utc,
};
use quorate_proto::convert::waiting::WaitingChange;
use serde_json::{Value, json};

use crate::{
    args::PersonArgs,
    context::{ACTIVE_VERSION, Context},
    fail::{Exit, Fail},
    output::{Reply, printable, shell_word},
};

/// Adds the list to the reply of a suspension, and sets [`Exit::CheckFailed`] unless the list is
/// known to be empty.
pub(super) async fn add(
    mut reply: Reply,
    context: &Context,
    client: &Client,
    holder: &str,
    credentials: &[&str],
    signer: Option<&PersonArgs>,
) -> Reply {
    let changes = match waiting(context, client).await {
        Ok(changes) => changes,
        Err(fail) => {
            let warning = format!(
                "WARNING: the credential is suspended, but the check for waiting changes that it signed failed: {}\n\
                 look for a waiting policy version or unfreeze, and veto it",
                printable(&fail.message)
            );
            return reply.line(&warning).field("waiting", Value::Null).exit(Exit::CheckFailed);
        }
    };

    // A suspended credential cannot sign a veto.
    let signer = signer
        .filter(|signer| signer.person != holder || !credentials.contains(&&*signer.credential));
    let mut objects = Vec::new();
    for change in changes {
        let mut suspects = credentials.to_vec();
        suspects.retain(|credential| change.is_signed_by(holder, credential) != Some(false));
        let Some(credential) = suspects.first() else { continue };
        let signed = change.is_signed_by(holder, credential);
        let verb = if signed.is_some() {
            "signed"
        } else {
            "may have signed (reading the signers needs an approver's or operator's certificate)"
        };

        let (kind, what) = match change.version {
            None => ("unfreeze", "a waiting unfreeze".to_owned()),
            Some(version) => {
                ("loosening", format!("policy version {version}, a waiting loosening"))
            }
        };
        let veto = commands(context, change.version, signer);
        reply = reply.exit(Exit::CheckFailed).line(&format!(
            "WARNING: {holder}/{} {verb} {what}. It takes effect at {} unless you veto it:\n  {}",
            suspects.join(" or "),
            format_utc(change.effective_ms),
            veto.join("\n  ")
        ));
        if change.version.is_some() {
            reply = reply.line("if a tightening needs more signers, `policy edit` names them; add one --statement for each");
        }

        objects.push(json!({
            "kind": kind, "version": change.version, "effective_ms": change.effective_ms, "signed": signed, "veto": veto,
        }));
    }
    reply.field("waiting", objects.into())
}

async fn waiting(context: &Context, client: &Client) -> Result<Vec<WaitingChange>, Fail> {
    let info = client.cluster_info().await?;
    let mut changes = Vec::new();
    let version = info.policy.unwrap_or_default().pending_version;
    if version > 0 {
        let active = client.policy(ACTIVE_VERSION).await?;
        let pending = client.policy(version).await?;
        let parse = |bytes: &[u8]| Document::parse(bytes).map_err(Fail::invalid);
        if classify(&parse(&active.document)?, &parse(&pending.document)?).change == Change::Loosen
        {
            changes.extend(WaitingChange::loosening(&pending));
        }
    }

    let freeze = info.freeze.unwrap_or_default();
    if freeze.lifts_ms > 0 {
        let records = records(context).await.unwrap_or_default();
        changes.extend(WaitingChange::unfreeze(&freeze, &records));
    }
    Ok(changes)
}

/// The governance records, which only approvers and operators may read.
async fn records(context: &Context) -> Option<Vec<GovernanceRecord>> {
    let export = context.connect("operator").await.ok()?.records().await.ok()?;
    export.records.iter().map(|record| GovernanceRecord::try_from(record).ok()).collect()
}

/// Returns the veto commands. A new freeze vetoes an unfreeze. Resubmitting the active policy as
/// the next version is a tightening, which replaces a waiting loosening.
pub(super) fn commands(
    context: &Context,
    version: Option<u64>,
    signer: Option<&PersonArgs>,
) -> Vec<String> {
    let word = |text: &str| shell_word(Path::new(text));
    let by = match signer {
        Some(PersonArgs { person, credential, key: Some(key), .. }) => format!(
            "--person {} --credential {} --signing-key {}",
            word(person),
            word(credential),
            shell_word(key)
        ),
        _ => "--person NAME --credential NAME --signing-key FILE".to_owned(),
    };

    let lines = match version {
        None => vec![format!("freeze {by}")],
        Some(version) => {
            let name = format!("veto-{version}");
            vec![
                format!("policy edit {name}.toml --no-editor"),
                format!("policy sign {name}.toml {by} --out {name}.statement"),
                format!("policy activate {name}.toml --statement {name}.statement"),
            ]
        }
    };

    let common = &context.common;
    let mut flags = String::new();
    if common.cluster != Path::new("cluster.toml") {
        flags.push_str(&format!(" --cluster {}", shell_word(&common.cluster)));
    }
    for (name, path) in [("as", &common.identity), ("trust", &common.trust)] {
        if let Some(path) = path {
            flags.push_str(&format!(" --{name} {}", shell_word(path)));
        }
    }
    lines.iter().map(|line| format!("quorate {line}{flags}")).collect()
}
