//! Verifies a bundle against the verifier's own cluster file and policy.

use std::path::Path;

use quorate_io::bounded::CONFIG_FILE;
use quorate_policy::{cluster::ClusterFile, credential::CredentialKey, document::MAX_DOCUMENT};

use super::{
    bundle::{BundleMetadata, RECEIPTS},
    entries,
    manifest::{Manifest, SIGNATURE},
};
use crate::{
    Error, files,
    receipt::{Receipt, Roster, escape_line, excluded_nodes},
};

/// The files that the verifier trusts. Neither file may be a part of the bundle.
#[derive(Debug)]
pub struct Verifier<'a> {
    /// The cluster file.
    pub cluster: &'a Path,
    /// A policy with the signer's key. Without it, the signer must be a founding governor.
    pub policy: Option<&'a Path>,
    /// Nodes that do not count in receipts.
    pub distrusted: &'a [u16],
}

/// The findings about a bundle whose files match its manifest.
#[derive(Debug)]
pub struct BundleFindings {
    /// The contents of `bundle.json`.
    pub metadata: BundleMetadata,
    /// The SHA-256 hash of the manifest.
    pub manifest_hash: [u8; 32],
    /// The number of files in the manifest.
    pub files: usize,
    /// The reasons not to rely on the bundle. It is verified only if there is none.
    pub doubts: Vec<String>,
    /// The number of log entries without a valid proof.
    pub unproven_entries: usize,
}

impl Verifier<'_> {
    /// Checks the files, signature, receipts and log entries of the bundle in `dir`.
    ///
    /// # Errors
    /// A file is unreadable or was changed, or the signature or a receipt is forged.
    pub fn verify(&self, dir: &Path) -> Result<BundleFindings, Error> {
        let cluster = self.read_cluster()?;
        let roster = Roster::from(&cluster);
        let manifest = Manifest::check(dir)?;
        self.check_outside(dir)?;
        let metadata = BundleMetadata::read(dir)?;

        let mut doubts = Vec::new();
        let signer_key = self.signer_key(&metadata, &cluster)?;
        if !dir.join(SIGNATURE).exists() {
            doubts.push(format!("it is unsigned: {SIGNATURE} is missing"));
        } else if let Some(key) = signer_key {
            manifest.check_signature(dir, &key)?;
        } else {
            doubts.push(format!(
                "the signature of {} was not checked: pass a policy that contains that key with --policy",
                metadata.signer()
            ));
        }
        if metadata.cluster_id != roster.id {
            doubts.push(format!("it is from another cluster than {}", roster.id));
        }

        let excluded = excluded_nodes(self.distrusted, self.policy, &roster)?;
        for name in manifest.files.keys().filter(|name| name.starts_with(RECEIPTS)) {
            let file = dir.join(name);
            let receipt = Receipt::read(&file)?;
            let name = escape_line(name);
            if !receipt.cluster.is_within(&roster) {
                doubts.push(format!("{name} lists other nodes than your cluster file"));
            } else if let Err(error) = receipt.verify(&excluded) {
                // A receipt that fails even with all nodes is forged, not merely in doubt.
                receipt.verify(&[]).map_err(|error| error.in_file(&file))?;
                doubts.push(format!("{name}: {error}"));
            }
        }

        let mut unproven_entries = 0_usize;
        entries::read(dir, &roster.trust(), |entry| {
            if !entry.is_proven {
                unproven_entries = unproven_entries.saturating_add(1);
            }
            Ok(())
        })?;

        Ok(BundleFindings {
            metadata,
            manifest_hash: manifest.hash(),
            files: manifest.files.len(),
            doubts,
            unproven_entries,
        })
    }

    fn read_cluster(&self) -> Result<ClusterFile, Error> {
        let hint = "a bundle is verified against your own cluster file, never the one inside it: pass yours with --cluster";
        let bytes = files::read(self.cluster, CONFIG_FILE).map_err(|error| error.hint(hint))?;
        ClusterFile::parse(&bytes).map_err(|error| Error::invalid_file(self.cluster, error))
    }

    fn check_outside(&self, dir: &Path) -> Result<(), Error> {
        let Ok(dir) = dir.canonicalize() else { return Ok(()) };
        for file in [self.cluster].into_iter().chain(self.policy) {
            if file.canonicalize().is_ok_and(|file| file.starts_with(&dir)) {
                return Err(Error::invalid(format_args!(
                    "{} is part of the bundle",
                    file.display()
                ))
                .hint("a bundle cannot verify itself: use your own cluster file and policy"));
            }
        }
        Ok(())
    }

    fn signer_key(
        &self,
        metadata: &BundleMetadata,
        cluster: &ClusterFile,
    ) -> Result<Option<CredentialKey>, Error> {
        let BundleMetadata { person, credential, .. } = metadata;
        if let Some(path) = self.policy {
            let policy = files::read_policy(path, u64::try_from(MAX_DOCUMENT).unwrap_or(u64::MAX))?;
            return Ok(policy.enrolled(person, credential).map(|(_, key)| key));
        }

        let signer = cluster.genesis.governors.iter().find(|governor| {
            governor.person.as_str() == person && governor.credential.as_str() == credential
        });
        Ok(signer.map(|governor| governor.key.clone()))
    }
}
