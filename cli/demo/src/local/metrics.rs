//! Metrics of a local cluster: assigns a port to each service and scrapes it.

use std::{io, net::SocketAddr, path::Path};

use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{LocalCluster, TIMEOUT, append, free_address};
use crate::fail::Fail;

/// Maximum size of a scrape, in bytes; more than any service produces.
const MAX_BYTES: u64 = 4 << 20;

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
    ///
    /// # Errors
    /// There is no port, or a configuration cannot be written.
    pub fn serve_metrics(&self) -> Result<MetricsPorts, Fail> {
        let serve = |config: &Path| {
            let address = free_address()?;
            append(config, &format!("[metrics]\nlisten = \"{address}\"\n"))?;
            Ok(address)
        };
        let (layout, nodes) = (self.layout(), self.indexes());
        let coordinators =
            (1..=self.coordinators()).map(|it| serve(&layout.coordinator_config_at(it)));
        let nodes = nodes.iter().map(|it| serve(&layout.node_config(*it)));
        Ok(MetricsPorts {
            coordinators: coordinators.collect::<Result<_, Fail>>()?,
            nodes: nodes.collect::<Result<_, Fail>>()?,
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
    ///
    /// # Errors
    /// It cannot be written.
    pub(crate) fn write_targets(&self, path: &Path) -> Result<(), Fail> {
        let coordinators = (1..).map(crate::layout::coordinator_name);
        let nodes = (1_u16..).map(|index| format!("node-{index}"));
        let named =
            (self.coordinators.iter().zip(coordinators)).chain(self.nodes.iter().zip(nodes));
        let group = |(address, name): (&SocketAddr, String)| json!({"targets": [address.to_string()], "labels": {"instance": name}});
        let text = format!("{:#}\n", json!(named.map(group).collect::<Vec<_>>()));
        std::fs::write(path, text).map_err(|e| Fail::write(path, &e))
    }
}

/// Fetches the metrics of the service at a loopback address, in Prometheus text format.
///
/// # Errors
/// The service does not respond, or the status is not 200.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub async fn scrape(address: SocketAddr) -> Result<String, Fail> {
    let ask = async {
        let mut tcp = TcpStream::connect(address).await?;
        tcp.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
        let mut answer = String::new();
        tcp.take(MAX_BYTES).read_to_string(&mut answer).await?;
        match answer.split_once("\r\n\r\n") {
            Some((head, text)) if head.starts_with("HTTP/1.0 200 ") => Ok(text.to_owned()),
            _ => Err(io::Error::other("unexpected HTTP response")),
        }
    };
    let answer = tokio::time::timeout(TIMEOUT, ask).await;
    let answer = answer.unwrap_or_else(|late| Err(late.into()));
    answer.map_err(|e| Fail::failed(format_args!("cannot scrape metrics at {address}: {e}")))
}
