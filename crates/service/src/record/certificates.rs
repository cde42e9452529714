//! Entries about the certificates of the outer channel.

use std::net::SocketAddr;

use quorate_audit::Kind;
use quorate_proto::channel::{
    dial::DialError,
    event::{Closed, Event, Part, Refusal},
    identity::Leaf,
};

use super::{Recorder, lock, truncate};

impl Recorder {
    /// Records the service's own certificate if it differs from the last one recorded.
    pub fn note_certificate(&self, leaf: &Leaf) {
        let event = match lock(&self.0.serial).replace(leaf.serial.clone()) {
            None => "loaded",
            Some(last) if last != leaf.serial => "reloaded",
            Some(_) => return,
        };
        let entry = self
            .entry(Kind::CERTIFICATE, event)
            .with("serial", leaf.serial.to_string())
            .with("pin", leaf.pin.to_string())
            .with("not_after_s", leaf.not_after);
        self.note(entry);
    }

    /// Records an event of the acceptor. For a new local certificate, see
    /// [`Self::note_certificate`].
    pub fn note_channel(&self, event: &Event) {
        match event {
            Event::FilesReplaced(Part::Credential) => {}
            Event::FilesReplaced(Part::Trust) => {
                self.note(self.entry(Kind::CERTIFICATE, "trust-reloaded"));
            }
            Event::FilesKept { error, .. } => {
                let entry = self.refused(Kind::CERTIFICATE, error);
                self.note_folded(entry.with("code", "own-files"));
            }
            Event::TrustExpired { next_update } => {
                let entry = self.entry(Kind::CERTIFICATE, "trust-expired");
                self.note(entry.with("next_update_s", *next_update));
            }
            Event::Refused { addr, why } => self.note_refused_peer(*addr, why),
            Event::ConnectionClosed { peer, why } => {
                let reason = match why {
                    Closed::NoLongerAdmitted(why) => about_certificate(why),
                    Closed::OnRequest => None,
                };
                let entry = self
                    .entry(Kind::CERTIFICATE, "closed")
                    .actor(peer.role.to_string())
                    .with("serial", peer.serial.to_string())
                    .with("pin", peer.pin.to_string())
                    .with("reason", reason.map(truncate));
                self.note_folded(entry);
            }
        }
    }

    fn note_refused_peer(&self, from: SocketAddr, why: &Refusal) {
        if let Some(reason) = about_certificate(why) {
            let entry = self.refused(Kind::CERTIFICATE, reason);
            self.note_folded(entry.with("source_ip", from.ip().to_string()));
        }
    }

    /// Records a connection attempt that failed because of a certificate.
    pub fn note_dial(&self, error: &DialError) {
        let entry = self.refused(Kind::CERTIFICATE, error);
        match error {
            DialError::Files(_) => self.note_folded(entry.with("code", "own-files")),
            DialError::Refused { why, .. } if about_certificate(why).is_some() => {
                self.note_folded(entry);
            }
            _ => {}
        }
    }
}

/// Returns the reason if it concerns the peer's certificate. Port scans and broken connections are
/// not audited.
fn about_certificate(why: &Refusal) -> Option<String> {
    match why {
        Refusal::Certificate(reason) => Some(reason.clone()),
        Refusal::Identity(error) => Some(error.to_string()),
        _ => None,
    }
}
