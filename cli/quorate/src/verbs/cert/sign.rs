//! `quorate cert sign` and `unpin`, and `node enroll` with a request: the CA's side of signing
//! requests.
//!
//! Only the public key comes from a request. The CA's operator names or confirms the holder, and
//! the extensions follow from its role.

mod parties;
mod renewals;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use quorate_policy::cluster::{ClusterFile, MAX_COORDINATORS, NodeEntry};
use quorate_tls::{
    identity::{Leaf, Role, Serial, SpkiPin},
    pki::{Authority, Issued, Validity},
};
use serde_json::json;

pub(in crate::verbs) use self::parties::{admit, is_certified};
use super::{
    DAY, day,
    files::ClusterDir,
    holders::{self, SERVICE},
    now, sign_list, without_record,
};
use crate::{
    args::{Place, setup::CertSignArgs},
    context::Context,
    enrollment::{self, Bundle, Fingerprint, Party, RenewalFile, Request, TrustRoot},
    fail::{Exit, Fail},
    init,
    layout::coordinator_name,
    output::Reply,
    terminal,
};

const DISTRIBUTE: &str = "Send it to every host. Each party compares the fingerprint, with `quorate setup review cluster.toml --dir DIR`, and installs it with `quorate setup accept`.";

/// The holder that the CA's operator chose.
struct Grant {
    name: String,
    /// The kind of the holder's record.
    kind: &'static str,
    role: Role,
}

impl Grant {
    /// Returns the holder that the command line names, if any.
    fn of(args: &CertSignArgs, cluster: &ClusterFile) -> Result<Option<Self>, Fail> {
        match (&args.service, &args.operator, &args.approver, &args.client) {
            (Some(name), ..) => Self::service(name, cluster).map(Some),
            (_, Some(name), ..) => Self::named(name, "operator", Role::Operator).map(Some),
            (_, _, Some(name), _) => Self::named(name, "approver", Role::Client).map(Some),
            (_, _, _, Some(name)) => Self::named(name, "client", Role::Client).map(Some),
            _ => Ok(None),
        }
    }

    fn named(name: &str, kind: &'static str, role: Role) -> Result<Self, Fail> {
        holders::check_name(name).map(|()| Self { name: name.to_owned(), kind, role })
    }

    fn service(name: &str, cluster: &ClusterFile) -> Result<Self, Fail> {
        let nodes = cluster.nodes.iter().map(|node| node.index);
        let nodes = nodes.map(|index| (format!("node-{index}"), Role::Node(index)));
        let coordinators = (1..).take(MAX_COORDINATORS);
        let coordinators = coordinators.map(|number| (coordinator_name(number), Role::Coordinator));
        let found = nodes.chain(coordinators).find(|(known, _)| known == name);
        found.map(|(name, role)| Self { name, kind: SERVICE, role }).ok_or_else(|| {
            Fail::invalid(format_args!("the cluster has no service {name}")).hint(
                "use node-1, node-2, …, coordinator or coordinator-2, …; `quorate node enroll --from` adds a node",
            )
        })
    }

    /// Signs a certificate for a public key. The caller must record it before handing it out.
    fn certify(
        &self,
        (authority, cluster): (&Authority, &ClusterFile),
        spki: &[u8],
        validity: Validity,
    ) -> Result<Issued, Fail> {
        let server_name = [cluster.coordinator.server_name.as_str()];
        let names: &[&str] = if self.role == Role::Coordinator { &server_name } else { &[] };
        let subject = (self.kind != SERVICE).then_some(self.name.as_str());
        authority.issue_requested(self.role, subject, names, validity, spki).map_err(Fail::failed)
    }

    /// Returns whether the request was written for this holder.
    fn fits(&self, request: &Request, cluster: &ClusterFile) -> bool {
        let is_named = |kind| self.kind == kind && self.name == request.name.as_str();
        match (&request.party, self.role) {
            (&Party::Node { identity, exchange, .. }, Role::Node(index)) => {
                cluster.node(index) == Some(&NodeEntry { index, identity, exchange })
            }
            (Party::Node { .. }, _) => false,
            (Party::Coordinator { .. }, role) => role == Role::Coordinator,
            (Party::Governor(key), _) => {
                let mut governors = cluster.genesis.governors.iter();
                is_named("approver")
                    && governors.any(|one| one.person.as_str() == self.name && one.key == *key)
            }
            (Party::Approver(_), _) => is_named("approver"),
            (Party::Backend(_), _) => is_named("client"),
            (Party::Operator, _) => is_named("operator"),
            (Party::Renewal(requested), role) => *requested == role,
        }
    }

