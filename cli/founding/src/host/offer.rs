//! `quorate setup review` and `accept`: a party checks the cluster before it takes part.
//!
//! Neither the assembler nor the CA is trusted. This host checks its own entry; the fingerprint
//! shows that every other party checked its entry in the same file. A service has no certificate,
//! and therefore cannot start, until it has accepted.

mod founding;
mod profiles;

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
use serde_json::json;

use crate::{
    args::setup::{AcceptAnswers, RecoveryChanges},
    disk,
    enrollment::{
        Bundle, FoundingFile, HostDir, Party, Request, TlsKey, TrustRoot, check_entries,
        read_cluster,
    },
    fail::{Exit, Fail},
    init,
    output::{Output, Reply, shell_word},
    verbs::cert::renew::for_another_key,
};

/// Files that passed all checks but the comparison of fingerprints.
struct Offer {
    dir: HostDir,
    root: TrustRoot,
    /// The files that this party trusted so far, if it has any.
    previous: Option<TrustRoot>,
    /// This party's entry, in words.
    own: String,
    stage: Stage,
}

enum Stage {
    /// The party has no certificate yet.
    First { bundle: Box<Bundle>, role: Role },
    /// Only the cluster file changes.
    Update,
    /// The CA changes, and with it the party's certificate.
    NewAuthority { bundle: Box<Bundle>, uses_next_key: bool },
}

const NEW_GOVERNORS_WARNING: &str = "WARNING: this file replaces the first governors. The new ones can sign any first policy, and so spend all funds. Accept it only if all governance records are lost and you know every governor above.";

pub(super) fn review(
    files: &[PathBuf],
    dirs: &[PathBuf],
    allowed: RecoveryChanges,
) -> Result<Reply, Fail> {
    if let Some(path) = founding_file(files)? {
        return founding::review(path, dirs, allowed);
    }
    if let ([], [dir]) = (files, dirs) {
        let root = HostDir::trust_root_in(dir)?;
        let human = format!("{}\nfingerprint  {}", root.lines().join("\n"), root.fingerprint());
        return Ok(Reply::new(human, root.json()));
    }
    let (root, offers) = read_offers(files, dirs, allowed)?;
    let files = files.iter().map(|file| format!(" {}", shell_word(file)));
    let dirs = dirs.iter().map(|dir| format!(" --dir {}", shell_word(dir)));
    Ok(reply(&root, &offers, false).line(&format!(
        "Compare the whole fingerprint with the other parties, in person or by voice. Check the threshold and genesis.min, and that a party you know claims each entry. Then run\n  \
         quorate setup accept{}{}{} --fingerprint FINGERPRINT",
        files.chain(dirs).collect::<String>(),
        if allowed.new_governors { " --new-governors" } else { "" },
        if allowed.new_ca { " --new-ca" } else { "" },
    )))
}

pub(super) async fn accept(
    output: Output,
    files: &[PathBuf],
    dirs: &[PathBuf],
    answers: &AcceptAnswers,
    allowed: RecoveryChanges,
) -> Result<Reply, Fail> {
    if let Some(path) = founding_file(files)? {
        return founding::accept(output, path, dirs, answers, allowed).await;
    }
    // Ignoring an answer would let its user believe that it was compared.
    let AcceptAnswers { fingerprint: Some(agreed), hosts: None, recovery_key: None } = *answers
    else {
        let message = "a certificate or cluster file needs --fingerprint, and takes no --hosts or --recovery-key";
        return Err(Fail::new(Exit::Usage, message)
            .hint("only a .founding file lists the hosts and the recovery key; if this is one, it was changed, so ask its sender for it again"));
    };
    let (root, offers) = read_offers(files, dirs, allowed)?;
    if root.fingerprint() != agreed {
        let files: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
        return Err(refused(format!(
            "the fingerprint of {} is not {agreed}: either it was mistyped, or you and the other parties have different files",
            files.join(", ")
        )));
    }
    let mut steps = Vec::new();
    for offer in &offers {
        let next = offer.install()?;
        if !steps.contains(&next) {
            steps.push(next);
        }
    }
    Ok(reply(&root, &offers, true).line(&format!("accepted\n{}", steps.join("\n"))))
}

/// Returns the founding file among the arguments, which must be the only file.
fn founding_file(files: &[PathBuf]) -> Result<Option<&Path>, Fail> {
    match files.iter().find(|file| FoundingFile::is_at(file)) {
        Some(_) if files.len() > 1 => {
            Err(Fail::new(Exit::Usage, "a founding file must be the only file")
                .hint("pass the newest one, which is for all parties of this host"))
        }
        found => Ok(found.map(PathBuf::as_path)),
    }
}

