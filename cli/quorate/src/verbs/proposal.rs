//! `quorate proposal`: the coordinator collects the signatures of a change, so that no file has to
//! be passed around.

use std::{
    path::{Path, PathBuf},
    slice,
};

use quorate_client::Client;
use quorate_policy::statement::{Cancel, SignedStatement, Statement};
use quorate_proto::v1::{ProposalDocument, WaitingItem};
use serde_json::{Value, json};

use self::outcomes::Outcomes;
use super::{
    order,
    policy::review::{Baseline, Review},
    waiting::{self, MAX_CHANGES, MAX_IN_STATUS, Waiting},
};
use crate::{
    args::{
        proposal::{
            ProposalCommand, ProposalDiscardArgs, ProposalListArgs, ProposalOpenArgs,
            ProposalSendArgs, ProposalShowArgs, ProposalSignArgs,
        },
        signer::SignerArgs,
    },
    bounded,
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Reply, printable, shell_word},
    people::{self, Signing},
};

mod key_operation;
mod outcomes;

pub(super) async fn run(context: &Context, command: ProposalCommand) -> Result<Reply, Fail> {
    match command {
        ProposalCommand::Open(args) => open(context, &args).await,
        ProposalCommand::List(args) => list(context, &args).await,
        ProposalCommand::Show(args) => show(context, &args).await,
        ProposalCommand::Sign(args) => sign(context, &args).await,
        ProposalCommand::Send(args) => send(context, &args).await,
        ProposalCommand::Discard(args) => discard(context, &args).await,
        ProposalCommand::Watch(args) => order::watch(context, &args.id).await,
        ProposalCommand::Cancel(args) => order::cancel(context, &args.id).await,
    }
}

/// Shows each document and what it cancels, asks once, signs, and opens the proposals. The reply
/// says who must still sign, and with which command.
pub(super) async fn propose(
    context: &Context,
    client: &Client,
    documents: &[Vec<u8>],
    signer: &SignerArgs,
) -> Result<Reply, Fail> {
    if let Some(reply) =
        open_all(context, client, documents, Path::new("the draft"), signer).await?
    {
        return Ok(reply);
    }

    // Repeating the command would produce other bytes than those that are signed.
    let body = signer.person()?.ssh_body.unwrap_or_default();
    let draft = body.with_added_extension("draft");
    disk::write_new(&draft, &documents.concat())?;

    let command = people::ssh_command(&body);
    let draft_word = shell_word(&draft);
    let body_word = shell_word(&body);
    let signature = shell_word(&body.with_added_extension("sig"));
    let next = format!(
        "quorate proposal open {draft_word} --ssh-body {body_word} --ssh-signature {signature}"
    );
    Ok(Reply::new(
        format!(
            "wrote {body_word} and {draft_word}; next, as the same person:\n  {command}\n  {next}"
        ),
        json!({"body": body.to_string_lossy(), "draft": draft.to_string_lossy(), "sign_with": command, "next": next}),
    ))
}

/// Returns `None` if the statement was only written for `ssh-keygen`.
async fn open_all(
    context: &Context,
    client: &Client,
    documents: &[Vec<u8>],
    name: &Path,
    signer: &SignerArgs,
) -> Result<Option<Reply>, Fail> {
    // Fail early if no signer is given.
    signer.person()?;
    let baseline = Baseline::fetch(client).await?;
    let mut reviews = Vec::new();
    for document in documents {
        reviews.push(baseline.review(context, client, document, name).await?);
    }
    let Some(consents) = confirm_and_sign(context, client, &reviews, signer).await? else {
        return Ok(None);
    };

    let mut outcomes = Outcomes::default();
    for ((document, review), consent) in documents.iter().zip(&reviews).zip(consents) {
        let answer = client.open_proposal(document, slice::from_ref(&consent)).await;
        outcomes.add(client, Some(consent.statement()), answer, Some(review)).await?;
    }
    outcomes.reply().map(Some)
}

/// Shows the changes, asks once, and signs each. Returns `None` if the statement was only written
/// for `ssh-keygen`.
async fn confirm_and_sign(
    context: &Context,
    client: &Client,
    reviews: &[Review],
    signer: &SignerArgs,
) -> Result<Option<Vec<SignedStatement>>, Fail> {
    let person = signer.person()?;
    if person.ssh_body.is_some() && reviews.len() > 1 {
        let message = format!("--ssh-body signs one proposal, but there are {}", reviews.len());
        return Err(Fail::new(Exit::Usage, message).hint("pass the SSH key with --signing-key"));
    }

    for review in reviews {
        review.show(context)?;
    }
    signer.confirm(context).await?;

    let mut consents = Vec::new();
    for review in reviews {
        let common = || people::common(client.cluster_id(), &person.person, &person.credential);
        let fresh = || common().map(|common| review.consent(common));
        match people::sign(context, &person, fresh, |statement| review.check(statement))? {
            Signing::Done(signed) => consents.push(*signed),
            Signing::Written => return Ok(None),
        }
    }
    Ok(Some(consents))
}