    /// Returns the holder's valid certificates. Fails if the name belongs to another kind of
    /// holder, or if the key is another holder's or was revoked.
    fn earlier_certificates(&self, place: &ClusterDir, pin: SpkiPin) -> Result<Vec<Leaf>, Fail> {
        let Self { name, kind, .. } = self;
        let list = place.revocations()?;
        let mut known = Vec::new();
        for (who, role) in place.default_holders() {
            known.extend(place.leaf(&who, role)?.map(|leaf| (who, leaf)));
        }
        for holder in holders::all(place)? {
            if holder.name == *name && holder.kind != *kind {
                let message = format!("the name is already used by {} {name}", holder.kind);
                return Err(Fail::new(Exit::Conflict, message).hint("choose another name"));
            }
            known.extend(holder.issued.into_iter().map(|leaf| (holder.name.clone(), leaf)));
        }

        let same_key: Vec<_> = known.iter().filter(|(_, leaf)| leaf.pin == pin).collect();
        if let Some((other, _)) = same_key.iter().find(|(who, _)| who != name) {
            return Err(Fail::new(Exit::Conflict, format_args!("this key belongs to {other}"))
                .hint("nothing was signed; every holder needs its own key and request"));
        }

        // A request never expires, so whoever stole a revoked key could send its request again.
        let newest = same_key.iter().map(|(_, leaf)| leaf).max_by_key(|leaf| leaf.not_before);
        if newest.is_some_and(|leaf| list.names(&leaf.serial)) {
            return Err(Fail::new(Exit::Conflict, "the certificate for this key was revoked")
                .hint("nothing was signed; its holder must delete any tls.next.key and run `quorate cert request --new-key`"));
        }

        let now = now()?;
        known.retain(|(who, leaf)| {
            who == name && leaf.not_after >= now && !list.names(&leaf.serial)
        });
        Ok(known.into_iter().map(|(_, leaf)| leaf).collect())
    }
}

/// One certificate to issue.
struct Issuance<'a> {
    request: &'a Request,
    grant: Grant,
    /// The cluster file, with any change that the certificate needs.
    cluster: ClusterFile,
    validity: Validity,
    revoke_old: bool,
    out: PathBuf,
}

fn read(path: &Path, code: Option<[u8; 16]>, cluster: &ClusterFile) -> Result<Request, Fail> {
    let request = Request::read(path)?;
    check_request(path, &request, code, cluster).map(|()| request)
}

/// Checks that a request is for this cluster, and has the code that its owner read out.
pub(in crate::verbs) fn check_request(
    path: &Path,
    request: &Request,
    code: Option<[u8; 16]>,
    cluster: &ClusterFile,
) -> Result<(), Fail> {
    request.check_cluster(path, &cluster.cluster_id)?;
    if code.is_some_and(|code| code != request.code()) {
        let message = format!("{} has another request code", path.display());
        return Err(Fail::new(Exit::Security, message)
            .hint("nothing was signed; check the code, then ask its owner for the file again"));
    }
    Ok(())
}

pub(super) fn run(context: &Context, args: &CertSignArgs) -> Result<Reply, Fail> {
    let place = ClusterDir::open(context, &args.place)?;
    let mut cluster = place.cluster.clone();
    let Some(grant) = Grant::of(args, &cluster)? else {
        return run_batch(context, &place, args);
    };

    let ([file], [] | [_]) = (args.requests.as_slice(), args.code.as_slice()) else {
        return Err(Fail::new(Exit::Usage, "a named holder takes one request file and one code")
            .hint("to sign the requests of several new parties, omit the holder"));
    };
    let (path, request) = (file.display(), read(file, args.code.first().copied(), &cluster)?);
    if !grant.fits(&request, &cluster) {
        return Err(Fail::invalid(format_args!(
            "{path} is the request of {} {}, which does not match {} {} of this cluster",
            request.party.word(),
            request.name,
            grant.kind,
            grant.name
        ))
        .hint(
            "nothing was signed; check the file and the name, and the keys in the cluster file",
        ));
    }

    if grant.role == Role::Coordinator {
        pin_coordinator(&mut cluster, &request, args.pin)?;
    } else if args.pin {
        return Err(Fail::new(Exit::Usage, "--pin applies only to a coordinator"));
    }

    let issuance = Issuance {
        request: &request,
        grant,
        cluster,
        validity: Validity::days(now()?, u32::from(args.days)),
        revoke_old: args.revoke_old,
        out: args.out.clone().unwrap_or_else(|| file.with_extension("certificate")),
    };
    issuance.run(&place)
}

