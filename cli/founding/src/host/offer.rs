//! A party checks the cluster before it takes part.
//!
//! Neither the author of the cluster file nor the CA is trusted. This host checks its own entry; the
//! fingerprint shows that every other party checked its entry in the same file. A service has no
//! certificate, and therefore cannot start, until it has accepted.

use std::path::{Path, PathBuf};

use quorate_node_cli::interrupt;
use quorate_policy::{
    cluster::{ClusterFile, NodeEntry},
    credential::CredentialKey,
};
use quorate_tls::{
    config::{Trust, now},
    identity::{Leaf, Role, SpkiPin},
};

use super::{HostDir, renew::for_another_key};
use crate::{
    Error, Result,
    enrollment::{
        Bundle, Fingerprint, Party, Request, TlsKey, TrustRoot, check_entries, read_cluster,
    },
    service::{PublicFiles, write_node_config},
};

/// The changes that a party accepts only if all have agreed on them after a loss.
#[derive(Clone, Copy, Debug)]
pub struct AllowedChanges {
    /// Other first governors.
    pub new_governors: bool,
    /// Another CA.
    pub new_ca: bool,
    /// Another recovery key.
    pub new_recovery_key: bool,
}

/// Files for one party that passed all checks but the comparison of fingerprints.
#[derive(Debug)]
pub struct Offer {
    /// The party's directory.
    pub dir: HostDir,
    /// The files that it is to trust.
    pub root: TrustRoot,
    /// The files that it trusted so far, if it has any.
    pub previous: Option<TrustRoot>,
    /// Its entry, in words.
    pub own_entry: String,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// The party has no certificate yet.
    First { bundle: Box<Bundle>, role: Role },
    /// Only the cluster file changes.
    Update,
    /// The CA changes, and with it the party's certificate.
    NewAuthority { bundle: Box<Bundle>, uses_next_key: bool },
}

/// A party's next steps after it has accepted.
#[derive(Clone, Copy, Debug)]
pub enum NextStep {
    /// It has its first certificate, for this role.
    Start(Role),
    /// The CA changed.
    NewAuthority,
    /// The first governors changed.
    NewGovernors,
    /// The list of nodes changed.
    NewNodes,
    /// The coordinators' addresses changed.
    NewAddresses,
    /// Nothing has to be restarted.
    Continue,
}

impl Offer {
    /// Checks each certificate or cluster file for the directory that it is paired with. All must
    /// have the same fingerprint.
    pub fn read_all(pairs: &[(&Path, PathBuf)], allowed: AllowedChanges) -> Result<Vec<Self>> {
        let mut offers: Vec<Self> = Vec::new();
        for (file, dir) in pairs {
            let offer = Self::read(file, dir, allowed).map_err(|error| {
                if pairs.len() > 1 { error.about(dir.display()) } else { error }
            })?;
            if let Some(first) = offers.first()
                && first.root != offer.root
            {
                return Err(refused(format!(
                    "the files for {} and {} have different fingerprints",
                    first.dir.root().display(),
                    dir.display()
                )));
            }
            offers.push(offer);
        }
        Ok(offers)
    }

    /// Checks the fingerprint that the parties have agreed on. `files` are named in the error.
    pub fn check_fingerprint(&self, agreed: Fingerprint, files: &[PathBuf]) -> Result<()> {
        if self.root.fingerprint() == agreed {
            return Ok(());
        }
        let files: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
        Err(refused(format!(
            "the fingerprint of {} is not {agreed}: either it was mistyped, or you and the other parties have different files",
            files.join(", ")
        )))
    }

    fn read(file: &Path, dir: &Path, allowed: AllowedChanges) -> Result<Self> {
        let dir = HostDir::open(dir)?;
        if dir.certificate().exists() {
            Self::update(file, dir, allowed)
        } else {
            Self::first(file, Bundle::read(file)?, dir, allowed)
        }
    }

