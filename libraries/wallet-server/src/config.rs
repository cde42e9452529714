//! The settings of one replica.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::party::channel::IDLE_TIMEOUT_MS;
use quorate_core::party::remote::is_valid_name;
use rustls::ClientConfig;

use crate::error::{Result, ServerError};

const MAX_IDLE_TIMEOUT: Duration = Duration::from_millis(IDLE_TIMEOUT_MS);

/// The settings of one replica. The default is for a server that has no other replica.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerConfig {
    /// This replica's unique name: 1 to 64 characters from `a-z`, `0-9`, `-` and `_`.
    pub replica_name: String,
    /// The base URL at which the other replicas reach this one, bypassing the load balancer.
    pub replica_url: Option<String>,
    /// Verifies the other replicas' certificates. Default: the system's CAs.
    pub replica_tls: Option<Arc<ClientConfig>>,
    /// Allows `http` URLs of replicas, on a network that encrypts by itself. Default: false.
    pub allow_http_replicas: bool,
    /// The time between a recovery's notification and its release. Default: 48 hours.
    pub recovery_delay: Duration,
    /// The time after which a silent connection expires. Default and maximum: 2 minutes.
    pub idle_timeout: Duration,
    /// Open signing channels and wallet exchanges. A new one evicts an idle one. Default: 10,000.
    pub max_connections: usize,
    /// Further connections for vetoes without a login or on a full replica. A new one displaces the
    /// oldest. Default: 4,096.
    pub max_veto_connections: usize,
    /// Bytes that all connections may reserve for their state and replies. Default: 2 GiB.
    pub max_memory: usize,
    /// Bytes of requests that are being received or queued. Default: 256 MiB.
    pub max_upload_memory: usize,
    /// TCP sockets that each listener keeps open. A new one closes the oldest. Default: 10,000.
    pub max_sockets: usize,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            replica_name: "default".to_owned(),
            replica_url: None,
            replica_tls: None,
            allow_http_replicas: false,
            recovery_delay: Duration::from_hours(48),
            idle_timeout: MAX_IDLE_TIMEOUT,
            max_connections: 10_000,
            max_veto_connections: 4096,
            max_memory: 2 << 30,
            max_upload_memory: 256 << 20,
            max_sockets: 10_000,
        }
    }
}

impl ServerConfig {
    /// The default settings for one of several replicas.
    #[must_use]
    pub fn replica(name: impl Into<String>, url: impl Into<String>) -> Self {
        Self { replica_name: name.into(), replica_url: Some(url.into()), ..Self::default() }
    }

    pub(crate) fn check(&self) -> Result<()> {
        let caps = [
            self.max_connections,
            self.max_veto_connections,
            self.max_memory,
            self.max_upload_memory,
            self.max_sockets,
        ];
        let problem = if !is_valid_name(&self.replica_name) {
            "replica_name is invalid; use 1 to 64 characters from a-z, 0-9, '-' and '_'"
        } else if self.idle_timeout.is_zero() || self.idle_timeout > MAX_IDLE_TIMEOUT {
            "idle_timeout is out of range; use more than zero and at most 2 minutes"
        } else if caps.contains(&0) {
            "a max_ setting is zero; use at least 1"
        } else {
            return Ok(());
        };
        Err(ServerError::Config(problem))
    }
}
