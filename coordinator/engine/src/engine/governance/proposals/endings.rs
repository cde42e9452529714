//! Determines why proposals have ended, and keeps them for a while.
//!
//! The governance records tell what became of a proposal that got its quorum. Any other is moved to
//! the store's ended proposals when the next one is opened or somebody asks for them.

use std::cmp::Reverse;

use quorate_coordinator_store::{
    failure::from_store,
    store::proposals::{Ending, KEPT_MS, PER_AUTHOR, Proposal, Step},
};
use quorate_policy::{
    document::{PolicyHash, address_book::record::Addition},
    records::{GovernanceRecord, Moment, RecordId, RecordSet, Version},
};
use quorate_proto::v1::{Failure, FailureCode};

use super::{
    super::{Governance, now},
    listing::{NO_POLICY, StoredProposal},
};
use crate::{
    clock,
    collection::{PROPOSAL_LIFETIME_MS, policy_topic},
    ending::{Cause, Ended, ProposalState, Topic},
};

fn record_id(hash: &PolicyHash) -> RecordId {
    RecordId::from_bytes(*hash.as_bytes())
}

fn accepted_ms(records: &RecordSet, id: &RecordId) -> Option<u64> {
    records.accepted(id).map(|(_, acceptance)| acceptance.at().wall_ms)
}

fn is_pending(records: &RecordSet, version: &Version, now: &Moment) -> bool {
    records.pending(now).is_some_and(|pending| *pending.hash() == version.hash)
}

/// Returns the version with this number that no other has replaced.
fn prevailing(records: &RecordSet, number: u64) -> Option<&Version> {
    let newest_first = records.versions().iter().rev();
    newest_first.take_while(|known| known.version >= number).find(|known| known.version == number)
}

/// Returns the cause and the time if another policy version has ended a proposal.
fn superseded(stored: &StoredProposal, records: &RecordSet, now: &Moment) -> Option<(Cause, u64)> {
    let proposal = &stored.proposal;
    let base = match proposal.base {
        NO_POLICY => 0,
        hash => records.versions().iter().rfind(|known| *known.hash.as_bytes() == hash)?.version,
    };
    let version = base.saturating_add(1);
    let next = prevailing(records, version)?;
    let signed_ms = accepted_ms(records, &record_id(&next.hash))?;

    // While a version is pending, the nodes accept additions and tightenings, but no loosening.
    let is_policy = stored.addition.is_none();
    if is_policy && proposal.loosens {
        return Some((Cause::Superseded { version }, signed_ms));
    }
    if is_pending(records, next, now) {
        return None;
    }

    let proposed_ms = proposal.expires_ms.saturating_sub(PROPOSAL_LIFETIME_MS);
    let was_pending = signed_ms <= proposed_ms;
    let cause = if is_policy && was_pending {
        Cause::TooLate { version }
    } else {
        Cause::Superseded { version }
    };
    Some((cause, next.effective_ms.min(now.wall_ms)))
}

/// Returns the time since which removals cover every entry of an addition.
pub(super) fn removed_ms(addition: &Addition, records: &RecordSet) -> Option<u64> {
    addition.entries.iter().try_fold(0, |latest_ms: u64, entry| {
        let removal = records.removal_against(addition, entry)?;
        Some(latest_ms.max(accepted_ms(records, &removal)?))
    })
}

impl StoredProposal {
    /// Describes the proposal if it can no longer be installed. The earliest cause counts.
    pub(super) fn lapse(&self, records: &RecordSet, now: &Moment) -> Option<Ended> {
        let proposal = &self.proposal;
        let mut causes = Vec::from_iter(superseded(self, records, now));
        if proposal.expires_ms <= now.wall_ms {
            causes.push((Cause::Expired, proposal.expires_ms));
        }
        if let Some(addition) = &self.addition
            && let Some(at_ms) = removed_ms(addition, records)
        {
            causes.push((Cause::Removed, at_ms));
        }

        let (cause, at_ms) = causes.into_iter().min_by_key(|(_, at_ms)| *at_ms)?;
        let topic = match (&self.addition, &cause) {
            (Some(addition), _) => Topic::of_addition(addition),
            (None, Cause::TooLate { version }) => Topic::Withdrawal(*version),
            (None, _) => policy_topic(proposal),
        };
        Some(Ended { id: proposal.id, topic, author: Some(proposal.author.clone()), cause, at_ms })
    }
}

