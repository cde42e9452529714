//! Mutual-TLS channels: the outer channel between a cluster member and the coordinator, and the
//! nested channel between two nodes.
//!
//! | module | contents |
//! |---|---|
//! | [`acceptor`] | the server side: handshakes, connection limits, revalidation of open connections |
//! | [`config`] | the TLS configuration and validation of its files |
//! | [`dial`] | the client side |
//! | [`event`] | channel events for logs and subscribers |
//! | [`identity`] | roles, key pins, serial numbers |
//! | [`nested`] | the session between two nodes, inside the frames a coordinator relays |
//! | [`pki`] | a small certificate authority |
//! | [`reload`] | hot reload of certificates, keys and revocation lists |
//! | [`renewals`] | the check of a renewed certificate |
//! | [`web`] | the server side for browsers and HTTP clients |
//!
//! It authenticates peers, and leaves authorisation to the services. The packaged signer node is
//! built with `--cfg quorate_node_only`, which leaves out the listeners and the authority.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

#[cfg(all(feature = "server", not(quorate_node_only)))]
pub mod acceptor;
pub mod config;
pub mod dial;
pub mod event;
pub mod identity;
#[cfg(feature = "pki")]
pub mod key;
#[cfg(feature = "server")]
pub mod nested;
#[cfg(all(feature = "pki", not(quorate_node_only)))]
pub mod pki;
#[cfg(all(feature = "server", not(quorate_node_only)))]
mod registry;
pub mod reload;
#[cfg(not(quorate_node_only))]
pub mod renewals;
mod stream;
#[cfg(all(feature = "server", not(quorate_node_only)))]
pub mod web;
