//! Metrics of a local cluster: assigns a port to each service and scrapes it.

use std::{fmt::Display, net::SocketAddr, path::Path};

use quorate_founding::layout::coordinator_name;
use quorate_http::{
    Target,
    large::{caller_with_limit, get},
};
use serde_json::{Value, json};

use super::{LocalCluster, TIMEOUT, append, free_address};
use crate::{DemoError, Result};

/// Maximum size of a scrape, in bytes; more than any service produces.
const MAX_BYTES: usize = 4 << 20;

/// Metrics addresses of a local cluster's services.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MetricsPorts {
    /// Coordinator addresses, ordered by number.
    pub coordinators: Vec<SocketAddr>,
    /// Node addresses, ordered by index.
    pub nodes: Vec<SocketAddr>,
}

impl LocalCluster {
    /// Gives every service a loopback port for its metrics; takes effect at its next start.
    pub fn serve_metrics(&self) -> Result<MetricsPorts> {
        let serve = |config: &Path| {
            let address = free_address()?;
            append(config, &format!("[metrics]\nlisten = \"{address}\"\n"))?;
            Ok(address)
        };

        let layout = self.layout();
        let coordinators =
            (1..=self.coordinators()).map(|number| serve(&layout.coordinator_config_at(number)));
        let nodes = self.indexes().into_iter().map(|index| serve(&layout.node_config(index)));
        Ok(MetricsPorts {
            coordinators: coordinators.collect::<Result<_>>()?,
            nodes: nodes.collect::<Result<_>>()?,
        })
    }
}

impl MetricsPorts {
    /// Returns all addresses.
    pub fn all(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.coordinators.iter().chain(&self.nodes).copied()
    }

    /// Writes the addresses as a Prometheus `file_sd_configs` file, with each service's name as
    /// `instance`.
    pub(crate) fn write_targets(&self, path: &Path) -> Result<()> {
        let coordinators = self.coordinators.iter().zip((1..).map(coordinator_name));
        let nodes = self.nodes.iter().zip((1_u16..).map(|index| format!("node-{index}")));
        let groups: Value = coordinators
            .chain(nodes)
            .map(|(address, name)| json!({"targets": [address.to_string()], "labels": {"instance": name}}))
            .collect();
        let text = format!("{groups:#}\n");
        std::fs::write(path, text).map_err(|error| DemoError::write(path, &error))
    }
}

/// Fetches the metrics of the service at a loopback address, in Prometheus text format.
pub async fn scrape(address: SocketAddr) -> Result<String> {
    let failed = |cause: &dyn Display| {
        DemoError::failed(format_args!("cannot scrape metrics at {address}: {cause}"))
    };
    let caller = Target::new(&format!("http://{address}/metrics"), None)
        .and_then(|target| caller_with_limit(target, TIMEOUT, MAX_BYTES))
        .map_err(|error| failed(&error))?;

    let answer = get(&caller).await.map_err(|error| failed(&error))?;
    if answer.status != 200 {
        return Err(failed(&"unexpected HTTP response"));
    }
    String::from_utf8(answer.body.to_vec()).map_err(|error| failed(&error))
}