    /// Checks the files of a party that has no certificate yet.
    pub(super) fn first(
        file: &Path,
        bundle: Bundle,
        dir: HostDir,
        allowed: AllowedChanges,
    ) -> Result<Self> {
        let request = dir.read_request()?;
        let cluster = &bundle.root.cluster;
        if cluster.cluster_id != request.cluster_id {
            return Err(refused(format!(
                "{} is for cluster {}, but these keys are for {}",
                file.display(),
                cluster.cluster_id,
                request.cluster_id
            )));
        }
        check_entries(cluster).map_err(refused)?;

        // A restored node brings shares, so it must not accept what a running node would refuse.
        let mut previous = None;
        if matches!(request.party, Party::Renewal(_)) {
            let kept = read_cluster(&dir.cluster())?;
            check_update(&kept, cluster, allowed)?;
            previous = Some(bundle.root.with_cluster(kept));
        }

        let leaf = bundle.leaf(cluster)?;
        if leaf.pin != TlsKey::pin_of(&dir.key())? {
            return Err(for_another_key(file, &leaf));
        }
        let (role, own_entry) = own_entry(&request, cluster).map_err(refused)?;
        check_role(&leaf, role)?;
        check_issuer(file, &bundle)?;

        let root = bundle.root.clone();
        let stage = Stage::First { bundle: Box::new(bundle), role };
        Ok(Self { dir, root, previous, own_entry, stage })
    }

    /// Checks a cluster file or a certificate file for a party that has a certificate.
    fn update(file: &Path, dir: HostDir, allowed: AllowedChanges) -> Result<Self> {
        let installed = dir.trust_root()?;
        if !Bundle::is_at(file)? {
            let root = installed.with_cluster(read_cluster(file)?);
            return Self::change(file, dir, installed, root, None, allowed);
        }

        let bundle = Bundle::read(file)?;
        let root = bundle.root.clone();
        let new_ca = if root.ca_pem() == installed.ca_pem() { None } else { Some(bundle) };
        if new_ca.is_some() && !allowed.new_ca {
            return Err(refused(format!("{} names another CA", file.display())).hint(
                "nothing was installed; tell the other parties. Only if you have agreed to replace the CA, pass --new-ca",
            ));
        }
        Self::change(file, dir, installed, root, new_ca, allowed)
    }

    /// Checks a change from the installed files to `root`. Another CA comes with its bundle.
    pub(super) fn change(
        file: &Path,
        dir: HostDir,
        installed: TrustRoot,
        root: TrustRoot,
        new_ca: Option<Bundle>,
        allowed: AllowedChanges,
    ) -> Result<Self> {
        check_update(&installed.cluster, &root.cluster, allowed)?;
        check_entries(&root.cluster).map_err(refused)?;

        let leaf = dir.leaf(&installed.cluster)?;
        let mut own_entry = match leaf.role {
            Role::Coordinator => own_pins(&dir, leaf.pin, &root.cluster)?,
            role => role.to_string().replace('/', " "),
        };
        if root.cluster.genesis != installed.cluster.genesis {
            own_entry = own_governor(&dir, &root.cluster)?.unwrap_or(own_entry);
        }

        let mut stage = Stage::Update;
        if let Some(bundle) = new_ca {
            let issued = bundle.leaf(&root.cluster)?;
            let uses_next_key = issued.pin != TlsKey::pin_of(&dir.key())?;
            if uses_next_key && dir.next_pin()? != Some(issued.pin) {
                return Err(for_another_key(file, &issued));
            }
            check_role(&issued, leaf.role)?;
            check_issuer(file, &bundle)?;
            stage = Stage::NewAuthority { bundle: Box::new(bundle), uses_next_key };
        }

        Ok(Self { dir, root, previous: Some(installed), own_entry, stage })
    }

    /// Returns whether one part of the cluster file differs from the previous file.
    fn changes<T: PartialEq>(&self, part: impl Fn(&ClusterFile) -> &T) -> bool {
        self.previous.as_ref().is_some_and(|old| part(&old.cluster) != part(&self.root.cluster))
    }

