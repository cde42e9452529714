//! Events of the TLS channels to the coordinator: refused and closed connections, and reloaded
//! files. Each event goes to the log and to subscribers.
pub(crate) mod details;

use std::net::SocketAddr;

use tokio::sync::broadcast;

pub use self::details::{ConfigSection, HandshakeRefusal};
use super::{config::ConfigError, identity::Peer};

/// The number of events that a subscriber may lag before it loses the oldest.
const BACKLOG: usize = 256;

/// The reason that this side closed a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// A fresh handshake with the same certificate would now be refused.
    NoLongerAdmitted(HandshakeRefusal),
    /// The service requested it.
    OnRequest,
}

/// A channel event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A connection was closed from this end.
    ConnectionClosed {
        /// The peer.
        peer: Peer,
        /// The reason.
        why: Closed,
    },
    /// Changed files were rejected. The previous configuration stays in use.
    FilesKept {
        /// The affected part; `None` if the files could not be read at all.
        part: Option<ConfigSection>,
        /// The error in the new files.
        error: ConfigError,
    },
    /// New files are in use.
    FilesReplaced(ConfigSection),
    /// A connection attempt was refused.
    Refused {
        /// The remote address.
        addr: SocketAddr,
        /// The reason.
        why: HandshakeRefusal,
    },
    /// The revocation list expired without a replacement, so all certificates are rejected.
    TrustExpired {
        /// The expiry time, in Unix seconds.
        next_update: u64,
    },
}

/// Sends events to the log and to subscribers.
#[derive(Clone, Debug)]
pub(crate) struct Events(broadcast::Sender<Event>);

impl Events {
    pub(crate) fn new() -> Self {
        Self(broadcast::Sender::new(BACKLOG))
    }

    #[cfg(all(feature = "server", not(quorate_node_only)))]
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.0.subscribe()
    }

    pub(crate) fn emit(&self, event: Event) {
        match &event {
            Event::ConnectionClosed { peer, why } => {
                tracing::warn!(role = %peer.role, pin = %peer.pin, serial = %peer.serial, ?why, "connection closed");
            }
            Event::FilesKept { part, error } => {
                tracing::error!(?part, %error, "new tls files are not usable; the previous ones stay in use");
            }
            Event::FilesReplaced(part) => {
                tracing::info!(?part, "new tls files in use");
            }
            Event::Refused { addr, why } => {
                tracing::debug!(%addr, ?why, "connection refused");
            }
            Event::TrustExpired { next_update } => {
                tracing::error!(
                    next_update,
                    "the revocation list expired; all connections are rejected until a new one is published"
                );
            }
        }

        // Having no subscribers is not an error.
        drop(self.0.send(event));
    }
}