/// Pairs each file with the directory that it is for.
fn pair<'a>(files: &'a [PathBuf], dirs: &[PathBuf]) -> Result<Vec<(&'a PathBuf, PathBuf)>, Fail> {
    let is_certificate = |file: &PathBuf| file.extension().is_some_and(|end| end == "certificate");
    match files {
        _ if dirs.is_empty() && files.iter().all(is_certificate) => {
            Ok(files.iter().map(|file| (file, file.with_extension(""))).collect())
        }
        [file] if !dirs.is_empty() => Ok(dirs.iter().map(|dir| (file, dir.clone())).collect()),
        _ if files.len() == dirs.len() => Ok(files.iter().zip(dirs.iter().cloned()).collect()),
        _ => Err(Fail::new(Exit::Usage, "cannot tell which directory each file is for")
            .hint("pass one --dir for each file, in the same order")),
    }
}

/// Checks all files before any is installed, and returns the trust root that they share.
fn read_offers(
    files: &[PathBuf],
    dirs: &[PathBuf],
    allowed: RecoveryChanges,
) -> Result<(TrustRoot, Vec<Offer>), Fail> {
    let (pairs, mut offers) = (pair(files, dirs)?, Vec::<Offer>::new());
    for (file, dir) in &pairs {
        let offer = Offer::read(file, dir, allowed).map_err(|mut fail| {
            if pairs.len() > 1 {
                fail.message = format!("{}: {}", dir.display(), fail.message);
            }
            fail
        })?;
        if let Some(first) = offers.first().filter(|first| first.root != offer.root) {
            return Err(refused(format!(
                "the files for {} and {} have different fingerprints",
                first.dir.root().display(),
                dir.display()
            )));
        }
        offers.push(offer);
    }
    let first = offers.first().ok_or_else(|| Fail::new(Exit::Usage, "no file given"))?;
    Ok((first.root.clone(), offers))
}

/// Shows every entry and, for an update, the differences from the previous files.
fn reply(root: &TrustRoot, offers: &[Offer], accepted: bool) -> Reply {
    let changes = changes(root, offers);
    let shown = with_own_entries([root.lines(), changes.clone()].concat(), offers);
    let human = format!("{}\nfingerprint  {}", shown.join("\n"), root.fingerprint());
    with_offers(Reply::new(human, root.json()), offers, changes, accepted)
}

fn changes(root: &TrustRoot, offers: &[Offer]) -> Vec<String> {
    let previous = offers.iter().filter_map(|offer| offer.previous.as_ref());
    differences(previous.map(TrustRoot::lines), &root.lines())
}

/// Lists the lines that were removed from or added to any of the earlier lists.
fn differences(earlier: impl Iterator<Item = Vec<String>>, lines: &[String]) -> Vec<String> {
    let mut changes = Vec::new();
    for old in earlier {
        let removed = old.iter().filter(|line| !lines.contains(line));
        let added = lines.iter().filter(|line| !old.contains(line));
        let removed = removed.map(|line| format!("REMOVED      {line}"));
        for change in removed.chain(added.map(|line| format!("ADDED        {line}"))) {
            if !changes.contains(&change) {
                changes.push(change);
            }
        }
    }
    changes
}

/// Appends any warning, and this host's own entries.
fn with_own_entries(mut shown: Vec<String>, offers: &[Offer]) -> Vec<String> {
    if offers.iter().any(|offer| offer.changes(|cluster| &cluster.genesis)) {
        shown.push(NEW_GOVERNORS_WARNING.to_owned());
    }
    shown.extend(offers.iter().map(|offer| format!("you are      {}", offer.own)));
    shown
}

/// Adds this host's entries and the changes to a reply's JSON.
fn with_offers(reply: Reply, offers: &[Offer], changes: Vec<String>, accepted: bool) -> Reply {
    let own: Vec<&str> = offers.iter().map(|offer| offer.own.as_str()).collect();
    let parties = offers
        .iter()
        .map(|it| json!({"dir": it.dir.root().to_string_lossy(), "own_entry": it.own}));
    reply
        .field("own_entry", own.join(", ").into())
        .field("parties", parties.collect())
        .field("changes", changes.into())
        .field("accepted", accepted.into())
}

fn replace_authority(dir: &HostDir, bundle: &Bundle, uses_next_key: bool) -> Result<(), Fail> {
    let _whole = interrupt::defer()?;
    if uses_next_key {
        dir.activate_next_key()?;
    }
    HostDir::replace(&dir.certificate(), &bundle.certificate_pem())?;
    HostDir::replace(&dir.crl(), &bundle.crl)?;
    // Last, so that the command can be repeated after a crash.
    HostDir::replace(&dir.ca(), &bundle.root.ca_pem())
}

