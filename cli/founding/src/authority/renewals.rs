//! `quorate cert sign` with the file from `cert fetch`: renews certificates and the revocation list.
//!
//! A holder is renewed only on a request signed with the key of its newest valid certificate, as the
//! CA's own records have it. The policy in the file is the coordinator's claim, so it can only keep a
//! holder from being renewed. A refused request does not hold up the others.

use std::path::Path;

use quorate_policy::document::{
    Document, PolicyHash,
    relayer::{observer_key, relayers},
};
use quorate_tls::{identity::Role, pki::Validity};
use serde_json::{Value, json};

use super::{Grant, confirm, lock_unchanged};
use crate::{
    args::setup::CertSignArgs,
    context::Context,
    enrollment::{self, MAX_REQUESTS, Renewal, RenewalFile},
    fail::{Exit, Fail},
    output::{Reply, shell_word},
    verbs::cert::{
        day,
        files::ClusterDir,
        holders::{self, Holder},
        now, sign_list,
    },
};

/// The decision about one holder.
enum Decision<'a> {
    Renew(&'a Renewal),
    /// The request has been signed before, so that certificate is handed out again.
    Repeat,
    Refuse(String),
    Excluded,
    NoRequest,
}

impl Decision<'_> {
    const fn word(&self) -> &'static str {
        match self {
            Self::Renew(_) => "renew",
            Self::Repeat => "signed before",
            Self::Refuse(_) => "REFUSED",
            Self::Excluded => "excluded",
            Self::NoRequest => "no request",
        }
    }

    fn reason(&self) -> Option<&str> {
        if let Self::Refuse(reason) = self { Some(reason) } else { None }
    }
}

fn grant_of(holder: &Holder) -> Grant {
    Grant { name: holder.name.clone(), kind: holder.kind, role: holder.present.role }
}

/// Returns whether a request is signed with the key of the holder's certificate that it names.
fn is_from(renewal: &Renewal, holder: &Holder) -> bool {
    holder.issued.iter().any(|leaf| leaf.serial == renewal.replaces && leaf.pin == renewal.current)
}

/// Returns whether the policy still has a holder. It never lists coordinators and operators.
fn is_in_policy(holder: &Holder, policy: &Document, place: &ClusterDir) -> bool {
    let name = holder.name.as_str();
    match holder.present.role {
        Role::Coordinator | Role::Operator => true,
        Role::Node(index) => policy.without_retired_nodes(&place.cluster).node(index).is_some(),
        Role::Client => {
            policy.voter(name).is_some()
                || policy.guardian(name).is_some()
                || policy.gate().is_some_and(|gate| gate.id().as_str() == name)
                || relayers(policy).any(|relayer| relayer.id.as_str() == name)
                || observer_key(policy, name).is_some()
        }
    }
}

fn decide<'a>(
    holder: &Holder,
    renewals: &'a [Renewal],
    (policy, place): (&Document, &ClusterDir),
    args: &CertSignArgs,
) -> Decision<'a> {
    let (name, present) = (&holder.name, &holder.present);
    let refuse = |reason: &str| Decision::Refuse(reason.to_owned());
    let own: Vec<&Renewal> = renewals.iter().filter(|it| is_from(it, holder)).collect();
    if own.is_empty() {
        return Decision::NoRequest;
    }
    if args.exclude.contains(name) {
        return Decision::Excluded;
    }

    if holder.valid.is_empty() {
        return refuse(if holder.is_revoked {
            "it was revoked"
        } else {
            "its certificate has expired; it must use `quorate cert request`"
        });
    }
    if !is_in_policy(holder, policy, place) && !args.include.contains(name) {
        return Decision::Refuse(format!(
            "the policy does not have it or has retired it; revoke it, or pass --include {name}"
        ));
    }

    // A coordinator keeps its key, so only the serial number shows that its request is new.
    let keeps_key = present.role == Role::Coordinator;
    let is_new =
        |it: &&Renewal| it.current == present.pin && (!keeps_key || it.replaces == present.serial);
    let (new, old): (Vec<&Renewal>, Vec<&Renewal>) = own.into_iter().partition(is_new);
    let Some(&renewal) = new.first() else {
        if old.iter().all(|it| it.pin() == present.pin) {
            return Decision::Repeat;
        }
        return refuse(
            "another key has been certified for it since; if its holder lacks that key, revoke it",
        );
    };

    if new.iter().any(|it| it.pin() != renewal.pin()) {
        return refuse("its key signed requests for different next keys; it may be stolen");
    }
    if keeps_key != (renewal.pin() == present.pin) {
        return refuse("a coordinator must keep its key, and every other holder must change it");
    }
    if keeps_key && !place.cluster.coordinator.pins.contains(present.pin.as_bytes()) {
        return refuse("the cluster file no longer pins its key");
    }

    match grant_of(holder).earlier_certificates(place, renewal.pin()) {
        Ok(_) => Decision::Renew(renewal),
        Err(fail) => Decision::Refuse(fail.message),
    }
}

