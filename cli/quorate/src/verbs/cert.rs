//! `quorate cert`: manages a cluster's certificates. `renew` and `sync` run on a holder's host,
//! `exchange` on any host that reaches the coordinator, and the rest in the CA's directory.

mod exchange;
mod renew;
pub(super) mod sign;
mod status;
mod sync;

use quorate_file_guard::disk::folder_of;
use quorate_founding::{
    authority::{ClusterDir, Grant, KeyChange, RotateOptions, Rotated, format_time},
    layout::HolderKind,
};
use quorate_policy::cluster::ClusterFile;
use quorate_tls::identity::{Leaf, Serial};
use serde_json::{Value, json};

use crate::{
    args::{
        CertCommand, CertCrlArgs, CertRevokeArgs, CertRotateArgs, NewKey, Place,
        people::CertIssueArgs,
    },
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, shell_word},
};

const DAY: u64 = 86_400;

/// The destination of an updated public file. Service directories next to it already have the
/// update.
const EVERYWHERE: &str = "to every other host, into its service's directory";
/// The alternative for a revocation list.
const OR_PUBLISH: &str = "or send it through the coordinator with `quorate cert publish`";
/// The next step after a change of the cluster file.
const DISTRIBUTE: &str = "Send it to every host. Each party compares the fingerprint, with `quorate setup review cluster.toml --dir DIR`, and installs it with `quorate setup accept`.";

pub(crate) async fn run(context: &Context, command: &CertCommand) -> Result<Reply, Fail> {
    match command {
        CertCommand::Issue(args) => issue(context, args),
        CertCommand::Status(args) => status::run(&open(context, &args.place)?, args.warn_days),
        CertCommand::Rotate(args) => rotate(&open(context, &args.place)?, args),
        CertCommand::Revoke(args) => revoke(&open(context, &args.place)?, args),
        CertCommand::Crl(args) => crl(&open(context, &args.place)?, args),
        CertCommand::Renew(args) => sync::run(context, args).await,
        CertCommand::Fetch { out } => exchange::fetch(context, out).await,
        CertCommand::Publish { file } => exchange::publish(context, file).await,
        CertCommand::Request(args) => renew::request(args),
        CertCommand::Sign(args) => sign::run(context, &open(context, &args.place)?, args),
        CertCommand::Accept { file, dir } => renew::accept(file, dir),
        CertCommand::Unpin { pin, place } => unpin(&open(context, place)?, *pin),
    }
}

/// Opens the CA's directory, which by default is that of the cluster file.
pub(super) fn open(context: &Context, place: &Place) -> Result<ClusterDir, Fail> {
    let dir = place.dir.as_deref().unwrap_or_else(|| folder_of(&context.common.cluster));
    Ok(ClusterDir::open(dir)?)
}

fn issue(context: &Context, args: &CertIssueArgs) -> Result<Reply, Fail> {
    let grant = match (&args.approver, &args.client) {
        (Some(name), _) => Grant::named(HolderKind::Approver, name)?,
        (None, Some(name)) => Grant::named(HolderKind::Client, name)?,
        (None, None) => return Err(Fail::new(Exit::Usage, "pass --client or --approver")),
    };
    let ca = open(context, &args.place)?;
    let (Leaf { serial, not_after, .. }, folder) = ca.issue(&grant, args.days)?;

    let Grant { kind, name, .. } = grant;
    let human = format!(
        "{kind} {name} has certificate {serial} until {}\n\
         move {} to its machine securely: it contains a secret key\n\
         there, run `quorate` in that directory, or set QUORATE_CLUSTER to its cluster.toml\n\
         it needs a new copy of ca/crl.pem before {}\n\
         a certificate only allows connections; signing needs a key in the policy (`quorate approver keygen`)",
        format_time(not_after),
        folder.display(),
        format_time(ca.revocations()?.next_update),
    );
    let json = json!({
        "who": name, "kind": kind.to_string(), "serial": serial.to_string(), "not_after": not_after, "dir": folder.to_string_lossy(),
    });
    Ok(Reply::new(human, json))
}

