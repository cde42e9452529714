//! The restrictions of a book: taking one in, and which of them hold.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Book, Outcome, RecordError};
use crate::document::Document;
use crate::document::restriction::{InForce, Restriction};
use crate::governance::{GovernanceError, SignedDocument};
use crate::records::restrictions::{check_chain, check_new, signer};
use crate::records::{Moment, Record, RecordId, Restricted, RestrictionError, Room};

impl Book {
    /// The book with one more restriction, which this party judges now.
    ///
    /// # Errors
    /// [`RestrictionError`]; one that is in force already is no error and changes nothing.
    pub fn with_restriction(
        &self,
        signed: &SignedDocument,
        now: Moment,
    ) -> Result<Self, RestrictionError> {
        let installed = self.in_force(&now).ok_or(RecordError::NoPolicy)?;
        let id = RecordId::of_text(&signed.document);
        if installed.has_lifted(&id) {
            return Err(RestrictionError::Lifted);
        }
        let mut after = self.clone();
        if self.follows(&id) {
            return Ok(after);
        }
        let new = judge(installed.document(), signed, now)?;
        check_new(installed.document(), &new, self.restrictions(&now))?;
        after.outcome.left_out.remove(&id);
        after.outcome.restricted.insert(id, new);
        after.insert(id, Record::Policy(signed.clone()), now);
        after.index();
        Ok(after)
    }

    /// The restrictions that hold under the policy in force, in the order of their records.
    pub fn restrictions(&self, now: &Moment) -> impl Iterator<Item = &Restricted> + use<'_> {
        let installed = self.in_force(now);
        let all = self.outcome.restricted.iter();
        all.filter(move |(id, _)| installed.is_none_or(|installed| !installed.has_lifted(id)))
            .map(|(_, one)| one)
    }

    /// Has every document know the restrictions that hold under it.
    pub(super) fn index(&mut self) {
        let before = core::mem::take(&mut self.indexed);
        let Some(policies) = &mut self.outcome.policies else {
            return;
        };
        policies.restrict(|installed| {
            let all = self.outcome.restricted.values().map(|one| &one.restriction);
            let all = all.filter(|one| !installed.has_lifted(&one.record));
            let all: Vec<Arc<Restriction>> = all.cloned().collect();
            let mut known = self.indexed.iter().chain(&before);
            let same = known.find(|known| known.records().eq(all.iter().map(|one| one.record)));
            let index = same.map_or_else(|| Arc::new(InForce::new(all)), Arc::clone);
            self.indexed.push(Arc::clone(&index));
            index
        });
    }
}

impl Outcome {
    /// Follows a restriction that an honest node has taken. So its signer was not suspended there, and no suspension that is dated
    /// earlier here takes it away.
    pub(super) fn hand_on(
        &mut self,
        signed: &SignedDocument,
        at: Moment,
    ) -> Result<(), RecordError> {
        let in_force = self.document(&at)?;
        // The wait of the version that names its signer may have ended earlier at that node.
        let newest = self.policies.as_ref().map(|all| all.in_force(u64::MAX));
        let newest = newest.map_or(in_force, |newest| newest.document());
        let under = |document: &Document| {
            let mut document = document.clone();
            document.suspend(BTreeSet::new());
            judge(&document, signed, at)
        };
        let new = under(in_force).or_else(|error| under(newest).or(Err(error)))?;
        self.restricted.insert(new.restriction.record, new);
        Ok(())
    }
}

/// Reads a restriction whose signatures suffice under a document. No long list is read on the word of strangers.
fn judge(
    document: &Document,
    signed: &SignedDocument,
    at: Moment,
) -> Result<Restricted, GovernanceError> {
    let guardian = signer(
        document,
        &RecordId::of_text(&signed.document),
        signed,
        at.wall_ms,
    )?;
    let restriction = Restriction::parse(&signed.document)?;
    check_chain(document, &restriction)?;
    Ok(Restricted {
        takes: Room::of(&restriction, signed.document.len()),
        restriction: Arc::new(restriction),
        guardian,
        since_ms: at.wall_ms,
    })
}
