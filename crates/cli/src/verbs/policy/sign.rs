//! `quorate policy sign`: compares locally, shows the changes, asks for confirmation, then signs.
//!
//! The previous version may come from anywhere: it is trusted only if it has the hash that the new
//! document names.

use std::time::Duration;

use quorate_policy::{
    document::{
        Document, PolicyHash,
        compare::{Difference, compare, describe},
        restriction,
    },
    id::{ClusterId, PolicyId},
    statement::{PolicyConsent, Statement},
};
use serde_json::{Value, json};

use super::{changes, read, restriction::RestrictionDocument, warnings};
use crate::{
    args::{PolicySignArgs, people::PolicySignFlags},
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    people::{self, Signing},
    terminal,
};

/// The timeout for the coordinator. It is short because approvers also sign offline.
pub(super) const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The document that was shown to the signer for consent.
struct ReviewedDocument {
    cluster: ClusterId,
    policy_id: PolicyId,
    version: u64,
    hash: PolicyHash,
    comparison: Option<Value>,
    warnings: Vec<String>,
}

async fn show_version(
    context: &Context,
    args: &PolicySignArgs,
    flags: &PolicySignFlags,
) -> Result<ReviewedDocument, Fail> {
    let (bytes, document) = read(&args.document)?;
    let (previous, not_compared) = previous(context, &document, flags).await?;
    let comparison = show(context, previous.as_ref(), &document)?;
    let mut warnings = warnings::of(context, previous.as_ref(), &document).await;
    warnings.extend(not_compared);
    Ok(ReviewedDocument {
        cluster: document.cluster_id().clone(),
        policy_id: document.policy_id().clone(),
        version: document.version(),
        hash: PolicyHash::of(&bytes),
        comparison,
        warnings,
    })
}

fn show_restriction(context: &Context, text: &RestrictionDocument) -> ReviewedDocument {
    let it = &text.restriction;
    context.output.must_see(&format!(
        "You are about to sign a restriction of policy {}. It takes effect immediately, and removing it needs the loosening quorum:",
        it.policy_id
    ));
    context.output.must_read(&[it.measure.to_string()]);
    ReviewedDocument {
        cluster: it.cluster_id.clone(),
        policy_id: it.policy_id.clone(),
        version: restriction::VERSION,
        hash: PolicyHash::of(&text.bytes),
        comparison: None,
        warnings: Vec::new(),
    }
}

pub(in crate::verbs) async fn run(
    context: &Context,
    args: &PolicySignArgs,
    flags: &PolicySignFlags,
) -> Result<Reply, Fail> {
    let ReviewedDocument { cluster, policy_id, version, hash, comparison, warnings } =
        match RestrictionDocument::read(&args.document)? {
            Some(text) => show_restriction(context, &text),
            None => show_version(context, args, flags).await?,
        };
    context.output.must_see(&format!("hash       {hash}"));
    // Print warnings last, so that a long document does not scroll them away.
    for warning in &warnings {
        context.output.must_see(&format!("warning    {warning}"));
    }
    // With --ssh-signature, the signing has already happened.
    let asks = !flags.yes && args.person.ssh_signature.is_none() && terminal::is_attended();
    if asks && terminal::ask("Type `sign` to sign it: ").await?.as_deref() != Some("sign") {
        return Err(Fail::new(Exit::Interrupted, "nothing was signed"));
    }
    let fresh = || {
        let cluster = cluster.as_str();
        let common = people::common(cluster, &args.person.person, &args.person.credential)?;
        Ok(Statement::Policy(PolicyConsent {
            common,
            policy_id: policy_id.to_string(),
            version,
            policy: *hash.as_bytes(),
        }))
    };
    let check = |statement: &Statement| match statement {
        Statement::Policy(consent) if &consent.policy == hash.as_bytes() => Ok(()),
        _ => Err(Fail::invalid("the signed body is not for this document")),
    };
    match people::sign(&args.person, fresh, check)? {
        Signing::Done(signed) => {
            let out = args.out.clone().unwrap_or_else(|| {
                args.document.with_extension(format!("{}.statement", args.person.person))
            });
            let wrote = people::write_statement(&out, &signed)?;
            let human = format!(
                "signed {hash} as {}\n{wrote} {}\ninstall it when enough approvers have signed:\n  quorate policy activate {} --statement {} --statement …",
                signed.person(),
                out.display(),
                args.document.display(),
                out.display()
            );
            let json = json!({"hash": hash.to_string(), "person": signed.person(), "statement": out, "comparison": comparison, "warnings": warnings});
            Ok(Reply::new(human, json))
        }
        Signing::Written => {
            let body = args.person.ssh_body.clone().unwrap_or_default();
            let command = people::ssh_command(&body);
            Ok(Reply::new(
                format!(
                    "wrote {}; sign it with\n  {command}\nand run this command again with --ssh-signature",
                    body.display()
                ),
                json!({"body": body, "sign_with": command, "comparison": comparison, "warnings": warnings}),
            ))
        }
    }
}

/// Returns the previous version, or a warning if there is one but it is unavailable.
async fn previous(
    context: &Context,
    document: &Document,
    flags: &PolicySignFlags,
) -> Result<(Option<Document>, Option<String>), Fail> {
    if let Some(path) = &flags.previous {
        let (bytes, previous) = read(path)?;
        if document.prev_hash() != Some(&PolicyHash::of(&bytes)) {
            let message = format!("{} is not the document that prev_hash names", path.display());
            return Err(Fail::invalid(message).hint(
                "pass the exact file that was signed as the previous version, or omit --previous",
            ));
        }
        return Ok((Some(previous), None));
    }
    let Some(hash) = document.prev_hash() else {
        return Ok((None, None));
    };
    let version = document.version().saturating_sub(1);
    let why = match tokio::time::timeout(FETCH_TIMEOUT, fetch(context, version, hash)).await {
        Ok(Ok(previous)) => return Ok((Some(previous), None)),
        Ok(Err(fail)) => fail.message,
        Err(_) => "the coordinator does not answer".to_owned(),
    };
    // Keep it on one line: the text may come from the coordinator.
    let why = crate::output::printable(&why);
    let warning = format!(
        "cannot compare with version {version}, so changes are not highlighted; pass that document with --previous FILE ({why})"
    );
    Ok((None, Some(warning)))
}

async fn fetch(context: &Context, version: u64, hash: &PolicyHash) -> Result<Document, Fail> {
    let info = context.connect("client").await?.policy(version).await?;
    if PolicyHash::of(&info.document) != *hash {
        return Err(Fail::invalid("the coordinator's document does not match prev_hash"));
    }
    Document::parse(&info.document).map_err(Fail::invalid)
}

/// Shows the changes, or the whole document if there is no previous version. Returns the comparison
/// as JSON.
fn show(
    context: &Context,
    previous: Option<&Document>,
    document: &Document,
) -> Result<Option<Value>, Fail> {
    let output = context.output;
    let about = format!(
        "You are about to sign version {} of policy {}.",
        document.version(),
        document.policy_id()
    );
    let Some(previous) = previous else {
        output.must_see(&format!("{about} Its full content:"));
        output.must_read(&Vec::from_iter(describe(document).iter().map(Difference::to_string)));
        return Ok(None);
    };
    let comparison = compare(previous, document);
    output.must_see(&format!("{about} Its changes:"));
    output.must_read(&changes::lines(&comparison));
    output.must_see(&changes::needs(&comparison, document)?);
    Ok(Some(changes::object(&comparison)))
}