    /// Returns whether the files replace the first governors.
    #[must_use]
    pub fn changes_governors(&self) -> bool {
        self.changes(|cluster| &cluster.genesis)
    }

    /// Installs the files. The caller has compared their fingerprint.
    pub fn install(&self) -> Result<NextStep> {
        HostDir::replace(&self.dir.cluster(), &self.root.cluster.render())?;
        Ok(match &self.stage {
            Stage::First { bundle, role } => {
                install_first(&self.dir, bundle, *role)?;
                NextStep::Start(*role)
            }
            Stage::NewAuthority { bundle, uses_next_key } => {
                replace_authority(&self.dir, bundle, *uses_next_key)?;
                NextStep::NewAuthority
            }
            Stage::Update if self.changes_governors() => NextStep::NewGovernors,
            Stage::Update if self.changes(|cluster| &cluster.nodes) => NextStep::NewNodes,
            Stage::Update if self.changes(|cluster| &cluster.coordinator.addr) => {
                NextStep::NewAddresses
            }
            Stage::Update => NextStep::Continue,
        })
    }
}

/// Installs the remaining files of a new party.
fn install_first(dir: &HostDir, bundle: &Bundle, role: Role) -> Result<()> {
    HostDir::replace(&dir.ca(), &bundle.root.ca_pem())?;
    HostDir::replace(&dir.crl(), &bundle.crl)?;
    if let Role::Node(index) = role
        && !dir.root().join("node.toml").exists()
    {
        write_node_config(dir.root(), index, PublicFiles::Own)?;
    }
    // Last, because it marks the directory as accepted.
    HostDir::replace(&dir.certificate(), &bundle.certificate_pem())
}

fn replace_authority(dir: &HostDir, bundle: &Bundle, uses_next_key: bool) -> Result<()> {
    let _deferral = interrupt::defer()?;
    if uses_next_key {
        dir.activate_next_key()?;
    }
    HostDir::replace(&dir.certificate(), &bundle.certificate_pem())?;
    HostDir::replace(&dir.crl(), &bundle.crl)?;
    // Last, so that the command can be repeated after a crash.
    HostDir::replace(&dir.ca(), &bundle.root.ca_pem())
}

/// Checks that the one CA of a bundle has issued its certificate, and that it is valid now.
fn check_issuer(file: &Path, bundle: &Bundle) -> Result<()> {
    if bundle.root.authority_count() != 1 {
        return Err(refused(format!("{} names more than one CA", file.display())));
    }
    let trust = Trust::parse(bundle.root.ca_pem().as_bytes(), bundle.crl.as_bytes(), now());
    bundle.verify(&bundle.root.cluster, &trust.map_err(refused)?)
}

fn check_role(leaf: &Leaf, role: Role) -> Result<()> {
    if leaf.role == role {
        return Ok(());
    }
    Err(refused(format!("the certificate is for {}, not for {role}", leaf.role)))
}

/// Checks the party's own entry, and returns the role that its certificate must have and the entry
/// in words.
fn own_entry(request: &Request, cluster: &ClusterFile) -> Result<(Role, String), String> {
    let name = request.name.as_str();
    match &request.party {
        &Party::Node { identity, exchange, .. } => {
            let is_own = |node: &&NodeEntry| (node.identity, node.exchange) == (identity, exchange);
            let node = cluster.nodes.iter().find(is_own);
            let index = node.ok_or("the cluster file does not list this node's keys")?.index;
            Ok((Role::Node(index), format!("node {index}")))
        }
        Party::Coordinator { address } => {
            let address = address.to_string();
            let pin = request.pin();
            if !cluster.coordinator.pins.contains(pin.as_bytes()) {
                return Err("the cluster file does not pin this coordinator's key".to_owned());
            }
            if !cluster.coordinator.addresses().any(|listed| listed == address) {
                return Err(format!("the cluster file does not list the address {address}"));
            }
            Ok((Role::Coordinator, format!("the coordinator at {address} with pin {pin}")))
        }
        Party::Governor(key) => Ok((Role::Client, check_governor(name, key, cluster)?)),
        Party::Approver(_) | Party::Backend(_) => {
            Ok((Role::Client, format!("{} {name}", request.party.word())))
        }
        Party::Operator => Ok((Role::Operator, format!("operator {name}"))),
        &Party::Renewal(role @ Role::Node(index)) => {
            Ok((role, format!("node {index}; `backup restore` checks its keys")))
        }
        Party::Renewal(_) => Err("this directory's request is a renewal".to_owned()),
    }
}

