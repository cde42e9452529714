//! Reads the policy versions in the governance records beside backups.
//!
//! A version is trusted only if a node that made one of the backups has attested it as applied.
//! That needs no cluster file, and excludes damaged, waiting and vetoed versions and other clusters.
//! Anybody can write a backup, so the node must also prove to be a member of the recovered key.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    path::{Path, PathBuf},
};

use prost::{Message as _, bytes::Bytes};
use quorate_core::{id::NodeId, identity::IdentityPublic};
use quorate_file_guard::disk::folder_of;
use quorate_policy::{
    document::Document,
    records::{GovernanceAttestation, GovernanceRecord},
};
use quorate_proto::v1::Records;

use crate::{
    Error, Reporter,
    backups::{self, RECORDS},
    input,
};

const MAX_FILE: u64 = 1 << 30;

/// A policy version, with the authors of backups that attest it as applied.
pub(crate) struct AttestedPolicy {
    pub(crate) document: Document,
    pub(crate) attesters: BTreeSet<NodeId>,
}

/// Reads a file of governance records: from `policy export`, or from beside a backup.
///
/// # Errors
/// The file is unreadable or has other content.
pub fn read(path: &Path) -> Result<Records, Error> {
    let refuse = |why: &dyn Display| {
        Error::invalid(format_args!("{}: {why}", path.display()))
            .hint("pass a file from `quorate policy export`; `node order` takes a signed statement with --statement FILE")
    };
    let bytes = Bytes::from(input::read(path, MAX_FILE)?);
    let records = Records::decode(bytes).map_err(|error| refuse(&error))?;
    if records.records.is_empty() {
        return Err(refuse(&"the file contains no records"));
    }
    for record in &records.records {
        GovernanceRecord::try_from(record).map_err(|failure| refuse(&failure.message))?;
    }
    Ok(records)
}

/// Returns the attested policy versions, the newest first.
pub(crate) fn attested_policies(
    reporter: &dyn Reporter,
    paths: &[PathBuf],
) -> Result<Vec<AttestedPolicy>, Error> {
    let authors = backup_authors(paths)?;
    let mut attesters = BTreeMap::<_, BTreeSet<NodeId>>::new();
    // By record ID: the first file that has the version, and its document if that parses.
    let mut documents = BTreeMap::new();
    for path in list(paths)? {
        let skip = |error: &Error| reporter.warn(&format!("skipped {error}"));
        let Ok(file) = read(&path).inspect_err(skip) else { continue };

        for attestation in
            file.testimonies.iter().flat_map(|bytes| GovernanceAttestation::decode(bytes))
        {
            let Some(node) = attester(&attestation, &authors) else { continue };
            for id in attestation.entries.into_keys() {
                attesters.entry(id).or_default().insert(node);
            }
        }
        for record in file.records.iter().flat_map(GovernanceRecord::try_from) {
            if let Some(version) = record.version() {
                let parse = || (path.clone(), Document::parse(&version.document).ok());
                documents.entry(record.id()).or_insert_with(parse);
            }
        }
    }

    let mut policies = Vec::new();
    let mut untrusted = BTreeSet::new();
    for (id, (path, document)) in documents {
        if let (Some(document), Some(attesters)) = (document, attesters.remove(&id)) {
            policies.push(AttestedPolicy { document, attesters });
        } else {
            untrusted.insert(path);
        }
    }
    for path in untrusted {
        reporter.warn(&format!(
            "skipped a policy version in {}: it is damaged, or no node of these backups has applied it",
            path.display()
        ));
    }

    policies.sort_by_key(|policy| Reverse(policy.document.version()));
    match BTreeSet::from_iter(policies.iter().map(|policy| policy.document.cluster_id())).len() {
        0 => Err(Error::invalid("no .records file has a policy that a node of these backups applied")
            .hint("pass the backups with the .records files that were written beside them, or use --key, --chain and --path")),
        1 => Ok(policies),
        _ => Err(Error::invalid("the backups and records are of different clusters")
            .hint("pass only the files of the wallet's cluster")),
    }
}

/// A node that made a backup.
#[derive(PartialEq)]
struct Author {
    cluster: String,
    identity: IdentityPublic,
}

fn backup_authors(paths: &[PathBuf]) -> Result<Vec<Author>, Error> {
    let mut authors = Vec::new();
    // Recovery reports the unusable backups later.
    for file in backups::list_backups(paths)?.iter().flat_map(|path| backups::read(path)) {
        let Some((cluster, identity)) = file.author() else { continue };
        let author = Author { cluster: cluster.to_owned(), identity };
        if !authors.contains(&author) {
            authors.push(author);
        }
    }
    Ok(authors)
}

/// Returns the author that signed an attestation, if it lists only applied records.
fn attester(attestation: &GovernanceAttestation, authors: &[Author]) -> Option<NodeId> {
    if !attestation.is_applied_only() {
        return None;
    }
    let signer = authors.iter().find(|author| {
        author.identity.verify(&attestation.digest(&author.cluster), &attestation.signature)
    });
    signer.map(|author| author.identity.node_id())
}

/// Lists the named records files, and those in the folders of the backups.
fn list(paths: &[PathBuf]) -> Result<BTreeSet<PathBuf>, Error> {
    let place = |path: &PathBuf| match path.extension() {
        Some(extension) if extension == RECORDS => path.clone(),
        _ if path.is_dir() => path.clone(),
        _ => folder_of(path).to_owned(),
    };
    backups::list(&Vec::from_iter(BTreeSet::from_iter(paths.iter().map(place))), RECORDS)
}
