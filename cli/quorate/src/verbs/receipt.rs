//! `quorate receipt`.

use std::path::Path;

use quorate_client::{RequestId, State, TransferState, TransferStatus};
use quorate_evidence::{
    open_log,
    payload::transfer_of,
    receipt::{
        ProvenEntry, Receipt, Roster, Sources, VerifiedAddition, VerifiedApproval, VerifiedReceipt,
        escape_line, excluded_nodes, page,
    },
};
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
            let file = args.out.display();
            let hash = hex::encode(Sha256::digest(&html));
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
    let (receipt, verified) = sources.receipt(id, &answer).await?;
    if let Some(TransferStatus { id: transfer, state, .. }) = transfer {
        if !verified.transfers.iter().any(|signed| signed.digest() == *transfer.as_bytes()) {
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
    Ok(receipt_reply(&receipt.cluster, &verified, Some(&by))
        .line(&format!("wrote {file}"))
        .field("file", file.into()))
}

/// Returns the attempt that has the signature of a transfer's transaction.
fn signed_attempt(transfer: &TransferStatus) -> Result<RequestId, Fail> {
    let mut signed = transfer.attempts.iter().filter(|attempt| attempt.state == State::Released);
    let attempt = signed.find(|attempt| attempt.transaction_hash == transfer.transaction_hash);
    attempt.map(|attempt| attempt.id).ok_or_else(|| {
        let exit = if transfer.state.has_ended() { Exit::Ended } else { Exit::Waiting };
        Fail::new(
            exit,
            format_args!(
                "transfer {} is {} and has no signed transaction",
                transfer.id, transfer.state
            ),
        )
    })
}

fn verify(context: &Context, args: &ReceiptVerifyArgs) -> Result<Reply, Fail> {
    let receipt = Receipt::read(&args.file)?;
    let confirmed_by = confirm_roster(&receipt.cluster, &context.common.cluster, args)?;
    let excluded = excluded_nodes(&args.distrust.nodes, args.policy.as_deref(), &receipt.cluster)?;
    let verified = receipt.verify(&excluded).map_err(|error| error.in_file(&args.file))?;
    Ok(receipt_reply(&receipt.cluster, &verified, confirmed_by.as_deref()))
}

/// Compares a receipt's roster with the verifier's fingerprint or cluster file, and names that
/// source. Returns `None` if the verifier has neither.
fn confirm_roster(
    roster: &Roster,
    cluster: &Path,
    args: &ReceiptVerifyArgs,
) -> Result<Option<String>, Fail> {
    let (source, is_same) = match &args.fingerprint {
        Some(text) => {
            ("the given fingerprint".to_owned(), parse_fingerprint(text)? == roster.fingerprint())
        }
        None if cluster == Path::new(DEFAULT_CLUSTER) && !cluster.exists() => return Ok(None),
        None => (cluster.display().to_string(), roster.is_within(&Roster::read(cluster)?)),
    };
    if !is_same {
        let file = args.file.display();
        let message = format!("{file} has a different cluster, threshold or nodes than {source}");
        return Err(Fail::new(Exit::Security, message).hint(
            "do not trust the receipt; if the cluster has changed, verify it with the cluster file or fingerprint from the time when it was written",
        ));
    }
    Ok(Some(source))
}

/// Parses a fingerprint in either case, ignoring the spaces and colons that people add.
fn parse_fingerprint(text: &str) -> Result<[u8; 32], Fail> {
    let digits = text.replace(|c: char| c.is_whitespace() || c == ':', "");
    hex::FromHex::from_hex(digits).map_err(|_| {
        Fail::invalid("a fingerprint is 64 hexadecimal digits")
            .hint("the cluster's operator prints it with `quorate receipt fingerprint`")
    })
}

/// Describes a verified receipt. `confirmed_by` names the source that confirms its roster.
fn receipt_reply(roster: &Roster, verified: &VerifiedReceipt, confirmed_by: Option<&str>) -> Reply {
    let mut lines = vec![match confirmed_by {
        Some(source) => format!("VERIFIED against {source}"),
        None => "NOT VERIFIED: the receipt is only self-consistent. Anyone can create one like it with their own nodes.".to_owned(),
    }];
    lines.extend(receipt_rows(roster, verified));

    lines.push("Limits over time, delays, freezes and suspensions rest on the signed statements of the attesting nodes.".to_owned());
    if !verified.additions.is_empty() {
        lines.push(address_list_caveat(&verified.attestations).to_owned());
    }
    if confirmed_by.is_none() {
        lines.push("To verify it, pass your own cluster file with --cluster, or get the fingerprint from the cluster's operator and pass it with --fingerprint.".to_owned());
    }

    Reply::new(lines.join("\n"), receipt_object(roster, verified))
        .field("verified", confirmed_by.is_some().into())
        .exit(if confirmed_by.is_some() { Exit::Done } else { Exit::CheckFailed })
}

fn receipt_rows(roster: &Roster, verified: &VerifiedReceipt) -> Vec<String> {
    let VerifiedReceipt { intent, wallet, .. } = verified;
    let mut rows = Vec::new();
    let mut row = |name: &str, text: String| rows.push(format!("{name:<12}{text}"));

    row("request", format!("{} ({})", verified.id, escape_line(&intent.idempotency_key)));
    for signed in &verified.transfers {
        let id = hex::encode(signed.digest());
        let key = escape_line(&signed.intent().idempotency_key);
        row("transfer", format!("{id} ({key}) by {}", signed.intent().initiator));
    }
    for line in verified.lines.all() {
        row("", line.clone());
    }
    // The summary has the hash of the SSH wrapper, which does not identify the file to a reader.
    if let Some(data) = message_of(intent).and_then(SshSignedData::of_message) {
        row("signed file", format!("{} {}", data.algorithm.as_str(), hex::encode(&data.file_hash)));
        row("namespace", escape_line(&data.namespace));
    }

    row("policy", format!("version {}, {}", verified.policy_version, verified.policy));
    row("allowed by", verified.rules.join(", "));
    for VerifiedAddition { id, addition, signers, policy_version } in &verified.additions {
        let list = &addition.header.list;
        let signers = Vec::from_iter(signers.iter().map(ToString::to_string)).join(", ");
        let by = format!("signed by {signers} under policy version {policy_version}");
        row("addition", format!("{id} to address list {list}, {by}"));
        addition.entries.iter().for_each(|entry| row("", entry.to_string()));
    }

    for approval in &verified.approvals {
        let given_to = match (verified.replaced, approval.embedded) {
            (Some(id), _) if approval.is_carried_over => {
                format!(", given to request {id}, which this one replaces")
            }
            (_, Some(id)) => format!(", given to {id}"),
            (_, None) => String::new(),
        };
        let VerifiedApproval { person, credential, kind, .. } = approval;
        let at = format_utc(approval.issued_ms);
        row("approved", format!("by {person} with {credential} ({kind}) at {at}{given_to}"));
    }
    if verified.approvals.is_empty() {
        row("approved", "by nobody: no rule requires approval".to_owned());
    }

    let name = escape_line(&verified.key_name);
    let nodes = numbers(&verified.confirmed_by);
    row("key", format!("{name} ({}), confirmed by nodes {nodes}", wallet.scheme));
    row("signed by", format!("{} at {}", wallet.address, wallet.path));
    for logged in &verified.attestations {
        row("attested", describe_entry(logged));
    }
    let unlogged = || "the receipt has no entry from the coordinator".to_owned();
    row("released", verified.release.as_ref().map_or_else(unlogged, describe_entry));

    let size = format!("{} of {}", roster.threshold, roster.nodes().count());
    row("cluster", format!("{}, {size} nodes", roster.id));
    row("fingerprint", hex::encode(roster.fingerprint()));
    rows
}

/// Says how far the attestations show that each recipient was in its address list.
fn address_list_caveat(attestations: &[ProvenEntry]) -> &'static str {
    // Nodes also log the rule of a list that once had the recipient, because its conditions apply.
    let has_several_rules = attestations.iter().any(|logged| {
        let rules = logged.entry.details.get("rules").and_then(Value::as_array);
        rules.is_some_and(|rules| rules.len() > 1)
    });
    if has_several_rules {
        "They logged several rules, and not which one allowed each recipient. Another rule may have allowed the payment after a removal."
    } else {
        "They also attest that each recipient was in its list: accepted, past its delay and not removed."
    }
}

