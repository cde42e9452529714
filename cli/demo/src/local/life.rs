//! Key lifecycle in a local cluster: reshares authorised by sample governors, backups and restores.

use std::path::PathBuf;

use prost::Message as _;
use quorate_client::ceremony::{self, Change};
use quorate_core::identity::ExchangeKey;
use quorate_node_cli::{
    args::{RecoverArgs, StoreCommand},
    backup::file::BackupFile,
    clock::now_ms,
    commands,
    output::Output,
};
use quorate_policy::{cluster::ClusterFile, document::PolicyHash, governance::KeyOperation, time};
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::OrderStatus,
};
use quorate_signer_node::{Config, backup::Secrets};

use super::LocalCluster;
use crate::{bounded, fail::Fail, people, sample};

/// The outcome of a key operation.
#[derive(Debug)]
pub struct Ended {
    /// Human-readable summary of the operation.
    pub lines: Vec<String>,
    /// Final status.
    pub status: OrderStatus,
}

impl Ended {
    /// Returns whether the operation succeeded.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.status.is(OperationState::Done)
    }

    /// Describes the final state, with any failures.
    #[must_use]
    pub fn why(&self) -> String {
        let whole = self.status.failure.iter();
        let keys = self.status.keys.iter().filter_map(|key| key.failure.as_ref());
        let said: Vec<&str> = whole.chain(keys).map(|f| f.message.as_str()).collect();
        format!("{} {}{}", self.status.state, said.join("; "), self.status.missing.join(", "))
    }
}

impl LocalCluster {
    /// Reads the current cluster file.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn read(&self) -> Result<ClusterFile, Fail> {
        let bytes = bounded::read(&self.layout().cluster(), bounded::CONFIG_FILE)?;
        ClusterFile::parse(&bytes).map_err(Fail::invalid)
    }

    /// Loads a node's configuration.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn config(&self, index: u16) -> Result<Config, Fail> {
        Config::load(&self.layout().node_config(index)).map_err(Fail::invalid)
    }

    /// Deletes a node's store to simulate a lost disk.
    ///
    /// # Errors
    /// It cannot be deleted.
    pub fn lose_store(&self, index: u16) -> Result<(), Fail> {
        lose(&self.layout().node(index).join("node.db"))
    }

    /// Deletes the coordinator's store.
    ///
    /// # Errors
    /// It cannot be deleted.
    pub fn lose_coordinator_store(&self) -> Result<(), Fail> {
        lose(&self.layout().coordinator().join("coordinator.db"))
    }

    /// Has the sample governors in `who` authorise new shares for `keys`, and waits for the
    /// outcome.
    ///
    /// # Errors
    /// The key operation is refused.
    pub async fn reshare(
        &self,
        keys: &[&str],
        change: &Change,
        who: &[&str],
    ) -> Result<Ended, Fail> {
        let operator = self.client("operator").await?;
        let mut infos = Vec::new();
        for name in keys {
            infos.push(operator.key(name).await?);
        }
        let matter = KeyOperation::Reshare(ceremony::draft(&self.read()?, &infos, change)?);
        let mut statements = Vec::new();
        for person in who {
            let common = people::common(self.id(), person, sample::CREDENTIAL)?;
            statements.push(self.sign(person, &matter.clone().statement(common))?);
        }
        let mut status = operator.submit_order(&statements, false).await?;
        if status.is(OperationState::Running) {
            status = operator.watch_order(matter.request(), |_| ()).await?;
        }
        Ok(Ended { lines: matter.lines(), status })
    }

    /// Backs up all shares of a node, encrypted to one recovery key.
    ///
    /// # Errors
    /// Its store cannot be read.
    pub fn back_up(&self, node: u16, recipient: [u8; 32]) -> Result<Vec<String>, Fail> {
        let secrets =
            quorate_signer_node::backup::export(&self.config(node)?).map_err(Fail::failed)?;
        let made = time::format_utc(now_ms()?);
        secrets
            .keys
            .iter()
            .map(|held| {
                let made = made.clone();
                let file = BackupFile::make(self.id(), node, &secrets, held, &[recipient], made)?;
                Ok(file.render())
            })
            .collect()
    }

    /// Recreates a node's store from the backups of its keys.
    ///
    /// # Errors
    /// A backup fails verification, or the store already exists.
    pub fn restore(&self, node: u16, files: &[String], key: &ExchangeKey) -> Result<(), Fail> {
        let cluster = self.read()?;
        let mut secrets: Option<Secrets> = None;
        for text in files {
            let file = BackupFile::parse(text.as_bytes())?;
            let (identity, exchange, held) = file.verify(&cluster)?.open(key)?;
            match &mut secrets {
                Some(secrets) => secrets.keys.push(held),
                None => {
                    secrets = Some(Secrets { identity, exchange, keys: vec![held] });
                }
            }
        }
        let secrets = secrets.ok_or_else(|| Fail::failed("no backup of this node"))?;
        quorate_signer_node::backup::restore(&self.config(node)?, &secrets).map_err(Fail::failed)
    }
}

/// What the governors keep for a total loss.
pub(crate) struct GovernanceCopy {
    export: PathBuf,
    policy: PolicyHash,
}

impl LocalCluster {
    /// Exports the governance records, and notes the hash of the policy in force.
    pub(crate) async fn copy_governance(&self) -> Result<GovernanceCopy, Fail> {
        let operator = self.client("operator").await?;
        let export = self.layout().root().join("governance.records");
        let bytes = operator.records().await?.encode_to_vec();
        std::fs::write(&export, bytes).map_err(|error| Fail::write(&export, &error))?;
        let hash = operator.cluster_info().await?.policy.unwrap_or_default().hash;
        let hash =
            hash.as_ref().try_into().map_err(|_| Fail::failed("the cluster has no policy"))?;
        Ok(GovernanceCopy { export, policy: PolicyHash::from_bytes(hash) })
    }

    /// Runs `node recover` on each of these running nodes, without the `lost` one.
    pub(crate) async fn recover(
        &self,
        nodes: &[u16],
        copy: &GovernanceCopy,
        lost: u16,
    ) -> Result<(), Fail> {
        for node in nodes {
            let command = StoreCommand::Recover(RecoverArgs {
                files: vec![copy.export.clone()],
                config: self.layout().node_config(*node),
                policy: copy.policy,
                without: vec![lost],
                statements: Vec::new(),
            });
            let recovered = commands::store(Output::new(true, true), PathBuf::new(), command);
            recovered.await?;
        }
        Ok(())
    }
}

/// Deletes a SQLite database with its WAL and shared-memory files.
fn lose(path: &std::path::Path) -> Result<(), Fail> {
    for end in ["", "-wal", "-shm"] {
        let mut name = path.as_os_str().to_owned();
        name.push(end);
        match std::fs::remove_file(&name) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Fail::write(path, &error));
            }
            _ => {}
        }
    }
    Ok(())
}