/// Installs the remaining files of a new party, and returns its next step.
fn install(dir: &HostDir, bundle: &Bundle, role: Role) -> Result<String, Fail> {
    HostDir::replace(&dir.ca(), &bundle.root.ca_pem())?;
    HostDir::replace(&dir.crl(), &bundle.crl)?;
    let config = dir.root().join("node.toml");
    if let (Role::Node(index), false) = (role, config.exists()) {
        disk::write_new(&config, init::node_config(index, init::PublicFiles::Own).as_bytes())?;
    }
    // Last, because it marks the directory as accepted.
    HostDir::replace(&dir.certificate(), &bundle.certificate_pem())?;
    Ok(match role {
        Role::Node(_) if !dir.root().join("node.db").exists() => format!(
            "Restore the node's store, then install and start the service.\n  quorate backup restore FOLDER --config {} …",
            shell_word(&config)
        ),
        Role::Node(_) => format!(
            "Install and start the service. Founding nodes must run before the first policy is signed.\n  sudo quorate install {} --backup-folder FOLDER --recovery-key HEX",
            shell_word(dir.root())
        ),
        Role::Coordinator => format!(
            "Install and start the service.\n  sudo quorate install {}",
            shell_word(dir.root())
        ),
        Role::Client | Role::Operator => format!(
            "Once the coordinator runs, connect with --cluster {}, or save that with `quorate login`.",
            shell_word(&dir.cluster())
        ),
    })
}

/// Checks that the one CA of a bundle has issued its certificate, and that it is valid now.
fn check_issuer(file: &Path, bundle: &Bundle) -> Result<(), Fail> {
    if bundle.root.authority_count() != 1 {
        return Err(refused(format!("{} names more than one CA", file.display())));
    }
    let trust = Trust::parse(bundle.root.ca_pem().as_bytes(), bundle.crl.as_bytes(), now());
    bundle.verify(&bundle.root.cluster, &trust.map_err(refused)?)
}

fn check_role(leaf: &Leaf, role: Role) -> Result<(), Fail> {
    if leaf.role == role {
        return Ok(());
    }
    Err(refused(format!("the certificate is for {}, not for {role}", leaf.role)))
}

impl Offer {
    fn read(file: &Path, dir: &Path, allowed: RecoveryChanges) -> Result<Self, Fail> {
        let dir = HostDir::open(dir)?;
        if dir.certificate().exists() {
            Self::update(file, dir, allowed)
        } else {
            Self::first(file, Bundle::read(file)?, dir, allowed)
        }
    }

    fn first(
        file: &Path,
        bundle: Bundle,
        dir: HostDir,
        allowed: RecoveryChanges,
    ) -> Result<Self, Fail> {
        let request = Request::read(&dir.request())?;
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
        let (role, own) = own_entry(&request, cluster).map_err(refused)?;
        check_role(&leaf, role)?;
        check_issuer(file, &bundle)?;

        let root = bundle.root.clone();
        let stage = Stage::First { bundle: Box::new(bundle), role };
        Ok(Self { dir, root, previous, own, stage })
    }

    fn update(file: &Path, dir: HostDir, allowed: RecoveryChanges) -> Result<Self, Fail> {
        let installed = dir.trust_root()?;
        let bundle = Bundle::is_at(file)?.then(|| Bundle::read(file)).transpose()?;
        let root = match &bundle {
            Some(bundle) => bundle.root.clone(),
            None => installed.with_cluster(read_cluster(file)?),
        };

        let new_ca = bundle.filter(|_| root.ca_pem() != installed.ca_pem());
        if new_ca.is_some() && !allowed.new_ca {
            return Err(refused(format!("{} names another CA", file.display())).hint(
                "nothing was installed; tell the other parties. Only if you have agreed to replace the CA, pass --new-ca",
            ));
        }
        Self::change(file, dir, installed, root, new_ca, allowed)
    }

    /// Checks a change from the installed files to `root`. Another CA comes with its bundle.
    fn change(
        file: &Path,
        dir: HostDir,
        installed: TrustRoot,
        root: TrustRoot,
        new_ca: Option<Bundle>,
        allowed: RecoveryChanges,
    ) -> Result<Self, Fail> {
        check_update(&installed.cluster, &root.cluster, allowed)?;
        check_entries(&root.cluster).map_err(refused)?;

        let leaf = dir.leaf(&installed.cluster)?;
        let mut own = match leaf.role {
            Role::Coordinator => own_pins(&dir, leaf.pin, &root.cluster)?,
            role => role.to_string().replace('/', " "),
        };
        if root.cluster.genesis != installed.cluster.genesis {
            own = own_governor(&dir, &root.cluster)?.unwrap_or(own);
        }

        let mut stage = Stage::Update;
        if let Some(bundle) = new_ca {
            let issued = bundle.leaf(&root.cluster)?;
            let uses_next_key = issued.pin != TlsKey::pin_of(&dir.key())?;
            let next = dir.next_key();
            if uses_next_key && !(next.exists() && issued.pin == TlsKey::pin_of(&next)?) {
                return Err(for_another_key(file, &issued));
            }
            check_role(&issued, leaf.role)?;
            check_issuer(file, &bundle)?;
            stage = Stage::NewAuthority { bundle: Box::new(bundle), uses_next_key };
        }

        Ok(Self { dir, root, previous: Some(installed), own, stage })
    }

