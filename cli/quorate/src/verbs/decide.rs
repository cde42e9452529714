//! `quorate approve` and `quorate reject`: fetch a request, decode it locally, compare with the
//! nodes, show it, then sign.

pub(super) mod names;
pub(super) mod opaque;
mod readings;
mod rejection;

use std::path::Path;

use quorate_client::{Client, RequestId, Review, State, status::Reason};
use quorate_evidence::payload::transfer_of;
use quorate_policy::{
    approval::Decision,
    evaluate::Code,
    payload::RetryIntent,
    recipients::Payee,
    statement::{SignedStatement, Statement, header::outlast_delay},
    tally::SummaryComparison,
};
use serde_json::json;

use self::{names::Names, opaque::ExpectedFile};
use super::{
    request,
    transfer::{self, report},
};
use crate::{
    args::{DecideArgs, opaque::ApproveArgs},
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable, shell_word},
    people::{self, Signing},
    recipient_warnings::RecipientWarnings,
    terminal,
};

/// `quorate approve`. Fails if the request cannot be decoded locally, or if a node decodes it
/// differently.
pub(crate) async fn approve(context: &Context, args: &ApproveArgs) -> Result<Reply, Fail> {
    let subject = &args.decision.request.id;
    let file = Path::new(subject);
    if let Some(initiator) = &args.initiator {
        return Box::pin(transfer::approve::run(context, args, file, initiator)).await;
    }
    if subject.parse::<RequestId>().is_err() && file.is_file() {
        return Err(Fail::new(Exit::Usage, "a payout file needs its initiator")
            .hint("add --initiator, and the options by which `transfer import` read the file"));
    }

    let namespace = &args.namespace;
    let expected = args.compare.as_deref().map(|path| ExpectedFile { path, namespace });
    decide(context, &args.decision, Decision::Approve, expected).await
}

/// `quorate reject`.
pub(crate) async fn reject(context: &Context, args: &DecideArgs) -> Result<Reply, Fail> {
    decide(context, args, Decision::Reject, None).await
}

async fn decide(
    context: &Context,
    args: &DecideArgs,
    decision: Decision,
    expected: Option<ExpectedFile<'_>>,
) -> Result<Reply, Fail> {
    let id = request::parse_id(&args.request.id)?;
    let client = context.connect("client").await?;
    let review = match decision {
        Decision::Approve => client.review_with_readings(id).await,
        // A rejection must neither wait for the nodes' summaries nor fail with them.
        Decision::Reject => client.review(id).await,
    };
    let review = match review {
        Ok(review) => review,
        Err(error) => return Err(explain_refusal(&client, id, error.into()).await),
    };

    let names = Names::of(&client, &review).await.unwrap_or_default();
    opaque::show_text(context.output, review.intent());
    show(context, &review, &names, decision);
    check_agreement(&review)?;

    let mut warnings = json!([]);
    if decision == Decision::Approve {
        if let Ok(retry) = RetryIntent::decode(&review.intent().raw_tx) {
            show_retried_transfer(context, &client, &retry).await?;
        }
        opaque::check(context.output, review.intent(), expected)?;
        let found = Box::pin(check_recipients(&client, &review)).await?;
        found.show(context.output);
        warnings = found.to_json();
    }

    confirm(context, args, decision)?;
    let reply = sign(context, &client, &review, args, decision).await?;
    let compared =
        review.readings().map(|comparison| readings::object(comparison, review.rendered()));
    let reply = reply.field("readings", json!(compared));
    Ok(reply.field("recipient_warnings", warnings))
}

fn check_agreement(review: &Review) -> Result<(), Fail> {
    match review.readings().and_then(SummaryComparison::objection) {
        Some(objection) => Err(Fail::new(Exit::Security, objection)
            .hint("nothing was signed; tell the operators. `quorate reject` still works")),
        None => Ok(()),
    }
}

