//! `quorate cert`: manages a cluster's certificates. `renew` and `sync` run on a holder's host,
//! `exchange` on any host that reaches the coordinator, and the rest in the CA's directory.

mod exchange;
pub(crate) mod files;
pub(super) mod holders;
pub(super) mod renew;
pub(super) mod sign;
mod sync;

use quorate_node_cli::clock::now_ms;
use quorate_policy::{cluster::ClusterFile, time};
use quorate_tls::{
    identity::{Leaf, Role, Serial},
    pki::{Authority, Issued, Revocations, Validity},
};
use serde_json::{Value, json};

use self::{files::ClusterDir, holders::Holder};
use crate::{
    args::{CertCommand, CertCrlArgs, CertRevokeArgs, CertRotateArgs, CertStatusArgs, NewKey},
    context::Context,
    device_key,
    fail::{Exit, Fail},
    output::{Reply, shell_word},
    sample,
};

const DAY: u64 = 86_400;

/// The destination of an updated public file. Service directories next to it already have the
/// update.
const EVERYWHERE: &str = "to every other host, into its service's directory";
/// The alternative for a revocation list.
const OR_PUBLISH: &str = "or send it through the coordinator with `quorate cert publish`";

/// Runs the subcommand.
///
/// # Errors
/// A file is missing, invalid or cannot be written.
pub(crate) async fn run(context: &Context, command: &CertCommand) -> Result<Reply, Fail> {
    match command {
        CertCommand::Issue(args) => holders::issue(context, args),
        CertCommand::Status(args) => status(context, args),
        CertCommand::Rotate(args) => rotate(context, args),
        CertCommand::Revoke(args) => revoke(context, args),
        CertCommand::Crl(args) => crl(&ClusterDir::open(context, &args.place)?, args),
        CertCommand::Renew(args) => sync::run(context, args).await,
        CertCommand::Fetch { out } => exchange::fetch(context, out).await,
        CertCommand::Publish { file } => exchange::publish(context, file).await,
        CertCommand::Request(args) => renew::request(args),
        CertCommand::Sign(args) => sign::run(context, args),
        CertCommand::Accept { file, dir } => renew::accept(file, dir),
        CertCommand::Unpin { pin, place } => sign::unpin(context, place, *pin),
    }
}

/// The current Unix time in seconds.
fn now() -> Result<u64, Fail> {
    Ok(now_ms()? / 1000)
}

fn day(seconds: u64) -> String {
    time::format_utc(seconds.saturating_mul(1000))
}

/// The state of a certificate or of the revocation list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CertificateState {
    Good,
    ExpiresSoon,
    Expired,
    Revoked,
}

impl CertificateState {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::ExpiresSoon => "expires soon",
            Self::Expired => "EXPIRED",
            Self::Revoked => "revoked",
        }
    }
}

/// One line of `cert status`.
struct Row {
    who: String,
    /// The holder's kind, for a certificate issued by name.
    kind: Option<&'static str>,
    serial: String,
    until: u64,
    state: CertificateState,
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
            CertificateState::Revoked
        } else if until <= now {
            CertificateState::Expired
        } else if until < now.saturating_add(warn) {
            CertificateState::ExpiresSoon
        } else {
            CertificateState::Good
        };
        Self { who, kind: None, serial, until, state }
    }
}

fn status(context: &Context, args: &CertStatusArgs) -> Result<Reply, Fail> {
    let place = ClusterDir::open(context, &args.place)?;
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

    let holders = holders::all(&place)?;
    for (who, role) in without_record(place.default_holders(), &holders) {
        let Some(leaf) = place.leaf(&who, role)? else {
            continue;
        };
        let revoked = list.names(&leaf.serial);
        rows.push(Row::new(who, leaf.serial.to_string(), leaf.not_after, revoked, at));
    }
    for holder in holders {
        let Leaf { serial, not_after, .. } = holder.present;
        rows.push(Row {
            kind: Some(holder.kind).filter(|kind| *kind != holders::SERVICE),
            ..Row::new(holder.name, serial.to_string(), not_after, holder.is_revoked, at)
        });
    }

    // A revoked holder needs no action.
    let good = rows.iter().all(|row| {
        row.state == CertificateState::Good
            || row.kind.is_some() && row.state == CertificateState::Revoked
    });

    let mut human = String::new();
    for row in &rows {
        human.push_str(&format!(
            "{:<16} {:<13} until {} ({} days)  {}{}\n",
            row.who,
            row.state.as_str(),
            day(row.until),
            row.until.saturating_sub(now) / DAY,
            row.serial,
            row.kind.map(|kind| format!("  {kind}")).unwrap_or_default()
        ));
    }
    if !good {
        human.push_str("renew certificates with `quorate cert renew` or `quorate cert request` on their hosts or `quorate cert rotate WHO` here, and the revocation list with `quorate cert crl`\n");
    }

    let certificates: Vec<Value> = rows
        .iter()
        .map(|row| {
            json!({
                "who": row.who, "serial": row.serial, "not_after": row.until,
                "days": row.until.saturating_sub(now) / DAY, "state": row.state.as_str(), "kind": row.kind,
            })
        })
        .collect();
    let reply = Reply::new(human, json!({"certificates": certificates, "good": good}));
    Ok(if good { reply } else { reply.exit(Exit::CheckFailed) })
}

