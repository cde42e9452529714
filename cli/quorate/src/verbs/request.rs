//! `quorate request`.

mod blockhash;
pub(super) mod list;
mod message;
pub(super) mod prepare;
pub(super) mod report;
pub(super) mod sign_file;
pub(super) mod submit;

use std::time::Duration;

use quorate_client::{Client, Error, Fix, RequestId, State, Status, error::NOT_PROOF};
use quorate_evidence::payload::transfer_of;
use quorate_policy::statement::{Cancel, Statement};
use serde_json::json;

use self::{
    blockhash::LateBlockhash,
    report::{ended_unsigned, exit_of, object, released, unsigned, unsigned_under},
};
use super::{
    budgets, offline, qr,
    transfer::{self, active_policy, cancellation_outcome, unproven},
};
use crate::{
    args::{
        DecideArgs, RequestCommand, RequestStatusArgs, RequestSubmitArgs,
        offline::{Expected, SignOrSend, WithState},
        transfer::TargetState,
    },
    context::Context,
    fail::{Exit, Fail},
    output::{Progress, Reply},
    people::{self, Signing},
};

pub(crate) async fn run(context: &Context, command: RequestCommand) -> Result<Reply, Fail> {
    match command {
        RequestCommand::Submit(WithState { args: RequestSubmitArgs { request, out }, .. }) => {
            match out {
                Some(out) => offline::write_intent(context, &request, &out).await,
                None => submit::run(context, &request).await,
            }
        }
        RequestCommand::Status(args) => status(context, &args).await,
        RequestCommand::Explain(args) => submit::explain(context, &args).await,
        RequestCommand::Cancel(SignOrSend::Sign(args)) => cancel(context, &args).await,
        RequestCommand::Cancel(SignOrSend::Send(file)) => {
            offline::send(context, &Expected::Cancel(file.request), &file.path).await
        }
        RequestCommand::Blockhash(args) => blockhash::put(context, &args).await,
        RequestCommand::List(args) => list::run(context, &args).await,
        RequestCommand::Export(args) => qr::export(context, &args).await,
        RequestCommand::SignFile(args) => sign_file::run(context, &args).await,
        RequestCommand::Qr(command) => qr::run(context, command).await,
    }
}

/// Parses a request id from the command line.
pub(crate) fn parse_id(text: &str) -> Result<RequestId, Fail> {
    text.parse().map_err(|e| {
        Fail::invalid(format_args!("{text}: {e}")).hint("`quorate request list` shows ids")
    })
}

fn missing(flag: &str) -> Fail {
    Fail::new(Exit::Usage, format_args!("{flag} is missing"))
}

/// Describes a request's current state, with its verified signature if it is released.
async fn current(client: &Client, status: Status) -> Result<Reply, Fail> {
    if let Some(id) = transfer_of(&status) {
        return with_transfer(client, &status, id).await;
    }
    let policy = if status.reasons.is_empty() { None } else { active_policy(client).await.ok() };
    if status.state != State::Released {
        let mut reply = unsigned_under(policy.as_ref(), &status);
        if status.state == State::Announced {
            let bounds = budgets::of_request(client, status.id).await;
            for bound in &bounds {
                reply = reply.line(&format!("budget   {}", budgets::sentence(bound)));
            }
            reply = reply.field("budgets", budgets::objects(&bounds));
        }
        return Ok(reply);
    }

    let id = status.id;
    let unverified = unsigned(&status);
    match client.accept(status).await {
        Ok(end) => Ok(released(&end)),
        Err(Error::Fix(Fix::NotAuthorised { message })) => {
            Ok(unverified.line(&format!("not verified: {message}")))
        }
        Err(error) => Err(failed(id, error)),
    }
}

/// Describes a transfer or retry. Its request's state does not say whether it is paid.
async fn with_transfer(client: &Client, status: &Status, id: RequestId) -> Result<Reply, Fail> {
    let transfer = client.transfer(id).await.map_err(|error| unproven(error.into()))?;
    let bounds = transfer::report::budgets_of(client, &transfer).await;
    let mut human = transfer::report::text(client, &transfer, &bounds).await;
    if status.id != id && ended_unsigned(status) {
        human.push_str(&format!("\nretry {} is {}: {}", status.id, status.state, status.why()));
    }

    let exit = match transfer::exit_of(&transfer, TargetState::Final) {
        Exit::Ended if status.state == State::Denied => Exit::Denied,
        exit => exit,
    };
    let mut reply = Reply::new(human, object(status))
        .field("transfer", transfer::report::object(&transfer))
        .field("budgets", budgets::objects(&bounds));
    if ended_unsigned(status) && !transfer.is_closing_verified {
        reply = reply.field("warning", NOT_PROOF.into());
    }
    Ok(reply.exit(exit))
}

