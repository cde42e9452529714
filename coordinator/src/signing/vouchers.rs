//! The round before the signature, where a request is more than its signers have room for: nodes with more room book parts of it, and give
//! their signed word for them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use prost::bytes::Bytes;
use quorate_policy::part::Part;
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    link::Voucher,
    v1::{self, FailureCode, coordinator_frame, node_frame},
};

use super::{Job, SILENT_MS, Signing, books_nothing};
use crate::{
    clock,
    keys::Key,
    links::{CallError, Link},
    store::bookings::Plan,
};

/// How long a node is waited for whose clock is behind, before it is asked again.
const CLOCK_PAUSES_MS: [u64; 5] = [50, 100, 200, 400, 800];

fn is_early(error: &CallError) -> bool {
    matches!(error, CallError::Refused(failure) if failure.code() == FailureCode::NotYet)
}

/// Nodes that did not vouch for what they were asked to book.
#[derive(Debug, Default)]
pub(crate) struct Lacking {
    /// Those that refused, and booked nothing for that.
    pub(crate) refused: BTreeSet<u16>,
    /// Those of them where a limit has no room.
    pub(crate) full: BTreeSet<u16>,
    /// Those that did not for other reasons: it is of no use to ask them again for this request at once.
    pub(crate) others: BTreeSet<u16>,
    /// What each of them said.
    pub(crate) reasons: Vec<String>,
}

/// What each node is to book.
fn by_node(plan: &Plan) -> BTreeMap<u16, Vec<v1::Part>> {
    let mut all: BTreeMap<u16, Vec<v1::Part>> = BTreeMap::new();
    for division in &plan.divisions {
        for (node, part) in &division.parts {
            all.entry(*node).or_default().push(v1::Part {
                meter: Some(meter_to_wire(&division.meter)),
                part: Bytes::copy_from_slice(&part.to_be_bytes()),
            });
        }
    }
    all
}

/// A meter as nodes are asked about it.
pub(crate) fn meter_to_wire(meter: &quorate_policy::meter::Meter) -> v1::Meter {
    v1::Meter {
        scope: meter.scope().to_owned(),
        window_ms: meter.window().as_ms(),
        requests: meter.counted() == quorate_policy::meter::Counted::Requests,
    }
}

impl Signing {
    /// Has the nodes of a plan book their parts, all at once.
    ///
    /// # Errors
    /// [`Lacking`], if not every one of them vouches. What the others have booked counts for the same request later on.
    pub(crate) async fn vouch(&self, job: &Job) -> Result<BTreeMap<u16, Bytes>, Lacking> {
        if !job.plan.vouched {
            return Ok(BTreeMap::new());
        }
        let asked = by_node(&job.plan).into_iter().map(|(node, parts)| {
            let link = self.links.get(node);
            async move {
                let answer = match &link {
                    Some(link) => self.ask_to_book(job, link, parts).await,
                    None => Err(CallError::Gone),
                };
                (node, link, answer)
            }
        });
        let (mut vouchers, mut lacking) = (BTreeMap::new(), Lacking::default());
        for (node, link, answer) in join_all(asked).await {
            match answer {
                Ok(Some(voucher)) => {
                    vouchers.insert(node, voucher);
                }
                Ok(None) => {
                    lacking.others.insert(node);
                    let reason = format!("node {node} did not vouch for its part");
                    lacking.reasons.push(reason);
                }
                Err(error) => {
                    tracing::info!(request = %job.id, node, %error, "no voucher from this node");
                    lacking.reasons.push(format!("node {node}: {error}"));
                    self.note_refusal(&mut lacking, (node, link.as_deref()), &job.key, &error);
                }
            }
        }
        if lacking.reasons.is_empty() { Ok(vouchers) } else { Err(lacking) }
    }