/// Signs the file from `cert fetch`, or the requests of new parties.
fn run_batch(context: &Context, place: &ClusterDir, args: &CertSignArgs) -> Result<Reply, Fail> {
    if let [path] = args.requests.as_slice()
        && let Some(RenewalFile::Requests { policy, requests }) = RenewalFile::read(path)?
    {
        if !args.code.is_empty() {
            return Err(Fail::new(Exit::Usage, "renewal requests have no codes")
                .hint("omit --code; each is signed with its holder's current key"));
        }
        return renewals::run(context, place, args, (path, &policy, &requests));
    }
    if !args.include.is_empty() || !args.exclude.is_empty() {
        let message = "--include and --exclude apply only to one file from `quorate cert fetch`";
        return Err(Fail::new(Exit::Usage, message));
    }
    parties::run(context, place, args)
}

/// Adds the node of a request to `cluster` as node `index`, and signs its certificate.
pub(in crate::verbs) fn enroll(
    place: &ClusterDir,
    (mut cluster, index): (ClusterFile, u16),
    (path, code): (&Path, Option<[u8; 16]>),
    validity: Validity,
) -> Result<Reply, Fail> {
    let request = read(path, code, &cluster)?;
    // A founder's store does not record that it missed earlier spending.
    let Party::Node { identity, exchange, joins: true } = request.party else {
        let message = format!("{} is not the request of a later node", path.display());
        return Err(Fail::invalid(message).hint("create the node with `quorate setup node --join`"));
    };
    let entry = NodeEntry { index, identity, exchange };
    init::host::check_new_node(path, &cluster, entry)?;
    cluster.nodes.push(entry);
    let grant = Grant::service(&format!("node-{index}"), &cluster)?;
    let out = path.with_extension("certificate");
    let issuance = Issuance { request: &request, grant, cluster, validity, revoke_old: false, out };
    Ok(issuance
        .run(place)?
        .field("index", index.into())
        .field("identity", hex::encode(identity).into())
        .field("dir", place.layout().root().to_string_lossy().into())
        .field("cluster", place.cluster_path().to_string_lossy().into()))
}

/// Makes sure that the cluster file pins the coordinator's key, adding it only if `may_add`.
fn pin_coordinator(
    cluster: &mut ClusterFile,
    request: &Request,
    may_add: bool,
) -> Result<(), Fail> {
    let (coordinator, pin) = (&mut cluster.coordinator, request.pin());
    if coordinator.pins.contains(pin.as_bytes()) {
        return Ok(());
    }
    if !may_add {
        return Err(Fail::new(Exit::Conflict, format_args!("the cluster file does not pin key {pin}"))
            .hint("if the coordinator is new or changes its key, confirm the request code with its operator and pass --pin"));
    }
    coordinator.pins.push(*pin.as_bytes());
    if let Party::Coordinator { address } = &request.party {
        let address = address.to_string();
        if !coordinator.addresses().any(|listed| listed.eq_ignore_ascii_case(&address)) {
            coordinator.addr = format!("{},{address}", coordinator.addr);
        }
    }
    Ok(())
}

impl Issuance<'_> {
    fn run(&self, place: &ClusterDir) -> Result<Reply, Fail> {
        let Self { request, grant, cluster, .. } = self;
        let authority = place.authority()?;
        let _alone = lock_unchanged(place)?;
        let changes_cluster = *cluster != place.cluster;
        ClusterFile::parse(cluster.render().as_bytes()).map_err(Fail::invalid)?;
        Bundle::check_output(&self.out)?;
        let mut revoked = grant.earlier_certificates(place, request.pin())?;
        revoked.retain(|_| self.revoke_old);
        // The new certificate is public, so whoever stole the key could use it as well.
        if revoked.iter().any(|old| old.pin == request.pin()) {
            return Err(Fail::new(Exit::Conflict, "--revoke-old needs a request for a new key")
                .hint("nothing was signed; if the key may be compromised, its holder runs `quorate cert request --new-key`; otherwise omit --revoke-old"));
        }
        let revoked: Vec<Serial> = revoked.into_iter().map(|leaf| leaf.serial).collect();

        let issued = grant.certify((&authority, cluster), &request.spki, self.validity)?;
        let Leaf { serial, not_after, .. } = &issued.leaf;
        let mut human = format!(
            "{} {} has certificate {serial} until {}\nrequest code {}\n",
            grant.kind,
            grant.name,
            day(*not_after),
            request.code_text()
        );
        if !revoked.is_empty() {
            let number = sign_list(place, &authority, &revoked, self.validity)?;
            human.push_str(&format!(
                "its earlier certificates are revoked by list {number}: copy {} to every host\n",
                place.crl().display()
            ));
        }
        // After the revocation, which cannot be repeated once this key has a record, and before the
        // certificate is handed out, so that it can always be revoked by name.
        holders::record_requested(place, grant.kind, &grant.name, &issued)?;
        let list_end = place.revocations()?.next_update;
        human.extend(expiry_warning(list_end, *not_after));
        if changes_cluster {
            place.write_cluster(cluster)?;
            human.push_str(&format!(
                "{} has changed. {DISTRIBUTE}\n",
                place.cluster_path().display()
            ));
        }
        let fingerprint = write_bundle(place, &issued, &self.out)?;
        human.push_str(&format!(
            "fingerprint  {fingerprint}\nSend the public {} back to the request's owner.",
            self.out.display()
        ));
        let json = json!({
            "who": grant.name, "kind": grant.kind, "serial": serial.to_string(), "not_after": not_after,
            "code": request.code_text(), "file": self.out.to_string_lossy(), "fingerprint": fingerprint.hex(),
            "cluster_changed": changes_cluster, "next_update": list_end,
            "revoked": revoked.iter().map(ToString::to_string).collect::<Vec<_>>(),
        });
        Ok(Reply::new(human, json))
    }
}