/// Shows what the nodes confirm about a request, and fails if their summaries prevent an approval.
pub(super) async fn compare_with_nodes(
    context: &Context,
    client: &Client,
    id: RequestId,
) -> Result<(), Fail> {
    let review = client.review_with_readings(id).await?;
    if let Some(readings) = review.readings() {
        readings::show(context.output, readings);
    }
    let names = Names::of(client, &review).await.unwrap_or_default();
    names.lines.iter().for_each(|line| context.output.must_see(&format!("      {line}")));
    check_agreement(&review)
}

/// Replaces a refusal for lack of authorisation if its cause is the request's initiator, and not
/// the caller.
async fn explain_refusal(client: &Client, id: RequestId, refusal: Fail) -> Fail {
    if refusal.exit != Exit::NotAuthorised {
        return refusal;
    }
    let status = Box::pin(client.status(id)).await.ok();
    status.and_then(|status| removed_initiator(&status.reasons)).unwrap_or(refusal)
}

/// Returns the error for a request whose initiator the policy no longer accepts.
fn removed_initiator(reasons: &[Reason]) -> Option<Fail> {
    let reason = reasons.iter().find(|reason| reason.code == Code::Initiator.as_str())?;
    let message = format!(
        "only a person's rejection counts for this request: {}",
        printable(&reason.message)
    );
    let hint = "it can continue if the policy enrolls the initiator's key again before it expires, so treat it as open until it has ended; `quorate reject` stops it";
    Some(Fail::new(Exit::NotAuthorised, message).hint(hint))
}

async fn check_recipients(client: &Client, review: &Review) -> Result<RecipientWarnings, Fail> {
    let transaction = review.transaction();
    let transfers = transaction.transfers.iter().map(|transfer| (transfer.kind, transfer.to));
    let mut payees = Payee::of_request(review.intent(), transfers);
    payees.extend(Payee::token_owners(transaction));

    let payees = payees.into_iter().map(|payee| (None, payee)).collect();
    let policy = names::confirmed_policy(client, review).await;
    RecipientWarnings::find(client, policy.as_ref(), payees).await
}

async fn sign(
    context: &Context,
    client: &Client,
    review: &Review,
    args: &DecideArgs,
    decision: Decision,
) -> Result<Reply, Fail> {
    let id = review.status().id;
    let fresh = || {
        let common =
            people::common(client.cluster_id(), &args.person.person, &args.person.credential)?;
        Ok(review.statement(outlast_delay(common, review.delay_end_ms()), decision))
    };
    let check = |statement: &Statement| match statement {
        Statement::Approval(approval) if approval.decision == decision => {
            review.matches(approval).map_err(|e| {
                Fail::invalid(format_args!("the signed body does not match what is shown: {e}"))
                    .hint("write a new body with --ssh-body and sign that one")
            })
        }
        _ => Err(Fail::invalid(format_args!(
            "the signed body is not a decision to {}",
            decision.as_str()
        ))),
    };

    let Signing::Done(signed) = people::sign(context, &args.person, fresh, check)? else {
        return Ok(request::ssh_body_written(args));
    };

    if let Some(path) = &args.out {
        let wrote = people::write_statement(path, &signed)?;
        return Ok(Reply::new(
            format!(
                "{wrote} {}\nsend it with:\n  quorate {} --statement {}",
                path.display(),
                decision.as_str(),
                shell_word(path)
            ),
            json!({"statement": path, "request_id": id.to_string()}),
        ));
    }
    send(client, id, &signed, decision).await
}

pub(super) async fn send(
    client: &Client,
    id: RequestId,
    signed: &SignedStatement,
    decision: Decision,
) -> Result<Reply, Fail> {
    let status = match client.decide(id, signed).await {
        Ok(status) => status,
        Err(error) => return Err(explain_refusal(client, id, error.into()).await),
    };

    if decision == Decision::Reject {
        return Box::pin(rejection::confirm(client, id, &status, signed.person())).await;
    }

    // A transfer's request stays announced until the transfer ends.
    let transfer = match transfer_of(&status) {
        Some(id) => client.transfer(id).await.ok(),
        None => None,
    };
    let state = match transfer {
        Some(transfer) if transfer.retry_id == Some(id) => {
            format!("the {} is still pending", report::settlement_name(&transfer))
        }
        Some(transfer) => format!("the transfer's state is {}", transfer.state),
        None if status.state == State::Announced => "the request is still pending".to_owned(),
        None => format!("the request is now {}", status.state),
    };

    let human = format!("approved {id} by {}; {state}\n{}", signed.person(), status.why());
    Ok(Reply::new(human, request::report::object(&status)))
}

