//! `quorate request submit` and its dry run.

use std::path::Path;

use quorate_client::{Client, Error, Prepared, RequestId, Status};
use quorate_policy::{chain::families, intent::SignedIntent};

use super::{
    LateBlockhash, active_policy, current, failed, parse_id, prepare::prepare, report::describe,
    wait,
};
use crate::{args::SubmitArgs, bounded, context::Context, disk, fail::Fail, output::Reply};

/// `quorate request submit`. Repeating the command follows the request of the first run.
pub(in crate::verbs) async fn run(context: &Context, args: &SubmitArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let mut prepared = prepare(context, &client, args).await?;
    let replaced = check_replacement(context, &client, &prepared, args).await?;
    if let Some(path) = &args.save {
        prepared = saved(context, path, prepared)?;
    }
    let end = send(context, &client, &prepared, replaced, args).await;
    end.map_err(|mut fail| {
        if let Some(id) = replaced
            && !fail.message.contains(&id.to_string())
        {
            fail.message.push_str(&format!(
                "; it replaces request {id}, which may be signed and can still be confirmed"
            ));
        }
        fail
    })
}

/// Returns the request that `--replace` names, after checking that the chain cannot confirm both.
async fn check_replacement(
    context: &Context,
    client: &Client,
    prepared: &Prepared,
    args: &SubmitArgs,
) -> Result<Option<RequestId>, Fail> {
    let Some(id) = args.replace.as_deref().map(parse_id).transpose()? else { return Ok(None) };
    client.check_replacement(prepared, id).await?;

    // The warning is advice, so it is skipped if the coordinator does not answer.
    if let Ok(earlier) = client.status(id).await
        && id != prepared.id()
        && is_underpriced(&earlier, prepared)
    {
        context.output.must_see(&format!(
            "warning: transaction pools that hold request {id} will reject this replacement as underpriced; raise both the maximum fee and the priority fee by at least 10%"
        ));
    }
    Ok(Some(id))
}

fn is_underpriced(earlier: &Status, replacement: &Prepared) -> bool {
    let Ok(old) = SignedIntent::decode(&earlier.signed_intent) else { return false };
    let Ok(new) = SignedIntent::decode(replacement.as_bytes()) else { return false };
    families()
        .any(|family| family.is_underpriced_replacement(&old.intent().raw_tx, &new.intent().raw_tx))
}

/// Saves the intent, or returns the one that an earlier run saved there for the same payment.
fn saved(context: &Context, path: &Path, prepared: Prepared) -> Result<Prepared, Fail> {
    if path.is_file()
        && let Ok(bytes) = bounded::read(path, bounded::TRANSACTION_FILE)
        && let Ok(earlier) = Prepared::from_bytes(&bytes)
        && earlier.is_same_payment(&prepared)
    {
        let note = format!("{}: sending the saved intent again", path.display());
        context.output.note(&note);
        return Ok(earlier);
    }
    disk::write_new(path, prepared.as_bytes())?;
    Ok(prepared)
}

/// Submits a request, or returns the earlier one with its idempotency key and transaction.
pub(super) async fn submit_or_find(
    context: &Context,
    client: &Client,
    prepared: &Prepared,
) -> Result<Status, Fail> {
    let submitted = client.submit_or_find(prepared).await;
    let status = submitted.map_err(|error| match error {
        // The request may have arrived although its answer did not.
        Error::Retry(_) => failed(prepared.id(), error),
        other => other.into(),
    })?;

    let id = status.id;
    if id != prepared.id() {
        context.output.note(&format!(
            "request {id} has this idempotency key and the same transaction; following it"
        ));
    }
    Ok(status)
}

async fn send(
    context: &Context,
    client: &Client,
    prepared: &Prepared,
    replaced: Option<RequestId>,
    args: &SubmitArgs,
) -> Result<Reply, Fail> {
    let mut status = submit_or_find(context, client, prepared).await?;
    let id = status.id;

    if let Some(seconds) = args.wait {
        let late = LateBlockhash::of(args.late.blockhash_from.as_deref(), &args.initiator);
        return wait(context, client, id, seconds, late).await;
    }

    // The coordinator links versions only while the earlier one is live.
    if status.replaces.is_none() && replaced != Some(id) {
        status.replaces = replaced;
    }
    current(client, status).await
}

/// `quorate request explain`.
pub(super) async fn explain(context: &Context, args: &SubmitArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let prepared = prepare(context, &client, args).await?;
    check_replacement(context, &client, &prepared, args).await?;
    let status = client.explain(&prepared).await?;
    Ok(describe(active_policy(&client).await.ok().as_ref(), &status))
}
