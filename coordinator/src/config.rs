//! The coordinator's configuration file, `coordinator.toml`.
//!
//! Unknown keys are refused and every problem of a file is reported at once with its line. Relative
//! paths are relative to the file that names them.

#[doc(inline)]
pub use quorate_coordinator_engine::config::{
    Config, DatabaseUrl, Http, HttpTls, Limits, Links, Origin, Proxies, Retention, Signing, Tls,
};
pub use quorate_host::settings::{ConfigError, Problem};

/// The annotated file that is shipped: every option, its unit, its bounds and its default.
pub const FULL_EXAMPLE: &str = include_str!("../coordinator.full.toml");

#[cfg(test)]
mod tests;
