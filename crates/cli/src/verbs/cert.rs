//! `quorate cert`: the certificates of a cluster, from the directory that holds its authority.

pub(crate) mod files;
pub(super) mod holders;

use quorate_policy::{cluster::ClusterFile, time};
use quorate_proto::channel::{
    identity::{Leaf, Role, Serial},
    pki::{Authority, Issued, Revocations, Validity},
};
use serde_json::{Value, json};

use self::{files::Place, holders::Holder};
use crate::{
    args::{CertCommand, CertCrlArgs, CertRevokeArgs, CertRotateArgs, CertStatusArgs, NewKey},
    clock::now_ms,
    context::Context,
    device_key,
    fail::{Exit, Fail},
    output::Reply,
};

const DAY: u64 = 86_400;

/// Where a public file of the cluster goes. The folders of services that lie beside it have it already.
const EVERYWHERE: &str = "to every other host, into the folder of its service";

/// Runs the verb.
///
/// # Errors
/// A file is missing, wrong or cannot be written.
pub fn run(context: &Context, command: &CertCommand) -> Result<Reply, Fail> {
    match command {
        CertCommand::Status(args) => status(context, args),
        CertCommand::Rotate(args) => rotate(context, args),
        CertCommand::Revoke(args) => revoke(context, args),
        CertCommand::Crl(args) => {
            let place = Place::open(context, &args.place)?;
            crl(&place, args)
        }
    }
}

/// Seconds since 1970.
fn now() -> Result<u64, Fail> {
    Ok(now_ms()? / 1000)
}

fn day(seconds: u64) -> String {
    time::format_utc(seconds.saturating_mul(1000))
}

/// What one line of the status says.
struct Row {
    who: String,
    /// Of somebody who was given a certificate by name.
    kind: Option<&'static str>,
    serial: String,
    until: u64,
    state: &'static str,
}

impl Row {
    fn new(
        who: String,
        serial: String,
        until: u64,
        revoked: bool,
        (now, warn): (u64, u64),
    ) -> Self {
        let state = if revoked {
            "revoked"
        } else if until <= now {
            "EXPIRED"
        } else if until < now.saturating_add(warn) {
            "expires soon"
        } else {
            "good"
        };
        Self { who, kind: None, serial, until, state }
    }
}

fn status(context: &Context, args: &CertStatusArgs) -> Result<Reply, Fail> {
    let place = Place::open(context, &args.place)?;
    let list = place.revocations()?;
    let now = now()?;
    let at = (now, u64::from(args.warn_days).saturating_mul(DAY));
    let mut rows = vec![Row::new(
        "revocation list".to_owned(),
        format!("number {}", list.number),
        list.next_update,
        false,
        at,
    )];
    for (who, role) in place.everybody() {
        let Some(leaf) = place.leaf(&who, role)? else {
            continue;
        };
        let revoked = list.names(&leaf.serial);
        rows.push(Row::new(who, leaf.serial.to_string(), leaf.not_after, revoked, at));
    }
    for holder in holders::all(&place)? {
        let Leaf { serial, not_after, .. } = holder.present;
        rows.push(Row {
            kind: Some(holder.kind),
            ..Row::new(holder.name, serial.to_string(), not_after, holder.is_revoked, at)
        });
    }
    // Somebody who has left needs no care.
    let good =
        rows.iter().all(|row| row.state == "good" || row.kind.is_some() && row.state == "revoked");
    let mut human = String::new();
    for row in &rows {
        human.push_str(&format!(
            "{:<16} {:<13} until {} ({} days)  {}{}\n",
            row.who,
            row.state,
            day(row.until),
            row.until.saturating_sub(now) / DAY,
            row.serial,
            row.kind.map(|kind| format!("  {kind}")).unwrap_or_default()
        ));
    }
    if !good {
        human.push_str("renew with `quorate cert rotate WHO`, the list with `quorate cert crl`\n");
    }
    let certificates: Vec<Value> = rows
        .iter()
        .map(|row| {
            json!({
                "who": row.who, "serial": row.serial, "not_after": row.until,
                "days": row.until.saturating_sub(now) / DAY, "state": row.state, "kind": row.kind,
            })
        })
        .collect();
    let reply = Reply::new(human, json!({"certificates": certificates, "good": good}));
    Ok(if good { reply } else { reply.exit(Exit::CheckFailed) })
}

/// Whom some names stand for.
struct Named {
    /// Those that `cluster init` made, by their folders.
    folders: Vec<(String, Role)>,
    holders: Vec<Holder>,
}

