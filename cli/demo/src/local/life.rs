//! Key lifecycle in a local cluster: reshares authorised by sample governors, backups and restores.

use std::path::PathBuf;

use prost::Message as _;
use quorate_client::{
    Client,
    ceremony::{self, Change},
};
use quorate_core::identity::ExchangeKey;
use quorate_founding::authority::ClusterDir;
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
use crate::{DemoError, Result};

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
        let OrderStatus { state, failure, keys, missing, .. } = &self.status;
        let failures = failure.iter().chain(keys.iter().filter_map(|key| key.failure.as_ref()));
        let messages: Vec<&str> = failures.map(|failure| failure.message.as_str()).collect();
        format!("{state} {}{}", messages.join("; "), missing.join(", "))
    }
}

impl LocalCluster {
    /// Reads the current cluster file.
    pub fn read(&self) -> Result<ClusterFile> {
        Ok(ClusterDir::open(self.layout().root())?.cluster)
    }

    /// Loads a node's configuration.
    pub fn config(&self, index: u16) -> Result<Config> {
        Config::load(&self.layout().node_config(index)).map_err(DemoError::invalid)
    }

    /// Deletes a node's store to simulate a lost disk.
    pub fn lose_store(&self, index: u16) -> Result<()> {
        lose(&self.layout().node(index).join("node.db"))
    }

    /// Deletes the coordinator's store.
    pub fn lose_coordinator_store(&self) -> Result<()> {
        lose(&self.layout().coordinator().join("coordinator.db"))
    }

    /// Has the sample governors in `who` authorise new shares for `keys`, and waits for the
    /// outcome.
    pub async fn reshare(&self, keys: &[&str], change: &Change, who: &[&str]) -> Result<Ended> {
        let operator = self.client("operator").await?;
        let mut infos = Vec::new();
        for name in keys {
            infos.push(operator.key(name).await?);
        }
        let operation = KeyOperation::Reshare(ceremony::draft(&self.read()?, &infos, change)?);
        let status = self.run_key_operation(&operator, &operation, who).await?;
        Ok(Ended { lines: operation.lines(), status })
    }

    /// Has these sample governors authorise a key operation, and returns its final status.
    pub(crate) async fn run_key_operation(
        &self,
        operator: &Client,
        operation: &KeyOperation,
        governors: &[&str],
    ) -> Result<OrderStatus> {
        let mut statements = Vec::new();
        for person in governors {
            statements.push(self.sign(person, &operation.clone().statement(self.header(person)?))?);
        }
        let status = operator.submit_order(&statements, false).await?;
        if status.is(OperationState::Running) {
            return Ok(operator.watch_order(operation.request(), |_| ()).await?);
        }
        Ok(status)
    }

    /// Backs up all shares of a node, encrypted to one recovery key.
    pub fn back_up(&self, node: u16, recipient: [u8; 32]) -> Result<Vec<String>> {
        let secrets =
            quorate_signer_node::backup::export(&self.config(node)?).map_err(DemoError::failed)?;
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
    pub fn restore(&self, node: u16, files: &[String], key: &ExchangeKey) -> Result<()> {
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
        let secrets = secrets.ok_or_else(|| DemoError::failed("no backup of this node"))?;
        quorate_signer_node::backup::restore(&self.config(node)?, &secrets)
            .map_err(DemoError::failed)
    }
}

/// What the governors keep for a total loss.
pub(crate) struct GovernanceCopy {
    export: PathBuf,
    policy: PolicyHash,
}

impl LocalCluster {
    /// Exports the governance records, and notes the hash of the policy in force.
    pub(crate) async fn copy_governance(&self) -> Result<GovernanceCopy> {
        let operator = self.client("operator").await?;
        let export = self.layout().root().join("governance.records");
        let bytes = operator.records().await?.encode_to_vec();
        std::fs::write(&export, bytes).map_err(|error| DemoError::write(&export, &error))?;
        let hash = operator.cluster_info().await?.policy.unwrap_or_default().hash;
        let hash =
            hash.as_ref().try_into().map_err(|_| DemoError::failed("the cluster has no policy"))?;
        Ok(GovernanceCopy { export, policy: PolicyHash::from_bytes(hash) })
    }

    /// Runs `node recover` on each of these running nodes, without the `lost` one.
    pub(crate) async fn recover(
        &self,
        nodes: &[u16],
        copy: &GovernanceCopy,
        lost: u16,
    ) -> Result<()> {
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
fn lose(path: &std::path::Path) -> Result<()> {
    for end in ["", "-wal", "-shm"] {
        let mut name = path.as_os_str().to_owned();
        name.push(end);
        match std::fs::remove_file(&name) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(DemoError::write(path, &error));
            }
            _ => {}
        }
    }
    Ok(())
}
