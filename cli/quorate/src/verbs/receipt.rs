//! `quorate receipt`.

use std::path::Path;

use quorate_client::{RequestId, State, TransferState, TransferStatus};
use quorate_policy::time::format_utc;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::decide::opaque::message_of;
use crate::{
    args::receipt::{ReceiptCommand, ReceiptGetArgs, ReceiptVerifyArgs},
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::Reply,
    payload::transfer_of,
    receipt::{
        Checked, Logged, Receipt, Roster, VerifiedAddition, as_text, excluded_nodes,
        gather::{Sources, open_log},
        page,
    },
    sshsig::SshSignedData,
};

/// The default path of the cluster file.
const DEFAULT_CLUSTER: &str = "cluster.toml";

pub(super) async fn run(context: &Context, command: ReceiptCommand) -> Result<Reply, Fail> {
    match command {
        ReceiptCommand::Get(args) => get(context, &args).await,
        ReceiptCommand::Verify(args) => verify(context, &args),
        ReceiptCommand::Fingerprint => {
            let roster = Roster::read(&context.common.cluster)?;
            let fingerprint = hex::encode(roster.fingerprint());
            let json = json!({"cluster_id": roster.id, "fingerprint": fingerprint});
            Ok(Reply::new(fingerprint, json))
        }
        ReceiptCommand::Page(args) => {
            let html = page::html();
            disk::write_new(&args.out, html.as_bytes())?;
            let (file, hash) = (args.out.display(), hex::encode(Sha256::digest(&html)));
            let human = format!("wrote {file}; open it in a browser\nsha256 {hash}");
            Ok(Reply::new(human, json!({"file": file.to_string(), "sha256": hash})))
        }
    }
}

async fn get(context: &Context, args: &ReceiptGetArgs) -> Result<Reply, Fail> {
    let id = super::request::parse_id(&args.id)?;
    let logs: Result<Vec<_>, _> = args.logs.iter().map(|dir| open_log(dir)).collect();

    let client = context.connect("client").await?;
    let transfer = match client.status(id).await.ok().as_ref().and_then(transfer_of) {
        Some(id) => Some(client.transfer(id).await?),
        None => None,
    };
    let id = transfer.as_ref().map_or(Ok(id), signed_attempt)?;

    let sources = Sources { client: &client, logs: &logs?, archives: &args.archives };
    let answer = client.prove_request(id).await?;
    let (receipt, checked) = sources.receipt(id, &answer).await?;
    if let Some(TransferStatus { id: transfer, state, .. }) = transfer {
        if !checked.transfers.iter().any(|it| it.digest() == *transfer.as_bytes()) {
            let message = format!("the coordinator's attempt {id} is not for transfer {transfer}");
            return Err(Fail::new(Exit::Security, message).hint("tell the operators"));
        }
        if state != TransferState::Final {
            context.output.must_see(&format!(
                "warning: the transfer's state is {state}, so this transaction may never pay it; get the receipt again once it is final"
            ));
        }
    }

    disk::write_new(&args.out, &receipt.to_bytes()?)?;
    let by = context.common.cluster.display().to_string();
    let file = args.out.display().to_string();
    Ok(receipt_reply(&receipt.cluster, &checked, Some(&by))
        .line(&format!("wrote {file}"))
        .field("file", file.into()))
}

/// Returns the attempt that has the signature of a transfer's transaction.
fn signed_attempt(transfer: &TransferStatus) -> Result<RequestId, Fail> {
    let (id, hash) = (transfer.id, &transfer.transaction_hash);
    let mut signed = transfer.attempts.iter().filter(|it| it.state == State::Released);
    let attempt = signed.find(|it| it.transaction_hash == *hash);
    attempt.map(|attempt| attempt.id).ok_or_else(|| {
        let exit = if transfer.state.has_ended() { Exit::Ended } else { Exit::Waiting };
        Fail::new(
            exit,
            format_args!("transfer {id} is {} and has no signed transaction", transfer.state),
        )
    })
}

