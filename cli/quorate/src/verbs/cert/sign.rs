//! `quorate cert sign`: one request for a named holder, the requests of several new parties, or the
//! renewals from `cert fetch`.

mod renewals;

use std::path::Path;

use quorate_founding::{
    authority::{Applicant, Batch, ClusterDir, Grant, SignOptions, Signed, format_time, valid_for},
    enrollment::RenewalFile,
    layout::HolderKind,
};
use quorate_tls::identity::Serial;
use serde_json::json;

use super::{DAY, DISTRIBUTE};
use crate::{
    args::setup::CertSignArgs,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    terminal,
};

pub(super) fn run(context: &Context, ca: &ClusterDir, args: &CertSignArgs) -> Result<Reply, Fail> {
    let grant = match (&args.service, &args.operator, &args.approver, &args.client) {
        (Some(name), ..) => Grant::service(name, &ca.cluster)?,
        (_, Some(name), ..) => Grant::named(HolderKind::Operator, name)?,
        (_, _, Some(name), _) => Grant::named(HolderKind::Approver, name)?,
        (_, _, _, Some(name)) => Grant::named(HolderKind::Client, name)?,
        _ => return sign_unnamed(context, ca, args),
    };
    let ([file], [] | [_]) = (args.requests.as_slice(), args.code.as_slice()) else {
        return Err(Fail::new(Exit::Usage, "a named holder takes one request file and one code")
            .hint("to sign the requests of several new parties, omit the holder"));
    };

    let options = SignOptions {
        code: args.code.first().copied(),
        may_pin: args.pin,
        revoke_old: args.revoke_old,
        days: args.days,
        out: args.out.clone().unwrap_or_else(|| file.with_extension("certificate")),
    };
    reply(ca, &ca.sign(file, grant, &options)?, &options.out)
}

/// Describes a signed request, whose certificate file is `out`.
pub(in crate::verbs) fn reply(ca: &ClusterDir, signed: &Signed, out: &Path) -> Result<Reply, Fail> {
    let Signed { request, grant: Grant { kind, name, .. }, leaf, fingerprint, .. } = signed;
    let code = request.code_text();
    let list_end = ca.revocations()?.next_update;

    let mut human = format!(
        "{kind} {name} has certificate {} until {}\nrequest code {code}\n",
        leaf.serial,
        format_time(leaf.not_after)
    );
    if let Some(number) = signed.list_number {
        human.push_str(&format!(
            "its earlier certificates are revoked by list {number}: copy {} to every host\n",
            ca.layout.crl().display()
        ));
    }
    warn_of_expiry(&mut human, list_end, leaf.not_after);
    if signed.changed_cluster {
        human.push_str(&format!("{} has changed. {DISTRIBUTE}\n", ca.layout.cluster().display()));
    }
    human.push_str(&format!(
        "fingerprint  {fingerprint}\nSend the public {} back to the request's owner.",
        out.display()
    ));

    let json = json!({
        "who": name, "kind": kind.to_string(), "serial": leaf.serial.to_string(), "not_after": leaf.not_after,
        "code": code, "file": out.to_string_lossy(), "fingerprint": fingerprint.hex(),
        "cluster_changed": signed.changed_cluster, "next_update": list_end,
        "revoked": signed.revoked.iter().map(Serial::to_string).collect::<Vec<_>>(),
    });
    Ok(Reply::new(human, json))
}

/// Signs the file from `cert fetch`, or the requests of new parties.
fn sign_unnamed(context: &Context, ca: &ClusterDir, args: &CertSignArgs) -> Result<Reply, Fail> {
    if let [path] = args.requests.as_slice()
        && let Some(RenewalFile::Requests { policy, requests }) = RenewalFile::read(path)?
    {
        if !args.code.is_empty() {
            return Err(Fail::new(Exit::Usage, "renewal requests have no codes")
                .hint("omit --code; each is signed with its holder's current key"));
        }
        return renewals::run(context, ca, args, path, &policy, &requests);
    }
    if !args.include.is_empty() || !args.exclude.is_empty() {
        let message = "--include and --exclude apply only to one file from `quorate cert fetch`";
        return Err(Fail::new(Exit::Usage, message));
    }
    sign_new_parties(context, ca, args)
}

fn sign_new_parties(
    context: &Context,
    ca: &ClusterDir,
    args: &CertSignArgs,
) -> Result<Reply, Fail> {
    let batch = Batch::read(ca, &args.requests, &args.code)?;
    let mut human = String::new();
    for Applicant { request, grant: Grant { kind, name, .. }, .. } in batch.applicants() {
        human.push_str(&format!("{kind:<9} {name:<16} request code {}\n", request.code_text()));
    }
    if !args.yes {
        let codes = if args.code.is_empty() { " Confirm each code with its owner." } else { "" };
        confirm(
            context,
            &format!("{human}Anyone can request any name and role. Check each of them.{codes}"),
        )?;
    }

    let validity = valid_for(args.days)?;
    let mut rows = Vec::new();
    for (Applicant { request, grant, out, .. }, leaf) in batch.sign(validity)? {
        rows.push(json!({
            "who": grant.name, "kind": grant.kind.to_string(), "serial": leaf.serial.to_string(),
            "not_after": leaf.not_after, "code": request.code_text(), "file": out.to_string_lossy(),
        }));
    }

    let list_end = ca.revocations()?.next_update;
    let fingerprint = ca.trust_root()?.fingerprint();
    warn_of_expiry(&mut human, list_end, validity.until);
    human.push_str(&format!(
        "signed {} certificates, valid until {}\nfingerprint  {fingerprint}\nSend each public .certificate file back to the owner of its request.",
        rows.len(),
        format_time(validity.until),
    ));
    let json = json!({"issued": rows, "fingerprint": fingerprint.hex(), "next_update": list_end});
    Ok(Reply::new(human, json))
}

/// Shows the holders of a batch, and asks the CA's operator to confirm them.
fn confirm(context: &Context, holders: &str) -> Result<(), Fail> {
    context.output.must_see(holders);
    if !terminal::is_attended() {
        return Err(Fail::new(Exit::Usage, "confirmation required, but there is no terminal")
            .hint("nothing was signed; run it on a terminal, or add --yes"));
    }
    match terminal::ask_blocking("Type `sign` to sign these certificates: ")?.as_deref() {
        Some("sign") => Ok(()),
        _ => Err(Fail::new(Exit::Interrupted, "nothing was signed")),
    }
}

/// Warns if the revocation list ends well before a new certificate does.
fn warn_of_expiry(human: &mut String, list_end: u64, not_after: u64) {
    if list_end.saturating_add(DAY) < not_after {
        human.push_str(&format!(
            "warning: the revocation list expires earlier, at {}, and all connections are then refused; run `quorate cert crl` and copy the list to every host\n",
            format_time(list_end)
        ));
    }
}
