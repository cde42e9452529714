//! Key operations (orders): shows them, has approvers sign them, and follows them to completion.

mod retirement;
mod sheet;

use std::{
    io::{self, IsTerminal as _},
    path::Path,
};

use quorate_client::{Client, ceremony};
use quorate_policy::{
    governance::KeyOperation,
    statement::{SignedStatement, Statement},
};
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::{OrderKey, OrderStatus},
};
use serde_json::{Value, json};

use crate::{
    args::OrderArgs,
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
    let mut human: String = orders.iter().map(line).collect();
    if orders.is_empty() {
        human.push_str("no key operations");
    }
    let orders: Vec<Value> = orders.iter().map(object).collect();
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
    Ok(status_reply(&client.cancel_order(id(&order)?).await?))
}

/// Finds the single order whose id has this prefix.
///
/// # Errors
/// No order or several match, or the coordinator is unreachable.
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

fn id(order: &OrderStatus) -> Result<[u8; 32], Fail> {
    order.request_id[..]
        .try_into()
        .map_err(|_| Fail::new(Exit::Security, "the coordinator sent an invalid order id"))
}

/// Shows the summary of an order.
pub(crate) fn read_out(context: &Context, matter: &KeyOperation) {
    context.output.must_see(&format!("Summary of this {} operation:", matter.word()));
    for (number, line) in (1_u32..).zip(matter.lines()) {
        context.output.must_see(&format!("{number:>4}  {line}"));
    }
}

/// Shows a locally drafted order, has it signed and submits it.
///
/// # Errors
/// No signer is given, or the coordinator or a node refuses the order.
pub(crate) async fn place(
    context: &Context,
    client: &Client,
    matter: &KeyOperation,
    args: &OrderArgs,
) -> Result<Reply, Fail> {
    // A body signed with ssh-keygen was drafted by an earlier run, so only its request id differs.
    show_and_sign(context, client, matter, args, sheet::equal_except_request_id).await
}

async fn show_and_sign(
    context: &Context,
    client: &Client,
    matter: &KeyOperation,
    args: &OrderArgs,
    same: fn(&KeyOperation, &KeyOperation) -> bool,
) -> Result<Reply, Fail> {
    let cluster = context.cluster_file()?;
    sheet::check_node_indexes(matter, &cluster)?;

    let person = args.person();
    let statement = match &person {
        Some(person) => Some(match (&person.ssh_body, &person.ssh_signature) {
            (Some(body), Some(_)) => {
                Statement::parse(&bounded::read(body, bounded::STATEMENT_FILE)?)
                    .map_err(|e| Fail::invalid(format_args!("{}: {e}", body.display())))?
            }
            _ => {
                let common =
                    people::common(client.cluster_id(), &person.person, &person.credential)?;
                matter.clone().statement(common)
            }
        }),
        None => None,
    };

    // Compare before showing, so that the text shown is the requested order and exactly what is
    // signed.
    let check = |statement: &Statement| match KeyOperation::of(statement) {
        Some(signed) if same(&signed, matter) => Ok(()),
        _ => Err(Fail::invalid("the signed body is not this order")
            .hint("write a new body with --ssh-body and sign that one")),
    };
    let text = match &statement {
        Some(statement) => {
            check(statement)?;
            sheet::lines(statement)
        }
        None => sheet::body(matter, client.cluster_id()),
    };

    let asks = !args.dry_run && !args.yes && args.ssh_body.is_none();
    match sheet::refresh_details(matter).filter(|_| asks) {
        Some(details) => {
            for line in &details {
                context.output.must_see(line);
            }
            read_out(context, matter);
            context.output.note("--dry-run shows the full text that is signed");
        }
        None => show_full_text(context, matter, &text),
    }
    if let KeyOperation::Retire(matter) = matter {
        retirement::warn(context, client, matter).await;
    }

    if args.dry_run {
        return Ok(Reply::new(
            "nothing was signed or sent",
            json!({
                "dry_run": true, "kind": matter.word(), "lines": matter.lines(), "text": text,
                "order": sheet::object(matter),
            }),
        ));
    }

    let (Some(person), Some(statement)) = (person, statement) else {
        return Err(
            Fail::new(Exit::Usage, "no signer given").hint("pass --person and --credential")
        );
    };
    context.announce_signer();
    confirm(args, matter)?;

    let signed = match people::sign(context, &person, || Ok(statement), check)? {
        Signing::Done(signed) => *signed,
        Signing::Written => {
            let body = person.ssh_body.clone().unwrap_or_default();
            let command = people::ssh_command(&body);
            return Ok(Reply::new(
                format!(
                    "wrote {}; sign it with\n  {command}\nand run this command again with --ssh-signature",
                    body.display()
                ),
                json!({"body": body, "sign_with": command}),
            ));
        }
    };

    if let Some(path) = &args.out {
        let wrote = people::write_statement(path, &signed)?;
        return Ok(Reply::new(
            format!(
                "{wrote} {}\nthe next approver signs with: quorate proposal sign --statement {file} --person … --out FILE\n\
                 send all files with: quorate proposal send {file} …",
                path.display(),
                file = shell_word(path)
            ),
            json!({"statement": path, "order": hex::encode(matter.request())}),
        ));
    }

    let order = client.submit_order(&[signed], false).await?;
    follow(context, client, order, !args.no_wait).await
}

