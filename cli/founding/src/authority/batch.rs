//! `quorate cert sign` without a named holder: certifies several new parties at once.
//!
//! A batch never changes the key of a holder that the CA knows, and never changes the cluster file.
//! Nodes, coordinators and governors must be in that file. Other parties choose their own names and
//! roles, so the CA's operator confirms the list. A code shows only who wrote a request.

use std::{
    fmt::Display,
    path::{Path, PathBuf},
};

use quorate_policy::cluster::ClusterFile;
use quorate_tls::{identity::Role, pki::Validity};
use serde_json::json;

use super::{Grant, confirm, expiry_warning, lock_unchanged, read, trust_root, write_bundle};
use crate::{
    args::setup::CertSignArgs,
    context::Context,
    enrollment::{Bundle, MAX_REQUESTS, Party, Request},
    fail::{Exit, Fail},
    layout::coordinator_name,
    output::Reply,
    verbs::cert::{
        day,
        files::ClusterDir,
        holders::{self, Holder},
        now,
    },
};

const NAME_THE_HOLDER: &str = "nothing was signed; confirm its code with its owner, and sign it alone with --service, --operator, --approver or --client";

/// A request that passed all checks.
struct NewParty {
    request: Request,
    grant: Grant,
    out: PathBuf,
}

/// Returns the holder that a request claims to be, if the cluster file agrees.
fn claimed_holder(request: &Request, cluster: &ClusterFile) -> Result<Option<Grant>, Fail> {
    let (name, pin) = (request.name.as_str(), request.pin());
    let service = |name: String| Grant::service(&name, cluster);
    let grant = match &request.party {
        Party::Node { identity, .. } => {
            let node = cluster.nodes.iter().find(|node| node.identity == *identity);
            node.map(|node| service(format!("node-{}", node.index)))
        }
        Party::Coordinator { .. } => {
            let mut pins = cluster.coordinator.pins.iter().zip(1..);
            let found = pins.find(|(pinned, _)| *pinned == pin.as_bytes());
            found.map(|(_, number)| service(coordinator_name(number)))
        }
        Party::Governor(_) | Party::Approver(_) => {
            Some(Grant::named(name, "approver", Role::Client))
        }
        Party::Backend(_) => Some(Grant::named(name, "client", Role::Client)),
        Party::Operator => Some(Grant::named(name, "operator", Role::Operator)),
        Party::Renewal(_) => None,
    };
    Ok(grant.transpose()?.filter(|grant| grant.fits(request, cluster)))
}

/// Returns the holder of a request, which is new or already has this key. `shown` names the request.
fn check_holder(
    request: &Request,
    shown: &dyn Display,
    place: &ClusterDir,
    known: &[Holder],
) -> Result<Grant, Fail> {
    let grant = claimed_holder(request, &place.cluster)?.ok_or_else(|| {
        Fail::invalid(format_args!("{shown} is a renewal, or does not match the cluster file"))
            .hint(NAME_THE_HOLDER)
    })?;
    let valid = grant
        .earlier_certificates(place, request.pin())
        .map_err(|fail| Fail { message: format!("{shown}: {}", fail.message), ..fail })?;
    // A service from `cluster init` has a certificate, but no record.
    let record = known.iter().find(|it| it.name == grant.name);
    let present = record.map(|it| &it.present).or_else(|| valid.last());
    // The same key is allowed, so that an interrupted command can be repeated.
    if present.is_some_and(|leaf| leaf.pin != request.pin()) {
        let message = format!("{shown} is for {}, which already has another key", grant.name);
        return Err(Fail::new(Exit::Conflict, message).hint(NAME_THE_HOLDER));
    }
    Ok(grant)
}

/// Writes the cluster file of a locked directory, and returns a certificate for each request, as
/// PEM. A holder keeps a valid certificate that it already has.
pub(in crate::verbs) fn admit(
    place: &ClusterDir,
    requests: &[&Request],
    validity: Validity,
) -> Result<String, Fail> {
    let authority = place.authority()?;
    let known = holders::all(place)?;
    let grants = requests.iter().map(|request| {
        check_holder(request, &format_args!("the request of {}", request.name), place, &known)
    });
    let grants = grants.collect::<Result<Vec<_>, _>>()?;

    let mut certificates = String::new();
    for (request, grant) in requests.iter().zip(grants) {
        match known.iter().find(|holder| holder.name == grant.name && !holder.valid.is_empty()) {
            Some(holder) => certificates.push_str(&holder.present_pem),
            None => {
                let issued =
                    grant.certify((&authority, &place.cluster), &request.spki, validity)?;
                holders::record_requested(place, grant.kind, &grant.name, &issued)?;
                certificates.push_str(&issued.cert_pem);
            }
        }
    }
    // Last, so that every node in the file has a record by which a repeated command knows it.
    place.write_cluster(&place.cluster)?;
    Ok(certificates)
}