/// Verifies the requests. Returns those of known holders, and a line for each of the others.
fn verify_all(
    requests: &[String],
    known: &[Holder],
    place: &ClusterDir,
) -> (Vec<Renewal>, Vec<String>) {
    let (mut renewals, mut invalid) = (Vec::<Renewal>::new(), Vec::new());
    for (text, number) in requests.iter().zip(1_usize..) {
        let why = match Renewal::verify(text, &place.cluster.cluster_id) {
            Ok(it) if !known.iter().any(|holder| is_from(&it, holder)) => {
                format!("it is not signed for certificate {} of this CA's records", it.replaces)
            }
            // One key must not get the certificates of two holders.
            Ok(it) if renewals.iter().any(|o| o.pin() == it.pin() && o.current != it.current) => {
                "an earlier request has the same next key".to_owned()
            }
            Ok(it) => {
                renewals.push(it);
                continue;
            }
            Err(why) => why.to_owned(),
        };
        invalid.push(format!("request {number}: {why}"));
    }
    (renewals, invalid)
}

fn read_policy(path: &Path, text: &str, place: &ClusterDir) -> Result<Document, Fail> {
    let path = path.display();
    let policy = Document::parse(text.as_bytes()).map_err(|error| {
        Fail::invalid(format_args!("the policy in {path} cannot be read: {error}"))
            .hint("nothing was signed; use the build that the coordinator runs")
    })?;
    let (found, own) = (policy.cluster_id(), &place.cluster.cluster_id);
    if found != own {
        return Err(Fail::invalid(format_args!("{path} is for cluster {found}, not for {own}"))
            .hint("nothing was signed; check --dir"));
    }
    Ok(policy)
}

pub(super) fn run(
    context: &Context,
    place: &ClusterDir,
    args: &CertSignArgs,
    (path, policy_text, requests): (&Path, &str, &[String]),
) -> Result<Reply, Fail> {
    if requests.len() > MAX_REQUESTS {
        let message = format!("{} has more than {MAX_REQUESTS} requests", path.display());
        return Err(Fail::invalid(message).hint("run `quorate cert fetch` again"));
    }
    let (policy, out) =
        (read_policy(path, policy_text, place)?, path.with_extension("certificates"));
    RenewalFile::check_output(&out)?;
    let authority = place.authority()?;
    let _alone = lock_unchanged(place)?;
    let known = holders::all(place)?;
    let mut named = args.include.iter().chain(&args.exclude);
    if let Some(name) = named.find(|name| known.iter().all(|holder| holder.name != **name)) {
        return Err(Fail::invalid(format_args!("unknown certificate holder {name}"))
            .hint("nothing was signed; `quorate cert status` lists the holders"));
    }
    let (renewals, invalid) = verify_all(requests, &known, place);
    let decided = known.iter().map(|it| (it, decide(it, &renewals, (&policy, place), args)));
    let mut decided: Vec<(&Holder, Decision<'_>)> = decided.collect();
    decided.retain(|(it, decision)| !(it.is_revoked && matches!(decision, Decision::NoRequest)));

    let hash = hex::encode(PolicyHash::of(policy_text.as_bytes()).as_bytes());
    let mut human =
        format!("the coordinator reports policy version {}, hash {hash}\n", policy.version());
    for (Holder { kind, name, present, .. }, decision) in &decided {
        let (word, until) = (decision.word(), day(present.not_after));
        let reason = decision.reason().map(|reason| format!(": {reason}")).unwrap_or_default();
        human.push_str(&format!("{kind:<9} {name:<16} expires {until}  {word}{reason}\n"));
    }
    human.extend(invalid.iter().map(|line| format!("REFUSED   {line}\n")));
    let question = format!(
        "{human}Check that this is the policy in force, and that every holder to renew still belongs to the cluster."
    );
    confirm(context, &question, args.yes)?;

    let validity = Validity::days(now()?, u32::from(args.days));
    let (mut certificates, mut rows) = (Vec::new(), Vec::<Value>::new());
    for (holder, decision) in &decided {
        let mut leaf = holder.present.clone();
        if let Decision::Renew(renewal) = decision {
            let signer = (&authority, &place.cluster);
            let issued = grant_of(holder).certify(signer, &renewal.spki, validity)?;
            holders::record_requested(place, holder.kind, &holder.name, &issued)?;
            leaf = issued.leaf;
            certificates.push(issued.cert_pem);
        } else if matches!(decision, Decision::Repeat) {
            certificates.push(holder.present_pem.clone());
        }
        rows.push(json!({
            "who": holder.name, "kind": holder.kind, "decision": decision.word().to_lowercase(),
            "reason": decision.reason(), "serial": leaf.serial.to_string(), "not_after": leaf.not_after,
        }));
    }
    let number = sign_list(place, &authority, &[], validity)?;
    let (count, list_end) = (certificates.len(), place.revocations()?.next_update);
    let crl = enrollment::read_text(&place.crl())?;
    RenewalFile::Certificates { crl, certificates }.write(&out)?;
    human.push_str(&format!(
        "wrote {count} certificates and revocation list {number}, which is good until {}\n\
         Take the public file to a host that reaches the coordinator, and run\n  quorate cert publish {}",
        day(list_end),
        shell_word(&out)
    ));
    let is_clean = invalid.is_empty() && decided.iter().all(|(_, it)| it.reason().is_none());
    let json = json!({
        "holders": rows, "invalid": invalid, "file": out.to_string_lossy(), "number": number,
        "next_update": list_end, "policy_version": policy.version(), "policy_hash": hash,
    });
    Ok(Reply::new(human, json).exit(if is_clean { Exit::Done } else { Exit::CheckFailed }))
}
