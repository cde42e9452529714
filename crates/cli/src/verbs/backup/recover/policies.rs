//! Reads the policy versions in the governance records beside backups.
//!
//! A version is trusted only if a node that made one of the backups has attested it as applied.
//! That needs no cluster file, and excludes damaged, waiting and vetoed versions and other clusters.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use quorate_core::identity::IdentityPublic;
use quorate_policy::{
    document::Document,
    records::{Record, Testimony},
};
use quorate_proto::internal::disk::folder_of;

use super::backups::{self, RECORDS};
use crate::{fail::Fail, output::Output, verbs::policy::records};

/// Returns the trusted policy versions, the newest first.
pub(super) fn read(output: Output, paths: &[PathBuf]) -> Result<Vec<Document>, Fail> {
    // Recovery reports the unusable backups later.
    let mut nodes: Vec<(String, IdentityPublic)> = Vec::new();
    for file in backups::list_backups(paths)?.iter().flat_map(|path| backups::read(path)) {
        let author = file.author().map(|(cluster, identity)| (cluster.to_owned(), identity));
        nodes.extend(author.filter(|it| !nodes.contains(it)));
    }
    let is_trusted = |it: &Testimony| {
        it.is_applied_only()
            && nodes.iter().any(|(cluster, node)| node.verify(&it.digest(cluster), &it.signature))
    };

    let (mut attested, mut found) = (BTreeSet::new(), BTreeMap::new());
    for path in list(paths)? {
        let skip = |fail: &Fail| output.must_see(&format!("skipped {}", fail.message));
        let Ok(file) = records::read(&path).inspect_err(skip) else { continue };
        let attestations = file.testimonies.iter().flat_map(|it| Testimony::decode(it));
        attested.extend(attestations.filter(is_trusted).flat_map(|it| it.entries.into_keys()));
        for record in file.records.iter().flat_map(Record::try_from) {
            if let Some(version) = record.version() {
                let parse = || (path.clone(), Document::parse(&version.document).ok());
                found.entry(record.id()).or_insert_with(parse);
            }
        }
    }

    let (mut versions, mut untrusted) = (Vec::new(), BTreeSet::new());
    for (id, (path, document)) in found {
        match document.filter(|_| attested.contains(&id)) {
            Some(document) => versions.push(document),
            None => drop(untrusted.insert(path)),
        }
    }
    for path in untrusted {
        output.must_see(&format!(
            "skipped a policy version in {}: it is damaged, or no node of these backups has applied it",
            path.display()
        ));
    }

    versions.sort_by_key(|it| Reverse(it.version()));
    match BTreeSet::from_iter(versions.iter().map(Document::cluster_id)).len() {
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