/// Returns whether a holder's present certificate is for this request's TLS key.
pub(in crate::verbs) fn is_certified(place: &ClusterDir, request: &Request) -> Result<bool, Fail> {
    Ok(holders::all(place)?.iter().any(|holder| holder.present.pin == request.pin()))
}

impl NewParty {
    fn read(path: &Path, place: &ClusterDir, known: &[Holder]) -> Result<Self, Fail> {
        let request = read(path, None, &place.cluster)?;
        let grant = check_holder(&request, &path.display(), place, known)?;
        let out = path.with_extension("certificate");
        Bundle::check_output(&out)?;
        Ok(Self { request, grant, out })
    }

    fn line(&self) -> String {
        let Grant { kind, name, .. } = &self.grant;
        format!("{kind:<9} {name:<16} request code {}\n", self.request.code_text())
    }
}

/// Checks all requests before any is signed.
fn read_all(place: &ClusterDir, args: &CertSignArgs) -> Result<Vec<NewParty>, Fail> {
    if args.requests.len() > MAX_REQUESTS {
        return Err(Fail::new(Exit::Usage, format_args!("more than {MAX_REQUESTS} request files")));
    }

    let known = holders::all(place)?;
    let mut parties: Vec<NewParty> = Vec::new();
    for path in &args.requests {
        let (party, shown) = (NewParty::read(path, place, &known)?, path.display());
        if !args.code.is_empty() && !args.code.contains(&party.request.code()) {
            return Err(Fail::new(
                Exit::Security,
                format_args!("{shown} has another request code"),
            )
            .hint(
                "nothing was signed; pass one --code for each file, and check it with its owner",
            ));
        }

        let collides = |other: &NewParty| {
            other.grant.name == party.grant.name
                || other.request.pin() == party.request.pin()
                || other.out == party.out
        };
        if let Some((_, other)) = parties.iter().zip(&args.requests).find(|(it, _)| collides(it)) {
            let other = other.display();
            let message = format!("{other} and {shown} have the same holder, key or output file");
            return Err(Fail::invalid(message).hint("nothing was signed; pass each request once"));
        }
        parties.push(party);
    }
    Ok(parties)
}

pub(super) fn run(
    context: &Context,
    place: &ClusterDir,
    args: &CertSignArgs,
) -> Result<Reply, Fail> {
    let authority = place.authority()?;
    let _alone = lock_unchanged(place)?;
    let parties = read_all(place, args)?;
    let mut human: String = parties.iter().map(NewParty::line).collect();
    let codes = if args.code.is_empty() { " Confirm each code with its owner." } else { "" };
    let question =
        format!("{human}Anyone can request any name and role. Check each of them.{codes}");
    confirm(context, &question, args.yes)?;

    let validity = Validity::days(now()?, u32::from(args.days));
    let mut rows = Vec::new();
    for NewParty { request, grant, out } in &parties {
        let issued = grant.certify((&authority, &place.cluster), &request.spki, validity)?;
        holders::record_requested(place, grant.kind, &grant.name, &issued)?;
        write_bundle(place, &issued, out)?;
        rows.push(json!({
            "who": grant.name, "kind": grant.kind, "serial": issued.leaf.serial.to_string(),
            "not_after": issued.leaf.not_after, "code": request.code_text(), "file": out.to_string_lossy(),
        }));
    }
    let (list_end, root) = (place.revocations()?.next_update, trust_root(place)?);
    human.extend(expiry_warning(list_end, validity.until));
    human.push_str(&format!(
        "signed {} certificates, valid until {}\nfingerprint  {}\nSend each public .certificate file back to the owner of its request.",
        rows.len(),
        day(validity.until),
        root.fingerprint()
    ));
    let fingerprint = root.fingerprint().hex();
    let json = json!({"issued": rows, "fingerprint": fingerprint, "next_update": list_end});
    Ok(Reply::new(human, json))
}
