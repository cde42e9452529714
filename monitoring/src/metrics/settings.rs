//! The table `[metrics]` of a node's and of a coordinator's configuration.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use quorate_host::settings::{
    Problem, Tables,
    value::{HOUR, duration, optional_listen},
};
use serde::Deserialize;

use super::{StartError, otlp};
use quorate_http::{Caller, Target};

const TABLE: &str = "metrics";

/// The metrics settings. By default nothing is exported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The listen address for `GET /metrics`.
    pub listen: Option<SocketAddr>,
    /// The OTLP receiver.
    pub otlp_url: Option<Push>,
}

/// A receiver of OTLP over HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Push {
    /// Its full URL.
    pub target: Target,
    /// The pause between two pushes.
    pub interval: Duration,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MetricsTable {
    #[serde(deserialize_with = "optional_listen")]
    listen: Option<SocketAddr>,
    otlp_url: String,
    otlp_ca: Option<PathBuf>,
    #[serde(deserialize_with = "duration::<1_000, HOUR, _, _>")]
    otlp_interval: Option<Duration>,
}

impl Settings {
    /// Reads the optional table.
    pub fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let table: MetricsTable = tables.read(TABLE)?;
        let ca = tables.optional_path(table.otlp_ca);
        if table.otlp_url.is_empty() {
            if ca.is_some() {
                tables.refuse(TABLE, "otlp_ca", "does nothing without metrics.otlp_url");
            }
            return Some(Self { listen: table.listen, otlp_url: None });
        }

        let push = Push {
            target: tables.check(TABLE, "otlp_url", Target::new(&table.otlp_url, ca.as_deref()))?,
            interval: table.otlp_interval.unwrap_or(Duration::from_mins(1)),
        };
        Some(Self { listen: table.listen, otlp_url: Some(push) })
    }

    /// Checks the files that the table refers to, without any network call.
    #[must_use]
    pub fn check_files(&self) -> Option<Problem> {
        let refused = self.receiver().err()?;
        Some(Problem::of_file(refused.to_string()))
    }

    /// Returns the receiver's client and the push interval.
    pub(super) fn receiver(&self) -> Result<Option<(Caller, Duration)>, StartError> {
        let receiver = self.otlp_url.as_ref().map(|push| {
            Caller::new(push.target.clone(), otlp::TIMEOUT).map(|caller| (caller, push.interval))
        });
        receiver.transpose().map_err(StartError::Receiver)
    }
}
