//! The locations of a cluster's files.

use std::path::{Path, PathBuf};

use quorate_policy::cluster::{ClusterFile, MAX_COORDINATORS};

use crate::{bounded, disk, fail::Fail};

/// The kinds of holder that get a certificate by name.
pub(crate) const HOLDERS: [&str; 2] = ["approver", "client"];

/// The name of the coordinator with this number, and of its directory: `coordinator`,
/// `coordinator-2` and so on.
#[must_use]
pub(crate) fn coordinator_name(number: u16) -> String {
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
    pub(crate) fn coordinator_at(&self, number: u16) -> PathBuf {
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
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub(crate) fn hand_out(&self, cluster: &ClusterFile) -> Result<(), Fail> {
        let nodes = cluster.nodes.iter().map(|node| self.node(node.index));
        let coordinators = self.coordinators();
        let coordinators = coordinators.iter().map(|it| self.coordinator_at(*it));
        let folders: Vec<PathBuf> =
            nodes.filter(|folder| folder.is_dir()).chain(coordinators).collect();
        for file in self.public().iter().filter(|file| file.exists()) {
            let bytes = bounded::read(file, bounded::TLS_FILE)?;
            for folder in &folders {
                if let Some(name) = file.file_name() {
                    disk::replace(&folder.join(name), &bytes)?;
                }
            }
        }
        let holders = HOLDERS.iter().flat_map(|kind| self.holders(kind).read_dir());
        let holders = holders.flatten().flatten().map(|folder| Self::new(&folder.path()));
        // Skip a directory with a different CA: it may belong to another cluster.
        let authority = |of: &Self| bounded::read(&of.ca().join("ca.pem"), bounded::TLS_FILE).ok();
        holders
            .filter(|holder| authority(holder).is_some_and(|own| Some(own) == authority(self)))
            .try_for_each(|holder| self.hand_to(&holder))
    }

    fn public(&self) -> [PathBuf; 3] {
        [self.cluster(), self.ca().join("ca.pem"), self.crl()]
    }

    /// Copies the cluster's public files to the same locations in another layout.
    pub(crate) fn hand_to(&self, other: &Self) -> Result<(), Fail> {
        let mut files = self.public().into_iter().zip(other.public());
        files.try_for_each(|(from, to)| {
            disk::replace(&to, &bounded::read(&from, bounded::TLS_FILE)?)
        })
    }

    /// The parent directory for one kind of [`HOLDERS`].
    pub(crate) fn holders(&self, kind: &str) -> PathBuf {
        self.root.join(format!("{kind}s"))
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
