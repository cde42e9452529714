//! `quorate request`.

mod blockhash;
pub(super) mod list;
mod message;
pub(super) mod sign_file;
pub(super) mod submit;

use std::{path::Path, time::Duration};

use quorate_client::{
    Client, Error, Fix, Order, Prepared, Released, RequestId, State, Status,
    admin::Wallet,
    error::NOT_PROOF,
    input,
    status::{Needs, Reason},
};
use quorate_evidence::payload::transfer_of;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Chain},
    document::Document,
    intent::SignedIntent,
    solana::OPEN,
    statement::{Cancel, Statement},
    time::format_utc,
    wallet_selector::WalletSelector,
};
use serde_json::{Value, json};

use super::{
    budgets, offline, qr,
    transfer::{active_policy, cancellation_outcome, report, unproven},
};
use crate::{
    args::{
        DecideArgs, InitiatorArgs, RequestCommand, RequestStatusArgs, RequestSubmitArgs,
        SubmitArgs,
        offline::{Expected, SignOrSend, WithState},
        transfer::TargetState,
    },
    bounded,
    context::Context,
    fail::{Exit, Fail},
    lifetime::Lifetime,
    output::{Progress, Reply},
    people::{self, Signing},
    recipient::read_recipient,
    transactions::solana::{durable_transfer, transfer},
};

/// Runs the subcommand.
///
/// # Errors
/// The request is invalid, the policy denies it, or the coordinator is unreachable.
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
///
/// # Errors
/// The text is not a request id.
pub(crate) fn parse_id(text: &str) -> Result<RequestId, Fail> {
    text.parse().map_err(|e| {
        Fail::invalid(format_args!("{text}: {e}")).hint("`quorate request list` shows ids")
    })
}

/// Describes a request's current state, with its verified signature if it is released.
async fn current(client: &Client, status: Status) -> Result<Reply, Fail> {
    if let Some(id) = transfer_of(&status) {
        return with_transfer(client, &status, id).await;
    }
    let policy = if status.reasons.is_empty() { None } else { active_policy(client).await.ok() };
    if status.state == State::Announced {
        let bounds = budgets::of_request(client, status.id).await;
        let reply =
            shown_under(policy.as_ref(), &status).field("budgets", budgets::objects(&bounds));
        let lines = bounds.iter().map(|bound| format!("budget   {}", budgets::sentence(bound)));
        return Ok(lines.fold(reply, |reply, line| reply.line(&line)));
    }
    if status.state != State::Released {
        return Ok(shown_under(policy.as_ref(), &status));
    }
    let (id, unverified) = (status.id, shown(&status));
    match client.accept(status).await {
        Ok(end) => Ok(released(&end)),
        Err(Error::Fix(Fix::NotAuthorised { message })) => {
            Ok(unverified.line(&format!("not verified: {message}")))
        }
        Err(error) => Err(failed(id, error)),
    }
}

