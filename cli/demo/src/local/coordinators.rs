//! The coordinators of a local cluster, numbered from 1. Methods without a number refer to the
//! first.

use quorate_client::{Client, Options};
use quorate_founding::layout::coordinator_name;

use super::{LocalCluster, Process};
use crate::{DemoError, Result};

impl LocalCluster {
    /// Returns the number of coordinators.
    #[must_use]
    pub fn coordinators(&self) -> u16 {
        let count = self.made.cluster.coordinator.addresses().count();
        u16::try_from(count).unwrap_or(u16::MAX)
    }

    /// Starts the first coordinator.
    pub fn start_coordinator(&mut self) -> Result<()> {
        self.start_coordinator_at(1)
    }

    /// Starts the coordinator with this number.
    pub fn start_coordinator_at(&mut self, number: u16) -> Result<()> {
        let layout = &self.made.layout;
        let process = Process::start(
            &self.executable,
            "coordinator",
            &layout.coordinator_config_at(number),
            &layout.coordinator_at(number).join("log"),
            self.may_outlive,
        )?;
        self.coordinators.insert(number, process);
        Ok(())
    }

    /// Kills the first coordinator with SIGKILL.
    pub fn crash_coordinator(&mut self) -> Result<()> {
        self.crash_coordinator_at(1)
    }

    /// Kills the coordinator with this number with SIGKILL.
    pub fn crash_coordinator_at(&mut self, number: u16) -> Result<()> {
        match self.coordinators.remove(&number) {
            Some(process) => process.crash(),
            None => Err(DemoError::failed(format_args!(
                "the {} is not running",
                coordinator_name(number)
            ))),
        }
    }

    /// Connects with the `client` or the `operator` identity to the coordinator with this number.
    pub async fn client_at(&self, number: u16, identity: &str) -> Result<Client> {
        let mut numbered = (1..).zip(self.made.cluster.coordinator.addresses());
        let (_, address) = numbered
            .find(|(listed, _)| *listed == number)
            .ok_or_else(|| DemoError::failed(format_args!("there is no coordinator {number}")))?;
        let mut options = Options::beside(&self.layout().cluster(), identity);
        options.coordinator = Some(address.to_owned());
        Ok(Client::connect(&options).await?)
    }

    /// Returns the number of connected nodes for each running coordinator.
    pub(super) async fn count_connected(&self) -> Result<Vec<usize>> {
        let mut clients = Vec::new();
        if self.coordinators() == 1 {
            clients.push(self.client("client").await?);
        } else {
            for number in self.coordinators.keys() {
                clients.push(self.client_at(*number, "client").await?);
            }
        }

        let mut counts = Vec::new();
        for client in clients {
            let info = client.cluster_info().await?;
            counts.push(info.nodes.iter().filter(|node| node.connected).count());
        }
        Ok(counts)
    }

    /// The process id of the first coordinator, if it runs.
    #[must_use]
    pub fn coordinator_process(&self) -> Option<u32> {
        self.coordinator_process_at(1)
    }

    /// The process id of the coordinator with this number, if it runs.
    #[must_use]
    pub fn coordinator_process_at(&self, number: u16) -> Option<u32> {
        self.coordinators.get(&number).map(Process::id)
    }
}