    /// Returns whether one part of the cluster file differs from the previous file.
    fn changes<T: PartialEq>(&self, part: impl Fn(&ClusterFile) -> &T) -> bool {
        self.previous.as_ref().is_some_and(|it| part(&it.cluster) != part(&self.root.cluster))
    }

    /// Installs the files, and returns the party's next step.
    fn install(&self) -> Result<String, Fail> {
        HostDir::replace(&self.dir.cluster(), &self.root.cluster.render())?;
        let next = match &self.stage {
            Stage::First { bundle, role } => return install(&self.dir, bundle, *role),
            Stage::NewAuthority { bundle, uses_next_key } => {
                replace_authority(&self.dir, bundle, *uses_next_key)?;
                "The CA changed: restart the service. It reaches only parties that have accepted the new CA."
            }
            Stage::Update if self.changes(|cluster| &cluster.genesis) => {
                "The first governors changed: a service starts only without the old governance records. Restore each node from its backup, and give the coordinator an empty store."
            }
            Stage::Update if self.changes(|cluster| &cluster.nodes) => {
                "The list of nodes changed: restart the coordinator and the nodes, one at a time, and then every other service."
            }
            Stage::Update if self.changes(|cluster| &cluster.coordinator.addr) => {
                "The coordinators' addresses changed: restart the nodes and the clients."
            }
            Stage::Update => {
                "Nodes use the new file when they next connect, and clients when they start."
            }
        };
        Ok(next.to_owned())
    }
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
            let (address, pin) = (address.to_string(), request.pin());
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
fn own_pins(dir: &HostDir, current: SpkiPin, cluster: &ClusterFile) -> Result<String, Fail> {
    let is_pinned = |pin: &SpkiPin| cluster.coordinator.pins.contains(pin.as_bytes());
    if !is_pinned(&current) {
        return Err(refused("the cluster file does not pin the key that this coordinator uses"));
    }
    let next = dir.next_key().exists().then(|| TlsKey::pin_of(&dir.next_key())).transpose()?;
    let next = match next {
        Some(pin) if is_pinned(&pin) => format!(" and next pin {pin}"),
        Some(_) => "; this file does NOT pin your next key".to_owned(),
        None => String::new(),
    };
    Ok(format!("the coordinator with pin {current}{next}"))
}

/// Checks the entry that a new list of first governors has under this person's name, if any.
fn own_governor(dir: &HostDir, cluster: &ClusterFile) -> Result<Option<String>, Fail> {
    // A directory from `cert issue` has no request, and so no key to compare.
    if !dir.request().exists() {
        return Ok(None);
    }
    let request = Request::read(&dir.request())?;
    let (name, governors) = (request.name.as_str(), &cluster.genesis.governors);
    let is_listed = governors.iter().any(|governor| governor.person.as_str() == name);
    let key = request.party.signing_key().filter(|_| is_listed);
    key.map(|key| check_governor(name, key, cluster).map_err(refused)).transpose()
}

/// Checks that a governor has exactly this key, and returns the entry in words. A second credential
/// under the name would let somebody else sign as this governor.
fn check_governor(
    name: &str,
    key: &CredentialKey,
    cluster: &ClusterFile,
) -> Result<String, String> {
    let own = cluster.genesis.governors.iter().filter(|it| it.person.as_str() == name);
    match own.collect::<Vec<_>>().as_slice() {
        [only] if only.key == *key => Ok(format!("governor {name}")),
        [] => Err(format!("the cluster file does not list governor {name}")),
        _ => Err(format!("the cluster file gives governor {name} a key that is not yours")),
    }
}

/// Checks that a later cluster file only adds nodes, changes the coordinators or, if that is
/// allowed, replaces the first governors.
fn check_update(
    old: &ClusterFile,
    new: &ClusterFile,
    allowed: RecoveryChanges,
) -> Result<(), Fail> {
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

fn refused(why: impl std::fmt::Display) -> Fail {
    Fail::new(Exit::Security, why).hint(
        "nothing was installed; tell the other parties, and find the cause before anyone accepts",
    )
}
