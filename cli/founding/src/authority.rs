//! The certificate files in a cluster's directory.

use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::{folder_of, sync_folder_of, write_and_rename};
use quorate_policy::cluster::ClusterFile;
use quorate_tls::{
    config::{ConfigError, Credential, now},
    identity::{Leaf, Role, SpkiPin},
    pki::{Authority, Issued, Revocations},
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use zeroize::Zeroizing;

use crate::{
    args, bounded,
    context::Context,
    device_key,
    fail::Fail,
    layout::{Layout, coordinator_name},
};

/// A cluster's directory.
pub(crate) struct ClusterDir {
    layout: Layout,
    pub(crate) cluster: ClusterFile,
}

/// Replaces a file atomically.
fn replace(path: &Path, bytes: &[u8], secret: bool) -> Result<(), Fail> {
    let new = path.with_extension("new");
    let write = || {
        let file = quorate_file_guard::disk::create_draft(&new)?;
        if !secret {
            file.set_permissions(fs::Permissions::from_mode(0o644))?;
        }
        write_and_rename(file, bytes, &new, path)?;
        sync_folder_of(path)
    };
    write().map_err(|e| Fail::write(path, &e))
}

/// Installs a certificate and its key. A service that reloads between the two writes keeps its
/// current pair and retries.
pub(super) fn install_in(folder: &Path, issued: &Issued) -> Result<(), Fail> {
    replace(&folder.join("tls.key"), issued.key_pem.as_bytes(), true)?;
    replace(&folder.join("tls.pem"), issued.cert_pem.as_bytes(), false)
}

fn text(path: &Path) -> Result<Zeroizing<String>, Fail> {
    bounded::read_text(path, bounded::TLS_FILE).map(Zeroizing::new)
}

impl ClusterDir {
    pub(crate) fn open(context: &Context, place: &args::Place) -> Result<Self, Fail> {
        let dir = place.dir.as_deref().unwrap_or_else(|| folder_of(&context.common.cluster));
        let layout = Layout::new(dir);
        let cluster = parse(&layout.cluster()).map_err(|fail| {
            if layout.cluster().exists() {
                return fail;
            }
            fail.hint("run this on the CA's host, with its directory as --dir")
        })?;
        Ok(Self { layout, cluster })
    }

    /// Returns a directory whose cluster file may not be written yet.
    pub(crate) const fn new(layout: Layout, cluster: ClusterFile) -> Self {
        Self { layout, cluster }
    }

    pub(crate) const fn layout(&self) -> &Layout {
        &self.layout
    }

    pub(crate) fn cluster_path(&self) -> PathBuf {
        self.layout.cluster()
    }

    pub(super) fn reread(&self) -> Result<ClusterFile, Fail> {
        parse(&self.cluster_path())
    }

    pub(crate) fn write_cluster(&self, cluster: &ClusterFile) -> Result<(), Fail> {
        replace(&self.cluster_path(), cluster.render().as_bytes(), false)?;
        self.layout.hand_out(cluster)
    }

    pub(super) fn crl(&self) -> PathBuf {
        self.layout.crl()
    }

    pub(super) fn write_crl(&self, text: &str) -> Result<(), Fail> {
        replace(&self.crl(), text.as_bytes(), false)?;
        self.layout.hand_out(&self.cluster)
    }

    pub(super) fn revocations(&self) -> Result<Revocations, Fail> {
        let path = self.crl();
        Revocations::read(&text(&path)?)
            .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))
    }

    pub(crate) fn authority(&self) -> Result<Authority, Fail> {
        let dir = self.layout.ca();
        let (cert, key) = (text(&dir.join("ca.pem"))?, dir.join("ca.key"));
        let key = text(&key).map_err(|fail| {
            fail.hint("the CA key is kept offline: run this on the machine that has it, with --dir")
        })?;
        Authority::from_pem(&self.cluster.cluster_id, &cert, &key).map_err(Fail::invalid)
    }

    /// Lists the services and default identities that may have a certificate, by directory name.
    pub(super) fn default_holders(&self) -> Vec<(String, Role)> {
        let nodes = self.cluster.nodes.iter();
        let here = self.layout.coordinators();
        // If there is no directory, report the first coordinator's as missing.
        let coordinators = if here.is_empty() { vec![1] } else { here };
        nodes
            .map(|node| (format!("node-{}", node.index), Role::Node(node.index)))
            .chain(
                coordinators
                    .into_iter()
                    .map(|number| (coordinator_name(number), Role::Coordinator)),
            )
            .chain([("client".to_owned(), Role::Client), ("operator".to_owned(), Role::Operator)])
            .collect()
    }

    pub(super) fn named(&self, names: &[String]) -> Result<Vec<(String, Role)>, Fail> {
        let default_holders = self.default_holders();
        if names == ["all"] {
            return Ok(default_holders);
        }
        names
            .iter()
            .map(|name| {
                let found = default_holders.iter().find(|(who, _)| who == name).cloned();
                found.ok_or_else(|| {
                    Fail::invalid(format_args!("unknown certificate holder {name}"))
                        .hint("use node-1, node-2, …, coordinator, coordinator-2, …, client, operator, another name that `quorate cert status` lists, or all")
                })
            })
            .collect()
    }

    fn file(&self, who: &str, name: &str) -> PathBuf {
        self.layout.root().join(who).join(name)
    }

    /// Reads a holder's certificate, or returns `None` if the file is absent.
    pub(super) fn leaf(&self, who: &str, role: Role) -> Result<Option<Leaf>, Fail> {
        let path = self.file(who, "tls.pem");
        if !path.exists() {
            return Ok(None);
        }
        let leaf = self.read_leaf(&path)?;
        if leaf.role == role {
            Ok(Some(leaf))
        } else {
            Err(Fail::invalid(format_args!(
                "{} is a certificate of {}, not of {role}",
                path.display(),
                leaf.role
            )))
        }
    }

    fn read_leaf(&self, path: &Path) -> Result<Leaf, Fail> {
        let bad = |e: String| Fail::invalid(format_args!("{}: {e}", path.display()));
        let der = CertificateDer::from_pem_slice(text(path)?.as_bytes())
            .map_err(|e| bad(e.to_string()))?;
        Leaf::read(&der, &self.cluster.cluster_id).map_err(|e| bad(e.to_string()))
    }

    pub(super) fn key(&self, who: &str) -> Result<Zeroizing<String>, Fail> {
        text(&self.file(who, "tls.key"))
    }

    /// Returns the reference file of a next key that was generated in a device, or an empty string.
    /// Fails if a device key would silently be replaced by a file key.
    pub(super) fn next_key(&self, who: &str) -> Result<Zeroizing<String>, Fail> {
        let next = self.file(who, "tls.next.key");
        if device_key::read(&next)?.is_some() {
            return text(&next);
        }
        if device_key::read(&self.file(who, "tls.key"))?.is_some() {
            let message = format_args!("the key of the {who} is in a device, but no next key is");
            return Err(Fail::invalid(message).hint(format_args!(
                "create {} with `quorate setup device keygen`; to switch to a key file, first move tls.key away here",
                next.display()
            )));
        }
        Ok(Zeroizing::default())
    }

    pub(super) fn install(&self, who: &str, issued: &Issued) -> Result<(), Fail> {
        install_in(&self.layout.identity(who), issued)
    }

    /// Locks the CA directory while the revocation list or a holder's record is updated, so that no
    /// concurrent revocation is lost.
    pub(crate) fn lock(&self) -> Result<fs::File, Fail> {
        let path = self.layout.ca();
        let locked = fs::File::open(&path).and_then(|folder| folder.lock().map(|()| folder));
        locked.map_err(|e| Fail::read(&path, &e))
    }

    /// Returns the cluster file's pins for all other coordinators.
    pub(super) fn pins_of_others(&self, who: &str) -> Result<Vec<[u8; 32]>, Fail> {
        let coordinator = &self.cluster.coordinator;
        if coordinator.addresses().nth(1).is_none() {
            return Ok(Vec::new());
        }
        let mut own = Vec::new();
        for name in ["tls.pem", "tls.next.pem", "tls.old.pem"] {
            let path = self.file(who, name);
            if path.exists() {
                own.push(*self.read_leaf(&path)?.pin.as_bytes());
            }
        }
        let pins = coordinator.pins.iter().copied();
        Ok(pins.filter(|pin| !own.contains(pin)).collect())
    }

    /// Deletes the previous certificate.
    pub(super) fn remove_old_certificate(&self, who: &str) -> Result<(), Fail> {
        let old = self.file(who, "tls.old.pem");
        match fs::remove_file(&old) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Fail::write(&old, &error)),
            _ => Ok(()),
        }
    }

    pub(super) fn install_next(&self, who: &str, issued: &Issued) -> Result<(), Fail> {
        replace(&self.file(who, "tls.next.key"), issued.key_pem.as_bytes(), true)?;
        replace(&self.file(who, "tls.next.pem"), issued.cert_pem.as_bytes(), false)
    }

    /// Replaces the current certificate with the prepared one, if its key is pinned.
    pub(super) fn activate_next(&self, who: &str, pins: &[[u8; 32]]) -> Result<Leaf, Fail> {
        let (cert, key) = (self.file(who, "tls.next.pem"), self.file(who, "tls.next.key"));
        if !cert.exists() {
            return Err(Fail::invalid("no next certificate is prepared")
                .hint("start with --new-key prepare"));
        }
        let leaf = self.read_leaf(&cert)?;
        if !pins.contains(leaf.pin.as_bytes()) {
            return Err(Fail::invalid("the cluster file does not pin the next key")
                .hint("start again with --new-key prepare"));
        }

        let (cert_text, key_text) = (text(&cert)?, text(&key)?);
        let (cert_pem, key_pem) = (cert_text.as_bytes(), key_text.as_bytes());
        match device_key::read(&key)? {
            Some(_) if !leaf.is_valid_at(now()) => {
                return Err(Fail::invalid("the next certificate is not valid now")
                    .hint("start again with --new-key prepare"));
            }
            // The device is on the coordinator's host.
            Some(kept) if SpkiPin::of_spki(&kept.public().spki()) == leaf.pin => {}
            Some(_) => return Err(Fail::invalid(ConfigError::KeyMismatch)),
            None => {
                Credential::parse(cert_pem, key_pem, &self.cluster.cluster_id, now())
                    .map_err(Fail::invalid)?;
            }
        }

        // Records which pin to remove once everyone has reconnected.
        let present = text(&self.file(who, "tls.pem"))?;
        replace(&self.file(who, "tls.old.pem"), present.as_bytes(), false)?;
        replace(&self.file(who, "tls.key"), key_text.as_bytes(), true)?;
        replace(&self.file(who, "tls.pem"), cert_text.as_bytes(), false)?;
        for done in [cert, key] {
            fs::remove_file(&done).map_err(|e| Fail::write(&done, &e))?;
        }
        Ok(leaf)
    }
}

fn parse(path: &Path) -> Result<ClusterFile, Fail> {
    ClusterFile::parse(text(path)?.as_bytes())
        .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))
}
