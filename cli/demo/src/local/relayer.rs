//! A relayer, observer or watcher of a local cluster, as a child process.

use std::path::{Path, PathBuf};

use quorate_node_cli::clock::now_ms;
use quorate_tls::pki::{Authority, Issued, Validity};

use super::{LocalCluster, Process};
use crate::{bounded, fail::Fail, init, people};

const CONFIG: &str = "relayer.toml";
const CERTIFICATE_DAYS: u32 = 7;

/// A relayer or observer with a directory of its own in the cluster's. Dropping it kills it.
#[derive(Debug)]
pub struct LocalRelayer {
    executable: PathBuf,
    /// The subcommand of `quorate` that runs it.
    command: [&'static str; 2],
    id: String,
    dir: PathBuf,
    public_key: [u8; 32],
    may_outlive: bool,
    process: Option<Process>,
}

impl LocalRelayer {
    /// Creates a relayer's directory, key and certificate.
    ///
    /// # Errors
    /// The directory exists or cannot be written.
    pub fn create(executable: &Path, cluster: &LocalCluster, id: &str) -> Result<Self, Fail> {
        let dir = cluster.layout().root().join(id);
        std::fs::create_dir(&dir).map_err(|error| Fail::write(&dir, &error))?;
        let key = people::generate_key()?;
        people::write_key(&dir.join("relayer.key"), &key)?;
        init::write_issued(&dir, &issue_certificate(cluster, id)?)?;
        Ok(Self {
            executable: executable.to_owned(),
            command: ["relayer", "run"],
            id: id.to_owned(),
            dir,
            public_key: key.verifying_key().to_bytes(),
            may_outlive: cluster.may_outlive,
            process: None,
        })
    }

    /// Like [`Self::create`], for an observer.
    ///
    /// # Errors
    /// As for [`Self::create`].
    pub fn observer(executable: &Path, cluster: &LocalCluster, id: &str) -> Result<Self, Fail> {
        Ok(Self { command: ["relayer", "observe"], ..Self::create(executable, cluster, id)? })
    }

    /// Like [`Self::create`], for a watcher.
    ///
    /// # Errors
    /// As for [`Self::create`].
    pub fn watcher(executable: &Path, cluster: &LocalCluster, id: &str) -> Result<Self, Fail> {
        Ok(Self { command: ["watcher", "run"], ..Self::create(executable, cluster, id)? })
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
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn configure(&self, tables: &str) -> Result<(), Fail> {
        let text = format!(
            "id = \"{}\"\nkey = \"relayer.key\"\ncluster = \"../cluster.toml\"\n\n\
             [tls]\nca = \"../ca/ca.pem\"\ncrl = \"../ca/crl.pem\"\n\
             cert = \"tls.pem\"\nkey = \"tls.key\"\n\n{tables}",
            self.id
        );
        std::fs::write(self.config(), text).map_err(|error| Fail::write(&self.config(), &error))
    }

    /// Starts it, in place of a running one.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn start(&mut self) -> Result<(), Fail> {
        self.process = None;
        let config = self.config();
        let started =
            Process::spawn(&self.executable, self.command, &config, &self.log(), self.may_outlive);
        self.process = Some(started?);
        Ok(())
    }

    /// Kills it with SIGKILL.
    ///
    /// # Errors
    /// It is not running.
    pub fn crash(&mut self) -> Result<(), Fail> {
        self.process.take().ok_or_else(|| Fail::failed("the relayer is not running"))?.crash()
    }

    /// Checks that it is still running, if it was started.
    ///
    /// # Errors
    /// It has stopped.
    pub fn check(&mut self) -> Result<(), Fail> {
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

/// Issues a certificate to a service's name, without which a relayer gets no work.
fn issue_certificate(cluster: &LocalCluster, id: &str) -> Result<Issued, Fail> {
    let read = |name| bounded::read_text(&cluster.layout().ca().join(name), bounded::TLS_FILE);
    let cluster_id = &cluster.made().cluster.cluster_id;
    let authority = Authority::from_pem(cluster_id, &read("ca.pem")?, &read("ca.key")?);
    let validity = Validity::days(now_ms()? / 1_000, CERTIFICATE_DAYS);
    authority.and_then(|authority| authority.issue_client(id, validity)).map_err(Fail::failed)
}