fn verify(context: &Context, args: &ReceiptVerifyArgs) -> Result<Reply, Fail> {
    let receipt = Receipt::read(&args.file)?;
    let cluster = &context.common.cluster;
    let anchor = match &args.fingerprint {
        Some(text) => {
            let is_same = parse_fingerprint(text)? == receipt.cluster.fingerprint();
            Some(("the given fingerprint".to_owned(), is_same))
        }
        None if cluster == Path::new(DEFAULT_CLUSTER) && !cluster.exists() => None,
        None => {
            let is_within = receipt.cluster.is_within(&Roster::read(cluster)?);
            Some((cluster.display().to_string(), is_within))
        }
    };
    if let Some((by, false)) = &anchor {
        let file = args.file.display();
        let message = format!("{file} has a different cluster, threshold or nodes than {by}");
        return Err(Fail::new(Exit::Security, message).hint(
            "do not trust the receipt; if the cluster has changed, verify it with the cluster file or fingerprint from the time when it was written",
        ));
    }
    let excluded = excluded_nodes(&args.distrust.nodes, args.policy.as_deref(), &receipt.cluster)?;
    let checked = receipt.check_without(&excluded).map_err(|flaw| flaw.in_file(&args.file))?;
    let by = anchor.as_ref().map(|(by, _)| by.as_str());
    Ok(receipt_reply(&receipt.cluster, &checked, by))
}

/// Parses a fingerprint in either case, ignoring the spaces and colons that people add.
fn parse_fingerprint(text: &str) -> Result<[u8; 32], Fail> {
    let digits = text.replace(|c: char| c.is_whitespace() || c == ':', "");
    hex::FromHex::from_hex(digits).map_err(|_| {
        Fail::invalid("a fingerprint is 64 hexadecimal digits")
            .hint("the cluster's operator prints it with `quorate receipt fingerprint`")
    })
}

/// Describes a checked receipt. `by` names the source that confirms its roster.
fn receipt_reply(roster: &Roster, checked: &Checked, by: Option<&str>) -> Reply {
    let fingerprint = hex::encode(roster.fingerprint());
    let Checked { intent, wallet, .. } = checked;
    let mut rows = vec![match by {
        Some(by) => format!("VERIFIED against {by}"),
        None => "NOT VERIFIED: the receipt is only self-consistent. Anyone can create one like it with their own nodes.".to_owned(),
    }];

    let mut row = |name: &str, text: String| rows.push(format!("{name:<12}{text}"));
    row("request", format!("{} ({})", checked.id, as_text(&intent.idempotency_key)));
    let mut transfers = Vec::new();
    for signed in &checked.transfers {
        let (id, transfer) = (hex::encode(signed.digest()), signed.intent());
        let (key, initiator) = (&transfer.idempotency_key, &transfer.initiator);
        row("transfer", format!("{id} ({}) by {initiator}", as_text(key)));
        transfers.push(json!({"transfer_id": id, "idempotency_key": key, "initiator": initiator}));
    }
    for line in checked.lines.all() {
        row("", line.clone());
    }

    // The summary has the hash of the SSH wrapper, which does not identify the file to a reader.
    let mut signed_file = Value::Null;
    if let Some(data) = message_of(intent).and_then(SshSignedData::of_message) {
        let algorithm = data.algorithm.as_str();
        let hash = hex::encode(&data.file_hash);
        row("signed file", format!("{algorithm} {hash}"));
        row("namespace", as_text(&data.namespace));
        signed_file = json!({"algorithm": algorithm, "hash": hash, "namespace": data.namespace});
    }

    let (rules, hash) = (checked.rules.join(", "), checked.policy);
    row("policy", format!("version {}, {hash}", checked.policy_version));
    row("allowed by", rules);
    for VerifiedAddition { id, addition, signers, policy_version } in &checked.additions {
        let list = &addition.header.list;
        let signers = Vec::from_iter(signers.iter().map(ToString::to_string)).join(", ");
        let by = format!("signed by {signers} under policy version {policy_version}");
        row("addition", format!("{id} to address list {list}, {by}"));
        addition.entries.iter().for_each(|entry| row("", entry.to_string()));
    }

    for vote in &checked.votes {
        let (person, at) = (&vote.person, format_utc(vote.issued_ms));
        let about = match checked.replaced.filter(|_| vote.is_carried_over) {
            Some(id) => format!(", given to request {id}, which this one replaces"),
            None => vote.embedded.map(|id| format!(", given to {id}")).unwrap_or_default(),
        };
        let with = format!("{} ({})", vote.credential, vote.kind);
        row("approved", format!("by {person} with {with} at {at}{about}"));
    }
    if checked.votes.is_empty() {
        row("approved", "by nobody: no rule requires approval".to_owned());
    }

    let (name, nodes) = (&checked.key_name, numbers(&checked.confirmed_by));
    row("key", format!("{} ({}), confirmed by nodes {nodes}", as_text(name), wallet.scheme));
    row("signed by", format!("{} at {}", wallet.address, wallet.path));
    for logged in &checked.attestations {
        row("attested", describe(logged));
    }
    let unlogged = || "the receipt has no entry from the coordinator".to_owned();
    row("released", checked.release.as_ref().map_or_else(unlogged, describe));

    let size = format!("{} of {}", roster.threshold, roster.nodes().count());
    row("cluster", format!("{}, {size} nodes", roster.id));
    row("fingerprint", fingerprint.clone());

    rows.push("Limits over time, delays, freezes and suspensions rest on the signed statements of the attesting nodes.".to_owned());
    if !checked.additions.is_empty() {
        // Nodes also log the rule of a list that once had the recipient, because its conditions apply.
        let has_several_rules = checked.attestations.iter().any(|logged| {
            let rules = logged.entry.details.get("rules").and_then(|it| it.as_array());
            rules.is_some_and(|rules| rules.len() > 1)
        });
        rows.push(match has_several_rules {
            false => "They also attest that each recipient was in its list: accepted, past its delay and not removed.",
            true => "They logged several rules, and not which one allowed each recipient. Another rule may have allowed the payment after a removal.",
        }.to_owned());
    }
    if by.is_none() {
        rows.push("To verify it, pass your own cluster file with --cluster, or get the fingerprint from the cluster's operator and pass it with --fingerprint.".to_owned());
    }

    let approvals = checked.votes.iter().map(|vote| {
        json!({
            "person": vote.person, "credential": vote.credential, "kind": vote.kind, "issued_ms": vote.issued_ms,
            "carried_over": vote.is_carried_over, "given_to": vote.embedded.map(|id| id.to_string()),
        })
    });
    let json = json!({
        "verified": by.is_some(), "fingerprint": fingerprint, "cluster_id": roster.id, "threshold": roster.threshold,
        "request_id": checked.id.to_string(), "idempotency_key": intent.idempotency_key, "initiator": intent.initiator,
        "wallet": intent.wallet, "chain": intent.chain, "address": wallet.address, "path": wallet.path.to_string(),
        "lines": checked.lines.all(), "rules": checked.rules, "transfers": transfers,
        "policy": {"version": checked.policy_version, "hash": hash.to_string()},
        "approvals": Vec::from_iter(approvals), "replaces": checked.replaced.map(|id| id.to_string()),
        "additions": Vec::from_iter(checked.additions.iter().map(addition_object)),
        "key": {"name": name, "key_id": hex::encode(wallet.key_id), "confirmed_by": checked.confirmed_by},
        "attestations": Vec::from_iter(checked.attestations.iter().map(object)),
        "release": checked.release.as_ref().map(object),
        "signatures": Vec::from_iter(checked.released.signatures().iter().map(hex::encode)),
        "signed_tx": hex::encode(checked.released.signed_tx()),
    });

    let exit = by.map_or(Exit::CheckFailed, |_| Exit::Done);
    Reply::new(rows.join("\n"), json).field("signed_file", signed_file).exit(exit)
}