/// Converts an error about a submitted request, and adds the id by which to follow it.
fn failed(id: RequestId, error: Error) -> Fail {
    let is_denied = matches!(error, Error::Fix(Fix::Denied { .. }));
    let generic = error.next_step();
    let mut fail = Fail::from(error);
    fail.message = format!("request {id}: {}", fail.message);
    if is_denied {
        let remedies = fail.hint.take().filter(|hint| hint != generic);
        return fail.hint(match remedies {
            Some(remedies) => format!("{remedies}; {NOT_PROOF}"),
            None => NOT_PROOF.to_owned(),
        });
    }
    fail
}

async fn status(context: &Context, args: &RequestStatusArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let id = parse_id(&args.request.id)?;
    match args.wait {
        Some(seconds) => {
            let late = LateBlockhash::of(args.late.blockhash_from.as_deref(), &args.initiator);
            wait(context, &client, id, seconds, late).await
        }
        None => current(&client, client.status(id).await?).await,
    }
}

async fn wait(
    context: &Context,
    client: &Client,
    id: RequestId,
    seconds: u64,
    late: Option<LateBlockhash<'_>>,
) -> Result<Reply, Fail> {
    if let Some(transfer) = client.status(id).await.ok().as_ref().and_then(transfer_of) {
        client.wait_for_transfer(transfer, Duration::from_secs(seconds)).await?;
        return current(client, client.status(id).await?).await;
    }
    if let Some(late) = late {
        return blockhash::wait(context, client, id, seconds, late).await;
    }

    let progress = Progress::spinner(context.output, "waiting");
    let mut is_transfer = false;
    let on_status = |status: &Status| {
        is_transfer |= transfer_of(status).is_some();
        progress.message(&progress_line(status));
    };
    let end = client.wait_with(id, Duration::from_secs(seconds), on_status).await;
    drop(progress);

    // The status call above failed, so only now is this known to be a transfer. The end of its
    // request proves nothing.
    if is_transfer {
        let status = client.status(id).await.map_err(|error| unproven(error.into()))?;
        return current(client, status).await;
    }
    let end = end.map_err(|error| failed(id, error))?;
    Ok(released(&end))
}

/// A one-line status of a request.
fn progress_line(status: &Status) -> String {
    format!("{}: {}", status.state, status.why())
}

async fn cancel(context: &Context, args: &DecideArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let id = parse_id(&args.request.id)?;

    let fresh = || {
        let common =
            people::common(client.cluster_id(), &args.person.person, &args.person.credential)?;
        Ok(Statement::Cancel(Cancel { common, request: *id.as_bytes() }))
    };
    let check = |statement: &Statement| match statement {
        Statement::Cancel(cancel) if &cancel.request == id.as_bytes() => Ok(()),
        _ => Err(Fail::invalid("the statement does not cancel this request")),
    };

    let Signing::Done(signed) = people::sign(context, &args.person, fresh, check)? else {
        return Ok(ssh_body_written(args));
    };
    if let Some(path) = &args.out {
        let wrote = people::write_statement(path, &signed)?;
        return Ok(Reply::new(format!("{wrote} {}", path.display()), json!({"statement": path})));
    }

    let status = client.cancel(id, &signed).await?;
    if transfer_of(&status) == Some(id) {
        let transfer = client.transfer(id).await.map_err(|error| unproven(error.into()))?;
        let (exit, outcome) = cancellation_outcome(&transfer);
        let reply = unsigned(&status).field("transfer", transfer::report::object(&transfer));
        return Ok(reply.line(outcome).exit(exit));
    }

    let exit = if status.state == State::Cancelled { Exit::Done } else { exit_of(status.state) };
    Ok(unsigned(&status).exit(exit))
}

/// Explains the next step after a body was written for `ssh-keygen`.
pub(crate) fn ssh_body_written(args: &DecideArgs) -> Reply {
    let body = args.person.ssh_body.clone().unwrap_or_default();
    let command = people::ssh_command(&body);
    Reply::new(
        format!(
            "wrote {}; sign it with\n  {command}\nand run this command again with --ssh-signature {}.sig",
            body.display(),
            body.display()
        ),
        json!({"body": body, "sign_with": command}),
    )
}
