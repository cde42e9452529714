//! The directory of a cluster's CA, and what its operator does there.
//!
//! A *holder* is a service or person with a certificate. `cluster init` leaves a *local holder*'s
//! directory next to the CA's. Every other holder has a *record*, a file in `ca/issued` with all its
//! certificates, which supersedes such a directory.

mod batch;
mod coordinator_key;
mod enroll;
mod found;
mod grant;
mod holders;
mod issuer;
mod renewals;
mod rotate;
mod sign;

use std::{
    fs::{File, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::{create_draft, sync_folder_of, write_and_rename};
use quorate_io::bounded::TLS_FILE;
use quorate_node_cli::clock::now_ms;
use quorate_policy::{cluster::ClusterFile, time::format_utc};
use quorate_tls::{
    identity::{Leaf, Role, Serial},
    pki::{Issued, Revocations, Validity},
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use zeroize::Zeroizing;

pub(crate) use self::issuer::fresh_cluster_id;
pub use self::{
    batch::{Applicant, Batch},
    coordinator_key::KeyChange,
    enroll::{EnrollOptions, Enrolled},
    found::found,
    grant::Grant,
    holders::{Certificate, Holder, check_name},
    issuer::{Issuer, create_authority},
    renewals::{Decision, Exceptions, Renewals},
    rotate::{Revoked, RotateOptions, Rotated, Rotation},
    sign::{SignOptions, Signed},
};
use crate::{
    Error, Result, disk,
    enrollment::TrustRoot,
    layout::{Layout, coordinator_name},
};

/// Returns the current Unix time in seconds.
pub fn now() -> Result<u64> {
    Ok(now_ms()? / 1000)
}

/// Formats a Unix time in seconds.
#[must_use]
pub fn format_time(seconds: u64) -> String {
    format_utc(seconds.saturating_mul(1000))
}

/// Returns a validity period that starts now.
pub fn valid_for(days: u16) -> Result<Validity> {
    Ok(Validity::days(now()?, days.into()))
}

/// A directory with a cluster's CA and its cluster file.
#[derive(Debug)]
pub struct ClusterDir {
    /// The locations of its files.
    pub layout: Layout,
    /// The cluster file, as it was when the directory was opened.
    pub cluster: ClusterFile,
}

/// A service or default identity whose directory may be next to the CA's.
#[derive(Clone)]
struct LocalHolder {
    /// Also the name of that directory.
    name: String,
    role: Role,
}

impl ClusterDir {
    /// Reads the directory's cluster file.
    pub fn open(dir: &Path) -> Result<Self> {
        let layout = Layout::new(dir);
        match read_cluster(&layout) {
            Ok(cluster) => Ok(Self { layout, cluster }),
            Err(error) if layout.cluster().exists() => Err(error),
            Err(error) => Err(error.hint("run this on the CA's host, with its directory as --dir")),
        }
    }

    /// Reads the cluster file as it is now.
    pub fn reread(&self) -> Result<ClusterFile> {
        read_cluster(&self.layout)
    }

    fn write_cluster(&self, cluster: &ClusterFile) -> Result<()> {
        replace_public(&self.layout.cluster(), &cluster.render())?;
        self.layout.distribute(cluster)
    }

    /// Reads the cluster file and the CA certificate as they are now.
    pub fn trust_root(&self) -> Result<TrustRoot> {
        TrustRoot::read(&self.layout.cluster(), &self.layout.ca_certificate())
    }

    /// Loads the CA's key.
    pub fn issuer(&self) -> Result<Issuer> {
        Issuer::open(&self.layout, &self.cluster)
    }

    /// Locks the CA directory while the revocation list or a holder's record is updated, so that no
    /// concurrent revocation is lost.
    fn lock(&self) -> Result<File> {
        disk::lock(&self.layout.ca())
    }

    /// Like [`Self::lock`]. Fails if the cluster file has changed since it was read.
    fn lock_unchanged(&self) -> Result<File> {
        let lock = self.lock()?;
        if self.reread()? != self.cluster {
            return Err(Error::conflict("the cluster file changed while this command ran")
                .hint("nothing was signed; run the command again"));
        }
        Ok(lock)
    }

    /// Reads the revocation list.
    pub fn revocations(&self) -> Result<Revocations> {
        let path = self.layout.crl();
        Revocations::read(&read_pem(&path)?).map_err(|error| Error::invalid_file(&path, error))
    }

    /// Signs a revocation list that adds these certificates, and returns its number. The caller
    /// holds the lock.
    fn sign_list(&self, issuer: &Issuer, added: &[Serial], validity: Validity) -> Result<u64> {
        let Revocations { number, mut serials, next_update } = self.revocations()?;
        serials.extend_from_slice(added);
        serials.sort();
        serials.dedup();
        let number = number.saturating_add(1);
        // A new list never expires before the one that it replaces.
        let validity = Validity { until: validity.until.max(next_update), ..validity };

        replace_public(&self.layout.crl(), &issuer.revocation_list(&serials, number, validity)?)?;
        self.layout.distribute(&self.cluster)?;
        Ok(number)
    }

    fn local_holders(&self) -> Vec<LocalHolder> {
        let mut coordinators = self.layout.coordinators();
        // If there is no directory, report the first coordinator's as missing.
        if coordinators.is_empty() {
            coordinators.push(1);
        }

        let mut holders = Vec::new();
        let mut add = |name, role| holders.push(LocalHolder { name, role });
        for node in &self.cluster.nodes {
            add(format!("node-{}", node.index), Role::Node(node.index));
        }
        for number in coordinators {
            add(coordinator_name(number), Role::Coordinator);
        }
        add("client".to_owned(), Role::Client);
        add("operator".to_owned(), Role::Operator);
        holders
    }

    fn local_file(&self, holder: &str, name: &str) -> PathBuf {
        self.layout.identity(holder).join(name)
    }

    /// Reads a local holder's certificate, or returns `None` if the file is absent.
    fn local_leaf(&self, LocalHolder { name, role }: &LocalHolder) -> Result<Option<Leaf>> {
        let path = self.local_file(name, "tls.pem");
        if !path.exists() {
            return Ok(None);
        }
        let leaf = self.read_leaf(&path)?;
        if leaf.role != *role {
            let path = path.display();
            return Err(Error::invalid(format_args!(
                "{path} is a certificate of {}, not of {role}",
                leaf.role
            )));
        }
        Ok(Some(leaf))
    }

    fn read_leaf(&self, path: &Path) -> Result<Leaf> {
        let der = CertificateDer::from_pem_slice(read_pem(path)?.as_bytes())
            .map_err(|error| Error::invalid_file(path, error))?;
        Leaf::read(&der, &self.cluster.cluster_id).map_err(|error| Error::invalid_file(path, error))
    }
}

fn read_cluster(layout: &Layout) -> Result<ClusterFile> {
    let path = layout.cluster();
    ClusterFile::parse(read_pem(&path)?.as_bytes())
        .map_err(|error| Error::invalid_file(&path, error))
}

/// Reads a text that may be a private key.
fn read_pem(path: &Path) -> Result<Zeroizing<String>> {
    disk::read_text(path, TLS_FILE).map(Zeroizing::new)
}

/// Creates a directory with a certificate and its key.
pub fn write_new_identity(dir: &Path, issued: &Issued) -> Result<()> {
    disk::new_dir(dir)?;
    disk::write_new(&dir.join("tls.pem"), issued.cert_pem.as_bytes())?;
    Ok(disk::write_secret(&dir.join("tls.key"), issued.key_pem.as_bytes())?)
}

/// Replaces a certificate and its key. A service that reloads between the two writes keeps its
/// current pair and retries.
fn replace_identity(dir: &Path, issued: &Issued) -> Result<()> {
    replace_secret(&dir.join("tls.key"), &issued.key_pem)?;
    replace_public(&dir.join("tls.pem"), &issued.cert_pem)
}

fn replace_public(path: &Path, text: &str) -> Result<()> {
    replace(path, text, Some(Permissions::from_mode(0o644)))
}

fn replace_secret(path: &Path, text: &str) -> Result<()> {
    replace(path, text, None)
}

/// Replaces a file atomically. Without `permissions`, only its owner can read it.
fn replace(path: &Path, text: &str, permissions: Option<Permissions>) -> Result<()> {
    let draft = path.with_extension("new");
    let write = || {
        let file = create_draft(&draft)?;
        if let Some(permissions) = permissions {
            file.set_permissions(permissions)?;
        }
        write_and_rename(file, text.as_bytes(), &draft, path)?;
        sync_folder_of(path)
    };
    write().map_err(|error| Error::write(path, &error))
}