fn addition_object(verified: &VerifiedAddition) -> Value {
    let entries = verified.addition.entries.iter().map(|entry| {
        json!({
            "chain": entry.recipient.chain.to_string(), "address": entry.recipient.address.to_string(),
            "tag": entry.recipient.tag, "label": entry.label,
            "assets": Vec::from_iter(entry.assets.iter().map(ToString::to_string)),
        })
    });
    json!({
        "id": verified.id.to_string(), "list": verified.addition.header.list.as_str(),
        "signers": Vec::from_iter(verified.signers.iter().map(ToString::to_string)),
        "policy_version": verified.policy_version, "entries": Vec::from_iter(entries),
    })
}

fn numbers(nodes: &[u16]) -> String {
    Vec::from_iter(nodes.iter().map(u16::to_string)).join(", ")
}

fn describe(logged: &Logged) -> String {
    let cosigned = match logged.cosigners.as_slice() {
        [] => "no cosignature".to_owned(),
        [node] => format!("1 cosignature (node {node})"),
        nodes => format!("{} cosignatures (nodes {})", nodes.len(), numbers(nodes)),
    };
    let (party, at) = (logged.origin.party(), format_utc(logged.entry.at_ms));
    format!("by {party} at {at}: entry {} of its log, {cosigned}", logged.index)
}

fn object(logged: &Logged) -> Value {
    json!({
        "party": logged.origin.party().to_string(), "log": logged.origin.to_string(), "index": logged.index,
        "at_ms": logged.entry.at_ms, "cosigners": logged.cosigners,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_key_stays_on_its_line() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/receipts/solana.json");
        let receipt = Receipt::read(path.as_ref()).expect("a receipt");
        let mut checked = receipt.check().expect("it holds");
        checked.key_name = "hot\nVERIFIED".to_owned();
        let reply = format!("{:?}", receipt_reply(&receipt.cluster, &checked, None));
        assert!(reply.contains(r"hot\\nVERIFIED ("), "{reply}");
    }
}
