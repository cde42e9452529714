//! A service's metrics: read from its state on demand, served as Prometheus text or pushed by OTLP.
//!
//! There is no registry and no global state. A service gives the [`Exporter`] a function that fills
//! a [`Scrape`]. Values that cannot be read from state are counted in its own [`Tally`],
//! [`Timings`] or [`Writes`]. Label values come from the program, the configuration, the cluster
//! file and the policy, never from a client or a peer.

mod counting;
mod endpoint;
mod exporter;
pub mod host;
pub(crate) mod otlp;
pub mod record;
pub(crate) mod scrape;
mod settings;
#[cfg(test)]
mod tests;
pub mod tls;

pub use self::{
    counting::{Tally, Timings, Writes},
    exporter::{Exporter, StartError},
    scrape::{MetricDescriptor, Milliseconds, Number, Scrape},
    settings::{Push, Settings},
};

/// Encodes a snapshot in the Prometheus text format, and returns its content type with it.
#[cfg(not(quorate_node_only))]
#[must_use]
pub fn prometheus_text(scrape: Scrape) -> Option<(&'static str, String)> {
    let text = std::sync::Arc::new(scrape).text().ok()?;
    Some((prometheus_client::encoding::prometheus_text::CONTENT_TYPE, text))
}
