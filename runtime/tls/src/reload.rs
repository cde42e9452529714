//! Hot reload of the TLS files, in two independent parts: the *trust* (CA certificates and
//! revocation lists) and the *credential* (the local certificate and key).
//!
//! Files are compared by content, so a copy that preserves its modification time is detected too.
//! If a part's new files are invalid, it keeps its previous configuration, the error is reported
//! once, and every poll retries. A key file that arrives just after its certificate, or a list
//! dated slightly ahead, therefore needs no second write.
use std::sync::Arc;

use quorate_policy::id::ClusterId;
use rustls::pki_types::UnixTime;

use super::{
    config::{ConfigError, Contents, Credential, Files, Trust},
    event::{ConfigSection, Event, Events},
    identity::{IdentityError, RoleKind},
};

type Digest = [u8; 32];

/// The files in use, and the last errors reported about changed ones.
#[derive(Debug)]
pub struct Reloader {
    files: Files,
    cluster: ClusterId,
    trust: Arc<Trust>,
    credential: Arc<Credential>,
    trust_digest: Digest,
    credential_digest: Digest,
    unreadable: Option<ConfigError>,
    bad_trust: Option<(Digest, ConfigError)>,
    bad_credential: Option<(Digest, ConfigError)>,
    expiry_reported: bool,
}

/// The changes that a poll found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// Roots or revocation lists are new.
    pub trust: bool,
    /// Own certificate is new.
    pub credential: bool,
    /// The revocation list in use expired since the last poll.
    pub expired: bool,
}

impl Changed {
    /// The parts that were replaced.
    pub fn parts(self) -> impl Iterator<Item = ConfigSection> {
        let trust = self.trust.then_some(ConfigSection::Trust);
        trust.into_iter().chain(self.credential.then_some(ConfigSection::Credential))
    }

    /// Returns whether anything changed.
    #[must_use]
    pub const fn any(self) -> bool {
        self.trust || self.credential || self.expired
    }
}

impl Reloader {
    /// Loads and validates the files. The certificate must have one of the roles in `own`. This
    /// blocks.
    ///
    /// # Errors
    /// The first problem found.
    pub fn load(
        files: Files,
        cluster: ClusterId,
        own: &[RoleKind],
        now: UnixTime,
    ) -> Result<Self, ConfigError> {
        let contents = Contents::read(&files)?;
        let trust = Trust::parse(&contents.ca, &contents.crl, now)?;
        let credential = Credential::parse(&contents.cert, &contents.key, &cluster, now)?;
        credential.plays(own)?;
        credential.accepted_by(&trust, &cluster, now)?;

        Ok(Self {
            trust_digest: contents.trust_digest(),
            credential_digest: contents.credential_digest(),
            files,
            cluster,
            trust: Arc::new(trust),
            credential: Arc::new(credential),
            unreadable: None,
            bad_trust: None,
            bad_credential: None,
            expiry_reported: false,
        })
    }

    /// The roots and revocation lists in use.
    #[must_use]
    pub const fn trust(&self) -> &Arc<Trust> {
        &self.trust
    }

    /// The certificate and key in use.
    #[must_use]
    pub const fn credential(&self) -> &Arc<Credential> {
        &self.credential
    }

    /// Rereads the files and reports errors. The caller reports successful changes once it uses
    /// them. This blocks.
    pub(crate) fn poll(&mut self, now: UnixTime, events: &Events) -> Changed {
        let mut changed = Changed::default();
        match Contents::read(&self.files) {
            Ok(contents) => {
                self.unreadable = None;
                changed.trust = self.poll_trust(&contents, now, events);
                changed.credential = self.poll_credential(&contents, now, events);
            }
            Err(error) => {
                if self.unreadable.as_ref() != Some(&error) {
                    events.emit(Event::FilesKept { part: None, error: error.clone() });
                    self.unreadable = Some(error);
                }
            }
        }

        let next_update = self.trust.next_update();
        let expired = now.as_secs() >= next_update;
        if expired && !self.expiry_reported {
            events.emit(Event::TrustExpired { next_update });
            changed.expired = true;
        }
        self.expiry_reported = expired;
        changed
    }

    /// Adopts changed CA and revocation list files if they are valid, and returns whether it did.
    fn poll_trust(&mut self, contents: &Contents, now: UnixTime, events: &Events) -> bool {
        let digest = contents.trust_digest();
        if digest == self.trust_digest {
            self.bad_trust = None;
            return false;
        }

        let next = Trust::parse(&contents.ca, &contents.crl, now)
            .and_then(|next| self.trust.allows(&next).map(|()| next));
        match next {
            Ok(next) => {
                self.trust = Arc::new(next);
                self.trust_digest = digest;
                self.bad_trust = None;
                true
            }
            Err(error) => {
                report(&mut self.bad_trust, digest, error, ConfigSection::Trust, events);
                false
            }
        }
    }

    /// Adopts a changed certificate and key if they are valid and keep the role, and returns
    /// whether it did.
    fn poll_credential(&mut self, contents: &Contents, now: UnixTime, events: &Events) -> bool {
        let digest = contents.credential_digest();
        if digest == self.credential_digest {
            self.bad_credential = None;
            return false;
        }

        let next =
            Credential::parse(&contents.cert, &contents.key, &self.cluster, now).and_then(|next| {
                if next.leaf().role != self.credential.leaf().role {
                    let found = next.leaf().role;
                    return Err(IdentityError::Role { found }.into());
                }
                next.accepted_by(&self.trust, &self.cluster, now).map(|()| next)
            });

        match next {
            Ok(next) => {
                self.credential = Arc::new(next);
                self.credential_digest = digest;
                self.bad_credential = None;
                true
            }
            Err(error) => {
                report(&mut self.bad_credential, digest, error, ConfigSection::Credential, events);
                false
            }
        }
    }
}

/// Reports a problem unless it is the one that was reported last.
fn report(
    last: &mut Option<(Digest, ConfigError)>,
    digest: Digest,
    error: ConfigError,
    part: ConfigSection,
    events: &Events,
) {
    let problem = (digest, error);
    if last.as_ref() != Some(&problem) {
        events.emit(Event::FilesKept { part: Some(part), error: problem.1.clone() });
        *last = Some(problem);
    }
}
