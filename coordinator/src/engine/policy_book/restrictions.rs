//! Restrictions: taking one in, listing those in force, and handing them to the nodes. They are stored among the policies, as version 0.

use std::{collections::BTreeSet, sync::Arc};

use policy::{
    document::restriction::{self, Restriction},
    governance::SignedDocument,
    records::{Moment, Record, RecordId, RestrictionError, Room},
};
use prost::{Message as _, bytes::Bytes};
use proto::{
    v1::{self, Failure, FailureCode, coordinator_frame},
    versions,
};
use service::metrics::{Figure, Scrape};

use super::{INSTALL_TIMEOUT, policy_row, refused, signed_document};
use crate::{
    api::LIST_BYTES,
    clock,
    engine::{Engine, expiry::Wake},
    error::from_store,
    links::Link,
};

const IN_FORCE: Figure = Figure::gauge(
    "restrictions",
    "Denies, limits, delays and parts of block lists that hold beside the policy",
);
const LISTED: Figure = Figure::gauge("block_list_addresses", "Addresses on all block lists");

fn not_taken(error: &RestrictionError) -> Failure {
    let (code, hint) = match error {
        RestrictionError::Record(error) => {
            return refused(error).hint(
                "nothing is restricted by it; a guardian signs one alone, people as for a tightening",
            );
        }
        RestrictionError::Full { .. } => (
            FailureCode::Denied,
            "`quorate tighten lift` drafts the policy that makes room; a freeze needs none",
        ),
        RestrictionError::Lifted => (FailureCode::Conflict, "give it another `issued`"),
        RestrictionError::Unknown(_) => {
            (FailureCode::Unknown, "`quorate policy show` has the names")
        }
        _ => (FailureCode::NotAuthorised, "or tighten the policy itself"),
    };
    Failure::new(code, error.to_string()).hint(hint)
}

impl Engine {
    /// Takes a restriction in, durably, and gives it to every connected node.
    ///
    /// # Errors
    /// What the records refuse; `VERSION` while a node could not follow it. One that is in force is handed on again and is no error.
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
        self.keep_restriction(&record, &signed).await?;
        // Without the turn for orders: a node that hangs must not let restrictions keep a freeze or a suspension waiting.
        Ok(v1::RestrictionAdded {
            record: Bytes::copy_from_slice(record.as_bytes()),
            nodes: self.give_policy(&request).await,
        })
    }

    async fn keep_restriction(
        &self,
        id: &RecordId,
        signed: &SignedDocument,
    ) -> Result<(), Failure> {
        let _one_at_a_time = self.admin.lock().await;
        let now_ms = clock::now_ms();
        let before = self.policies.records();
        let after = before.with_restriction(signed, Moment::of_wall(now_ms));
        let after = after.map_err(|error| not_taken(&error))?;
        if before.follows(id) {
            return Ok(());
        }
        if !self.has_defence(now_ms) {
            self.check_links(versions::DEFENCE, "restrictions")?;
        }
        self.note_sign_counts(&signed.signatures).await?;
        let row = policy_row(signed, restriction::VERSION, now_ms);
        let stored = self.store.add_policy(row.clone()).await;
        stored.map_err(from_store)?;
        self.policies.replace(after, Some(row));
        let by = signed.signatures.first().map(|first| first.person());
        tracing::warn!(record = %id, by, "restriction taken in");
        self.deadlines.add(now_ms, Wake::Everything);
        Ok(())
    }

    /// Whether something is in force that only builds with restrictions know.
    pub(super) fn has_defence(&self, now_ms: u64) -> bool {
        let (records, now) = (&self.policies.pages().records, Moment::of_wall(now_ms));
        let policy = records.in_force(&now);
        policy.is_some_and(|policy| policy.document().needs_defence_support())
            || records.restrictions(&now).next().is_some()
    }

    pub(in crate::engine) fn report_restrictions(&self, scrape: &mut Scrape) {
        let (pages, now) = (self.policies.pages(), Moment::of_wall(clock::now_ms()));
        let all = pages.records.restrictions(&now).map(|one| one.takes);
        let all = all.fold(Room::default(), Room::and);
        scrape.put(&IN_FORCE, &[], all.restrictions);
        scrape.put(&LISTED, &[], all.addresses);
    }

    /// The restrictions in force but these, as many as fit an answer.
    pub(crate) fn restrictions(&self, have: &BTreeSet<RecordId>) -> Vec<v1::RestrictionInfo> {
        let pages = self.policies.pages();
        let now = Moment::of_wall(clock::now_ms());
        let all = pages.records.restrictions(&now);
        let infos = all.filter_map(|one| {
            let record = Some(one.restriction.record).filter(|record| !have.contains(record))?;
            let mut rows = pages.rows.iter();
            let row = rows.find(|row| row.hash.as_ref() == record.as_bytes())?;
            Some(v1::RestrictionInfo {
                document: row.document.clone(),
                guardian: one.guardian.clone().unwrap_or_default(),
                since_ms: one.since_ms,
            })
        });
        let mut size = 0_usize;
        let fits = |info: &v1::RestrictionInfo| {
            size = size.saturating_add(info.encoded_len());
            size <= LIST_BYTES
        };
        infos.take_while(fits).collect()
    }

    /// Hands a node the restrictions that it has not testified to and can still judge itself: too few others may have them to testify.
    pub(super) async fn send_restrictions(&self, link: &Link) {
        if link.version() < versions::DEFENCE {
            return;
        }
        let (records, now_ms) = (self.policies.records(), clock::now_ms());
        let is_fresh = |signed: &SignedDocument| {
            let mut all = signed.signatures.iter();
            all.any(|one| now_ms < one.statement().common().expires_ms)
        };
        let due = records.records().filter(|(id, record, _)| {
            record.restriction().is_some_and(is_fresh) && !self.has_testified_to(link.index(), id)
        });
        let due: Vec<&Record> = due.map(|(_, record, _)| record).collect();
        for record in due {
            let sent = v1::Record::from(record);
            let frame = coordinator_frame::Body::InstallPolicy(v1::InstallPolicy {
                document: sent.document,
                signatures: sent.statements,
            });
            if let Err(error) = link.call(frame, INSTALL_TIMEOUT).await {
                tracing::warn!(node = link.index(), record = %record.id(), %error, "restriction not taken by the node");
            }
        }
    }

    fn has_testified_to(&self, node: u16, record: &RecordId) -> bool {
        let heard = self.heard();
        let said = heard.get(&node);
        said.is_some_and(|said| said.entries.contains_key(record))
    }
}
