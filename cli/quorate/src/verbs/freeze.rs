//! `quorate freeze` and `quorate unfreeze`.

use std::{collections::BTreeSet, path::Path};

use quorate_client::{
    Client, Error,
    stops::{deliver_freeze, record_of},
};
use quorate_policy::{
    records::RecordId,
    statement::{
        Freeze, MAX_LIFTED, NamedUnfreeze, SignedStatement, Statement, StatementHeader, Unfreeze,
    },
    time::format_utc,
};
use quorate_proto::v1::FreezeState;
use serde_json::{Value, json};

use super::proposal::read_statements;
use crate::{
    args::{FreezeArgs, PersonArgs, UnfreezeArgs},
    context::Context,
    fail::{Exit, Fail},
    offline::{COORDINATOR_TIMEOUT, Source},
    output::{Reply, shell_word},
    people::{self, Signing},
};

const WHY_IT_WAITS: &str = "an unfreeze waits for the policy's delay, and from schema 4 on at least an hour unless each person who froze has signed it";

/// `quorate freeze`.
pub(crate) async fn freeze(context: &Context, args: &FreezeArgs) -> Result<Reply, Fail> {
    let Signing::Done(signed) = sign_freeze(context, &args.person)? else {
        return Ok(written(&args.person));
    };
    match &args.out {
        Some(out) => Ok(write_stop(out, &signed, "freeze")?
            .line("a key stops signing once the number of unfrozen nodes is below its threshold")),
        None => send(context, &signed).await,
    }
}

fn sign_freeze(context: &Context, person: &PersonArgs) -> Result<Signing, Fail> {
    let fresh = || Ok(Statement::Freeze(Freeze { common: statement_header(context, person)? }));
    let check = |statement: &Statement| match statement {
        Statement::Freeze(_) => Ok(()),
        _ => Err(Fail::invalid("the statement is not a freeze")),
    };
    people::sign(context, person, fresh, check)
}

pub(super) async fn send(context: &Context, signed: &SignedStatement) -> Result<Reply, Fail> {
    let client = context.connect("client").await.map_err(hint_bypass)?;
    let delivered =
        deliver_freeze(&client, signed).await.map_err(|error| hint_bypass(error.into()))?;
    Ok(with_lacking(state_reply(&delivered.state), &delivered.lacking))
}

/// Adds the nodes that lack a stop, which are too few to sign, to its reply.
pub(super) fn with_lacking(mut reply: Reply, lacking: &[u32]) -> Reply {
    for node in lacking {
        reply = reply.line(&format!(
            "WARNING: node {node} lacks it until it reconnects, or until `quorate node order` delivers it on its host"
        ));
    }
    reply.field("lacking", json!(lacking))
}

/// Adds a hint on bypassing the coordinator to a freeze or suspension that is not confirmed.
pub(super) fn hint_bypass(fail: Fail) -> Fail {
    match fail.exit {
        Exit::Unavailable => fail.hint(
            "try again; or sign with --out FILE, and on each node's host run `quorate node order --config node.toml --statement FILE`",
        ),
        _ => fail,
    }
}

/// Like [`hint_bypass`], for a restriction, a removal or a tightening.
pub(super) fn hint_document_bypass(fail: Fail) -> Fail {
    fail.hint_if_unavailable(
        "try again; or copy the document and its signatures (see --out) to each node's host, and run `quorate node order DOCUMENT --statement FILE --config node.toml` there",
    )
}

/// Writes a freeze or suspension to a file, and explains how to deliver it.
pub(super) fn write_stop(
    out: &Path,
    signed: &SignedStatement,
    subcommand: &str,
) -> Result<Reply, Fail> {
    let wrote = people::write_statement(out, signed)?;
    let record = record_of(signed);
    let file = shell_word(out);
    let expires_ms = signed.statement().common().expires_ms;
    let human = format!(
        "{wrote} {}: record {record}\nit has no effect until it is delivered, before {}:\n  quorate {subcommand} --statement {file}\n\
         or, on each node's host:\n  quorate node order --config node.toml --statement {file}",
        out.display(),
        format_utc(expires_ms),
    );
    let json = json!({"statement": out.to_string_lossy(), "record": record.to_string(), "expires_ms": expires_ms});
    Ok(Reply::new(human, json))
}

