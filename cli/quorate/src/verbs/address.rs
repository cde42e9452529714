//! `quorate address`.

mod add;
pub(super) mod list;
mod remove;

use quorate_client::Client;
use quorate_formats::address_book::entry::{FieldError, select_list};
use quorate_policy::{
    document::{Document, PolicyHash, address_book::record::RecordKind, address_list::AddressList},
    records::addresses::AddressRecord,
    statement::SignedStatement,
    time::format_utc,
};
use serde_json::json;

use super::{freeze::hint_document_bypass, transfer::active_policy_and_hash};
use crate::{
    args::address::{AddressCommand, SubmitArgs},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    offline::Source,
    output::{Reply, printable, shell_word},
    people,
};

pub(super) async fn run(context: &Context, command: &AddressCommand) -> Result<Reply, Fail> {
    match command {
        AddressCommand::Add(command) => add::one(context, &command.args).await,
        AddressCommand::Import(command) => add::import(context, &command.args).await,
        AddressCommand::List(args) => list::run(context, args).await,
        AddressCommand::Remove(command) => remove::run(context, &command.args).await,
        AddressCommand::Submit(args) => submit_files(context, args).await,
    }
}

/// A connection and the active policy.
struct Session {
    client: Client,
    policy: Document,
    hash: PolicyHash,
    /// The policy comes from `--state`, so the address book cannot be read.
    is_offline: bool,
}

impl Session {
    async fn open(context: &Context) -> Result<Self, Fail> {
        let client = context.connect("client").await?;
        let (policy, hash) = active_policy_and_hash(&client).await?;
        let is_offline = matches!(context.source, Source::File(_));
        Ok(Self { client, policy, hash, is_offline })
    }
}

fn list_named<'p>(policy: &'p Document, id: &str) -> Result<&'p AddressList, Fail> {
    select_list(policy, id).map_err(|error| {
        if policy.address_lists().is_empty() {
            return Fail::invalid(error.message).hint("`quorate wallet add` creates a list");
        }
        invalid_field(error)
    })
}

fn invalid_field(error: FieldError) -> Fail {
    let fail = Fail::invalid(error.message);
    match error.field {
        flag @ ("list" | "chain") => fail.hint(format_args!("select it with --{flag}")),
        _ => fail,
    }
}

async fn submit_files(context: &Context, args: &SubmitArgs) -> Result<Reply, Fail> {
    let bytes = bounded::read(&args.document, bounded::POLICY_FILE)?;
    let record = AddressRecord::parse(&bytes)
        .map_err(|error| Fail::invalid(format_args!("{}: {error}", args.document.display())))?;
    let statements = args.statements.iter().map(|path| people::read_statement(path));
    let statements: Vec<SignedStatement> = statements.collect::<Result<_, _>>()?;
    let client = context.connect("client").await?;
    submit(&client, &record, &statements).await.map_err(|fail| match fail.exit {
        Exit::Waiting => fail.hint(format_args!(
            "add the missing statements, or collect them with `quorate proposal open {} --statement …`",
            shell_word(&args.document)
        )),
        _ => fail,
    })
}

/// Submits a record. An addition succeeds if every node has it, and a removal if too few nodes to
/// sign lack it.
async fn submit(
    client: &Client,
    record: &AddressRecord,
    statements: &[SignedStatement],
) -> Result<Reply, Fail> {
    let id = record.id();
    let kind = record.kind();
    let outcome = match client.submit_address_record(&record.render(), statements).await {
        Err(error) if kind == RecordKind::Removal => {
            return Err(hint_document_bypass(error.into()));
        }
        outcome => outcome?,
    };

    let mut lines = vec![format!("accepted {}", record.summary()), format!("record   {id}")];
    if kind == RecordKind::Addition {
        lines.push(format!("usable   from {}", format_utc(outcome.effective_ms)));
    }

    let mut nodes = Vec::new();
    let mut lacking = Vec::new();
    for node in &outcome.nodes {
        let failure = node.failure.as_ref().map(|failure| printable(&failure.message));
        lines.push(match &failure {
            Some(cause) => format!("node {}   lacks it: {cause}", node.index),
            None => format!("node {}   accepted", node.index),
        });
        if failure.is_some() {
            lacking.push(node.index);
        }
        nodes.push(json!({"index": node.index, "failure": failure}));
    }
    if !lacking.is_empty() && kind == RecordKind::Removal {
        lines.push(
            "WARNING: a node that lacks the removal still allows these recipients. It gets the removal when it reconnects; \
             to deliver it on the node's host, repeat this command with --out and pass both files to `quorate node order`"
                .to_owned(),
        );
    }

    let json = json!({
        "record": id.to_string(), "kind": kind.to_string(), "list": record.header().list.as_str(),
        "effective_ms": outcome.effective_ms, "nodes": nodes, "lacking": lacking,
    });

    // A removal that too many nodes lack has already failed.
    let is_incomplete = kind == RecordKind::Addition && !lacking.is_empty();
    let exit = if is_incomplete { Exit::CheckFailed } else { Exit::Done };
    Ok(Reply::new(lines.join("\n"), json).exit(exit))
}
