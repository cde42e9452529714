//! The table `[metrics]` of a node's and of a coordinator's configuration.

use std::{net::SocketAddr, path::Path, time::Duration};

use quorate_host::settings::{Problem, Reader};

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

impl Settings {
    /// Reads the optional table and reports problems to the reader. Relative paths are resolved
    /// against `base`.
    pub fn read(reader: &mut Reader<'_>, base: &Path) -> Self {
        let mut optional_text =
            |key| reader.text(TABLE, key, Some("")).filter(|text| !text.is_empty());
        let listen = optional_text("listen");
        let url = optional_text("otlp_url");
        let authority = optional_text("otlp_ca");
        // The numbers are the default, the minimum and the maximum, in milliseconds.
        let interval_ms = reader.duration(TABLE, "otlp_interval", 60_000, 1_000, 3_600_000);
        let listen = listen.and_then(|text| reader.listen_address(TABLE, &text, "127.0.0.1:9464"));

        if url.is_none() && authority.is_some() {
            let message = "metrics.otlp_ca does nothing without metrics.otlp_url";
            reader.complain(TABLE, "otlp_ca", message);
        }

        let authority = authority.map(|file| base.join(file));
        let target = url.and_then(|url| {
            let target = Target::new(&url, authority.as_deref());
            if let Err(error) = &target {
                reader.complain(TABLE, "otlp_url", format!("metrics.otlp_url: {error}"));
            }
            target.ok()
        });

        let interval = interval_ms.map(Duration::from_millis);
        let push = |(target, interval)| Push { target, interval };
        Self { listen, otlp_url: target.zip(interval).map(push) }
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
