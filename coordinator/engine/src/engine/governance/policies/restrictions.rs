//! Restrictions: accepting one, and listing those in force. They are stored among the policies, as
//! version 0.

use std::{collections::BTreeSet, sync::Arc};

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    document::restriction::{self, Restriction},
    governance::{Installed, SignedDocument},
    optional_families::OptionalFamilies,
    records::{
        GovernanceRecord, Moment, RecordId, RestrictionError, RestrictionStorage,
        book::stops::StopError,
    },
};
use quorate_proto::v1::{self, Failure, FailureCode};
use quorate_service::metrics::{MetricDescriptor, Scrape};

use super::{off_runtime, refused, signed_document};
use crate::{
    clock,
    engine::governance::{Governance, stops::stop_failure},
};

const IN_FORCE: MetricDescriptor = MetricDescriptor::gauge(
    "restrictions",
    "Denies, limits, delays and block list parts in force in addition to the policy",
);
const LISTED: MetricDescriptor =
    MetricDescriptor::gauge("block_list_addresses", "Addresses on all block lists");

fn restriction_failure(error: &RestrictionError) -> Failure {
    let (code, hint) = match error {
        RestrictionError::Record(error) => {
            return refused(error).hint(
                "the restriction was not applied; it needs one guardian's signature or the quorum for a tightening",
            );
        }
        RestrictionError::Full { .. } => (
            FailureCode::Denied,
            "`quorate tighten lift` drafts a policy that frees space; a freeze still works",
        ),
        RestrictionError::Lifted => return stop_failure(StopError::Lifted),
        RestrictionError::Unknown(_) => {
            (FailureCode::Unknown, "`quorate policy show` lists the valid names")
        }
        _ => (FailureCode::NotAuthorised, "or tighten the policy itself"),
    };
    Failure::new(code, error.to_string()).hint(hint)
}

impl Governance {
    /// Stores a restriction durably and sends it to every connected node.
    ///
    /// # Errors
    /// Any refusal by the governance rules; `VERSION` if a node lacks one of its chains; or as
    /// [`Self::deliver_stop`]. A restriction that is already in force is sent again.
    pub(crate) async fn restrict(
        self: &Arc<Self>,
        request: v1::InstallPolicy,
    ) -> Result<v1::RestrictionAdded, Failure> {
        if !Restriction::is_one(&request.document) {
            let message = format!("a restriction begins with `{}`", restriction::FIRST_LINE);
            return Err(Failure::new(FailureCode::Malformed, message)
                .hint("save it as UTF-8 without a byte-order mark"));
        }
        let signed = signed_document(&request.document, &request.signatures)?;
        let record = RecordId::of_text(&signed.document);
        self.store_restriction(&record, &signed).await?;
        Ok(v1::RestrictionAdded {
            record: Bytes::copy_from_slice(record.as_bytes()),
            nodes: self.deliver_stop(GovernanceRecord::Policy(signed)).await?,
        })
    }

    async fn store_restriction(
        self: &Arc<Self>,
        id: &RecordId,
        signed: &SignedDocument,
    ) -> Result<(), Failure> {
        let _one_at_a_time = self.lock_administration().await;
        let now_ms = clock::now_ms();
        let before = self.records();
        let is_known = before.follows(id);
        let document = signed.clone();
        let after = off_runtime(move || {
            let after = before.with_restriction(&document, Moment::of_wall(now_ms));
            after.map_err(|error| restriction_failure(&error))
        })
        .await?;
        if is_known {
            return Ok(());
        }

        let now = Moment::of_wall(now_ms);
        if let Some(added) =
            after.restrictions(&now).find(|accepted| accepted.restriction.record == *id)
        {
            // A restriction is urgent, so it does not wait for offline nodes.
            let needed = OptionalFamilies::of_restriction(&added.restriction);
            let in_force = after.in_force(&now).map(Installed::document);
            self.check_chain_support(&needed, in_force, &BTreeSet::new())?;
        }

        self.record_sign_counts(&signed.signatures).await?;
        self.store_records(after, &[*id]).await?;
        let by = signed.signatures.first().map(|first| first.person());
        tracing::warn!(record = %id, by, "restriction accepted");
        Ok(())
    }

    pub(in crate::engine) fn report_restrictions(&self, scrape: &mut Scrape) {
        let records = self.records();
        let now = Moment::of_wall(clock::now_ms());
        let sizes = records.restrictions(&now).map(|accepted| accepted.takes);
        let total = sizes.fold(RestrictionStorage::default(), RestrictionStorage::and);
        scrape.put(&IN_FORCE, &[], total.restrictions);
        scrape.put(&LISTED, &[], total.addresses);
    }

    /// Returns the restrictions in force, except those in `have`, up to `max_bytes` in total.
    pub(crate) fn restrictions(
        &self,
        have: &BTreeSet<RecordId>,
        max_bytes: usize,
    ) -> Vec<v1::RestrictionInfo> {
        let state = self.policies.state();
        let now = Moment::of_wall(clock::now_ms());

        let mut infos = Vec::new();
        let mut size = 0_usize;
        for accepted in state.records.restrictions(&now) {
            let record = accepted.restriction.record;
            if have.contains(&record) {
                continue;
            }
            let Some(row) = state.rows.iter().find(|row| row.hash.as_ref() == record.as_bytes())
            else {
                continue;
            };

            let info = v1::RestrictionInfo {
                document: row.document.clone(),
                guardian: accepted.guardian.clone().unwrap_or_default(),
                since_ms: accepted.since_ms,
            };
            size = size.saturating_add(info.encoded_len());
            if size > max_bytes {
                break;
            }
            infos.push(info);
        }
        infos
    }
}
