//! Who is signed in. In memory only: after a restart people sign in again.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use quorate_policy::{
    document::{Clause, Document},
    passkey::Passkey,
};
use sha2::{Digest as _, Sha256};

/// A session ends this long after its person last did something,
const IDLE_MS: u64 = 15 * 60_000;
/// and this long after it began.
const LIFE_MS: u64 = 60 * 60_000;
/// One more ends that passkey's oldest, and no other's.
const PER_PASSKEY: usize = 8;
/// How long a challenge may be answered.
pub(super) const CHALLENGE_MS: u64 = 5 * 60_000;

/// A person, and the passkey that they signed in with.
#[derive(Clone, Debug)]
pub(super) struct Holder {
    pub(super) person: String,
    pub(super) credential: String,
    pub(super) passkey: Passkey,
    /// Its sign counter was behind.
    pub(super) maybe_copied: bool,
    /// It was suspended when it signed in, and serves only the quorums that cannot do without it.
    pub(super) suspended: bool,
}

impl Holder {
    /// False once the passkey is suspended, reinstated, removed or replaced, or is a suspended one that no quorum needs.
    pub(super) fn counts(&self, document: &Document) -> bool {
        let found = document.enrolled(&self.person, &self.credential);
        let authority = document.authority();
        let clauses = [&authority.tighten, &authority.loosen, &authority.unfreeze];
        found.and_then(|(_, key)| key.passkey()).as_ref() == Some(&self.passkey)
            && document.credential(&self.person, &self.credential).is_none() == self.suspended
            && clauses.iter().any(|clause| self.is_admitted(document, clause))
    }

    /// False if a suspension keeps the passkey from counting under a clause.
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

/// Sessions and used tickets by their hashes: neither the tables nor the time of a look-up tell a token.
#[derive(Default)]
pub(super) struct Sessions {
    open: Mutex<BTreeMap<Name, Session>>,
    redeemed: Mutex<BTreeMap<Name, u64>>,
}

pub(super) type Name = [u8; 32];

pub(super) fn name(token: &str) -> Name {
    Sha256::digest(token).into()
}

/// What the pages of a session send with every call.
pub(super) fn csrf_token(session: &Name) -> String {
    hex::encode(
        Sha256::new_with_prefix("quorate/console/v1/csrf\n").chain_update(session).finalize(),
    )
}

fn lock<T>(table: &Mutex<T>) -> MutexGuard<'_, T> {
    table.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sessions {
    /// Uses up a ticket that lives so long at most; false if it was before.
    pub(super) fn redeem(&self, ticket: &str, life_ms: u64, now_ms: u64) -> bool {
        let mut redeemed = lock(&self.redeemed);
        redeemed.retain(|_, until_ms| now_ms <= *until_ms);
        redeemed.insert(name(ticket), now_ms.saturating_add(life_ms)).is_none()
    }

    pub(super) fn is_redeemed(&self, ticket: &str) -> bool {
        lock(&self.redeemed).contains_key(&name(ticket))
    }

    pub(super) fn begin(&self, name: Name, holder: Holder, now_ms: u64) {
        let mut open = lock(&self.open);
        open.retain(|_, session| session.lasts(now_ms));
        let own = open.iter().filter(|(_, session)| session.holder.passkey == holder.passkey);
        let own: Vec<_> = own.map(|(name, session)| (session.began_ms, *name)).collect();
        if let Some((_, oldest)) = own.iter().min().filter(|_| own.len() >= PER_PASSKEY) {
            open.remove(oldest);
        }
        open.insert(name, Session { holder, began_ms: now_ms, active_ms: now_ms });
    }

    /// A page that only keeps itself up to date is not `active`.
    pub(super) fn find(&self, name: &Name, active: bool, now_ms: u64) -> Option<Holder> {
        let mut open = lock(&self.open);
        let session = open.get_mut(name).filter(|session| session.lasts(now_ms))?;
        if active {
            session.active_ms = now_ms;
        }
        Some(session.holder.clone())
    }

    pub(super) fn end(&self, name: &Name) {
        lock(&self.open).remove(name);
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::passkey::SoftwareAuthenticator;

    use super::*;

    fn holder(person: &str) -> Holder {
        let device =
            SoftwareAuthenticator::new(&name(person), "localhost", "http://localhost").unwrap();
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
    fn nobody_crowds_out_another() {
        let sessions = Sessions::default();
        sessions.begin([0; 32], holder("ann"), 0);
        (1..=20).for_each(|n| sessions.begin([n; 32], holder("ben"), n.into()));
        let left = (0..=20).filter(|n| sessions.find(&[*n; 32], false, 20).is_some());
        assert_eq!(Vec::from_iter(left), [0, 13, 14, 15, 16, 17, 18, 19, 20]);
    }
}
