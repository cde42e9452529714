//! Console sessions. They are kept in memory only, so users sign in again after a restart.

use std::collections::{BTreeMap, btree_map::Entry};

use parking_lot::Mutex;
use quorate_policy::{
    credential::CredentialKey,
    document::{Clause, Document, PolicyHash},
    passkey::Passkey,
};
use sha2::{Digest as _, Sha256};

/// Idle timeout of a session.
const IDLE_MS: u64 = 15 * 60_000;
/// Maximum lifetime of a session.
const LIFE_MS: u64 = 60 * 60_000;
/// Maximum sessions per passkey. A further one ends that passkey's oldest session.
const PER_PASSKEY: usize = 8;
/// Validity of a sign-in challenge.
pub(super) const CHALLENGE_MS: u64 = 5 * 60_000;

/// A person, and the passkey that they signed in with.
#[derive(Clone, Debug)]
pub(super) struct Holder {
    pub(super) person: String,
    pub(super) credential: String,
    pub(super) passkey: Passkey,
    /// Whether the passkey's signature counter was behind.
    pub(super) maybe_copied: bool,
    /// Whether the passkey was suspended at sign-in. It then serves only the quorums that cannot be
    /// met without it.
    pub(super) suspended: bool,
}

impl Holder {
    /// Returns whether the session is still valid. It ends when the passkey is suspended,
    /// reinstated, removed or replaced, or is a suspended one that no quorum needs.
    pub(super) fn is_valid(&self, document: &Document) -> bool {
        let enrolled = document.enrolled(&self.person, &self.credential);
        let is_suspended = document.credential(&self.person, &self.credential).is_none();
        let authority = document.authority();
        let clauses = [&authority.tighten, &authority.loosen, &authority.unfreeze];
        enrolled.and_then(|(_, key)| key.passkey()).as_ref() == Some(&self.passkey)
            && is_suspended == self.suspended
            && clauses.iter().any(|clause| self.is_admitted(document, clause))
    }

    /// Returns the id by which the browser selects the passkey, if the policy has it.
    pub(super) fn credential_id(&self) -> Option<String> {
        self.passkey.credential_id().map(hex::encode)
    }

    /// Returns false if a suspension keeps the passkey from counting under a clause.
    pub(super) fn is_admitted(&self, document: &Document, clause: &Clause) -> bool {
        !self.suspended
            || clause.quorum.iter().any(|asked| {
                document.counts_despite_suspension(&self.person, &(&self.passkey).into(), asked)
            })
    }
}

struct Session {
    holder: Holder,
    began_ms: u64,
    active_ms: u64,
}

impl Session {
    const fn lasts(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.began_ms) < LIFE_MS
            && now_ms.saturating_sub(self.active_ms) < IDLE_MS
    }
}

/// The passkey for which an invitation was used, and the proposal that adds it.
#[derive(Clone)]
pub(super) struct Enrolled {
    pub(super) key: CredentialKey,
    pub(super) proposal: PolicyHash,
}

struct UsedTicket {
    kept_until_ms: u64,
    /// `None` for a sign-in challenge.
    enrolled: Option<Enrolled>,
}

/// Sessions and used tickets, keyed by hash so that neither the tables nor lookup timing reveal a
/// token.
#[derive(Default)]
pub(super) struct Sessions {
    open: Mutex<BTreeMap<TokenHash, Session>>,
    /// The used sign-in challenges and invitations.
    redeemed: Mutex<BTreeMap<TokenHash, UsedTicket>>,
}

/// The hash of a session's token or of a ticket.
pub(super) type TokenHash = [u8; 32];

pub(super) fn token_hash(token: &str) -> TokenHash {
    Sha256::digest(token).into()
}

/// Derives the CSRF token that a session's pages send with every call.
pub(super) fn csrf_token(session: &TokenHash) -> String {
    hex::encode(
        Sha256::new_with_prefix("quorate/console/v1/csrf\n").chain_update(session).finalize(),
    )
}

impl Sessions {
    /// Marks a ticket with lifetime `life_ms` as used. Returns false if it already was.
    pub(super) fn redeem(
        &self,
        ticket: &str,
        enrolled: Option<Enrolled>,
        life_ms: u64,
        now_ms: u64,
    ) -> bool {
        let mut redeemed = self.redeemed.lock();
        redeemed.retain(|_, used| now_ms <= used.kept_until_ms);
        let Entry::Vacant(place) = redeemed.entry(token_hash(ticket)) else { return false };
        place.insert(UsedTicket { kept_until_ms: now_ms.saturating_add(life_ms), enrolled });
        true
    }

    /// Returns what an invitation was used for, or `None` if it is unused.
    pub(super) fn enrolled_with(&self, invitation: &str) -> Option<Enrolled> {
        self.redeemed.lock().get(&token_hash(invitation))?.enrolled.clone()
    }

    pub(super) fn begin(&self, session_id: TokenHash, holder: Holder, now_ms: u64) {
        let mut open = self.open.lock();
        open.retain(|_, session| session.lasts(now_ms));
        let own = open.iter().filter(|(_, session)| session.holder.passkey == holder.passkey);
        let own: Vec<_> =
            own.map(|(session_id, session)| (session.began_ms, *session_id)).collect();
        if own.len() >= PER_PASSKEY
            && let Some((_, oldest)) = own.iter().min()
        {
            open.remove(oldest);
        }
        open.insert(session_id, Session { holder, began_ms: now_ms, active_ms: now_ms });
    }

    /// Looks up a session. `active` resets the idle timeout; it is false for a page's background
    /// refresh.
    pub(super) fn find(&self, session_id: &TokenHash, active: bool, now_ms: u64) -> Option<Holder> {
        let mut open = self.open.lock();
        let session = open.get_mut(session_id).filter(|session| session.lasts(now_ms))?;
        if active {
            session.active_ms = now_ms;
        }
        Some(session.holder.clone())
    }

    pub(super) fn end(&self, session_id: &TokenHash) {
        self.open.lock().remove(session_id);
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::passkey::SoftwareAuthenticator;

    use super::*;

    fn holder(person: &str) -> Holder {
        let device =
            SoftwareAuthenticator::new(&token_hash(person), "localhost", "http://localhost")
                .unwrap();
        Holder {
            person: person.into(),
            credential: "phone".into(),
            passkey: device.passkey().clone(),
            maybe_copied: false,
            suspended: false,
        }
    }

    #[test]
    fn a_session_ends_when_idle_and_after_an_hour() {
        let sessions = Sessions::default();
        for (active, minutes) in [(false, 15), (true, 60)] {
            sessions.begin([1; 32], holder("ann"), 0);
            let ended =
                (0..99).find(|minute| sessions.find(&[1; 32], active, minute * 60_000).is_none());
            assert_eq!(ended, Some(minutes));
        }
    }

    #[test]
    fn a_passkey_evicts_only_its_own_sessions() {
        let sessions = Sessions::default();
        sessions.begin([0; 32], holder("ann"), 0);
        (1..=20).for_each(|n| sessions.begin([n; 32], holder("ben"), n.into()));
        let left = (0..=20).filter(|n| sessions.find(&[*n; 32], false, 20).is_some());
        assert_eq!(Vec::from_iter(left), [0, 13, 14, 15, 16, 17, 18, 19, 20]);
    }
}