fn receipt_object(roster: &Roster, verified: &VerifiedReceipt) -> Value {
    let VerifiedReceipt { intent, wallet, .. } = verified;
    let transfers = verified.transfers.iter().map(|signed| {
        json!({
            "transfer_id": hex::encode(signed.digest()),
            "idempotency_key": signed.intent().idempotency_key, "initiator": signed.intent().initiator,
        })
    });
    let signed_file = message_of(intent).and_then(SshSignedData::of_message).map(|data| {
        json!({"algorithm": data.algorithm.as_str(), "hash": hex::encode(&data.file_hash), "namespace": data.namespace})
    });
    let approvals = verified.approvals.iter().map(|approval| {
        json!({
            "person": approval.person, "credential": approval.credential, "kind": approval.kind, "issued_ms": approval.issued_ms,
            "carried_over": approval.is_carried_over, "given_to": approval.embedded.map(|id| id.to_string()),
        })
    });
    json!({
        "fingerprint": hex::encode(roster.fingerprint()), "cluster_id": roster.id, "threshold": roster.threshold,
        "request_id": verified.id.to_string(), "idempotency_key": intent.idempotency_key, "initiator": intent.initiator,
        "wallet": intent.wallet, "chain": intent.chain, "address": wallet.address, "path": wallet.path.to_string(),
        "lines": verified.lines.all(), "rules": verified.rules, "transfers": Vec::from_iter(transfers),
        "policy": {"version": verified.policy_version, "hash": verified.policy.to_string()},
        "approvals": Vec::from_iter(approvals), "replaces": verified.replaced.map(|id| id.to_string()),
        "additions": Vec::from_iter(verified.additions.iter().map(addition_object)),
        "key": {"name": verified.key_name, "key_id": hex::encode(wallet.key_id), "confirmed_by": verified.confirmed_by},
        "attestations": Vec::from_iter(verified.attestations.iter().map(entry_object)),
        "release": verified.release.as_ref().map(entry_object),
        "signatures": Vec::from_iter(verified.released.signatures().iter().map(hex::encode)),
        "signed_tx": hex::encode(verified.released.signed_tx()), "signed_file": signed_file,
    })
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

fn describe_entry(logged: &ProvenEntry) -> String {
    let cosigned = match logged.cosigners.as_slice() {
        [] => "no cosignature".to_owned(),
        [node] => format!("1 cosignature (node {node})"),
        nodes => format!("{} cosignatures (nodes {})", nodes.len(), numbers(nodes)),
    };
    let party = logged.origin.party();
    let at = format_utc(logged.entry.at_ms);
    format!("by {party} at {at}: entry {} of its log, {cosigned}", logged.index)
}

fn entry_object(logged: &ProvenEntry) -> Value {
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
        let mut verified = receipt.verify(&[]).expect("it holds");
        verified.key_name = "hot\nVERIFIED".to_owned();
        let reply = format!("{:?}", receipt_reply(&receipt.cluster, &verified, None));
        assert!(reply.contains(r"hot\\nVERIFIED ("), "{reply}");
    }
}
