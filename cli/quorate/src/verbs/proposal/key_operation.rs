//! Key operations as proposals. The coordinator collects their signatures through other calls,
//! which need an approver's or an operator's certificate.

use quorate_client::Client;
use quorate_policy::{governance::KeyOperation, statement::SignedStatement};
use quorate_proto::v1::WaitingItem;

use crate::{
    args::{
        OrderArgs,
        proposal::{ProposalSendArgs, ProposalSignArgs},
    },
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::{order, waiting::Waiting},
};

/// The fewest digits that select a proposal.
const MIN_DIGITS: usize = 4;

/// Lists the key operations that wait for signatures. Any certificate may read this list.
pub(super) async fn waiting(client: &Client) -> Result<Vec<WaitingItem>, Fail> {
    let mut changes = Waiting::fetch(client).await?.list.changes;
    changes.retain(|change| change.kind == "key_operation");
    Ok(changes)
}

/// Returns whether an id selects a key operation and no other proposal. A failed lookup counts as
/// no match, so that the caller reports why the id selects no proposal.
pub(super) async fn is_selected_by(context: &Context, client: &Client, id: &str) -> bool {
    if id.len() < MIN_DIGITS || client.proposal(id).await.is_ok() {
        return false;
    }
    let prefix = id.to_ascii_lowercase();
    let waiting = waiting(client).await.unwrap_or_default();
    if waiting.iter().any(|change| hex::encode(&change.id).starts_with(&prefix)) {
        return true;
    }
    match context.connect("operator").await {
        Ok(operator) => order::find(&operator, id).await.is_ok(),
        Err(_) => false,
    }
}

/// `quorate proposal sign` for one key operation.
pub(super) async fn sign(
    context: &Context,
    args: &ProposalSignArgs,
    ids: &[String],
) -> Result<Reply, Fail> {
    let flags = &args.key_operation;
    let person = match args.signer.person() {
        Err(_) if flags.dry_run => None,
        person => Some(person?),
    };

    let skips_prompt =
        args.signer.yes || person.as_ref().is_some_and(|signer| signer.ssh_body.is_some());
    // A document's id is its hash, but a key operation's id is arbitrary. The coordinator could
    // answer for the hash of a harmless policy with an export of a key.
    if skips_prompt && !flags.dry_run && !flags.is_explicit() {
        let message = if flags.is_given() {
            "--out and --no-wait apply only to a key operation, for which --yes and --ssh-body need --key-operation"
        } else {
            "this id selects a key operation, so --yes and --ssh-body need --key-operation"
        };
        return Err(Fail::new(Exit::Usage, message).hint(
            "add the flag only if you mean to sign a key operation, never for a policy or an addition",
        ));
    }

    if !flags.is_explicit() {
        context
            .output
            .must_see("Selecting a key operation, not a change of the policy or the address book.");
    }

    let order = OrderArgs {
        person: person.as_ref().map(|signer| signer.person.clone()),
        credential: person.as_ref().map(|signer| signer.credential.clone()),
        signing_key: person.as_ref().and_then(|signer| signer.key.clone()),
        ssh_body: person.as_ref().and_then(|signer| signer.ssh_body.clone()),
        ssh_signature: person.and_then(|signer| signer.ssh_signature),
        yes: args.signer.yes,
        dry_run: flags.dry_run,
        out: flags.out.clone(),
        no_wait: flags.no_wait,
    };

    match (ids, &flags.statement) {
        ([] | [_], Some(file)) => {
            order::sign_file(context, &order, ids.first().map(String::as_str), file).await
        }
        ([id], None) => order::sign(context, &order, id).await,
        _ => Err(Fail::new(Exit::Usage, "a key operation is signed by itself, and needs its id")
            .hint("pass exactly one id from `quorate proposal list`")),
    }
}

/// `quorate proposal send` for statements of a key operation. Returns `None` for other statements.
pub(super) async fn send(
    context: &Context,
    args: &ProposalSendArgs,
    statements: &[SignedStatement],
) -> Result<Option<Reply>, Fail> {
    let is_key_operation =
        |signed: &SignedStatement| KeyOperation::of(signed.statement()).is_some();
    if statements.iter().all(is_key_operation) {
        let client = context.connect("operator").await?;
        let reply = order::submit(context, &client, statements, args.dry_run, args.no_wait).await;
        return reply.map(Some);
    }
    if statements.iter().any(is_key_operation) {
        let message = "nothing was sent: only some of the statements are for a key operation";
        return Err(Fail::new(Exit::Usage, message).hint("send those in a separate command"));
    }
    if args.dry_run || args.no_wait {
        let message = "nothing was sent: --dry-run and --no-wait apply only to key operations";
        return Err(Fail::new(Exit::Usage, message).hint("omit them to send these statements"));
    }
    Ok(None)
}
