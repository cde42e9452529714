//! The locations of a cluster's files.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use quorate_io::bounded::TLS_FILE;
use quorate_policy::cluster::{ClusterFile, MAX_COORDINATORS};

use crate::{Result, disk};

/// The kind of a certificate's holder, which is part of the name of its record at the CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderKind {
    /// A person who approves or governs.
    Approver,
    /// A backend, or a service such as a relayer.
    Client,
    /// A person who administers the cluster.
    Operator,
    /// A node or a coordinator.
    Service,
}

impl fmt::Display for HolderKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Approver => "approver",
            Self::Client => "client",
            Self::Operator => "operator",
            Self::Service => "service",
        })
    }
}

/// The name of the coordinator with this number, and of its directory: `coordinator`,
/// `coordinator-2` and so on.
#[must_use]
pub fn coordinator_name(number: u16) -> String {
    match number {
        1 => "coordinator".to_owned(),
        number => format!("coordinator-{number}"),
    }
}

/// The directory that `quorate cluster init` writes.
#[derive(Clone, Debug)]
pub struct Layout {
    root: PathBuf,
}

impl Layout {
    /// The layout under this directory.
    #[must_use]
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    /// The directory itself.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The cluster file.
    #[must_use]
    pub fn cluster(&self) -> PathBuf {
        self.root.join("cluster.toml")
    }

    /// The certificate authority: `ca.pem`, `ca.key`, `crl.pem`.
    #[must_use]
    pub fn ca(&self) -> PathBuf {
        self.root.join("ca")
    }

    /// A node's directory.
    #[must_use]
    pub fn node(&self, index: u16) -> PathBuf {
        self.root.join(format!("node-{index}"))
    }

    /// A node's configuration.
    #[must_use]
    pub fn node_config(&self, index: u16) -> PathBuf {
        self.node(index).join("node.toml")
    }

    /// The first coordinator's directory.
    #[must_use]
    pub fn coordinator(&self) -> PathBuf {
        self.coordinator_at(1)
    }

    /// The first coordinator's configuration.
    #[must_use]
    pub fn coordinator_config(&self) -> PathBuf {
        self.coordinator_config_at(1)
    }

    /// The directory of the coordinator with this number, from 1.
    #[must_use]
    pub fn coordinator_at(&self, number: u16) -> PathBuf {
        self.root.join(coordinator_name(number))
    }

    /// The configuration of the coordinator with this number, from 1.
    #[must_use]
    pub fn coordinator_config_at(&self, number: u16) -> PathBuf {
        self.coordinator_at(number).join("coordinator.toml")
    }

    /// The numbers of the coordinators whose directories are here.
    #[must_use]
    pub fn coordinators(&self) -> Vec<u16> {
        let numbers = (1..).take(MAX_COORDINATORS);
        numbers.filter(|number| self.coordinator_at(*number).is_dir()).collect()
    }

    /// Copies the cluster's public files into the directory of every service, client and approver
    /// here, so that each is self-contained when it moves to its host.
    pub(crate) fn distribute(&self, cluster: &ClusterFile) -> Result<()> {
        let mut services: Vec<PathBuf> =
            cluster.nodes.iter().map(|node| self.node(node.index)).collect();
        services.retain(|dir| dir.is_dir());
        services.extend(self.coordinators().into_iter().map(|number| self.coordinator_at(number)));

        for file in self.public_files().iter().filter(|file| file.exists()) {
            let bytes = disk::read(file, TLS_FILE)?;
            for dir in &services {
                disk::replace(&dir.join(file.file_name().unwrap_or_default()), &bytes)?;
            }
        }

        for kind in [HolderKind::Approver, HolderKind::Client] {
            for entry in self.holders(kind).read_dir().into_iter().flatten().flatten() {
                let holder = Self::new(&entry.path());
                // A directory with a different CA may belong to another cluster.
                if self.has_same_authority(&holder) {
                    self.copy_public_files(&holder)?;
                }
            }
        }
        Ok(())
    }

    fn has_same_authority(&self, other: &Self) -> bool {
        let read = |layout: &Self| disk::read(&layout.ca_certificate(), TLS_FILE);
        matches!((read(self), read(other)), (Ok(ours), Ok(theirs)) if ours == theirs)
    }

    fn public_files(&self) -> [PathBuf; 3] {
        [self.cluster(), self.ca_certificate(), self.crl()]
    }

    /// Copies the cluster's public files to the same locations in another layout.
    pub(crate) fn copy_public_files(&self, other: &Self) -> Result<()> {
        for (from, to) in self.public_files().into_iter().zip(other.public_files()) {
            disk::replace(&to, &disk::read(&from, TLS_FILE)?)?;
        }
        Ok(())
    }

    /// The parent of the directories that the CA has written for one kind of holder.
    #[must_use]
    pub fn holders(&self, kind: HolderKind) -> PathBuf {
        self.root.join(format!("{kind}s"))
    }

    pub(crate) fn ca_certificate(&self) -> PathBuf {
        self.ca().join("ca.pem")
    }

    /// The revocation list.
    #[must_use]
    pub fn crl(&self) -> PathBuf {
        self.ca().join("crl.pem")
    }

    /// The directory of an identity: `operator` or `client`.
    #[must_use]
    pub fn identity(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// The seed of the sample initiator.
    #[must_use]
    pub fn initiator_key(&self) -> PathBuf {
        self.root.join("client/initiator.key")
    }

    /// The directory of the sample approvers.
    #[must_use]
    pub fn people(&self) -> PathBuf {
        self.root.join("people")
    }

    /// The seed of a sample approver.
    #[must_use]
    pub fn person_key(&self, name: &str) -> PathBuf {
        self.people().join(format!("{name}.key"))
    }

    /// The first policy document.
    #[must_use]
    pub fn policy(&self) -> PathBuf {
        self.root.join("policy.toml")
    }
}
