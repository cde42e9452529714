//! A host checks a founding file before its parties accept it.
//!
//! The hosts' operators talk to each other on a *call*. A founding is safe if every key in the file
//! is one that a host on the call sent. So each host checks that its own parties are listed as it
//! sent them, that the cluster file follows from the listed requests, that no other host is listed,
//! and that all have the same fingerprint. No host sent the recovery key, so each compares it with a
//! printed page.

use std::{
    fmt::Display,
    fs,
    path::{Path, PathBuf},
};

use quorate_policy::cluster::NodeEntry;

use super::{AllowedChanges, HostDir, NextStep, Offer, offer::refused};
use crate::{
    Error, Result,
    enrollment::{
        Fingerprint, FoundingFile, HostRequests, Party, PolicyFragment, Request, TrustRoot,
    },
    founders::{Quorums, founding_cluster},
};

/// A typing error in 64 digits is no reason to abandon a founding.
const RETYPE_HINT: &str =
    "nothing was installed; repeat the command, and if it still differs, tell every host to stop";

/// A party that `quorate setup` created on this host.
#[derive(Debug)]
pub struct OwnParty {
    /// Its directory.
    pub dir: PathBuf,
    /// Its first request.
    pub request: Request,
    /// Its policy fragment, if it is a service such as a relayer.
    pub fragment: Option<PolicyFragment>,
}

/// One directory's part of a [`Review`].
#[derive(Debug)]
pub struct ReviewedDir {
    /// The contents to install in the directory.
    pub offer: Offer,
    /// The founding file that it accepted before.
    pub kept: Option<FoundingFile>,
}

/// A founding file that passed all checks that need no other person.
#[derive(Debug)]
pub struct Review {
    path: PathBuf,
    /// The file.
    pub file: FoundingFile,
    /// This host's directories.
    pub dirs: Vec<ReviewedDir>,
    /// The parties that get their first certificate from this file.
    pub new_parties: Vec<OwnParty>,
    /// The number of hosts that the file brings in.
    pub new_hosts: usize,
    /// Whether this host takes part in the founding itself.
    pub is_founder: bool,
}

impl Review {
    /// Checks a founding file for these directories, or else for those of all parties in the
    /// working directory.
    pub fn read(path: &Path, dirs: &[PathBuf], allowed: AllowedChanges) -> Result<Self> {
        let file = FoundingFile::read(path)?;
        let refuse = |why: String| refused(format!("{} {why}", path.display()));
        let dirs = open_dirs(dirs)?;
        let mut own = read_own_parties(&dirs)?;
        let cluster_id = &file.root.cluster.cluster_id;
        if let Some(party) = own.iter().find(|party| party.request.cluster_id != *cluster_id) {
            let dir = party.dir.display();
            let own_id = &party.request.cluster_id;
            return Err(refuse(format!("is for cluster {cluster_id}, but {dir} is for {own_id}")));
        }

        let mut reviewed = Vec::new();
        let mut new_hosts = 0;
        let mut is_founder = false;
        for dir in dirs {
            let kept = FoundingFile::accepted(&dir.cluster())?;
            let has_certificate = dir.certificate().exists();
            if let Some(kept) = &kept {
                check_successor(kept, &file, allowed).map_err(refuse)?;
            } else if has_certificate {
                check_namesakes(&file, &own).map_err(refuse)?;
            }

            let offer = if has_certificate {
                let installed = dir.trust_root()?;
                new_hosts = new_hosts.max(count_added_nodes(&installed, &file).map_err(refuse)?);
                Offer::change(path, dir, installed, file.root.clone(), None, allowed)?
            } else {
                let request = dir.read_request()?;
                let host = own_host(&file, &request, &own).map_err(refuse)?;
                is_founder |= !host.is_joining();
                let Some(bundle) = file.bundle(&request)? else {
                    return Err(refuse(format!("has no certificate for {}", request.name)));
                };
                Offer::first(path, bundle, dir, allowed)?
            };
            reviewed.push(ReviewedDir { offer, kept });
        }
        if is_founder {
            check_cluster_file(path, &file)?;
            new_hosts = file.hosts.len();
        }

        // A repeated command ends as the first would have. Any other later file is an update.
        let is_first_file =
            reviewed.iter().flat_map(|dir| &dir.kept).all(|kept| kept.text == file.text);
        own.retain(|party| is_first_file && matches!(file.bundle(&party.request), Ok(Some(_))));
        Ok(Self {
            path: path.to_owned(),
            file,
            dirs: reviewed,
            new_parties: own,
            new_hosts,
            is_founder,
        })
    }