/// `all` leaves out holders who were revoked: a rotation must not let them in again.
fn named(place: &Place, names: &[String]) -> Result<Named, Fail> {
    // A revocation by number depends on no record.
    let mut holders = if names.is_empty() { Vec::new() } else { holders::all(place)? };
    holders.retain(|one| names.contains(&one.name) || names == ["all"] && !one.is_revoked);
    let mut others = names.to_vec();
    others.retain(|name| holders.iter().all(|one| one.name != *name));
    Ok(Named { folders: place.named(&others)?, holders })
}

fn rotate(context: &Context, args: &CertRotateArgs) -> Result<Reply, Fail> {
    let place = Place::open(context, &args.place)?;
    if let Some(step) = args.new_key {
        return new_key(&place, args, step);
    }
    let authority = place.authority()?;
    let _alone = place.lock()?;
    let whom = named(&place, &args.who)?;
    if let Some(Holder { name, kind, .. }) = whom.holders.iter().find(|one| one.is_revoked) {
        return Err(Fail::new(Exit::Conflict, format_args!("{name} was revoked"))
            .hint(format_args!("`quorate cert issue --{kind} {name}` admits {name} again")));
    }
    let validity = Validity::days(now()?, u32::from(args.days));
    let mut human = String::new();
    let mut rows = Vec::new();
    let mut replaced = Vec::new();
    let mut tell = |who: &str, issued: &Issued, old: Option<&Leaf>| {
        human.push_str(&format!(
            "{who:<16} until {}  {}\n",
            day(issued.leaf.not_after),
            issued.leaf.serial
        ));
        rows.push(json!({
            "who": who, "serial": issued.leaf.serial.to_string(), "not_after": issued.leaf.not_after,
            "replaces": old.map(|leaf| leaf.serial.to_string()),
        }));
    };
    for (who, role) in &whom.folders {
        let old = place.leaf(who, *role)?;
        let issued = match role {
            // Everybody has pinned this key; a new one goes another way.
            Role::Coordinator => {
                let names = [place.cluster.coordinator.server_name.as_str()];
                let key = place.key(who)?;
                let kept = device_key::certify(&authority, &names, validity, &key)?;
                kept.map_or_else(|| authority.renew(*role, &names, validity, &key), Ok)
            }
            _ => authority.issue(*role, &[], validity),
        };
        let issued = issued.map_err(Fail::failed)?;
        if !args.dry_run {
            place.install(who, &issued)?;
        }
        tell(who, &issued, old.as_ref());
        replaced.extend(old.map(|leaf| leaf.serial).filter(|serial| *serial != issued.leaf.serial));
    }
    let mut handed = String::new();
    for holder in whom.holders {
        let issued = authority.issue_client(&holder.name, validity).map_err(Fail::failed)?;
        if !args.dry_run {
            let folder = holders::hand_over(&place, holder.kind, &holder.name, &issued)?;
            handed.push_str(&format!("the files of {} are in {}\n", holder.name, folder.display()));
        }
        tell(&holder.name, &issued, Some(&holder.present));
        replaced.extend(holder.valid.into_iter().map(|leaf| leaf.serial));
    }
    human.push_str(&handed);
    if args.revoke_old && !args.dry_run {
        let number = sign_list(&place, &authority, &replaced, validity)?;
        human.push_str(&format!("the certificates they replace are revoked by list {number}\n"));
    }
    human.push_str(if args.dry_run {
        "nothing was written"
    } else {
        "copy `tls.pem` and `tls.key` of each to its host; services take them up within a second, connections that are up stay up"
    });
    Ok(Reply::new(
        human,
        json!({"issued": rows, "revoked": args.revoke_old, "dry_run": args.dry_run}),
    ))
}

/// Signs a list that also names these certificates; returns its number.
fn sign_list(
    place: &Place,
    authority: &Authority,
    also: &[Serial],
    validity: Validity,
) -> Result<u64, Fail> {
    let Revocations { number, mut serials, next_update } = place.revocations()?;
    serials.extend(also.iter().cloned());
    serials.sort();
    serials.dedup();
    let number = number.saturating_add(1);
    // An earlier end than the present one would be a surprise.
    let until = validity.until.max(next_update);
    let validity = Validity { until, ..validity };
    let text = authority.crl(&serials, number, validity).map_err(Fail::failed)?;
    place.write_crl(&text)?;
    Ok(number)
}

fn crl(place: &Place, args: &CertCrlArgs) -> Result<Reply, Fail> {
    let validity = Validity::days(now()?, u32::from(args.days));
    let authority = place.authority()?;
    let _alone = place.lock()?;
    let number = sign_list(place, &authority, &[], validity)?;
    let until = place.revocations()?.next_update;
    let human = format!(
        "revocation list {number} is good until {}; copy {} {EVERYWHERE}",
        day(until),
        place.crl().display()
    );
    Ok(Reply::new(human, json!({"number": number, "next_update": until})))
}