    fn note_refusal(
        &self,
        lacking: &mut Lacking,
        (node, link): (u16, Option<&Link>),
        key: &Key,
        error: &CallError,
    ) {
        if matches!(error, CallError::Refused(failure) if books_nothing(failure.code())) {
            lacking.refused.insert(node);
        }
        match error {
            CallError::Refused(failure) if failure.code() == FailureCode::Limit => {
                lacking.full.insert(node);
                return;
            }
            CallError::Refused(failure) if failure.code() == FailureCode::NeedCertificate => {
                self.note_behind(node, key);
            }
            CallError::Refused(_) => {}
            CallError::Busy
            | CallError::Gone
            | CallError::TimedOut
            | CallError::WrongKind
            | CallError::OtherVersion(_) => {
                if let Some(link) = link {
                    link.shun(clock::now_ms().saturating_add(SILENT_MS));
                }
            }
        }
        lacking.others.insert(node);
    }

    /// Asks one node; `None` if it answers without a voucher that holds.
    async fn ask_to_book(
        &self,
        job: &Job,
        link: &Arc<Link>,
        parts: Vec<v1::Part>,
    ) -> Result<Option<Bytes>, CallError> {
        let is_member = job.key.package.index_of(&link.node()).is_some();
        let announce = v1::Announce {
            signed_intent: job.signed_intent.clone(),
            approvals: job.approvals.clone(),
            receipts: job.receipts.clone(),
            replaced: job.replaced.clone(),
            sharing: Some(sharing_to_wire(sharing_of(&job.key.package))),
            parts,
            key: (!is_member).then(|| self.record_of(&job.key)),
        };
        let receipt = self.announce_until_ripe(link, announce).await?;
        if receipt.voucher.is_empty() {
            // Software of before this was asked of nodes.
            link.note_mute();
            return Ok(None);
        }
        let holds = self.holds(job, link, &receipt.voucher);
        if !holds {
            tracing::warn!(request = %job.id, node = link.index(), "dropped a voucher that does not hold");
        }
        Ok(holds.then_some(receipt.voucher))
    }

    /// Sends a request to be booked, again after a moment to a node whose clock is a little behind and for which a delay has not ended.
    async fn announce_until_ripe(
        &self,
        link: &Link,
        announce: v1::Announce,
    ) -> Result<v1::Receipt, CallError> {
        let mut pauses = CLOCK_PAUSES_MS.into_iter();
        loop {
            let body = coordinator_frame::Body::Announce(announce.clone());
            match link.call(body, self.config.answer_timeout).await {
                Ok(node_frame::Body::Receipt(receipt)) => return Ok(receipt),
                Ok(_) => return Err(CallError::WrongKind),
                Err(error) => match pauses.next() {
                    Some(pause_ms) if is_early(&error) => {
                        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                    }
                    _ => return Err(error),
                },
            }
        }
    }

    /// Whether a voucher is this node's, for this request and this sharing of its key, about all that it was asked to book, and signed.
    fn holds(&self, job: &Job, link: &Link, bytes: &[u8]) -> bool {
        let Some(voucher) = Voucher::decode(bytes) else {
            return false;
        };
        let package = &job.key.package;
        let identity = self.links.roster().get(&link.node());
        let is_signed = identity.is_some_and(|member| {
            let digest = voucher.digest(self.links.cluster_id());
            member.identity.verify(&digest, &voucher.signature)
        });
        let covers = job.plan.divisions.iter().all(|division| {
            let asked = division.parts.get(&link.index()).copied();
            asked.unwrap_or(Part::ZERO) <= voucher.part(&division.meter.digest())
        });
        voucher.intent == *job.id.as_bytes()
            && voucher.node_id == *link.node().as_bytes()
            && voucher.key_id == *package.key_id().as_bytes()
            && voucher.sharing == job.key.place()
            && covers
            && is_signed
    }

    /// The public side of a key, with the signatures of the members that are connected.
    pub(crate) fn record_of(&self, key: &Key) -> v1::KeyRecord {
        let name = key.id();
        let confirmations = self.links.all().into_iter().filter_map(|link| {
            let status = link.status()?;
            let state = status.keys.iter().find(|state| state.key_id.as_ref() == name)?;
            let signature = state.confirmation.clone();
            (!signature.is_empty())
                .then(|| v1::Confirmation { node: link.index().into(), signature })
        });
        v1::KeyRecord {
            name: key.row.name.clone(),
            package: key.package.encode().into(),
            confirmations: confirmations.collect(),
        }
    }
}