pub(super) fn read_statements(paths: &[PathBuf]) -> Result<Vec<SignedStatement>, Fail> {
    paths.iter().map(|path| people::read_statement(path)).collect()
}

async fn open(context: &Context, args: &ProposalOpenArgs) -> Result<Reply, Fail> {
    let document = bounded::read(&args.document, bounded::POLICY_FILE)?;
    let statements = read_statements(&args.statements)?;
    let client = context.connect("client").await?;
    if statements.is_empty() {
        let reply = open_all(context, &client, &[document], &args.document, &args.signer).await?;
        return Ok(reply.unwrap_or_else(|| args.signer.written()));
    }
    let baseline = Baseline::fetch(&client).await?;
    let review = baseline.review(context, &client, &document, &args.document).await?;
    let mut outcomes = Outcomes::default();
    let answer = client.open_proposal(&document, &statements).await;
    let consent = statements.first().map(SignedStatement::statement);
    outcomes.add(&client, consent, answer, Some(&review)).await?;
    outcomes.reply()
}

async fn list(context: &Context, args: &ProposalListArgs) -> Result<Reply, Fail> {
    if args.key_operations || args.ended {
        return order::list(context, args.ended, args.limit).await;
    }
    let waiting = Waiting::fetch(&context.connect("client").await?).await?;
    let mut text = waiting.lines(MAX_CHANGES);
    if text.is_empty() {
        text.push_str("no change is waiting");
    }
    Ok(Reply::new(text, Value::from_iter(waiting.fields())))
}

/// Fetches a proposal and reviews it.
async fn fetch(
    context: &Context,
    client: &Client,
    baseline: &Baseline,
    id: &str,
) -> Result<(ProposalDocument, Review), Fail> {
    let found = client.proposal(id).await?;
    let review = match &found.change {
        Some(change) if change.kind == "unfreeze" => Review::of_unfreeze(client, &change.id).await,
        _ => baseline.review(context, client, &found.document, Path::new("the proposal")).await,
    };
    Ok((found, review?))
}

async fn show(context: &Context, args: &ProposalShowArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    if key_operation::is_selected_by(context, &client, &args.id).await {
        if args.out.is_some() {
            let fail = Fail::new(Exit::Usage, "a key operation has no document");
            return Err(fail.hint("sign it into a file with `quorate proposal sign ID --out FILE`"));
        }
        return order::show(context, &args.id).await;
    }

    let baseline = Baseline::fetch(&client).await?;
    let (found, review) = fetch(context, &client, &baseline, &args.id).await?;
    let change = found.change.unwrap_or_default();
    let mut text = review.text();
    if !change.author.is_empty() {
        text.push_str(&format!("proposed by {}\n", printable(&change.author)));
    }
    text.push_str(&waiting::progress(&change).join("\n"));
    if let Some(command) = waiting::sign_command(&change) {
        text.push_str(&format!("\nto sign it:\n  {command}"));
    }

    if let Some(out) = &args.out {
        if found.document.is_empty() {
            let fail = Fail::new(Exit::Usage, "an unfreeze has no document");
            return Err(fail.hint("sign it offline with `quorate unfreeze --out FILE`"));
        }
        disk::write_new(out, &found.document)?;
        let file = shell_word(out);
        text.push_str(&format!(
            "\nwrote {file}; to sign it offline:\n  quorate policy sign {file} --out STATEMENT\n  quorate proposal send STATEMENT"
        ));
    }

    let reply = Reply::new(text, waiting::object(&change))
        .field("document", String::from_utf8_lossy(&found.document).into());
    Ok(review.add_to(reply))
}

/// Returns the id of the only proposal that waits for a person. Key operations count only if nothing
/// else waits.
async fn only_proposal_for(client: &Client, person: &str) -> Result<String, Fail> {
    let list = client.waiting_changes(Some(person)).await?.ok_or_else(|| {
        Fail::invalid("proposals cannot be listed offline").hint("pass the proposal's id")
    })?;
    if list.store_unavailable {
        let fail = Fail::new(Exit::Unavailable, "the coordinator's store is unavailable");
        return Err(fail.hint("try again later"));
    }

    let mut changes = list.changes;
    if changes.is_empty() {
        changes = key_operation::waiting(client).await?;
        changes.retain(|change| change.signed.iter().all(|signer| signer != person));
    }

    match changes.as_slice() {
        [] => Err(Fail::invalid(format_args!("no proposal waits for {person}"))
            .hint("`quorate proposal list` shows what waits, and for whom")),
        [only] => Ok(hex::encode(&only.id)),
        several => {
            let line = |change: &WaitingItem| {
                format!("\n  {}  {}", waiting::short_id(change), printable(&change.summary))
            };
            let lines: String = several.iter().take(MAX_IN_STATUS).map(line).collect();
            let message = format!("{} proposals wait for {person}:{lines}", several.len());
            Err(Fail::new(Exit::Usage, message)
                .hint("name one or more: `quorate proposal sign ID`"))
        }
    }
}