fn rotate(ca: &ClusterDir, args: &CertRotateArgs) -> Result<Reply, Fail> {
    if let Some(step) = args.new_key {
        return change_key(ca, args, step);
    }
    let options =
        RotateOptions { days: args.days, revoke_old: args.revoke_old, dry_run: args.dry_run };
    let rotation = ca.rotate(&args.who, options)?;

    let mut lines = Vec::new();
    let mut rows = Vec::new();
    for Rotated { name, leaf, replaces, .. } in &rotation.rotated {
        lines.push(format!("{name:<16} until {}  {}", format_time(leaf.not_after), leaf.serial));
        rows.push(json!({
            "who": name, "serial": leaf.serial.to_string(), "not_after": leaf.not_after,
            "replaces": replaces.as_ref().map(Serial::to_string),
        }));
    }
    for Rotated { name, dir, .. } in &rotation.rotated {
        if let Some(dir) = dir {
            lines.push(format!("the files of {name} are in {}", dir.display()));
        }
    }

    if !rotation.skipped.is_empty() {
        let names = rotation.skipped.join(", ");
        lines.push(format!("not renewed, because they use `quorate cert request`: {names}"));
    }
    if let Some(number) = rotation.list_number {
        lines.push(format!("the replaced certificates are revoked by list {number}"));
    }
    let last = if args.dry_run {
        "nothing was written"
    } else {
        "copy each `tls.pem` and `tls.key` to its host; services reload them within a second and keep their open connections"
    };
    lines.push(last.to_owned());

    let json = json!({
        "issued": rows, "revoked": args.revoke_old, "dry_run": args.dry_run, "skipped": rotation.skipped,
    });
    Ok(Reply::new(lines.join("\n"), json))
}

/// Runs one step of replacing a coordinator's key.
fn change_key(ca: &ClusterDir, args: &CertRotateArgs, step: NewKey) -> Result<Reply, Fail> {
    let change = KeyChange::of(ca, &args.who)?;
    let who = &change.name;
    let dir = shell_word(ca.layout.root());
    let cluster_file = ca.layout.cluster();

    let human = match step {
        NewKey::Prepare => {
            change.prepare(args.days)?;
            format!(
                "{} now pins the current and the next key of the {who}: copy it {EVERYWHERE}, restart or reconnect clients, then\n  \
                 quorate cert rotate {who} --new-key activate --dir {dir}",
                cluster_file.display()
            )
        }
        NewKey::Activate => {
            let serial = change.activate()?.serial;
            format!(
                "the {who} presents its new key (certificate {serial}) on new connections; once everyone has reconnected, run\n  \
                 quorate cert rotate {who} --new-key finish --dir {dir}"
            )
        }
        NewKey::Finish => {
            change.finish()?;
            format!("{} no longer pins the old key: copy it {EVERYWHERE}", cluster_file.display())
        }
    };
    Ok(Reply::new(human, json!({"pins": pins(&ca.reread()?)})))
}

fn unpin(ca: &ClusterDir, pin: [u8; 32]) -> Result<Reply, Fail> {
    let root = ca.unpin(pin)?;
    let fingerprint = root.fingerprint();
    let human = format!(
        "{} no longer has the pin. {DISTRIBUTE}\nfingerprint  {fingerprint}",
        ca.layout.cluster().display()
    );
    Ok(Reply::new(human, json!({"pins": pins(&root.cluster), "fingerprint": fingerprint.hex()})))
}

fn pins(cluster: &ClusterFile) -> Value {
    cluster.coordinator.pins.iter().map(hex::encode).collect()
}

fn crl(ca: &ClusterDir, args: &CertCrlArgs) -> Result<Reply, Fail> {
    let number = ca.revoke(&[], Vec::new(), args.days)?.list_number;
    let until = ca.revocations()?.next_update;
    let human = format!(
        "revocation list {number} is good until {}; copy {} {EVERYWHERE}, {OR_PUBLISH}",
        format_time(until),
        ca.layout.crl().display()
    );
    Ok(Reply::new(human, json!({"number": number, "next_update": until})))
}

fn revoke(ca: &ClusterDir, args: &CertRevokeArgs) -> Result<Reply, Fail> {
    let serials = args.serials.iter().map(|text| read_serial(text)).collect::<Result<_, _>>()?;
    let revoked = ca.revoke(&args.who, serials, args.days)?;

    let number = revoked.list_number;
    let serials: Vec<String> = revoked.serials.iter().map(Serial::to_string).collect();
    let mut human = format!(
        "revoked by list {number}: {}\ncopy {} {EVERYWHERE}, {OR_PUBLISH}; connections with these certificates are closed within a second of its installation",
        serials.join(", "),
        ca.layout.crl().display()
    );
    if revoked.has_recorded_holder {
        human.push_str("\nkeys and passkeys in the policy remain valid, also over HTTP: disable them with `quorate suspend`");
    }
    Ok(Reply::new(human, json!({"number": number, "revoked": serials})))
}

fn read_serial(text: &str) -> Result<Serial, Fail> {
    Serial::from_bytes(&hex::decode(text).unwrap_or_default()).map_err(|_| {
        Fail::invalid(format_args!("{text} is not a serial number"))
            .hint("`quorate cert status` prints them")
    })
}