fn revoke(context: &Context, args: &CertRevokeArgs) -> Result<Reply, Fail> {
    let place = Place::open(context, &args.place)?;
    let mut serials = args
        .serials
        .iter()
        .map(|text| {
            let bytes = hex::decode(text).unwrap_or_default();
            Serial::from_bytes(&bytes).map_err(|_| {
                Fail::invalid(format_args!("{text} is not a serial number"))
                    .hint("`quorate cert status` prints them")
            })
        })
        .collect::<Result<Vec<_>, _>>()?;
    let authority = place.authority()?;
    let _alone = place.lock()?;
    let whom = named(&place, &args.who)?;
    for holder in &whom.holders {
        let earlier = holder.valid.iter().filter(|leaf| **leaf != holder.present);
        serials.extend(earlier.chain([&holder.present]).map(|leaf| leaf.serial.clone()));
    }
    for (who, role) in whom.folders {
        let leaf = place.leaf(&who, role)?.ok_or_else(|| {
            Fail::invalid(format_args!("{who} has no certificate here"))
                .hint("name the certificate by its number, with --serial")
        })?;
        serials.push(leaf.serial);
    }
    let validity = Validity::days(now()?, u32::from(args.days));
    let number = sign_list(&place, &authority, &serials, validity)?;
    let revoked: Vec<String> = serials.iter().map(ToString::to_string).collect();
    let mut human = format!(
        "revoked by list {number}: {}\ncopy {} {EVERYWHERE}; connections with these certificates are closed within a second",
        revoked.join(", "),
        place.crl().display()
    );
    if !whom.holders.is_empty() {
        human.push_str("\nkeys and passkeys in the policy still count, also over HTTP: `quorate suspend` ends that");
    }
    Ok(Reply::new(human, json!({"number": number, "revoked": revoked})))
}

/// A new key for a coordinator: pinned beside the old one, then presented, then in its place.
fn new_key(place: &Place, args: &CertRotateArgs, step: NewKey) -> Result<Reply, Fail> {
    let whom = named(place, &args.who)?;
    let ([(who, Role::Coordinator)], []) = (whom.folders.as_slice(), whom.holders.as_slice())
    else {
        return Err(Fail::new(
            Exit::Usage,
            "--new-key is for one coordinator; everybody else gets a new key with every certificate",
        )
        .hint("leave --new-key out, or name one coordinator alone"));
    };
    let mut cluster: ClusterFile = place.cluster.clone();
    let pins = cluster.coordinator.pins.clone();
    let present = place.leaf(who, Role::Coordinator)?.ok_or_else(|| {
        Fail::invalid(format_args!("the {who} has no certificate here"))
            .hint("run this where its folder is, with --dir")
    })?;
    let mut new_pins = place.pins_of_others(who)?;
    new_pins.push(*present.pin.as_bytes());
    let human = match step {
        NewKey::Prepare => {
            let authority = place.authority()?;
            let names = [cluster.coordinator.server_name.as_str()];
            let validity = Validity::days(now()?, u32::from(args.days));
            let kept = device_key::certify(&authority, &names, validity, &place.next_key(who)?)?;
            let fresh = || authority.issue(Role::Coordinator, &names, validity);
            let issued: Issued = kept.map_or_else(fresh, Ok).map_err(Fail::failed)?;
            new_pins.push(*issued.leaf.pin.as_bytes());
            cluster.coordinator.pins = new_pins;
            place.install_next(who, &issued)?;
            place.write_cluster(&cluster)?;
            format!(
                "{} now pins the key of the {who} and the next one: copy it {EVERYWHERE}, restart or reconnect clients, then\n  \
                 quorate cert rotate {who} --new-key activate",
                place.cluster_path().display()
            )
        }
        NewKey::Activate => {
            let next: Leaf = place.activate_next(who, &pins)?;
            format!(
                "the {who} presents its new key (certificate {}) to whoever connects from now on; when all have, then\n  \
                 quorate cert rotate {who} --new-key finish",
                next.serial
            )
        }
        NewKey::Finish => {
            if !pins.contains(present.pin.as_bytes()) {
                return Err(Fail::invalid(format_args!(
                    "the cluster file does not pin the key of the {who}"
                ))
                .hint("begin again with --new-key prepare"));
            }
            cluster.coordinator.pins = new_pins;
            place.write_cluster(&cluster)?;
            place.forget_old(who)?;
            format!(
                "{} pins the old key no more: copy it {EVERYWHERE}",
                place.cluster_path().display()
            )
        }
    };
    let pins: Vec<String> = place.reread()?.coordinator.pins.iter().map(hex::encode).collect();
    Ok(Reply::new(human, json!({"pins": pins})))
}