/// Shows the full text on standard error, so that it is visible with `--json` too. Lines are
/// numbered so that two people can compare them by phone.
fn show_full_text(context: &Context, matter: &KeyOperation, text: &[String]) {
    let output = context.output;
    output.must_see(&format!("Full text to sign for this {} operation:", matter.word()));
    for (number, line) in (1_u32..).zip(text) {
        output.must_see(&format!("{number:>4}  {line}"));
    }
}

/// Asks before signing. Signing a body with ssh-keygen is a deliberate step of its own, so only a
/// retirement, which is final, also asks before that body is written, and only on a terminal.
fn confirm(args: &OrderArgs, matter: &KeyOperation) -> Result<(), Fail> {
    let asks_before_body = matches!(matter, KeyOperation::Retire(_))
        && args.ssh_signature.is_none()
        && terminal::is_attended();
    let is_confirmed = args.yes || (args.ssh_body.is_some() && !asks_before_body);
    Ok(terminal::confirm(is_confirmed, matter.word())?)
}

/// `quorate proposal sign` for a key operation that another approver has started.
pub(super) async fn sign(context: &Context, args: &OrderArgs, id: &str) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let matter = ceremony::matter(&find(&client, id).await?)?;
    show_and_sign(context, &client, &matter, args, KeyOperation::eq).await
}

/// Signs the order in another approver's statement.
pub(super) async fn sign_file(
    context: &Context,
    args: &OrderArgs,
    id: Option<&str>,
    file: &Path,
) -> Result<Reply, Fail> {
    let (first, shown) = (people::read_statement(file)?, file.display());
    let client = context.connect("operator").await?;
    let prefix = id.unwrap_or_default().to_ascii_lowercase();
    let is_named = |matter: &KeyOperation| hex::encode(matter.request()).starts_with(&prefix);
    let is_ours = first.statement().common().cluster == client.cluster_id();
    let matter = KeyOperation::of(first.statement()).filter(|matter| is_ours && is_named(matter));
    let matter = matter.ok_or_else(|| {
        Fail::invalid(format_args!("{shown} is not a statement for this order and cluster"))
            .hint("pass the file that --out wrote for the order's first signer")
    })?;
    show_and_sign(context, &client, &matter, args, KeyOperation::eq).await
}

/// Submits the statements of one order that were signed elsewhere.
pub(super) async fn submit(
    context: &Context,
    client: &Client,
    statements: &[SignedStatement],
    dry_run: bool,
    no_wait: bool,
) -> Result<Reply, Fail> {
    let order = client.submit_order(statements, dry_run).await?;
    follow(context, client, order, !no_wait && !dry_run).await
}

/// Waits for a running order to finish; an order that still needs signatures is only reported.
async fn follow(
    context: &Context,
    client: &Client,
    order: OrderStatus,
    wait: bool,
) -> Result<Reply, Fail> {
    if !wait || !order.is(OperationState::Running) {
        return Ok(status_reply(&order));
    }
    report_progress(context, client, order).await
}

/// Reports every change of an order until it finishes: as one updating line on a terminal,
/// otherwise one line per change.
async fn report_progress(
    context: &Context,
    client: &Client,
    order: OrderStatus,
) -> Result<Reply, Fail> {
    let live = io::stderr().is_terminal();
    let progress = Progress::spinner(context.output, "starting");
    let mut keys: Vec<OrderKey> = Vec::new();
    let mut last = String::new();
    let mut tell = |text: String| {
        if live {
            progress.message(&text);
        } else if text != last {
            context.output.note(&text);
            last = text;
        }
    };

    let mut end = client
        .watch_order(id(&order)?, |now| {
            if now.is(OperationState::Waiting) {
                tell(format!("waiting for {}", now.missing.join(", ")));
            }
            for key in &now.keys {
                match keys.iter_mut().find(|held| held.key_id == key.key_id) {
                    Some(held) => held.clone_from(key),
                    None => keys.push(key.clone()),
                }
                if !now.is(OperationState::Waiting) {
                    tell(stage(key, now));
                }
            }
        })
        .await?;

    drop(progress);
    end.keys = keys;
    Ok(status_reply(&end))
}

