//! Entries about the events of a coordinator's listener.

use std::net::SocketAddr;

use quorate_audit::Kind;
use quorate_tls::event::{Closed, ConfigSection, Event, HandshakeRefusal};

use super::about_certificate;
use crate::record::{Recorder, truncate};

impl Recorder {
    /// Records an event of the acceptor. For a new local certificate, see
    /// [`Self::note_certificate`].
    pub fn note_channel(&self, event: &Event) {
        match event {
            Event::FilesReplaced(ConfigSection::Credential) => {}
            Event::FilesReplaced(ConfigSection::Trust) => {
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

    fn note_refused_peer(&self, from: SocketAddr, why: &HandshakeRefusal) {
        if let Some(reason) = about_certificate(why) {
            let entry = self.refused(Kind::CERTIFICATE, reason);
            self.note_folded(entry.with("source_ip", from.ip().to_string()));
        }
    }
}