/// `quorate unfreeze`.
pub(crate) async fn unfreeze(context: &Context, args: &UnfreezeArgs) -> Result<Reply, Fail> {
    let mut statements = read_statements(&args.statements)?;
    if let Some(person) = &args.person() {
        match sign_unfreeze(context, args, person).await? {
            Signing::Done(signed) => statements.push(*signed),
            Signing::Written => return Ok(written(person)),
        }
    }

    if let (Some(path), Some(signed)) = (&args.out, statements.first()) {
        return write_unfreeze(path, signed);
    }

    let client = context.connect("client").await?;
    match client.unfreeze(&statements).await {
        Ok(state) if state.frozen && state.lifts_ms > 0 => {
            Ok(state_reply(&state).line(WHY_IT_WAITS))
        }
        Ok(state) if state.frozen => Ok(state_reply(&state)),
        Ok(state) => Ok(Reply::new("freeze lifted; signing resumed", state_object(&state))),
        Err(error) => Err(refused(&client, error).await),
    }
}

async fn sign_unfreeze(
    context: &Context,
    args: &UnfreezeArgs,
    person: &PersonArgs,
) -> Result<Signing, Fail> {
    let named = named_freezes(&args.freezes)?;
    // With --ssh-signature, the body that was signed already lists its freezes.
    let freezes = match (&named, &person.ssh_signature) {
        (None, None) => freezes_to_lift(context, args).await?,
        _ => named.clone(),
    };

    let fresh = || {
        let common = statement_header(context, person)?;
        Ok(match freezes {
            Some(freezes) => Statement::Lift(NamedUnfreeze { common, freezes }),
            None => Statement::Unfreeze(Unfreeze { common }),
        })
    };
    let check = |statement: &Statement| match (statement, &named) {
        (Statement::Unfreeze(_) | Statement::Lift(_), None) => Ok(()),
        (Statement::Lift(lift), Some(named)) if lift.freezes == *named => Ok(()),
        (_, Some(_)) => Err(Fail::invalid("the statement does not lift these freezes")),
        (_, None) => Err(Fail::invalid("the statement is not an unfreeze")),
    };
    people::sign(context, person, fresh, check)
}

fn write_unfreeze(path: &Path, signed: &SignedStatement) -> Result<Reply, Fail> {
    let wrote = people::write_statement(path, signed)?;
    let file = shell_word(path);
    let freezes: Vec<String> = match signed.statement() {
        Statement::Lift(lift) => lift.freezes.iter().map(RecordId::to_string).collect(),
        _ => Vec::new(),
    };
    let lifts = match freezes.as_slice() {
        [] => "it lists no freeze, so it lifts only those that a node accepted before it was signed; list them with --freeze".to_owned(),
        all => format!("it lifts freeze {}", all.join(", ")),
    };
    let human = format!(
        "{wrote} {}\n{lifts}\nall signers must name the same freezes; send it with those of the others:\n  \
         quorate unfreeze --statement {file} --statement …\nor, on each node's host:\n  \
         quorate node order --config node.toml --statement {file} --statement …",
        path.display(),
    );
    Ok(Reply::new(human, json!({"statement": path.to_string_lossy(), "freezes": freezes})))
}

/// Parses the values of `--freeze` into sorted record ids; `None` if there are none.
fn named_freezes(named: &[String]) -> Result<Option<Vec<RecordId>>, Fail> {
    let record = |name: &String| {
        let mut bytes = [0; 32];
        if hex::decode_to_slice(name, &mut bytes).is_ok() {
            return Ok(RecordId::from_bytes(bytes));
        }
        let hint = "--freeze takes a full 64-digit record id, as printed by `node order`, or the file from `freeze --out`";
        let signed = people::read_statement(Path::new(name)).map_err(|fail| fail.hint(hint))?;
        match signed.statement() {
            Statement::Freeze(_) => Ok(record_of(&signed)),
            _ => Err(Fail::invalid(format_args!("{name} is not a freeze")).hint(hint)),
        }
    };
    let records: BTreeSet<RecordId> = named.iter().map(record).collect::<Result<_, _>>()?;
    if records.len() > MAX_LIFTED {
        let message = format!("one unfreeze can list at most {MAX_LIFTED} freezes");
        return Err(Fail::invalid(message).hint("lift the rest with another unfreeze"));
    }
    Ok(if records.is_empty() { None } else { Some(records.into_iter().collect()) })
}