async fn sign(context: &Context, args: &ProposalSignArgs) -> Result<Reply, Fail> {
    if args.key_operation.is_given() {
        return key_operation::sign(context, args, &args.ids).await;
    }

    let person = args.signer.person()?.person;
    let mut ids = args.ids.clone();
    // Unless somebody reads the change, only its id keeps the coordinator from choosing it. A prefix
    // is not enough: two documents with the same 16 digits take about 2^32 hashes to find.
    if args.signer.yes && (ids.is_empty() || ids.iter().any(|id| id.len() != 64)) {
        let message = "--yes needs all 64 digits of each proposal's id";
        return Err(Fail::new(Exit::Usage, message)
            .hint("take the hash from `quorate proposal show` or from the author, or omit --yes; for a key operation, add --key-operation"));
    }

    let client = context.connect("client").await?;
    if ids.is_empty() {
        ids.push(only_proposal_for(&client, &person).await?);
    }
    for id in &ids {
        if key_operation::is_selected_by(context, &client, id).await {
            return key_operation::sign(context, args, &ids).await;
        }
    }

    let baseline = Baseline::fetch(&client).await?;
    let mut reviews = Vec::<Review>::new();
    for id in &ids {
        let (_, review) = fetch(context, &client, &baseline, id).await?;
        if reviews.iter().all(|earlier| earlier.id != review.id) {
            reviews.push(review);
        }
    }

    let Some(consents) = confirm_and_sign(context, &client, &reviews, &args.signer).await? else {
        return Ok(args.signer.written());
    };

    let mut outcomes = Outcomes::default();
    for (review, consent) in reviews.iter().zip(&consents) {
        let answer = client.sign_proposal(consent).await;
        outcomes.add(&client, Some(consent.statement()), answer, Some(review)).await?;
    }
    outcomes.reply()
}

async fn send(context: &Context, args: &ProposalSendArgs) -> Result<Reply, Fail> {
    let statements = read_statements(&args.statements)?;
    if let Some(reply) = key_operation::send(context, args, &statements).await? {
        return Ok(reply);
    }

    let client = context.connect("client").await?;
    let mut outcomes = Outcomes::default();
    for statement in &statements {
        // Another statement has just completed this quorum.
        if !outcomes.is_installed(statement.statement()) {
            let answer = client.sign_proposal(statement).await;
            outcomes.add(&client, Some(statement.statement()), answer, None).await?;
        }
    }
    outcomes.reply()
}

async fn discard(context: &Context, args: &ProposalDiscardArgs) -> Result<Reply, Fail> {
    // Fail early if no signer is given.
    args.signer.person()?;
    let client = context.connect("client").await?;
    if key_operation::is_selected_by(context, &client, &args.id).await {
        return Err(Fail::invalid("a key operation cannot be discarded")
            .hint("an operator cancels it with `quorate proposal cancel`"));
    }

    let change = client.proposal(&args.id).await?.change.unwrap_or_default();
    let request = match <[u8; 32]>::try_from(change.id.as_ref()) {
        Ok(request) if change.kind != "unfreeze" => request,
        _ => {
            return Err(Fail::invalid("an unfreeze cannot be discarded")
                .hint("its signatures expire by themselves"));
        }
    };
    let id = hex::encode(request);
    let summary = printable(&change.summary);
    context.output.must_see(&format!("You are about to discard proposal {id}: {summary}"));

    let fresh = |common| Ok(Statement::Cancel(Cancel { common, request }));
    let check = |statement: &Statement| match statement {
        Statement::Cancel(cancel) if cancel.request == request => Ok(()),
        _ => Err(Fail::invalid("the signed body does not discard this proposal")),
    };
    match args.signer.sign(context, client.cluster_id(), fresh, check).await? {
        Signing::Done(signed) => client.discard_proposal(&signed).await?,
        Signing::Written => return Ok(args.signer.written()),
    }
    Ok(Reply::new(format!("discarded proposal {id}"), json!({"id": id, "discarded": true})))
}