/// Omits the services that have a record, which supersedes their directory here.
fn without_record(mut folders: Vec<(String, Role)>, holders: &[Holder]) -> Vec<(String, Role)> {
    folders.retain(|(who, _)| holders.iter().all(|holder| holder.name != *who));
    folders
}

/// The certificate holders that the command line selects.
struct Selection {
    /// Those that `cluster init` created, by directory.
    folders: Vec<(String, Role)>,
    holders: Vec<Holder>,
}

/// Resolves names. `all` omits revoked holders, so that a rotation cannot readmit them.
fn named(place: &ClusterDir, names: &[String]) -> Result<Selection, Fail> {
    // Revoking by serial number must work even if a record is damaged.
    let mut holders = if names.is_empty() { Vec::new() } else { holders::all(place)? };
    let mut others = names.to_vec();
    others.retain(|name| holders.iter().all(|one| one.name != *name));
    let mut folders = without_record(place.named(&others)?, &holders);
    if names == ["all"] && holders.iter().any(|one| one.has_own_key) {
        // The CA of a cluster from `quorate setup` has no `client` or `operator` directory.
        folders.retain(|(who, _)| place.layout().identity(who).is_dir());
    }
    holders.retain(|one| names.contains(&one.name) || names == ["all"] && !one.is_revoked);
    Ok(Selection { folders, holders })
}

fn rotate(context: &Context, args: &CertRotateArgs) -> Result<Reply, Fail> {
    let place = ClusterDir::open(context, &args.place)?;
    if let Some(step) = args.new_key {
        return new_key(&place, args, step);
    }

    let authority = place.authority()?;
    let _alone = place.lock()?;
    let mut whom = named(&place, &args.who)?;
    let skipped: Vec<String> =
        whom.holders.extract_if(.., |one| one.has_own_key).map(|one| one.name).collect();
    if let Some(name) = skipped.first()
        && (args.who != ["all"] || whom.folders.is_empty() && whom.holders.is_empty())
    {
        return Err(holders::keeps_own_key(name));
    }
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
            // This key is pinned everywhere; `--new-key` replaces it.
            Role::Coordinator => {
                let names = [place.cluster.coordinator.server_name.as_str()];
                let key = place.key(who)?;
                let kept = device_key::certify(&authority, &names, validity, &key)?;
                kept.map_or_else(|| authority.renew(*role, &names, validity, &key), Ok)
            }
            Role::Client => authority.issue_client(sample::INITIATOR, validity),
            Role::Node(_) | Role::Operator => authority.issue(*role, &[], validity),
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
            let folder = holders::write_holder_dir(&place, holder.kind, &holder.name, &issued)?;
            handed.push_str(&format!("the files of {} are in {}\n", holder.name, folder.display()));
        }
        tell(&holder.name, &issued, Some(&holder.present));
        replaced.extend(holder.valid.into_iter().map(|leaf| leaf.serial));
    }

    human.push_str(&handed);
    if !skipped.is_empty() {
        human.push_str(&format!(
            "not renewed, because they use `quorate cert request`: {}\n",
            skipped.join(", ")
        ));
    }
    if args.revoke_old && !args.dry_run {
        let number = sign_list(&place, &authority, &replaced, validity)?;
        human.push_str(&format!("the replaced certificates are revoked by list {number}\n"));
    }
    human.push_str(if args.dry_run {
        "nothing was written"
    } else {
        "copy each `tls.pem` and `tls.key` to its host; services reload them within a second and keep their open connections"
    });

    Ok(Reply::new(
        human,
        json!({"issued": rows, "revoked": args.revoke_old, "dry_run": args.dry_run, "skipped": skipped}),
    ))
}

