//! The figures of one service: read from its state when somebody asks, served as Prometheus text, pushed by OTLP.
//!
//! There is no registry and nothing global. A service gives the [`Exporter`] a function that fills a [`Scrape`]; what cannot be read from state
//! it counts in a [`Tally`], [`Timings`] or [`Writes`] of its own. Label values come from the program, the configuration, the cluster file and
//! the policy, never from a client or a peer.

mod counting;
mod endpoint;
mod exporter;
pub mod host;
mod otlp;
pub mod record;
mod scrape;
mod settings;
#[cfg(test)]
mod tests;

pub use self::{
    counting::{Tally, Timings, Writes},
    exporter::{Exporter, StartError},
    scrape::{Figure, Milliseconds, Number, Scrape},
    settings::{Push, Settings},
};