    /// Returns whether a directory has not accepted this recovery key before.
    #[must_use]
    pub fn has_new_recovery_key(&self) -> bool {
        let is_same = |kept: &FoundingFile| kept.recovery_key == self.file.recovery_key;
        !self.dirs.iter().all(|dir| dir.kept.as_ref().is_some_and(is_same))
    }

    /// Returns whether the hosts must be counted. A single added node needs no count: its host has
    /// the same fingerprint.
    #[must_use]
    pub const fn needs_host_count(&self) -> bool {
        self.is_founder || self.new_hosts > 1
    }

    /// Checks the number of hosts that was counted on the call.
    pub fn check_host_count(&self, hosts: usize) -> Result<()> {
        if hosts == self.new_hosts {
            return Ok(());
        }
        Err(self.refuse(format_args!("brings in {} hosts, not {hosts}", self.new_hosts)))
    }

    /// Checks the fingerprint that was read out on the call.
    pub fn check_fingerprint(&self, agreed: Fingerprint) -> Result<()> {
        if agreed == self.file.fingerprint() {
            return Ok(());
        }
        let why = format!(
            "does not have the fingerprint {agreed}: either that was mistyped, or the file was changed, if only by a comment, or is not the one that the others have"
        );
        Err(self.refuse(why).hint(RETYPE_HINT))
    }

    /// Checks all digits of the printed recovery key: a key that differs in any opens no backup.
    pub fn check_recovery_key(&self, printed: [u8; 32]) -> Result<()> {
        if printed == self.file.recovery_key {
            return Ok(());
        }
        let why = "has another recovery key: either yours was mistyped, or the key was replaced";
        Err(self.refuse(why).hint(RETYPE_HINT))
    }

    fn refuse(&self, why: impl Display) -> Error {
        refused(format_args!("{} {why}", self.path.display()))
    }

    /// Installs the files in one of [`Self::dirs`]. The caller has checked what was said on the call.
    pub fn install(&self, ReviewedDir { offer, kept }: &ReviewedDir) -> Result<NextStep> {
        let root = offer.dir.root();
        // Without the founding's checks, the list of founders is only the CA's claim.
        if !self.is_founder && self.file.founders().next().is_some() && kept.is_none() {
            HostDir::replace(&root.join(FoundingFile::UNCHECKED), "")?;
        }
        // First, so that no party has a certificate without the recovery key.
        HostDir::replace(&root.join(FoundingFile::ACCEPTED), &self.file.text)?;
        offer.install()
    }
}

/// Opens the given directories, or else those of all parties in the working directory. The founding
/// file never selects them: it could omit one.
fn open_dirs(given: &[PathBuf]) -> Result<Vec<HostDir>> {
    if !given.is_empty() {
        return given.iter().map(|dir| HostDir::open(dir)).collect();
    }
    let entries = fs::read_dir(".").map_err(|error| Error::read(Path::new("."), &error))?;
    let mut dirs: Vec<PathBuf> = entries.flatten().map(|entry| entry.file_name().into()).collect();
    dirs.retain(|dir| dir.join(HostDir::REQUEST).exists());
    dirs.sort();
    if dirs.is_empty() {
        return Err(Error::usage("the working directory has no party's directory")
            .hint("run this where `quorate setup host` ran, or pass a --dir for each party"));
    }
    open_dirs(&dirs)
}

fn read_own_parties(dirs: &[HostDir]) -> Result<Vec<OwnParty>> {
    let mut parties = Vec::new();
    // A directory from `cluster init` or `cert issue` has no request.
    for dir in dirs.iter().filter(|dir| dir.request().exists()) {
        let request = dir.read_request()?;
        let path = dir.root().join(PolicyFragment::FILE);
        let fragment = if path.exists() { Some(PolicyFragment::read(&path)?) } else { None };
        parties.push(OwnParty { dir: dir.root().to_owned(), request, fragment });
    }
    Ok(parties)
}

