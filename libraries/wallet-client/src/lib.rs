//! The HTTP client of a native device that shares a 2-of-2 wallet with a `quorate-wallet-server`.
//!
//! Pass an [`HttpClient`] to the core's `RemoteTransport`. It needs a Tokio runtime, and no database crate.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

mod client;
// Not API: the replicas of `quorate-wallet-server` forward requests with it.
#[doc(hidden)]
pub mod endpoint;

pub use hyper::http;
pub use rustls;

pub use self::client::HttpClient;

/// An invalid setting of an [`HttpClient`].
#[derive(Debug, thiserror::Error)]
#[error("invalid configuration: {0}")]
#[non_exhaustive]
pub struct ConfigError(pub &'static str);