/// Locks the CA's directory. Fails if its cluster file has changed since it was read.
pub(in crate::verbs) fn lock_unchanged(place: &ClusterDir) -> Result<File, Fail> {
    let lock = place.lock()?;
    if place.reread()? != place.cluster {
        return Err(Fail::new(Exit::Conflict, "the cluster file changed while this command ran")
            .hint("nothing was signed; run the command again"));
    }
    Ok(lock)
}

/// Shows the holders of a batch, and asks the CA's operator to confirm them.
fn confirm(context: &Context, holders: &str, is_confirmed: bool) -> Result<(), Fail> {
    if is_confirmed {
        return Ok(());
    }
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
fn expiry_warning(list_end: u64, not_after: u64) -> Option<String> {
    (list_end.saturating_add(DAY) < not_after).then(|| {
        format!(
            "warning: the revocation list expires earlier, at {}, and all connections are then refused; run `quorate cert crl` and copy the list to every host\n",
            day(list_end)
        )
    })
}

/// Writes a certificate file, and returns the fingerprint of the cluster in it.
fn write_bundle(place: &ClusterDir, issued: &Issued, out: &Path) -> Result<Fingerprint, Fail> {
    let root = trust_root(place)?;
    let fingerprint = root.fingerprint();
    Bundle::new(root, &enrollment::read_text(&place.crl())?, &issued.cert_pem)?.write(out)?;
    Ok(fingerprint)
}

pub(in crate::verbs) fn trust_root(place: &ClusterDir) -> Result<TrustRoot, Fail> {
    TrustRoot::read(&place.cluster_path(), &place.layout().ca().join("ca.pem"))
}

pub(super) fn unpin(context: &Context, place: &Place, pin: [u8; 32]) -> Result<Reply, Fail> {
    let place = ClusterDir::open(context, place)?;
    let _alone = place.lock()?;
    let mut cluster = place.reread()?;
    if !cluster.coordinator.pins.contains(&pin) {
        return Err(Fail::invalid("the cluster file does not have this pin")
            .hint("`quorate setup review --dir DIR` lists the pins"));
    }

    cluster.coordinator.pins.retain(|other| *other != pin);
    let holders = holders::all(&place)?;
    let mut in_use = Vec::new();
    for (who, role) in without_record(place.default_holders(), &holders) {
        in_use.extend(place.leaf(&who, role)?);
    }
    in_use.extend(holders.into_iter().map(|holder| holder.present));

    let list = place.revocations()?;
    if cluster.coordinator.pins.len() < cluster.coordinator.addresses().count()
        || in_use.iter().any(|leaf| *leaf.pin.as_bytes() == pin && !list.names(&leaf.serial))
    {
        return Err(Fail::new(Exit::Conflict, "a coordinator would be left without a pinned key")
            .hint(
                "first sign its new key with `quorate cert sign --pin`, then remove the old pin",
            ));
    }

    place.write_cluster(&cluster)?;
    let fingerprint = trust_root(&place)?.fingerprint();
    let human = format!(
        "{} no longer has the pin. {DISTRIBUTE}\nfingerprint  {fingerprint}",
        place.cluster_path().display()
    );
    let pins: Vec<String> = cluster.coordinator.pins.iter().map(hex::encode).collect();
    Ok(Reply::new(human, json!({"pins": pins, "fingerprint": fingerprint.hex()})))
}
