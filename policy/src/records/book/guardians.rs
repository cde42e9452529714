//! A guardian's freeze on the word of too few nodes.
//!
//! A freeze that is heard of late is judged as of the time that its signer wrote into it. So whoever has a guardian's key and one node could
//! go on freezing after the key is suspended or removed, and without a bound.

use std::collections::BTreeMap;

use super::{Book, Learnt, MAX_OF_GUARDIAN};
use crate::credential::CredentialKey;
use crate::governance::{Installed, check_freezer};
use crate::records::freezes::Freeze;
use crate::records::{Moment, Record, RecordId, Testimony, judged};
use crate::statement::{SignedStatement, StatementKind};

impl Book {
    /// As [`Book::learn`], on the word of nodes. A guardian's freeze to which fewer than `needed` testify is taken only if its key counts
    /// now, nothing has lifted it, and the guardian has room for it. Otherwise it is passed over, and not left out: more may testify later.
    ///
    /// Each set of testimonies is one as [`moment_of`](crate::records::moment_of) takes it.
    #[must_use]
    pub fn learn_from_nodes(
        &self,
        records: impl IntoIterator<Item = (Record, Moment)>,
        testimonies: &[&BTreeMap<u16, Testimony>],
        needed: usize,
        now: &Moment,
    ) -> Learnt {
        let is_agreed = |id: &RecordId| {
            testimonies.iter().any(|said| {
                let witnesses = said.values().filter(|one| one.entries.contains_key(id));
                witnesses.count() >= needed
            })
        };
        let records = records.into_iter().map(|one| (one.0.id(), one));
        let new = records.filter(|(id, _)| !self.contains(id));
        let (doubtful, sure): (BTreeMap<_, _>, BTreeMap<_, _>) =
            new.partition(|(id, (record, _))| {
                record.kind() == StatementKind::Freeze && !is_agreed(id)
            });
        if doubtful.is_empty() {
            return self.learn(sure.into_values());
        }
        // A suspension or an unfreeze counts against the freezes that come with it.
        let mut known = self.clone();
        known.take(sure.values().cloned());
        let kept = doubtful
            .into_iter()
            .filter(|(id, (record, at))| known.admit_freeze(*id, record, *at, now));
        self.learn(sure.into_values().chain(kept.map(|(_, one)| one)))
    }

    /// Whether one node's word is enough for a freeze. A guardian's then takes its room in this book.
    fn admit_freeze(&mut self, id: RecordId, record: &Record, at: Moment, now: &Moment) -> bool {
        let [signed] = record.statements() else {
            return true;
        };
        if !self.is_by_guardian(signed, now) {
            return true;
        }
        let document = self.in_force(now).map(Installed::document);
        let counts = document.is_some_and(|document| {
            check_freezer(document, signed, judged(signed, at).wall_ms).is_ok()
        });
        let freeze = Freeze {
            record: id,
            by: signed.person().to_owned(),
            issued_ms: record.signed_ms(),
            at,
        };
        let freezes = &mut self.outcome.freezes;
        if !counts
            || freezes.is_lifted(&freeze)
            || freezes.lasting_of(&freeze.by) >= MAX_OF_GUARDIAN
        {
            return false;
        }
        freezes.freeze(freeze);
        true
    }

    /// Whether its key is or was a guardian's, and has not become that of a voter of the same name.
    fn is_by_guardian(&self, signed: &SignedStatement, now: &Moment) -> bool {
        let document = self.in_force(now).map(Installed::document);
        let voter = document.and_then(|it| it.enrolled(signed.person(), signed.credential()));
        if voter.is_some_and(|(_, key)| signed.verify(&key).is_ok()) {
            return false;
        }
        self.outcome.guardians.iter().any(|(name, key)| {
            name == signed.person() && signed.verify(&CredentialKey::Ed25519(*key)).is_ok()
        })
    }
}