/// Describes what became of an accepted policy version or addition.
fn signed_outcome(records: &RecordSet, id: RecordId, now: &Moment) -> Option<Ended> {
    let signed_ms = accepted_ms(records, &id)?;
    let ended =
        |topic, cause, at_ms| Some(Ended { id: *id.as_bytes(), topic, author: None, cause, at_ms });
    if let Some(accepted) = records.accepted_addition(&id) {
        return ended(Topic::of_addition(&accepted.addition), Cause::Signed, signed_ms);
    }

    let version = records.versions().iter().rfind(|known| record_id(&known.hash) == id)?.version;
    let winner = prevailing(records, version)?;
    let winner_id = record_id(&winner.hash);
    let (winner_record, acceptance) = records.accepted(&winner_id)?;
    if is_pending(records, winner, now) {
        let cause = if winner_id == id { Cause::Signed } else { Cause::Withdrawing };
        return ended(Topic::Version(version), cause, acceptance.at().wall_ms);
    }

    let (topic, cause) = if winner_id == id {
        (Topic::Version(version), Cause::TookEffect)
    } else if acceptance.at().wall_ms < signed_ms {
        // The nodes had voted for the pending version before its withdrawal reached them.
        (Topic::Withdrawal(version), Cause::TooLate { version })
    } else {
        let by = winner_record.statements().iter().map(|signed| signed.person().to_owned());
        (Topic::Version(version), Cause::Withdrawn { by: by.collect() })
    };
    ended(topic, cause, winner.effective_ms)
}

/// Describes the latest versions that another with the same number has replaced.
fn replaced_versions(records: &RecordSet, since_ms: u64, now: &Moment) -> Vec<Ended> {
    let pairs = records.versions().array_windows().rev();
    pairs
        .take_while(|[_, later]| later.at.wall_ms > since_ms)
        .filter(|[earlier, later]| earlier.version == later.version)
        .filter_map(|[earlier, _]| signed_outcome(records, record_id(&earlier.hash), now))
        .take(PER_AUTHOR)
        .collect()
}

pub(super) fn ending(proposal: &Proposal, ended: &Ended) -> Result<Ending, Failure> {
    let summary = serde_json::to_string(ended)
        .map_err(|_| Failure::new(FailureCode::Internal, "failed to describe an ended proposal"))?;
    Ok(Ending { proposal: proposal.clone(), ended_ms: ended.at_ms, summary })
}

impl Governance {
    /// Frees the slots of the stored proposals that were installed or have lapsed.
    pub(super) async fn retire_proposals(&self) -> Result<(), Failure> {
        let (proposals, _) = self.stored_proposals().await?;
        let records = self.records();
        for stored in proposals {
            let proposal = &stored.proposal;
            if records.follows(&RecordId::from_bytes(proposal.id)) {
                self.update_proposals(Step::Drop(proposal.id)).await?;
            } else if let Some(ended) = stored.lapse(&records, &now()) {
                self.update_proposals(Step::End(ending(proposal, &ended)?)).await?;
            }
        }
        Ok(())
    }

    /// Returns the proposals that have recently ended without taking effect, newest first.
    pub(crate) async fn ended_proposals(&self) -> Result<Vec<Ended>, Failure> {
        self.retire_proposals().await?;
        let since_ms = clock::now_ms().saturating_sub(KEPT_MS);
        let summaries = self.store.ended_proposals(since_ms).await.map_err(from_store)?;

        let records = self.records();
        let mut all = replaced_versions(&records, since_ms, &now());
        // A newer build on the same database may have stored a cause that this one lacks.
        let stored = summaries.iter().filter_map(|json| serde_json::from_str::<Ended>(json).ok());
        // Its document may have been signed offline and installed since.
        all.extend(stored.filter(|ended| !records.follows(&RecordId::from_bytes(ended.id))));
        all.sort_by_key(|ended| Reverse(ended.at_ms));
        Ok(all)
    }

    pub(crate) async fn proposal_state(&self, id: [u8; 32]) -> Result<ProposalState, Failure> {
        if self.collection(&id).await?.is_some() {
            return Ok(ProposalState::Open);
        }
        let ended = match signed_outcome(&self.records(), RecordId::from_bytes(id), &now()) {
            Some(ended) => Some(ended),
            None => self.ended_proposals().await?.into_iter().find(|ended| ended.id == id),
        };
        Ok(ended.map_or(ProposalState::Unknown, ProposalState::Ended))
    }

    /// Returns the text of a proposal that has ended.
    pub(crate) async fn ended_proposal_text(&self, id: [u8; 32]) -> Result<String, Failure> {
        let records = self.records();
        if let Some((GovernanceRecord::Policy(signed), _)) =
            records.accepted(&RecordId::from_bytes(id))
        {
            return Ok(String::from_utf8_lossy(&signed.document).into_owned());
        }
        self.store.ended_proposal_text(id).await.map_err(from_store)
    }
}