/// Returns the freezes that the coordinator or `--state` lists. If the statement is only written to
/// a file, an unavailable coordinator is not an error.
async fn freezes_to_lift(
    context: &Context,
    args: &UnfreezeArgs,
) -> Result<Option<Vec<RecordId>>, Fail> {
    let asked = async { Ok(active_freezes(&context.connect("client").await?).await) };
    let is_sent = args.out.is_none() && args.ssh_body.is_none();
    if is_sent || matches!(context.source, Source::File(_)) {
        return asked.await;
    }
    let answer = tokio::time::timeout(COORDINATOR_TIMEOUT, asked).await;
    Ok(answer.ok().and_then(Result::ok).flatten())
}

/// Returns the active freezes for an unfreeze to list. Returns `None` if there are none or too
/// many.
async fn active_freezes(client: &Client) -> Option<Vec<RecordId>> {
    let info = client.cluster_info().await.ok()?;
    let standing = info.freeze.unwrap_or_default().standing;
    if standing.is_empty() || standing.len() > MAX_LIFTED {
        return None;
    }

    let mut records = Vec::new();
    for freeze in standing {
        records.push(RecordId::from_bytes(freeze.record.as_ref().try_into().ok()?));
    }
    records.sort_unstable();
    Some(records)
}

/// Adds a hint to a refused unfreeze. The coordinator does not keep the statements of an incomplete
/// quorum.
async fn refused(client: &Client, error: Error) -> Fail {
    let fail = Fail::from(error);
    match fail.exit {
        Exit::Waiting => fail.hint(
            "have each approver sign with `quorate unfreeze --person … --out FILE`, then send all files together with --statement",
        ),
        Exit::NotAuthorised => fail.hint(
            "an approver whose statement is not valid must sign a new one: `quorate unfreeze --person … --out FILE`",
        ),
        Exit::Conflict => match client.cluster_info().await {
            Ok(info) => {
                let state = describe(&info.freeze.unwrap_or_default());
                Fail::new(Exit::Conflict, format_args!("nothing is left to lift: {state}"))
            }
            Err(_) => fail,
        },
        _ => fail,
    }
}

pub(super) fn statement_header(
    context: &Context,
    person: &PersonArgs,
) -> Result<StatementHeader, Fail> {
    let cluster = context.cluster_file()?.cluster_id;
    people::common(cluster.as_str(), &person.person, &person.credential)
}

/// The reply once a statement's body is written for `ssh-keygen`.
pub(super) fn written(person: &PersonArgs) -> Reply {
    let body = person.ssh_body.clone().unwrap_or_default();
    let command = people::ssh_command(&body);
    Reply::new(
        format!(
            "wrote {}; sign it with\n  {command}\nand run this command again with --ssh-signature",
            body.display()
        ),
        json!({"body": body, "sign_with": command}),
    )
}

fn state_reply(state: &FreezeState) -> Reply {
    Reply::new(describe(state), state_object(state))
}

fn state_object(state: &FreezeState) -> Value {
    json!({
        "frozen": state.frozen, "by": state.by, "since_ms": state.since_ms, "lifts_ms": state.lifts_ms,
    })
}

/// Describes whether signing is frozen, by whom, and how the freeze ends. `lifts_ms` is 0 until an
/// unfreeze has its quorum.
pub(crate) fn describe(state: &FreezeState) -> String {
    match (state.frozen, state.lifts_ms) {
        (true, 0) => format!(
            "frozen by {} since {}, until a quorum lifts it with `quorate unfreeze`",
            state.by,
            format_utc(state.since_ms)
        ),
        (true, lifts) => format!("frozen by {}, lifts at {}", state.by, format_utc(lifts)),
        (false, _) => "signing is not frozen".to_owned(),
    }
}
