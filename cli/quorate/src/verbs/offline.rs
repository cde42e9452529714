//! `quorate cluster save-state`, `request submit --out`, and sending a statement that `--out`
//! wrote.

use std::path::Path;

use quorate_client::{RequestId, State};
use quorate_policy::{approval::Decision, statement::Statement};
use serde_json::json;

use super::{cluster::funding::SAVED_STATE_CHALLENGE, decide, freeze, request, suspend};
use crate::{
    args::{
        SubmitArgs,
        offline::{Expected, SaveStateArgs},
    },
    context::Context,
    disk,
    fail::{Exit, Fail},
    offline,
    output::{Reply, shell_word},
    people,
};

pub(super) async fn save_state(context: &Context, args: &SaveStateArgs) -> Result<Reply, Fail> {
    let requests = args.requests.iter().map(|id| request::parse_id(id));
    let requests: Vec<RequestId> = requests.collect::<Result<_, _>>()?;
    let client = context.connect("operator").await?;
    let mut state = client.cluster_state(&requests).await?;
    // Only addresses depend on the reports, so signing must not fail for lack of them.
    state.fitness = client.fitness_evidence(&SAVED_STATE_CHALLENGE).await.ok();
    offline::write_state(&args.out, &state)?;

    let version = state.policy.map(|info| info.version);
    let human = format!(
        "wrote {}; it contains no secret\nsign with it offline by adding: --state {} --out FILE",
        args.out.display(),
        shell_word(&args.out)
    );
    let json =
        json!({"file": args.out.to_string_lossy(), "version": version, "requests": requests.len()});
    Ok(Reply::new(human, json))
}

pub(super) async fn write_intent(
    context: &Context,
    args: &SubmitArgs,
    out: &Path,
) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let prepared = request::prepare::prepare(context, &client, args).await?;
    disk::write_new(out, prepared.as_bytes())?;

    let id = prepared.id().to_string();
    let human = format!(
        "wrote {}: request {id}, not submitted\nsubmit it with:\n  quorate request submit --intent {}",
        out.display(),
        shell_word(out)
    );
    Ok(Reply::new(human, json!({"file": out.to_string_lossy(), "request_id": id})))
}

pub(super) async fn send(
    context: &Context,
    expected: &Expected,
    file: &Path,
) -> Result<Reply, Fail> {
    let signed = people::read_statement(file)?;
    let mismatch = || {
        let file = file.display();
        let kind = signed.statement().kind().first_line();
        Fail::invalid(format_args!("{file} does not match this command; it begins with `{kind}`"))
            .hint("send it with the same subcommand and arguments that wrote it")
    };

    let request_id = |named: &Option<String>, id: [u8; 32]| {
        let id = RequestId::from_bytes(id);
        let named = named.as_deref().map(request::parse_id).transpose()?;
        if named.is_none_or(|named| named == id) { Ok(id) } else { Err(mismatch()) }
    };
    let fits =
        |named: &Option<String>, found: &str| named.as_ref().is_none_or(|named| named == found);

    match (expected, signed.statement()) {
        (Expected::Freeze, Statement::Freeze(_)) => freeze::send(context, &signed).await,
        (Expected::Suspend { holder, credential }, Statement::Suspend(suspension))
            if fits(holder, &suspension.holder) && fits(credential, &suspension.suspended) =>
        {
            suspend::send(context, &signed, &suspension.holder, &suspension.suspended, None).await
        }
        (Expected::Approve(id) | Expected::Reject(id), Statement::Approval(approval))
            if matches!(expected, Expected::Approve(_))
                == (approval.decision == Decision::Approve) =>
        {
            let id = request_id(id, approval.request)?;
            decide::send(&context.connect("client").await?, id, &signed, approval.decision).await
        }
        (Expected::Cancel(id), Statement::Cancel(cancel)) => {
            let id = request_id(id, cancel.request)?;
            let status = context.connect("client").await?.cancel(id, &signed).await?;
            let reply = request::report::unsigned(&status);
            Ok(if status.state == State::Cancelled { reply.exit(Exit::Done) } else { reply })
        }
        _ => Err(mismatch()),
    }
}
