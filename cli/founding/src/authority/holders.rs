//! Certificate holders that the CA keeps a record of: backends and approvers with their own
//! certificates, and everyone whose certificate came from a signing request.
//!
//! The CA keeps every certificate issued to a holder in `ca/issued/NAME.KIND.pem`. A name is
//! therefore enough to revoke all of them, after any rotation and wherever the holder's directory
//! is.

use std::{fs, io::ErrorKind, os::unix::fs::DirBuilderExt as _, path::PathBuf};

use quorate_policy::id::PrincipalId;
use quorate_tls::{
    identity::Leaf,
    pki::{Issued, Validity},
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::json;

use super::{
    day,
    files::{ClusterDir, install_in},
    now,
};
use crate::{
    args::people::CertIssueArgs,
    bounded,
    context::Context,
    disk, enrollment,
    fail::{Exit, Fail},
    layout::{HOLDERS, Layout},
    output::Reply,
};

/// The kind of a node's or coordinator's record.
pub(super) const SERVICE: &str = "service";
/// The line that precedes a certificate from a signing request in a record.
const REQUESTED: &str = "# from a signing request\n";

/// A holder that has a record.
pub(super) struct Holder {
    pub(super) name: String,
    /// One of [`HOLDERS`], `operator` or [`SERVICE`].
    pub(super) kind: &'static str,
    /// All its certificates, oldest first.
    pub(super) issued: Vec<Leaf>,
    /// Its unexpired and unrevoked certificates, oldest first.
    pub(super) valid: Vec<Leaf>,
    /// The newest valid certificate, or else the last one issued.
    pub(super) present: Leaf,
    pub(super) present_pem: String,
    pub(super) is_revoked: bool,
    /// Its last certificate came from a signing request, so the CA must not generate its key.
    pub(super) has_own_key: bool,
}

fn register(place: &ClusterDir) -> PathBuf {
    place.layout().ca().join("issued")
}

fn record(place: &ClusterDir, kind: &str, name: &str) -> PathBuf {
    register(place).join(format!("{name}.{kind}.pem"))
}

/// Lists all holders, sorted by name.
pub(super) fn all(place: &ClusterDir) -> Result<Vec<Holder>, Fail> {
    let folder = register(place);
    let files = match fs::read_dir(&folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        files => files.map_err(|e| Fail::read(&folder, &e))?,
    };
    let mut holders = Vec::new();
    for file in files {
        let file = file.map_err(|e| Fail::read(&folder, &e))?.file_name();
        for kind in HOLDERS.into_iter().chain(["operator", SERVICE]) {
            let name = file.to_str().and_then(|file| file.strip_suffix(&format!(".{kind}.pem")));
            if let Some(name) = name.filter(|name| kind == SERVICE || check_name(name).is_ok()) {
                holders.push(read(place, kind, name)?);
            }
        }
    }
    holders.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(holders)
}

fn read(place: &ClusterDir, kind: &'static str, name: &str) -> Result<Holder, Fail> {
    let path = record(place, kind, name);
    let bad = |why: &dyn std::fmt::Display| {
        Fail::invalid(format_args!("{}: {why}", path.display()))
            .hint("restore it from a copy of the CA directory")
    };

    let text = bounded::read_text(&path, bounded::TLS_FILE)?;
    let (mut issued, mut encoded) = (Vec::new(), Vec::new());
    for der in CertificateDer::pem_slice_iter(text.as_bytes()) {
        let der = der.map_err(|e| bad(&e))?;
        issued.push(Leaf::read(&der, &place.cluster.cluster_id).map_err(|e| bad(&e))?);
        encoded.push(der);
    }
    let last = issued.last().cloned().ok_or_else(|| bad(&"the file contains no certificate"))?;

    let (list, now) = (place.revocations()?, now()?);
    let mut valid = issued.clone();
    valid.retain(|leaf| leaf.not_after >= now && !list.names(&leaf.serial));
    let present = valid.last().cloned().unwrap_or(last);
    let der = issued.iter().zip(&encoded).find(|(leaf, _)| **leaf == present);
    let present_pem = der.map(|(_, der)| enrollment::pem("CERTIFICATE", der)).unwrap_or_default();

    Ok(Holder {
        name: name.to_owned(),
        kind,
        is_revoked: list.names(&present.serial),
        has_own_key: text.rsplit_once("-----BEGIN").is_some_and(|(it, _)| it.ends_with(REQUESTED)),
        issued,
        valid,
        present,
        present_pem,
    })
}

/// Checks that a name is usable as a directory name and as an argument of `cert rotate` and
/// `cert revoke`.
pub(crate) fn check_name(name: &str) -> Result<(), Fail> {
    if PrincipalId::parse(name).is_err() || !name.starts_with(char::is_alphanumeric) {
        return Err(Fail::invalid(format_args!("invalid name {name:?}")).hint(
            "a name has 1 to 64 characters of a-z 0-9 . _ : - and begins with a letter or a digit",
        ));
    }
    let is_service = matches!(name.trim_end_matches(char::is_numeric), "node-" | "coordinator-");
    if is_service || matches!(name, "all" | "client" | "coordinator" | "operator") {
        return Err(Fail::invalid(format_args!("the name {name} is reserved by `quorate cert`"))
            .hint("choose another name"));
    }
    Ok(())
}

/// Appends to a holder's record.
fn append(place: &ClusterDir, kind: &str, name: &str, text: &str) -> Result<(), Fail> {
    let (folder, record) = (register(place), record(place, kind, name));
    let made = fs::DirBuilder::new().recursive(true).mode(0o755).create(&folder);
    made.and_then(|()| quorate_file_guard::disk::sync_folder_of(&folder))
        .map_err(|e| Fail::write(&folder, &e))?;
    let earlier =
        if record.exists() { bounded::read(&record, bounded::TLS_FILE)? } else { Vec::new() };
    disk::replace(&record, &[&earlier, text.as_bytes()].concat())
}

/// Records a certificate from a signing request. A service's first record also gets the certificate
/// in its directory here, if `cluster init` made one, so that revoking the name still covers it.
pub(super) fn record_requested(
    place: &ClusterDir,
    kind: &str,
    name: &str,
    issued: &Issued,
) -> Result<(), Fail> {
    let old = place.layout().identity(name).join("tls.pem");
    let mut text = String::new();
    if kind == SERVICE && old.exists() && !record(place, kind, name).exists() {
        text = bounded::read_text(&old, bounded::TLS_FILE)? + "\n";
    }
    append(place, kind, name, &format!("{text}{REQUESTED}{}", issued.cert_pem))
}

/// Writes the holder's directory in the layout that all subcommands expect. The CA's record is
/// written first, so that every issued key can be revoked.
pub(super) fn write_holder_dir(
    place: &ClusterDir,
    kind: &str,
    name: &str,
    issued: &Issued,
) -> Result<PathBuf, Fail> {
    let own = Layout::new(&place.layout().holders(kind).join(name));
    for folder in [own.ca(), own.identity("client")] {
        let made = fs::DirBuilder::new().recursive(true).mode(0o755).create(&folder);
        made.map_err(|e| Fail::write(&folder, &e))?;
    }
    append(place, kind, name, &issued.cert_pem)?;
    place.layout().hand_to(&own)?;
    install_in(&own.identity("client"), issued)?;
    Ok(own.root().to_owned())
}

/// The failure for an attempt to generate the key of a holder that generates its own.
pub(super) fn keeps_own_key(name: &str) -> Fail {
    Fail::new(Exit::Conflict, format_args!("{name} generates its key on its own host")).hint(
        "run `quorate cert request` there, and sign the request here with `quorate cert sign`",
    )
}

/// `quorate cert issue`.
pub(in crate::verbs) fn issue(context: &Context, args: &CertIssueArgs) -> Result<Reply, Fail> {
    let mut named = HOLDERS.into_iter().zip([&args.approver, &args.client]);
    let named = named.find_map(|(kind, name)| Some((kind, name.as_ref()?)));
    let (kind, name) =
        named.ok_or_else(|| Fail::new(Exit::Usage, "pass --client or --approver"))?;
    check_name(name)?;

    let place = ClusterDir::open(context, &args.place)?;
    let _alone = place.lock()?;
    match all(&place)?.iter().find(|holder| holder.name == *name) {
        Some(other) if other.kind != kind => {
            let message = format!("the name is already used by {} {name}", other.kind);
            return Err(Fail::new(Exit::Conflict, message).hint("choose another name"));
        }
        Some(same) if same.has_own_key && !same.valid.is_empty() => {
            return Err(keeps_own_key(name));
        }
        Some(same) if !same.valid.is_empty() => {
            let message = format!("{name} has a certificate until {}", day(same.present.not_after));
            return Err(Fail::new(Exit::Conflict, message).hint(format_args!(
                "`quorate cert rotate {name}` writes the directory again; replicas of one backend or relayer share it"
            )));
        }
        _ => {}
    }

    let validity = Validity::days(now()?, u32::from(args.days));
    let issued = place.authority()?.issue_client(name, validity).map_err(Fail::failed)?;
    let folder = write_holder_dir(&place, kind, name, &issued)?;

    let Leaf { serial, not_after, .. } = &issued.leaf;
    let human = format!(
        "{kind} {name} has certificate {serial} until {}\n\
         move {} to its machine securely: it contains a secret key\n\
         there, run `quorate` in that directory, or set QUORATE_CLUSTER to its cluster.toml\n\
         it needs a new copy of ca/crl.pem before {}\n\
         a certificate only allows connections; signing needs a key in the policy (`quorate approver keygen`)",
        day(*not_after),
        folder.display(),
        day(place.revocations()?.next_update),
    );
    let json = json!({
        "who": name, "kind": kind, "serial": serial.to_string(), "not_after": not_after, "dir": folder.to_string_lossy(),
    });
    Ok(Reply::new(human, json))
}
