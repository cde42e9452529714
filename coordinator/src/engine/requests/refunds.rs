//! Giving back what a request took that ended without a signature after nodes had been asked.
//!
//! A part of a signature may have left any of them, so every member of the key has to say first that it gave none and never will. A node that
//! keeps limits and does not know the members waits for the word of all others. Who is away is asked again when it is back.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use prost::bytes::Bytes;
use quorate_policy::intent::SignedIntent;
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    link::Waiver,
    v1::{self, FailureCode, coordinator_frame, node_frame},
};

use super::Requests;
use crate::{
    clock,
    keys::Key,
    links::{CallError, Link},
    store::{RequestId, StoreError},
};

/// How long a node may take to store its word.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// What nodes say of a request.
enum Said {
    /// Nobody has signed it, and nobody will.
    Waived(Vec<Bytes>),
    /// This node may have given a part of a signature.
    MayBeSigned(u16),
    /// Not all of them can say.
    Unknown,
}

impl Requests {
    /// Removes outdated bookings, asks nodes for theirs, and goes on with what is to be given back.
    pub(super) async fn tend_books(self: Arc<Self>) {
        if let Err(error) = self.store.forget(clock::now_ms()).await {
            tracing::warn!(%error, "outdated bookings were not removed");
        }
        // A node that was asked and did not answer may have booked or not.
        self.ask_rooms(&self.policy_meters()).await;
        self.return_owed().await;
    }

    /// Gives back what can be given back now.
    pub(super) async fn return_owed(&self) {
        let _one_at_a_time = self.returning.lock().await;
        let owed = match self.store.owed(clock::now_ms()).await {
            Ok(owed) => owed,
            Err(error) => {
                tracing::warn!(%error, "what is to be given back could not be read");
                return;
            }
        };
        for id in owed {
            if let Err(error) = self.return_one(id).await {
                tracing::warn!(request = %id, %error, "what a request took was not given back");
            }
        }
    }

    async fn return_one(&self, id: RequestId) -> Result<(), StoreError> {
        let record = self.store.request(id).await?;
        let signed_intent = record.status.signed_intent;
        let damaged = StoreError::Damaged("a stored intent does not decode");
        let signed = SignedIntent::decode(&signed_intent).map_err(|_| damaged)?;
        let Some(key) = self.key_lifecycle.keys().get(&signed.intent().key_id) else {
            return Ok(());
        };
        match self.ask_everybody(id, &key, &signed_intent).await {
            Said::Unknown => Ok(()),
            Said::MayBeSigned(node) => {
                tracing::warn!(request = %id, node, "a request that failed may have been signed; its amount stays booked");
                self.store.keep(id, clock::now_ms()).await
            }
            Said::Waived(waivers) => {
                let kept = self.spread(id, waivers).await;
                let complete = self.store.give_back(id, kept, clock::now_ms()).await?;
                tracing::info!(request = %id, complete, "what a failed request took is given back");
                Ok(())
            }
        }
    }

    /// Asks every node for its word. Nobody is asked in vain while a member of the key is away.
    async fn ask_everybody(&self, id: RequestId, key: &Key, signed_intent: &Bytes) -> Said {
        let is_member = |link: &Link| key.package.index_of(&link.node()).is_some();
        let mut members = key.package.nodes().values();
        if !members.all(|node| self.links.by_node(node).is_some()) {
            return Said::Unknown;
        }
        let links = self.links.all();
        let waive = v1::Waive {
            signed_intent: signed_intent.clone(),
            sharing: Some(sharing_to_wire(sharing_of(&key.package))),
        };
        let asked = links.iter().map(|link| {
            let body = coordinator_frame::Body::Waive(waive.clone());
            async move { (link, link.call(body, NODE_TIMEOUT).await) }
        });
        let mut waivers = Vec::with_capacity(links.len());
        let mut all = true;
        for (link, answer) in join_all(asked).await {
            match answer {
                Ok(node_frame::Body::Waiver(answer)) if self.is_waiver(id, key, link, &answer) => {
                    waivers.push(answer.waiver);
                }
                Ok(_) => {
                    tracing::warn!(request = %id, node = link.index(), "dropped a waiver that does not hold");
                    all &= !is_member(link);
                }
                Err(CallError::Refused(failure)) if failure.code() == FailureCode::Conflict => {
                    return Said::MayBeSigned(link.index());
                }
                Err(error) => {
                    tracing::info!(request = %id, node = link.index(), %error, "no waiver from this node");
                    all &= !is_member(link);
                }
            }
        }
        if all { Said::Waived(waivers) } else { Said::Unknown }
    }

    /// Whether a waiver is this node's, for this request and the active sharing of its key, and signed.
    fn is_waiver(&self, id: RequestId, key: &Key, link: &Link, answer: &v1::Waiver) -> bool {
        let Some(waiver) = Waiver::decode(&answer.waiver) else {
            return false;
        };
        let member = self.links.roster().get(&link.node());
        let is_signed = member.is_some_and(|member| {
            let digest = waiver.digest(self.links.cluster_id());
            member.identity.verify(&digest, &waiver.signature)
        });
        waiver.intent == *id.as_bytes()
            && waiver.node_id == *link.node().as_bytes()
            && waiver.key_id == key.id()
            && waiver.sharing == key.place()
            && is_signed
    }

    /// Shows all waivers to every connected node. Until when each of them keeps something booked, zero for nothing.
    async fn spread(&self, id: RequestId, waivers: Vec<Bytes>) -> BTreeMap<u16, u64> {
        let give_back =
            v1::GiveBack { intent_digest: Bytes::copy_from_slice(id.as_bytes()), waivers };
        let links = self.links.all();
        let asked = links.iter().map(|link| {
            let body = coordinator_frame::Body::GiveBack(give_back.clone());
            async move { (link.index(), link.call(body, NODE_TIMEOUT).await) }
        });
        let mut kept = BTreeMap::new();
        for (node, answer) in join_all(asked).await {
            match answer {
                Ok(node_frame::Body::Kept(answer)) => {
                    kept.insert(node, answer.until_ms);
                }
                Ok(_) => tracing::warn!(request = %id, node, "an answer of the wrong kind"),
                Err(error) => {
                    tracing::warn!(request = %id, node, %error, "the node keeps what it has booked for now");
                }
            }
        }
        kept
    }
}
