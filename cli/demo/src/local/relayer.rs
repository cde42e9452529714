//! A relayer, observer or watcher of a local cluster, as a child process.

use std::path::{Path, PathBuf};

use quorate_founding::{
    authority::{Issuer, valid_for, write_new_identity},
    enrollment::ServiceRole,
    people::new_key,
};

use super::{LocalCluster, Process};
use crate::{DemoError, Result};

const CONFIG: &str = "relayer.toml";
const CERTIFICATE_DAYS: u16 = 7;

/// A relayer or observer with a directory of its own in the cluster's. Dropping it kills it.
#[derive(Debug)]
pub struct LocalRelayer {
    executable: PathBuf,
    role: ServiceRole,
    id: String,
    dir: PathBuf,
    public_key: [u8; 32],
    may_outlive: bool,
    process: Option<Process>,
}

impl LocalRelayer {
    /// Creates a relayer's directory, key and certificate.
    pub fn create(executable: &Path, cluster: &LocalCluster, id: &str) -> Result<Self> {
        // Without a certificate in its name, a relayer gets no work.
        let issuer = Issuer::open(cluster.layout(), &cluster.made().cluster)?;
        let dir = cluster.layout().root().join(id);
        write_new_identity(&dir, &issuer.issue_client(id, valid_for(CERTIFICATE_DAYS)?)?)?;
        let public_key = new_key(&dir.join("relayer.key"))?;

        Ok(Self {
            executable: executable.to_owned(),
            role: ServiceRole::Relayer,
            id: id.to_owned(),
            dir,
            public_key,
            may_outlive: cluster.may_outlive,
            process: None,
        })
    }

    /// Like [`Self::create`], for an observer.
    pub fn observer(executable: &Path, cluster: &LocalCluster, id: &str) -> Result<Self> {
        Ok(Self { role: ServiceRole::Observer, ..Self::create(executable, cluster, id)? })
    }

    /// Like [`Self::create`], for a watcher.
    pub fn watcher(executable: &Path, cluster: &LocalCluster, id: &str) -> Result<Self> {
        Ok(Self { role: ServiceRole::Watcher, ..Self::create(executable, cluster, id)? })
    }

    /// Returns its public key as the policy writes it.
    #[must_use]
    pub fn public_key(&self) -> String {
        hex::encode(self.public_key)
    }

    /// Returns its directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the path of its configuration.
    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.dir.join(CONFIG)
    }

    /// Returns the path of its log.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Writes its configuration with these tables; takes effect at its next start.
    pub fn configure(&self, tables: &str) -> Result<()> {
        let text = format!(
            "id = \"{}\"\nkey = \"relayer.key\"\ncluster = \"../cluster.toml\"\n\n\
             [tls]\nca = \"../ca/ca.pem\"\ncrl = \"../ca/crl.pem\"\n\
             cert = \"tls.pem\"\nkey = \"tls.key\"\n\n{tables}",
            self.id
        );
        std::fs::write(self.config(), text)
            .map_err(|error| DemoError::write(&self.config(), &error))
    }

    /// Starts it, in place of a running one.
    pub fn start(&mut self) -> Result<()> {
        self.process = None;
        let config = self.config();
        let started = Process::spawn(
            &self.executable,
            self.role.command(),
            &config,
            &self.log(),
            self.may_outlive,
        );
        self.process = Some(started?);
        Ok(())
    }

    /// Kills it with SIGKILL.
    pub fn crash(&mut self) -> Result<()> {
        self.process.take().ok_or_else(|| DemoError::failed("the relayer is not running"))?.crash()
    }

    /// Checks that it is still running, if it was started.
    pub fn check(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Process::check)
    }

    /// Returns its process id, if it runs.
    #[must_use]
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Detaches it, so that it keeps running after this process exits.
    pub(crate) fn release(self) {
        self.process.into_iter().for_each(Process::release);
    }
}
