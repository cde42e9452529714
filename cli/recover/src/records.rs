//! Reads the policy versions in the governance records beside backups.
//!
//! A version is trusted only if a node that made one of the backups has attested it as applied.
//! That needs no cluster file, and excludes damaged, waiting and vetoed versions and other clusters.
//! Anybody can write a backup, so the node must also prove to be a member of the recovered key.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use quorate_core::{id::NodeId, identity::IdentityPublic};
use quorate_file_guard::disk::folder_of;
use quorate_policy::{
    document::Document,
    records::{GovernanceAttestation, GovernanceRecord},
};

use super::backups::{self, RECORDS};
use crate::{fail::Fail, output::Output, verbs::policy::records};

/// Returns the attested policy versions, the newest first, each with the nodes that attest it.
pub(super) fn read(
    output: Output,
    paths: &[PathBuf],
) -> Result<Vec<(Document, BTreeSet<NodeId>)>, Fail> {
    // Recovery reports the unusable backups later.
    let mut nodes: Vec<(String, IdentityPublic)> = Vec::new();
    for file in backups::list_backups(paths)?.iter().flat_map(|path| backups::read(path)) {
        let author = file.author().map(|(cluster, identity)| (cluster.to_owned(), identity));
        nodes.extend(author.filter(|it| !nodes.contains(it)));
    }
    let attester = |it: &GovernanceAttestation| {
        let mut nodes = nodes.iter().filter(|_| it.is_applied_only());
        let found = nodes.find(|(cluster, node)| node.verify(&it.digest(cluster), &it.signature));
        found.map(|(_, node)| node.node_id())
    };

    let (mut attested, mut found) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::new());
    for path in list(paths)? {
        let skip = |fail: &Fail| output.must_see(&format!("skipped {}", fail.message));
        let Ok(file) = records::read(&path).inspect_err(skip) else { continue };
        for attestation in file.testimonies.iter().flat_map(|it| GovernanceAttestation::decode(it))
        {
            let Some(node) = attester(&attestation) else { continue };
            for id in attestation.entries.into_keys() {
                attested.entry(id).or_default().insert(node);
            }
        }
        for record in file.records.iter().flat_map(GovernanceRecord::try_from) {
            if let Some(version) = record.version() {
                let parse = || (path.clone(), Document::parse(&version.document).ok());
                found.entry(record.id()).or_insert_with(parse);
            }
        }
    }

    let (mut versions, mut untrusted) = (Vec::new(), BTreeSet::new());
    for (id, (path, document)) in found {
        match document.zip(attested.remove(&id)) {
            Some(version) => versions.push(version),
            None => drop(untrusted.insert(path)),
        }
    }
    for path in untrusted {
        output.must_see(&format!(
            "skipped a policy version in {}: it is damaged, or no node of these backups has applied it",
            path.display()
        ));
    }

    versions.sort_by_key(|(it, _)| Reverse(it.version()));
    match BTreeSet::from_iter(versions.iter().map(|(it, _)| it.cluster_id())).len() {
        0 => Err(Fail::invalid("no .records file has a policy that a node of these backups applied")
            .hint("pass the backups with the .records files that were written beside them, or use --key, --chain and --path")),
        1 => Ok(versions),
        _ => Err(Fail::invalid("the backups and records are of different clusters")
            .hint("pass only the files of the wallet's cluster")),
    }
}

/// Lists the named records files, and those in the folders of the backups.
fn list(paths: &[PathBuf]) -> Result<BTreeSet<PathBuf>, Fail> {
    let place = |path: &PathBuf| match path.extension() {
        Some(extension) if extension == RECORDS => path.clone(),
        _ if path.is_dir() => path.clone(),
        _ => folder_of(path).to_owned(),
    };
    backups::list(&Vec::from_iter(BTreeSet::from_iter(paths.iter().map(place))), RECORDS)
}