/// Finds the host that lists a request, and checks that it lists only what this host sent.
fn own_host<'a>(
    file: &'a FoundingFile,
    request: &Request,
    own: &[OwnParty],
) -> Result<&'a HostRequests, String> {
    let Some(host) = file.hosts.iter().find(|host| host.requests.contains(request)) else {
        let word = request.party.word();
        let name = &request.name;
        return Err(format!("lacks the request of your {word} {name}: it was dropped or replaced"));
    };
    for listed in &host.requests {
        let word = listed.party.word();
        let name = &listed.name;
        let Some(party) = own.iter().find(|party| party.request == *listed) else {
            return Err(format!(
                "lists {word} {name} on your host, but none of your directories has that request"
            ));
        };
        if party.fragment.as_ref() != host.fragment_of(listed) {
            return Err(format!("changes the role or the policy fragment of {name}"));
        }
    }
    Ok(host)
}

/// Checks that no other key or fragment is listed under the name of a party that signs. A party that
/// already has a certificate need not be listed, and the review shows only names.
fn check_namesakes(file: &FoundingFile, own: &[OwnParty]) -> Result<(), String> {
    for party in own.iter().filter(|party| party.request.party.signing_key().is_some()) {
        for host in &file.hosts {
            if let Some(listed) =
                host.requests.iter().find(|listed| listed.name == party.request.name)
                && (*listed != party.request || host.fragment_of(listed) != party.fragment.as_ref())
            {
                return Err(format!("gives {} a key or a role that is not yours", listed.name));
            }
        }
    }
    Ok(())
}

/// Checks that the cluster file has exactly the nodes, coordinators and governors of the hosts.
fn check_cluster_file(path: &Path, file: &FoundingFile) -> Result<()> {
    let cluster = &file.root.cluster;
    let quorums = Quorums {
        threshold: Some(cluster.threshold),
        minority_threshold: cluster.minority_threshold,
        genesis_min: u16::try_from(cluster.genesis.min).ok(),
    };
    let hosts: Vec<_> = file.hosts.iter().map(|host| (path, host)).collect();
    let why = match founding_cluster(&hosts, quorums) {
        Ok(expected) if expected == *cluster => return Ok(()),
        Ok(_) => "its nodes, coordinators or governors differ".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(refused(format!("the cluster file in {} is not that of its hosts: {why}", path.display())))
}

/// Checks that a file keeps the installed CA and coordinators, and that a host lists each node that
/// it adds. Returns the number of those nodes.
fn count_added_nodes(installed: &TrustRoot, file: &FoundingFile) -> Result<usize, String> {
    if installed.ca_pem() != file.root.ca_pem() {
        return Err("names another CA".to_owned());
    }
    if installed.cluster.coordinator != file.root.cluster.coordinator {
        return Err("changes the coordinators, which only a cluster file may do".to_owned());
    }
    let added = file.root.cluster.nodes.get(installed.cluster.nodes.len()..).unwrap_or_default();
    for &NodeEntry { index, identity, exchange } in added {
        let node = Party::Node { identity, exchange, joins: true };
        if !file.hosts.iter().flat_map(|host| &host.requests).any(|listed| listed.party == node) {
            return Err(format!("adds node {index}, which none of its hosts lists"));
        }
    }
    Ok(added.len())
}

/// Checks that a later file only adds joining hosts or, if that is allowed, changes the recovery
/// key. The founders never change, because their keys enter the first policy without check codes.
fn check_successor(
    kept: &FoundingFile,
    file: &FoundingFile,
    allowed: AllowedChanges,
) -> Result<(), String> {
    let why = if file.hosts.len() < kept.hosts.len() && kept.hosts.starts_with(&file.hosts) {
        "is older than the founding file that you accepted"
    } else if !file.hosts.starts_with(&kept.hosts) || !file.founders().eq(kept.founders()) {
        "changes the hosts of the founding file that you accepted"
    } else if file.recovery_key != kept.recovery_key && !allowed.new_recovery_key {
        "changes the recovery key; only if you have agreed on that, pass --new-recovery-key"
    } else {
        return Ok(());
    };
    Err(why.to_owned())
}