/// Shows the locally decoded request on standard error, so that it is visible with `--json` too.
fn show(context: &Context, review: &Review, names: &Names, decision: Decision) {
    let output = context.output;
    output.must_see(&format!(
        "You are about to {} this, as decoded on this machine:",
        decision.as_str()
    ));
    output.must_read(review.rendered().all());
    output.must_see(&format!("      policy {}", hex::encode(review.policy())));

    if !names.lines.is_empty() {
        output.must_see("Names that the nodes confirm, which you do not sign:");
        names.lines.iter().for_each(|line| output.must_see(&format!("      {line}")));
    }

    for text in gate_demands(&review.status().reasons) {
        output.must_see(&format!("The coordinator reports that {text}"));
    }

    if let Some(readings) = review.readings() {
        readings::show(output, readings);
    }
}

/// Returns the risk gate's reasons for demanding approvals.
pub(super) fn gate_demands(reasons: &[Reason]) -> impl Iterator<Item = String> {
    // Missing approvals without named approvers are a demand of the risk gate.
    let is_from_gate = |reason: &&Reason| {
        reason.code == Code::ApprovalsMissing.as_str() && reason.remedy.is_empty()
    };
    reasons.iter().filter(is_from_gate).map(|reason| {
        reason.message.chars().filter(|c| matches!(c, ' '..='~')).take(400).collect::<String>()
    })
}

/// Shows the transfer's current state and transactions. Refuses a retry without a conflict key.
async fn show_retried_transfer(
    context: &Context,
    client: &Client,
    retry: &RetryIntent,
) -> Result<(), Fail> {
    if retry.conflict_key.is_none() {
        let message = "this retry names no nonce or coin, so the nodes refuse it";
        return Err(Fail::new(Exit::Denied, message)
            .hint("reject it with `quorate reject`, and have it requested again"));
    }

    let transfer = client.transfer(RequestId::from_bytes(retry.transfer.digest())).await?;
    let state = transfer.state;
    let detail = printable(&transfer.detail);
    context.output.must_see(&format!("The coordinator reports the transfer as {state}: {detail}"));
    let hashes = transfer.attempts.iter().map(|attempt| &attempt.transaction_hash);
    for hash in hashes.filter(|hash| !hash.is_empty()) {
        let hash = printable(hash);
        context.output.must_see(&format!("The coordinator lists signed transaction {hash}"));
    }
    Ok(())
}

pub(super) fn confirm(
    context: &Context,
    args: &DecideArgs,
    decision: Decision,
) -> Result<(), Fail> {
    // With --ssh-body the signing happens in ssh-keygen, between two runs of this command.
    if args.yes || args.person.ssh_body.is_some() {
        return Ok(());
    }
    if !terminal::is_attended() {
        return Err(Fail::new(Exit::Usage, "confirmation required, but there is no terminal")
            .hint("run it on a terminal, or add --yes"));
    }
    context.announce_signer();
    let asked = format!("Type `{}` to sign it: ", decision.as_str());
    if terminal::ask_blocking(&asked)?.as_deref() == Some(decision.as_str()) {
        Ok(())
    } else {
        Err(Fail::new(Exit::Interrupted, "nothing was signed"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1;

    use super::{Reason, removed_initiator};

    #[test]
    fn a_removed_initiator_is_not_blamed_on_a_certificate() {
        let reason =
            |code: &str| Reason::from(v1::Reason { code: code.into(), ..Default::default() });
        assert!(removed_initiator(&[reason("approvals_missing")]).is_none());

        let fail = removed_initiator(&[reason("initiator")]).expect("an error");
        assert!(format!("{fail:?}").contains("treat it as open"), "{fail:?}");
    }
}