/// Describes a transfer or retry. Its request's state does not say whether it is paid.
pub(super) async fn with_transfer(
    client: &Client,
    status: &Status,
    id: RequestId,
) -> Result<Reply, Fail> {
    let transfer = client.transfer(id).await.map_err(|error| unproven(error.into()))?;
    let bounds = report::budgets_of(client, &transfer).await;
    let mut human = report::text(client, &transfer, &bounds).await;
    if status.id != id && status.state.has_ended() && status.state != State::Released {
        human.push_str(&format!("\nretry {} is {}: {}", status.id, status.state, status.why()));
    }
    let exit = match super::transfer::exit_of(&transfer, TargetState::Final) {
        Exit::Ended if status.state == State::Denied => Exit::Denied,
        exit => exit,
    };
    let mut reply = Reply::new(human, object(status))
        .field("transfer", report::object(&transfer))
        .field("budgets", budgets::objects(&bounds));
    if status.state.has_ended() && status.state != State::Released && !transfer.is_closing_verified
    {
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

pub(super) async fn prepared(
    context: &Context,
    client: &Client,
    args: &SubmitArgs,
) -> Result<Prepared, Fail> {
    if let Some(path) = &args.intent {
        return Ok(Prepared::from_bytes(&bounded::read(path, bounded::TRANSACTION_FILE)?)?);
    }

    let missing = |what: &str| Fail::new(Exit::Usage, format_args!("{what} is missing"));
    let wallet = args.wallet.as_deref().ok_or_else(|| missing("--wallet"))?;
    let wallet = &args.children.selector(wallet);
    let text = message::raw(context, client, wallet, &args.text).await?;
    let raw_tx = match (&args.tx, &args.to) {
        (None, None) if text.is_some() => text.unwrap_or_default(),
        _ if args.is_built() => built(client, wallet, args).await?,
        (Some(path), None) => read_transaction(context, client, wallet, path).await?,
        (None, Some(to)) => {
            let from =
                client.reported_wallet(wallet).await?.ed25519().ok_or_else(|| {
                    Fail::invalid(format_args!("wallet {wallet} has no ed25519 key"))
                })?;
            let blockhash = args.blockhash.as_deref();
            let blockhash = blockhash.map(|text| address("--blockhash", text));
            let blockhash = blockhash.transpose()?.unwrap_or(OPEN);
            let lamports = args.lamports().ok_or_else(|| missing("--lamports"))?;
            let to = solana_recipient(client, wallet, to, lamports).await?;
            transfer(from, to, lamports, blockhash)?
        }
        _ => return Err(missing("--tx, --message, or --to with --lamports,")),
    };

    let key = args.idempotency_key.as_deref().ok_or_else(|| missing("--idempotency-key"))?;
    let initiator = args.initiator.initiator.as_deref().ok_or_else(|| missing("--initiator"))?;
    let mut order = Order::new(wallet, raw_tx, key, initiator);
    order.note.clone_from(&args.note);
    let seed = args.initiator.initiator_key.as_deref().ok_or_else(|| missing("--initiator-key"))?;
    let lifetime = Lifetime::new(client, args.valid_for).await?;
    order.lifetime = lifetime.of(order.lifetime, wallet, initiator);
    context.announce_signer();
    Ok(client.prepare_with(&order, &*crate::device_key::initiator(seed)?).await?)
}

/// The address of a Solana wallet, as the coordinator reports it. Use it only in a message that this
/// wallet signs, which the nodes refuse if the address is false.
pub(super) async fn address_of(client: &Client, id: &str) -> Result<Address, Fail> {
    solana_address(&client.reported_wallet(id).await?)
}

pub(super) fn solana_address(wallet: &Wallet) -> Result<Address, Fail> {
    let address = wallet.ed25519().map(Address::from_bytes);
    address.ok_or_else(|| Fail::invalid(format_args!("wallet {} has no ed25519 key", wallet.id)))
}

/// Returns the message that another subcommand built, or builds a transfer with a durable nonce.
async fn built(client: &Client, wallet: &str, args: &SubmitArgs) -> Result<Vec<u8>, Fail> {
    if let Some(message) = &args.message {
        return Ok(message.clone());
    }
    let (Some(to), Some(lamports), Some(account), Some(value)) =
        (&args.to, args.lamports(), &args.nonce_account, &args.nonce)
    else {
        let message = "--nonce-account requires --nonce, --to and --lamports";
        return Err(Fail::new(Exit::Usage, message));
    };
    let from = address_of(client, wallet).await?;
    let to = Address::from_bytes(solana_recipient(client, wallet, to, lamports).await?);
    let account = Address::from_bytes(address("--nonce-account", account)?);
    durable_transfer((from, to), lamports, account, address("--nonce", value)?)
}

async fn solana_recipient(
    client: &Client,
    wallet: &str,
    text: &str,
    lamports: u64,
) -> Result<[u8; 32], Fail> {
    let chain =
        Chain::parse(&client.reported_wallet(wallet).await?.chain).map_err(Fail::invalid)?;
    let to = read_recipient(text, chain, Some(Amount::from_u64(lamports)))?;
    let not_solana = || Fail::invalid(format_args!("wallet {wallet} is not on Solana; use --tx"));
    to.solana().copied().ok_or_else(not_solana)
}

/// Parses 32 bytes of base58: an address or a blockhash.
///
/// # Errors
/// The text is anything else.
pub(crate) fn address(what: &str, text: &str) -> Result<[u8; 32], Fail> {
    Address::parse(text)
        .ok()
        .and_then(|address| address.solana().copied())
        .ok_or_else(|| Fail::invalid(format_args!("{what} {text}: not 32 bytes in base58")))
}

/// Reads a wallet's transaction from a file, in any supported format.
async fn read_transaction(
    context: &Context,
    client: &Client,
    wallet: &str,
    path: &Path,
) -> Result<Vec<u8>, Fail> {
    let bytes = bounded::read_or_stdin(path, bounded::TRANSACTION_FILE)?;
    let wallet = client.reported_wallet(wallet).await?;
    if let Some(raw) = message::opaque(context, &wallet, path, &bytes) {
        return Ok(raw);
    }

    let input = input::read(&bytes, &wallet)
        .map_err(|refusal| Fail::invalid(format_args!("{}: {refusal}", path.display())))?;
    context.output.note(&format!("{}: read as {input}", path.display()));
    Ok(input.raw_tx)
}

async fn status(context: &Context, args: &RequestStatusArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let id = parse_id(&args.request.id)?;
    match args.wait {
        Some(seconds) => {
            let late = args.late.blockhash_from.as_deref();
            let late = late.map(|program| (program, &args.initiator));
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
    late: Option<(&Path, &InitiatorArgs)>,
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

    // The first call failed, and the end of a transfer's request proves nothing.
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

    match people::sign(context, &args.person, fresh, check)? {
        Signing::Done(signed) => {
            if let Some(path) = &args.out {
                let wrote = people::write_statement(path, &signed)?;
                return Ok(Reply::new(
                    format!("{wrote} {}", path.display()),
                    json!({"statement": path}),
                ));
            }

            let status = client.cancel(id, &signed).await?;
            if transfer_of(&status) == Some(id) {
                let transfer = client.transfer(id).await.map_err(|error| unproven(error.into()))?;
                let (exit, outcome) = cancellation_outcome(&transfer);
                let reply = shown(&status).field("transfer", report::object(&transfer));
                return Ok(reply.line(outcome).exit(exit));
            }

            let exit =
                if status.state == State::Cancelled { Exit::Done } else { exit_of(status.state) };
            Ok(shown(&status).exit(exit))
        }
        Signing::Written => Ok(written(args)),
    }
}

/// Explains the next step after a body was written for `ssh-keygen`.
#[must_use]
pub(crate) fn written(args: &DecideArgs) -> Reply {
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

/// Describes a request that has no signature, with the exit code for its state.
#[must_use]
pub(crate) fn shown(status: &Status) -> Reply {
    shown_under(None, status)
}

/// Like [`shown`], with the policy that tells budgets from rules.
fn shown_under(policy: Option<&Document>, status: &Status) -> Reply {
    let reply = described(policy, status);
    if status.state.has_ended() && status.state != State::Released {
        reply.line(&format!("warning  {NOT_PROOF}")).field("warning", NOT_PROOF.into())
    } else {
        reply
    }
}

/// A status, real or from a dry run, and its exit code.
fn described(policy: Option<&Document>, status: &Status) -> Reply {
    let mut human = format!(
        "request  {}\nstate    {}\nwallet   {}\n",
        status.id,
        status.state,
        selector(status)
    );

    let why = budgets::relabel(policy, status.why());
    if !why.is_empty() {
        human.push_str(&format!("because  {why}\n"));
    }
    for reason in status.reasons.iter().filter(|r| !r.remedy.is_empty()) {
        human.push_str(&format!("remedy   {}\n", reason.remedy));
    }

    for decision in &status.decisions {
        human.push_str(&format!(
            "{:<8} {} with {}\n",
            decision.decision, decision.person, decision.credential
        ));
    }
    if let Some(replaced) = &status.replaces {
        human.push_str(&format!("replaces {replaced}\n"));
    }
    if let Some(reservation) = reservation(status) {
        human.push_str(&format!("limits   {reservation}\n"));
    }

    Reply::new(human, object(status)).exit(exit_of(status.state))
}

/// Describes how a request that ended without a signature still counts against windowed limits.
fn reservation(status: &Status) -> Option<String> {
    let ended = matches!(status.state, State::Expired | State::Cancelled | State::Failed);
    ended.then(|| match status.booked_until_ms {
        0 => "it no longer counts against any".to_owned(),
        until_ms => format!(
            "it counts until {}, or until every node of the key has confirmed that it gave no signature share",
            format_utc(until_ms)
        ),
    })
}

const fn exit_of(state: State) -> Exit {
    match state {
        State::Released => Exit::Done,
        State::Denied => Exit::Denied,
        State::Expired | State::Cancelled | State::Failed => Exit::Ended,
        _ => Exit::Waiting,
    }
}

/// Describes a released request and its verified signature.
#[must_use]
pub(crate) fn released(end: &Released) -> Reply {
    let status = end.status();
    let result = match end.message_signature() {
        Some(signature) => format!("message    signed: {signature}"),
        None => format!("signed tx  {}", hex::encode(end.signed_tx())),
    };
    let human = format!(
        "request    {}\nstate      released; signature verified locally\nwallet     {}\nsigners    {:?}\nsignature  {}\n{result}\n",
        status.id,
        selector(status),
        status.signers,
        hex::encode(end.signature()),
    );
    let mut json = object(status);
    if let Value::Object(fields) = &mut json {
        fields.insert("signature".to_owned(), hex::encode(end.signature()).into());
        fields.insert("signed_tx".to_owned(), hex::encode(end.signed_tx()).into());
        if let Some(signature) = end.message_signature() {
            fields.insert("message_signature".to_owned(), signature.into());
        }
    }
    Reply::new(human, json)
}

/// Returns the request's wallet with the deposit addresses that its intent names.
fn selector(status: &Status) -> String {
    let signed = SignedIntent::decode(&status.signed_intent);
    signed.map_or_else(|_| status.wallet.clone(), |signed| signed.intent().wallet.clone())
}

/// A request's status as JSON.
#[must_use]
pub(crate) fn object(status: &Status) -> Value {
    let (reasons, needs) =
        (reason_objects(&status.reasons), status.needs.as_ref().map(needs_object));
    let decisions: Vec<_> = status
        .decisions
        .iter()
        .map(|d| json!({"person": d.person, "decision": d.decision, "credential": d.credential, "issued_ms": d.issued_ms}))
        .collect();
    let failure_details = status.failure_details.as_ref().map(|f| {
        json!({"code": f.code, "message": f.message, "reasons": f.reasons, "hint": f.hint, "culprits": f.culprits})
    });
    let (child, to_child) =
        WalletSelector::parse(&selector(status)).map_or((None, None), |it| (it.child, it.to_child));
    json!({
        "request_id": status.id.to_string(), "state": status.state.as_str(), "wallet": status.wallet,
        "child": child, "to_child": to_child,
        "idempotency_key": status.idempotency_key, "reasons": reasons, "needs": needs, "decisions": decisions,
        "created_ms": status.created_ms, "updated_ms": status.updated_ms, "timings_us": status.timings_us,
        "signers": status.signers, "failure": status.failure, "policy_hash": hex::encode(&status.policy_hash),
        "booked_until_ms": status.booked_until_ms, "failure_details": failure_details,
        "replaces": status.replaces.map(|id| id.to_string()),
        "transfer_id": transfer_of(status).map(|id| id.to_string()),
    })
}

pub(super) fn reason_objects(reasons: &[Reason]) -> Value {
    let object = |r: &Reason| json!({"code": r.code, "rule": r.rule, "message": r.message, "remedy": r.remedy});
    reasons.iter().map(object).collect()
}

pub(super) fn needs_object(needs: &Needs) -> Value {
    let groups: Vec<_> = needs
        .groups
        .iter()
        .map(
            |g| json!({"group": g.group, "min": g.min, "have": g.have, "candidates": g.candidates}),
        )
        .collect();
    json!({"groups": groups, "not_before_ms": needs.not_before_ms, "expires_ms": needs.expires_ms})
}