/// Formats one line of live status: `hot: attempt 1, round2 (last reports: node 1 round2, node 2
/// starting, node 3 away), 3 of 10 keys done`.
fn stage(key: &OrderKey, order: &OrderStatus) -> String {
    let nodes: Vec<String> = key
        .nodes
        .iter()
        .map(|node| {
            let stage = match (node.connected, node.stage.as_str()) {
                (false, _) => "away",
                (true, "") => "starting",
                (true, stage) => stage,
            };
            format!("node {} {stage}", node.node)
        })
        .collect();
    format!(
        "{}: attempt {}, {} (last reports: {}), {} done",
        key.name,
        key.attempt,
        key.stage,
        nodes.join(", "),
        finished_keys(order)
    )
}

/// Formats the number of finished keys: `3 of 10 keys`.
fn finished_keys(order: &OrderStatus) -> String {
    let noun = if order.total == 1 { "key" } else { "keys" };
    format!("{} of {} {noun}", order.finished, order.total)
}

fn line(order: &OrderStatus) -> String {
    let mut line = format!(
        "{:.16} {:<10} {:<9} {}",
        hex::encode(&order.request_id),
        order.kind,
        order.state,
        finished_keys(order)
    );
    if !order.missing.is_empty() {
        line.push_str(&format!(", missing: {}", order.missing.join(", ")));
    }
    line.push('\n');
    line
}

/// Describes an order with the full text that approvers sign, unless it was scheduled.
fn full_reply(order: &OrderStatus, cluster: &str) -> Result<Reply, Fail> {
    if order.statements.is_empty() {
        return Ok(status_reply(order));
    }
    let matter = ceremony::matter(order)?;
    let text = sheet::body(&matter, cluster);
    let mut human = String::from("the text that approvers sign:\n");
    for (number, line) in (1_u32..).zip(&text) {
        human.push_str(&format!("{number:>4}  {line}\n"));
    }
    human.push_str(&describe(order));
    let mut json = object(order);
    if let Value::Object(fields) = &mut json {
        fields.insert("text".to_owned(), text.into());
        fields.insert("ordered".to_owned(), sheet::object(&matter));
    }
    Ok(Reply::new(human, json).exit(exit_of(order)))
}

fn status_reply(order: &OrderStatus) -> Reply {
    Reply::new(describe(order), object(order)).exit(exit_of(order))
}

fn describe(order: &OrderStatus) -> String {
    let name = hex::encode(&order.request_id);
    let mut human = format!("order {name}: {}, {}\n", order.kind, order.state);

    // The keys come first, because the summary may refer to them as listed above.
    for key in &order.keys {
        human.push_str(&format!(
            "  {:<16} {} (epoch {} attempt {})\n",
            key.name, key.stage, key.epoch, key.attempt
        ));
        if let Some(failure) = &key.failure {
            human.push_str(&format!("    {}; {}\n", failure.message, failure.hint));
        }
    }

    for text in &order.lines {
        human.push_str(&format!("  {text}\n"));
    }
    if !order.missing.is_empty() {
        human.push_str(&format!(
            "missing: {}\nthe next approver signs with: quorate proposal sign {:.16}\n",
            order.missing.join(", "),
            name
        ));
    }
    if let Some(failure) = &order.failure {
        human.push_str(&format!("{}\nhint: {}\n", failure.message, failure.hint));
    }
    human
}

fn exit_of(order: &OrderStatus) -> Exit {
    match order.state() {
        Some(OperationState::Waiting) => Exit::Waiting,
        Some(OperationState::Failed | OperationState::Cancelled | OperationState::Expired) => {
            Exit::Ended
        }
        _ => Exit::Done,
    }
}

/// An order's status as JSON.
fn object(order: &OrderStatus) -> Value {
    let keys: Vec<Value> = order
        .keys
        .iter()
        .map(|key| {
            let nodes: Vec<Value> = key
                .nodes
                .iter()
                .map(|node| {
                    json!({
                        "node": node.node, "stage": node.stage, "dealer": node.dealer, "member": node.member,
                        "acked": node.acked, "connected": node.connected,
                    })
                })
                .collect();
            json!({
                "name": key.name, "key_id": hex::encode(&key.key_id), "epoch": key.epoch, "attempt": key.attempt,
                "stage": key.stage, "nodes": nodes, "failure": key.failure.as_ref().map(|f| f.message.clone()),
                "ms": key.ended_ms.saturating_sub(key.started_ms),
            })
        })
        .collect();

    json!({
        "order": hex::encode(&order.request_id), "kind": order.kind, "state": order.state, "lines": order.lines,
        "missing": order.missing, "keys": keys, "total": order.total, "finished": order.finished,
        "failed": order.failed, "failure": order.failure.as_ref().map(|f| f.message.clone()),
    })
}
