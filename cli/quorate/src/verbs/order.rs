//! Key operations (orders): shows them, has approvers sign them, and follows them to completion.

mod retirement;
mod sheet;
mod status;

use std::{
    io::{self, IsTerminal as _},
    path::Path,
};

use quorate_client::{Client, Error, ceremony};
use quorate_policy::{
    governance::KeyOperation,
    statement::{SignedStatement, Statement},
};
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::{OrderKey, OrderStatus},
};
use serde_json::{Value, json};

use self::status::{full_reply, status_reply};
use super::freeze;
use crate::{
    args::{OrderArgs, PersonArgs},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Progress, Reply, shell_word},
    people::{self, Signing},
    terminal,
};

/// `quorate proposal list --key-operations`.
pub(super) async fn list(context: &Context, ended: bool, limit: u32) -> Result<Reply, Fail> {
    let orders = context.connect("operator").await?.orders(ended, limit).await?;
    let mut human: String = orders.iter().map(status::line).collect();
    if orders.is_empty() {
        human.push_str("no key operations");
    }
    let orders: Vec<Value> = orders.iter().map(status::object).collect();
    Ok(Reply::new(human, json!({"orders": orders})))
}

/// `quorate proposal show` for a key operation.
pub(super) async fn show(context: &Context, id: &str) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    full_reply(&find(&client, id).await?, client.cluster_id())
}

/// `quorate proposal watch`.
pub(super) async fn watch(context: &Context, id: &str) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let order = find(&client, id).await?;
    report_progress(context, &client, order).await
}

/// `quorate proposal cancel`.
pub(super) async fn cancel(context: &Context, prefix: &str) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let order = find(&client, prefix).await?;
    Ok(status_reply(&client.cancel_order(id_of(&order)?).await?))
}

/// Finds the single order whose id has this prefix.
pub(crate) async fn find(client: &Client, wanted: &str) -> Result<OrderStatus, Fail> {
    let orders = client.orders(true, 1000).await?;
    let prefix = wanted.to_ascii_lowercase();
    let mut found =
        orders.into_iter().filter(|order| hex::encode(&order.request_id).starts_with(&prefix));
    match (found.next(), found.next()) {
        (Some(order), None) => Ok(order),
        _ => Err(Fail::invalid(format_args!("{wanted} does not select exactly one key operation"))
            .hint("`quorate proposal list --ended` lists the key operations")),
    }
}

fn id_of(order: &OrderStatus) -> Result<[u8; 32], Fail> {
    order.request_id[..]
        .try_into()
        .map_err(|_| Fail::new(Exit::Security, "the coordinator sent an invalid order id"))
}

/// Shows the summary of an order.
pub(crate) fn read_out(context: &Context, operation: &KeyOperation) {
    show_numbered(
        context,
        &format!("Summary of this {} operation:", operation.word()),
        &operation.lines(),
    );
}

/// Shows lines on standard error, so that they are visible with `--json` too.
fn show_numbered(context: &Context, heading: &str, lines: &[String]) {
    context.output.must_see(heading);
    for line in sheet::numbered(lines) {
        context.output.must_see(&line);
    }
}

/// Shows a locally drafted order, has it signed and submits it.
pub(crate) async fn place(
    context: &Context,
    client: &Client,
    operation: &KeyOperation,
    args: &OrderArgs,
) -> Result<Reply, Fail> {
    // A body signed with ssh-keygen was drafted by an earlier run, so only its request id differs.
    show_and_sign(context, client, operation, args, sheet::equal_except_request_id).await
}

/// `is_same_order` compares a body that was signed with ssh-keygen to `operation`.
async fn show_and_sign(
    context: &Context,
    client: &Client,
    operation: &KeyOperation,
    args: &OrderArgs,
    is_same_order: fn(&KeyOperation, &KeyOperation) -> bool,
) -> Result<Reply, Fail> {
    let cluster = context.cluster_file()?;
    sheet::check_node_indexes(operation, &cluster)?;

    let person = args.person();
    let statement = person.as_ref().map(|person| statement_of(client, person, operation));
    let statement = statement.transpose()?;

    // Compare before showing, so that the text shown is the requested order and exactly what is
    // signed.
    let check = |statement: &Statement| match KeyOperation::of(statement) {
        Some(signed) if is_same_order(&signed, operation) => Ok(()),
        _ => Err(Fail::invalid("the signed body is not this order")
            .hint("write a new body with --ssh-body and sign that one")),
    };
    let text = match &statement {
        Some(statement) => {
            check(statement)?;
            sheet::lines(statement)
        }
        None => sheet::body(operation, client.cluster_id()),
    };

    let asks = !args.dry_run && !args.yes && args.ssh_body.is_none();
    if asks && let Some(details) = sheet::refresh_details(operation) {
        for line in &details {
            context.output.must_see(line);
        }
        read_out(context, operation);
        context.output.note("--dry-run shows the full text that is signed");
    } else {
        let heading = format!("Full text to sign for this {} operation:", operation.word());
        show_numbered(context, &heading, &text);
    }
    if let KeyOperation::Retire(retirement) = operation {
        retirement::warn(context, client, retirement).await;
    }

    if args.dry_run {
        return Ok(Reply::new(
            "nothing was signed or sent",
            json!({
                "dry_run": true, "kind": operation.word(), "lines": operation.lines(), "text": text,
                "order": sheet::object(operation),
            }),
        ));
    }

    let (Some(person), Some(statement)) = (person, statement) else {
        return Err(
            Fail::new(Exit::Usage, "no signer given").hint("pass --person and --credential")
        );
    };
    context.announce_signer();
    confirm(args, operation)?;

    let Signing::Done(signed) = people::sign(context, &person, || Ok(statement), check)? else {
        return Ok(freeze::written(&person));
    };
    if let Some(path) = &args.out {
        return write_statement(path, &signed, operation);
    }

    submit(context, client, &[*signed], false, args.no_wait).await
}