/// Describes a coordinator by the pins of its keys. The other parties can tell an added pin from an
/// intruder's only if the coordinator claims it.
fn own_pins(dir: &HostDir, current: SpkiPin, cluster: &ClusterFile) -> Result<String> {
    let is_pinned = |pin: &SpkiPin| cluster.coordinator.pins.contains(pin.as_bytes());
    if !is_pinned(&current) {
        return Err(refused("the cluster file does not pin the key that this coordinator uses"));
    }
    let next = match dir.next_pin()? {
        Some(pin) if is_pinned(&pin) => format!(" and next pin {pin}"),
        Some(_) => "; this file does NOT pin your next key".to_owned(),
        None => String::new(),
    };
    Ok(format!("the coordinator with pin {current}{next}"))
}

/// Checks the entry that a new list of first governors has under this person's name, if any.
fn own_governor(dir: &HostDir, cluster: &ClusterFile) -> Result<Option<String>> {
    // A directory from `cert issue` has no request, and so no key to compare.
    if !dir.request().exists() {
        return Ok(None);
    }
    let request = dir.read_request()?;
    let name = request.name.as_str();
    let is_listed =
        cluster.genesis.governors.iter().any(|governor| governor.person.as_str() == name);
    match request.party.signing_key() {
        Some(key) if is_listed => check_governor(name, key, cluster).map(Some).map_err(refused),
        _ => Ok(None),
    }
}

/// Checks that a governor has exactly this key, and returns the entry in words. A second credential
/// under the name would let somebody else sign as this governor.
fn check_governor(
    name: &str,
    key: &CredentialKey,
    cluster: &ClusterFile,
) -> Result<String, String> {
    let own = cluster.genesis.governors.iter().filter(|governor| governor.person.as_str() == name);
    match own.collect::<Vec<_>>().as_slice() {
        [only] if only.key == *key => Ok(format!("governor {name}")),
        [] => Err(format!("the cluster file does not list governor {name}")),
        _ => Err(format!("the cluster file gives governor {name} a key that is not yours")),
    }
}

/// Checks that a later cluster file only adds nodes, changes the coordinators or, if that is
/// allowed, replaces the first governors.
fn check_update(old: &ClusterFile, new: &ClusterFile, allowed: AllowedChanges) -> Result<()> {
    let fixed = [
        ("the cluster id", old.cluster_id == new.cluster_id),
        ("the threshold", old.threshold == new.threshold),
        ("an existing node", new.nodes.starts_with(&old.nodes)),
    ];
    if let Some((what, _)) = fixed.iter().find(|(_, is_unchanged)| !is_unchanged) {
        return Err(refused(format!("the new cluster file changes {what}")));
    }

    if old.genesis == new.genesis {
        return Ok(());
    }
    if !allowed.new_governors {
        return Err(refused("the new cluster file changes the first governors").hint(
            "nothing was installed; tell the other parties. Only if all governance records are lost and you have agreed on new first governors, pass --new-governors",
        ));
    }
    if old.nodes != new.nodes {
        return Err(refused(
            "the new cluster file changes the first governors and also adds a node",
        ));
    }
    Ok(())
}

pub(super) fn refused(why: impl std::fmt::Display) -> Error {
    Error::security(why).hint(
        "nothing was installed; tell the other parties, and find the cause before anyone accepts",
    )
}
