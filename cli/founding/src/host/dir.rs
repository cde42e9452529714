//! The directory of one party, on its own host.

use std::{
    env,
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::{sync_folder_of, write_and_rename};
use quorate_io::bounded::{KEY_FILE, read_open};
use quorate_node_cli::interrupt;
use quorate_policy::cluster::ClusterFile;
use quorate_tls::{
    config::Files,
    identity::{Leaf, Role, SpkiPin},
};
use zeroize::Zeroizing;

use crate::{
    Error, Result,
    disk::{self, read_device_key},
    enrollment::{Party, Request, TlsKey, TrustRoot, certificates, read_text},
    layout::Layout,
};

/// A party's directory.
///
/// A service keeps all its files at the top of its directory. Other parties have the layout that
/// subcommands expect next to a cluster file: `ca/`, and `client/` or `operator/`.
#[derive(Debug)]
pub struct HostDir {
    root: PathBuf,
    /// The directory of `ca.pem` and `crl.pem`.
    trust: PathBuf,
    /// The directory of `tls.pem` and `tls.key`.
    identity: PathBuf,
}

impl HostDir {
    /// The name of [`Self::request`].
    pub(crate) const REQUEST: &str = "request.toml";

    fn service(root: &Path) -> Self {
        Self { root: root.to_owned(), trust: root.to_owned(), identity: root.to_owned() }
    }

    fn holder(root: &Path, identity: &str) -> Self {
        let layout = Layout::new(root);
        Self { root: root.to_owned(), trust: layout.ca(), identity: layout.identity(identity) }
    }

    /// Creates the subdirectories that a new party needs in its directory.
    pub(crate) fn create(root: &Path, party: &Party) -> Result<Self> {
        let dir = match party {
            Party::Node { .. } | Party::Coordinator { .. } | Party::Renewal(Role::Node(_)) => {
                Self::service(root)
            }
            Party::Operator => Self::holder(root, "operator"),
            _ => Self::holder(root, "client"),
        };
        for folder in [&dir.trust, &dir.identity] {
            fs::create_dir_all(folder).map_err(|error| Error::write(folder, &error))?;
        }
        Ok(dir)
    }

    /// Detects the layout of an existing directory by its TLS key.
    pub fn open(root: &Path) -> Result<Self> {
        fs::read_dir(root).map_err(|error| Error::read(root, &error))?;
        let layouts =
            [Self::service(root), Self::holder(root, "client"), Self::holder(root, "operator")];
        let mut found = layouts.into_iter().filter(|dir| dir.key().exists());
        match (found.next(), found.next()) {
            (Some(dir), None) => Ok(dir),
            (None, _) => Err(Error::invalid(format_args!("{} has no tls.key", root.display()))
                .hint("pass the directory of one service or person, such as /etc/quorate/node-1; to replace a lost directory, use `quorate setup`, for a node with --restore")),
            (Some(_), Some(_)) => {
                Err(Error::invalid(format_args!("{} has several TLS keys", root.display())).hint(
                    "pass the directory of one service or person; in a directory from `cluster init`, use `quorate cert rotate`",
                ))
            }
        }
    }

    /// Like [`Self::open`], but root refuses a directory that anybody except root and the caller of
    /// `sudo` can change. That user could link to a node's key, and have root request the node's
    /// certificate for a key of their own.
    pub(crate) fn open_trusted(root: &Path) -> Result<Self> {
        if !rustix::process::geteuid().is_root() {
            return Self::open(root);
        }
        let Self { root, trust, identity } = Self::open(&trusted_path(root)?)?;
        Ok(Self { root, trust: trusted_path(&trust)?, identity: trusted_path(&identity)? })
    }

    /// Reads the installed cluster file and CA certificate of any directory, including the CA's.
    pub fn trust_root_in(root: &Path) -> Result<TrustRoot> {
        let service = Self::service(root);
        let dir = if service.ca().exists() { service } else { Self::holder(root, "client") };
        dir.trust_root()
    }

    pub(crate) fn trust_root(&self) -> Result<TrustRoot> {
        TrustRoot::read(&self.cluster(), &self.ca()).map_err(|error| {
            error
                .hint("a directory from `quorate setup` gets this file with `quorate setup accept`")
        })
    }

    /// Reads the installed certificate, which may have expired.
    pub(crate) fn leaf(&self, cluster: &ClusterFile) -> Result<Leaf> {
        let path = self.certificate();
        let chain =
            certificates(&read_text(&path)?).map_err(|why| Error::invalid_file(&path, why))?;
        let first = chain.first().ok_or_else(|| Error::invalid_file(&path, "no certificate"))?;
        Leaf::read(first, &cluster.cluster_id).map_err(|error| Error::invalid_file(&path, error))
    }

    /// The directory itself.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The party's own copy of its first request.
    pub(crate) fn request(&self) -> PathBuf {
        self.root.join(Self::REQUEST)
    }

    /// Reads the party's first request.
    pub fn read_request(&self) -> Result<Request> {
        Request::read(&self.request())
    }

    /// Returns the pin of the next key, if there is one.
    pub(crate) fn next_pin(&self) -> Result<Option<SpkiPin>> {
        let next = self.next_key();
        if next.exists() { TlsKey::pin_of(&next).map(Some) } else { Ok(None) }
    }

    /// The installed cluster file.
    #[must_use]
    pub fn cluster(&self) -> PathBuf {
        self.root.join("cluster.toml")
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.trust.join("ca.pem")
    }

    /// The installed revocation list.
    #[must_use]
    pub fn crl(&self) -> PathBuf {
        self.trust.join("crl.pem")
    }

    pub(crate) fn certificate(&self) -> PathBuf {
        self.identity.join("tls.pem")
    }

    pub(crate) fn key(&self) -> PathBuf {
        self.identity.join("tls.key")
    }

    /// The key of a renewal whose certificate has not been installed yet.
    pub(crate) fn next_key(&self) -> PathBuf {
        self.identity.join("tls.next.key")
    }

    /// The files with which the party connects.
    #[must_use]
    pub fn tls_files(&self) -> Files {
        Files { ca: self.ca(), crl: self.crl(), cert: self.certificate(), key: self.key() }
    }

    /// Keeps other commands from changing the key, the certificate and the revocation list.
    pub(crate) fn lock(&self) -> Result<File> {
        disk::lock(&self.root)
    }

    /// Replaces or creates one of the public files, keeping its owner and mode.
    pub(crate) fn replace(path: &Path, text: &str) -> Result<()> {
        let old = path.metadata().ok();
        let mode = old.as_ref().map_or(0o644, |old| old.mode() & 0o664);
        write_as(path, text.as_bytes(), old.as_ref(), mode)
    }

    /// Writes the next key, with the owner of the current one.
    pub(crate) fn write_next_key(&self, pem: &str) -> Result<()> {
        write_as(&self.next_key(), pem.as_bytes(), Some(&self.key_metadata()?), 0o600)
    }

    /// Installs the certificate of the next key.
    ///
    /// After each of the three writes, the key file has the key of the installed certificate, so a
    /// failure between them leaves working files. A reference to a device cannot share a file; after
    /// a failure with one, the command must be repeated before the service restarts.
    pub(crate) fn change_key(&self, certificate: &str) -> Result<()> {
        let key = self.key();
        let next = self.next_key();
        if read_device_key(&key)?.is_none() && read_device_key(&next)?.is_none() {
            // From one handle, so that the key's copy cannot get the owner of another file.
            let unreadable = |error| Error::read(&key, &error);
            let file = File::open(&key).map_err(unreadable)?;
            let owner = file.metadata().map_err(unreadable)?;
            let old = Zeroizing::new(read_open(&file, KEY_FILE).map_err(unreadable)?);

            let new =
                quorate_keystore::open_in_place(&next).and_then(|file| read_open(&file, KEY_FILE));
            let new = Zeroizing::new(new.map_err(|error| Error::read(&next, &error))?);
            if !old.ends_with(&new) {
                let both = Zeroizing::new([old.as_slice(), b"\n", new.as_slice()].concat());
                write_as(&key, &both, Some(&owner), owner.mode() & 0o640)?;
            }
        }

        Self::replace(&self.certificate(), certificate)?;
        self.activate_next_key()
    }

    /// Completes a [`Self::change_key`] that failed after it had installed the certificate.
    pub(crate) fn finish_key_change(&self, cluster: &ClusterFile) -> Result<()> {
        if let Some(next) = self.next_pin()?
            && next == self.leaf(cluster)?.pin
        {
            self.activate_next_key()?;
        }
        Ok(())
    }

    /// Makes the next key the current one, with the same owner.
    pub(crate) fn activate_next_key(&self) -> Result<()> {
        let next = self.next_key();
        let old = self.key_metadata()?;
        let activate = || {
            // `quorate setup device keygen`, run as root, leaves the file to root.
            let file = quorate_keystore::open_in_place(&next)?;
            set_access(&file, Some(&old), old.mode() & 0o640)?;
            fs::rename(&next, self.key())?;
            sync_folder_of(&next)
        };
        activate().map_err(|error| Error::write(&self.key(), &error))
    }

    fn key_metadata(&self) -> Result<Metadata> {
        self.key().metadata().map_err(|error| Error::read(&self.key(), &error))
    }
}

/// Returns a directory's path without links, if only root and the caller of `sudo` can change it.
fn trusted_path(dir: &Path) -> Result<PathBuf> {
    let caller: Option<u32> = env::var("SUDO_UID").ok().and_then(|uid| uid.parse().ok());
    let real = dir.canonicalize().map_err(|error| Error::read(dir, &error))?;
    // From the top, so that nobody can replace a folder after its check.
    for folder in Vec::from_iter(real.ancestors()).into_iter().rev() {
        let found = folder.symlink_metadata().map_err(|error| Error::read(folder, &error))?;
        let owner = found.uid();
        let mode = found.mode();
        let name = folder.display();
        if owner != 0 && Some(owner) != caller {
            return Err(Error::security(format_args!("{name} belongs to user {owner}"))
                .hint(format_args!("renew {} as that user, not as root", dir.display())));
        }
        // In a sticky folder, others can add entries but not replace them.
        let is_sticky_parent = folder != real && mode & 0o1000 != 0;
        if mode & 0o022 != 0 && !is_sticky_parent {
            return Err(Error::security(format_args!("{name} is writable by other users"))
                .hint(format_args!("review it, then run: chmod go-w {name}")));
        }
    }
    Ok(real)
}

/// Sets a file's mode and, for root, its owner: an installed service cannot read root's files.
fn set_access(file: &File, owner: Option<&Metadata>, mode: u32) -> io::Result<()> {
    if let Some(owner) = owner
        && rustix::process::geteuid().is_root()
    {
        fchown(file, Some(owner.uid()), Some(owner.gid()))?;
    }
    file.set_permissions(fs::Permissions::from_mode(mode))
}

/// Replaces or creates a file atomically.
fn write_as(path: &Path, bytes: &[u8], owner: Option<&Metadata>, mode: u32) -> Result<()> {
    let _deferral = interrupt::defer()?;
    let draft = path.with_added_extension("new");
    let write = || {
        let file = quorate_file_guard::disk::create_draft(&draft)?;
        set_access(&file, owner, mode)?;
        write_and_rename(file, bytes, &draft, path)?;
        sync_folder_of(path)
    };
    write().map_err(|error| Error::write(path, &error))
}