/// Signs a revocation list that adds these certificates, and returns its number.
fn sign_list(
    place: &ClusterDir,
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

fn crl(place: &ClusterDir, args: &CertCrlArgs) -> Result<Reply, Fail> {
    let validity = Validity::days(now()?, u32::from(args.days));
    let authority = place.authority()?;
    let _alone = place.lock()?;
    let number = sign_list(place, &authority, &[], validity)?;
    let until = place.revocations()?.next_update;
    let human = format!(
        "revocation list {number} is good until {}; copy {} {EVERYWHERE}, {OR_PUBLISH}",
        day(until),
        place.crl().display()
    );
    Ok(Reply::new(human, json!({"number": number, "next_update": until})))
}

fn revoke(context: &Context, args: &CertRevokeArgs) -> Result<Reply, Fail> {
    let place = ClusterDir::open(context, &args.place)?;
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
            Fail::invalid(format_args!("no certificate of {who} found here"))
                .hint("select the certificate with --serial")
        })?;
        serials.push(leaf.serial);
    }

    let validity = Validity::days(now()?, u32::from(args.days));
    let number = sign_list(&place, &authority, &serials, validity)?;

    let revoked: Vec<String> = serials.iter().map(ToString::to_string).collect();
    let mut human = format!(
        "revoked by list {number}: {}\ncopy {} {EVERYWHERE}, {OR_PUBLISH}; connections with these certificates are closed within a second of its installation",
        revoked.join(", "),
        place.crl().display()
    );
    if !whom.holders.is_empty() {
        human.push_str("\nkeys and passkeys in the policy remain valid, also over HTTP: disable them with `quorate suspend`");
    }
    Ok(Reply::new(human, json!({"number": number, "revoked": revoked})))
}

/// Runs one step of replacing a coordinator's key: pin the new key, switch to it, unpin the old
/// one.
fn new_key(place: &ClusterDir, args: &CertRotateArgs, step: NewKey) -> Result<Reply, Fail> {
    let whom = named(place, &args.who)?;
    if let Some(holder) = whom.holders.iter().find(|one| one.has_own_key) {
        return Err(holders::keeps_own_key(&holder.name));
    }
    let ([(who, Role::Coordinator)], []) = (whom.folders.as_slice(), whom.holders.as_slice())
    else {
        return Err(Fail::new(
            Exit::Usage,
            "--new-key applies to exactly one coordinator; all other holders get a new key with every certificate",
        )
        .hint("omit --new-key, or name only one coordinator"));
    };

    let mut cluster: ClusterFile = place.cluster.clone();
    let pins = cluster.coordinator.pins.clone();
    let present = place.leaf(who, Role::Coordinator)?.ok_or_else(|| {
        Fail::invalid(format_args!("no certificate of the {who} found here"))
            .hint("run this on the machine with its directory, with --dir")
    })?;
    let mut new_pins = place.pins_of_others(who)?;
    new_pins.push(*present.pin.as_bytes());

    let dir = shell_word(place.layout().root());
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
                "{} now pins the current and the next key of the {who}: copy it {EVERYWHERE}, restart or reconnect clients, then\n  \
                 quorate cert rotate {who} --new-key activate --dir {dir}",
                place.cluster_path().display()
            )
        }
        NewKey::Activate => {
            let next: Leaf = place.activate_next(who, &pins)?;
            format!(
                "the {who} presents its new key (certificate {}) on new connections; once everyone has reconnected, run\n  \
                 quorate cert rotate {who} --new-key finish --dir {dir}",
                next.serial
            )
        }
        NewKey::Finish => {
            if !pins.contains(present.pin.as_bytes()) {
                return Err(Fail::invalid(format_args!(
                    "the cluster file does not pin the key of the {who}"
                ))
                .hint("start again with --new-key prepare"));
            }
            cluster.coordinator.pins = new_pins;
            place.write_cluster(&cluster)?;
            place.remove_old_certificate(who)?;
            format!(
                "{} no longer pins the old key: copy it {EVERYWHERE}",
                place.cluster_path().display()
            )
        }
    };

    let pins: Vec<String> = place.reread()?.coordinator.pins.iter().map(hex::encode).collect();
    Ok(Reply::new(human, json!({"pins": pins})))
}

#[cfg(test)]
mod tests {
    use super::Row;

    #[test]
    fn the_states_keep_their_released_names() {
        let state = |until, revoked| {
            Row::new(String::new(), String::new(), until, revoked, (100, 10)).state.as_str()
        };

        assert_eq!(state(110, false), "good");
        assert_eq!(state(109, false), "expires soon");
        assert_eq!(state(100, false), "EXPIRED");
        assert_eq!(state(110, true), "revoked");
    }
}
