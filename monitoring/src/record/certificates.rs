//! Records audit entries about the TLS certificates with which services connect to the coordinator.
//!
//! Failures can repeat without bound, so they go through the rate-limited `note_folded`.

#[cfg(not(quorate_node_only))]
mod listener;

use quorate_audit::Kind;
use quorate_tls::{dial::DialError, event::HandshakeRefusal, identity::Leaf};

use super::{Recorder, lock};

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
fn about_certificate(why: &HandshakeRefusal) -> Option<String> {
    match why {
        HandshakeRefusal::Certificate(reason) => Some(reason.clone()),
        HandshakeRefusal::Identity(error) => Some(error.to_string()),
        _ => None,
    }
}