/// Returns the body that was signed with ssh-keygen, or else a new statement.
fn statement_of(
    client: &Client,
    person: &PersonArgs,
    operation: &KeyOperation,
) -> Result<Statement, Fail> {
    if let (Some(body), Some(_)) = (&person.ssh_body, &person.ssh_signature) {
        return Statement::parse(&bounded::read(body, bounded::STATEMENT_FILE)?)
            .map_err(|error| Fail::invalid(format_args!("{}: {error}", body.display())));
    }
    let common = people::common(client.cluster_id(), &person.person, &person.credential)?;
    Ok(operation.clone().statement(common))
}

fn write_statement(
    path: &Path,
    signed: &SignedStatement,
    operation: &KeyOperation,
) -> Result<Reply, Fail> {
    let wrote = people::write_statement(path, signed)?;
    let human = format!(
        "{wrote} {}\nthe next approver signs with: quorate proposal sign --statement {file} --person … --out FILE\n\
         send all files with: quorate proposal send {file} …",
        path.display(),
        file = shell_word(path)
    );
    Ok(Reply::new(human, json!({"statement": path, "order": hex::encode(operation.request())})))
}

/// Asks before signing. Signing a body with ssh-keygen is a deliberate step of its own, so only a
/// retirement, which is final, also asks before that body is written, and only on a terminal.
fn confirm(args: &OrderArgs, operation: &KeyOperation) -> Result<(), Fail> {
    let asks_before_body = matches!(operation, KeyOperation::Retire(_))
        && args.ssh_signature.is_none()
        && terminal::is_attended();
    let is_confirmed = args.yes || (args.ssh_body.is_some() && !asks_before_body);
    Ok(terminal::confirm(is_confirmed, operation.word())?)
}

/// `quorate proposal sign` for a key operation that another approver has started.
pub(super) async fn sign(context: &Context, args: &OrderArgs, id: &str) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let operation = ceremony::matter(&find(&client, id).await?)?;
    show_and_sign(context, &client, &operation, args, KeyOperation::eq).await
}

/// Signs the order in another approver's statement.
pub(super) async fn sign_file(
    context: &Context,
    args: &OrderArgs,
    id: Option<&str>,
    file: &Path,
) -> Result<Reply, Fail> {
    let first = people::read_statement(file)?;
    let client = context.connect("operator").await?;

    let prefix = id.unwrap_or_default().to_ascii_lowercase();
    let is_named = |operation: &KeyOperation| hex::encode(operation.request()).starts_with(&prefix);
    let is_ours = first.statement().common().cluster == client.cluster_id();
    let operation =
        KeyOperation::of(first.statement()).filter(|operation| is_ours && is_named(operation));
    let operation = operation.ok_or_else(|| {
        Fail::invalid(format_args!(
            "{} is not a statement for this order and cluster",
            file.display()
        ))
        .hint("pass the file that --out wrote for the order's first signer")
    })?;
    show_and_sign(context, &client, &operation, args, KeyOperation::eq).await
}

/// Submits statements of one order, and waits for it to finish if it runs. An order that still
/// needs signatures is only reported.
pub(super) async fn submit(
    context: &Context,
    client: &Client,
    statements: &[SignedStatement],
    dry_run: bool,
    no_wait: bool,
) -> Result<Reply, Fail> {
    let order = client.submit_order(statements, dry_run).await.map_err(may_be_accepted)?;
    if no_wait || dry_run || !order.is(OperationState::Running) {
        return Ok(status_reply(&order));
    }
    report_progress(context, client, order).await
}

fn may_be_accepted(error: Error) -> Fail {
    Fail::from(error).hint_if_unavailable(
        "see `quorate proposal list --ended`; repeat the command if the operation is missing or lacks your signature",
    )
}

/// Reports every change of an order until it finishes: as one updating line on a terminal,
/// otherwise one line per change.
async fn report_progress(
    context: &Context,
    client: &Client,
    order: OrderStatus,
) -> Result<Reply, Fail> {
    let is_terminal = io::stderr().is_terminal();
    let progress = Progress::spinner(context.output, "starting");
    let mut keys: Vec<OrderKey> = Vec::new();
    let mut last = String::new();
    let mut tell = |text: String| {
        if is_terminal {
            progress.message(&text);
        } else if text != last {
            context.output.note(&text);
            last = text;
        }
    };

    let mut end = client
        .watch_order(id_of(&order)?, |update| {
            if update.is(OperationState::Waiting) {
                tell(format!("waiting for {}", update.missing.join(", ")));
            }
            for key in &update.keys {
                match keys.iter_mut().find(|held| held.key_id == key.key_id) {
                    Some(held) => held.clone_from(key),
                    None => keys.push(key.clone()),
                }
                if !update.is(OperationState::Waiting) {
                    tell(status::stage(key, update));
                }
            }
        })
        .await
        .map_err(|error| {
            let id = hex::encode(&order.request_id);
            Fail::from(error).hint_if_unavailable(format_args!(
                "the operation is not cancelled; follow it with `quorate proposal watch {id:.16}`"
            ))
        })?;

    drop(progress);
    end.keys = keys;
    Ok(status_reply(&end))
}
