//! The signing requests of one peer that this host's callback has approved.
//!
//! A share answers only an item that [`Approvals::take`] has removed from this table. So each
//! approval yields at most one answer for each item, on the connection that asked for it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::{Arc, Mutex};

use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::sleep;
use tracing::{Instrument as _, Span};

use crate::message::{AttemptId, Body, ItemPosition, Proposal, Step};
use crate::node::log_refusal;
use crate::pair_link::PairLink;
use crate::{Error, Item, Request, lock};

struct Approval {
    key: String,
    /// Empty until the callback approves. A used item is `None`.
    items: Vec<Option<Item>>,
    span: Span,
    /// Dropping this ends the approval's task, and with it the callback.
    _task: oneshot::Sender<()>,
}

impl Drop for Approval {
    fn drop(&mut self) {
        let unused = self.items.iter().flatten().count();
        if unused > 0 {
            tracing::info!(parent: &self.span, unused, "approval ended with unsigned items");
        }
    }
}

/// This host's own copies of the items of one round.
#[derive(Clone)]
pub(crate) struct ApprovedItems {
    /// A name never refers to another key: the store neither removes nor overwrites one.
    pub(crate) key: String,
    pub(crate) items: Arc<[Item]>,
    /// The span of each item's request.
    pub(crate) spans: Vec<Span>,
}

/// By the nonce of the proposal.
#[derive(Default)]
pub(crate) struct Approvals(Mutex<BTreeMap<[u8; 16], Approval>>);

impl Approvals {
    /// Returns whether the approval existed.
    pub(crate) fn remove(&self, id: AttemptId) -> bool {
        lock(&self.0).remove(&id.nonce).is_some()
    }

    pub(crate) fn has_unused_item(&self, key: &str) -> bool {
        let is_unused = |approval: &Approval| approval.items.iter().any(Option::is_some);
        lock(&self.0).values().any(|approval| approval.key == key && is_unused(approval))
    }

    /// Uses up the items of a round. Fails if one is unknown, used, expired or of another key than
    /// the first; those before it then stay used.
    pub(crate) fn take(&self, positions: &[ItemPosition]) -> Option<ApprovedItems> {
        let mut approvals = lock(&self.0);
        let key = approvals.get(&positions.first()?.approval)?.key.clone();

        let mut items = Vec::new();
        let mut spans = Vec::new();
        for position in positions {
            let approval =
                approvals.get_mut(&position.approval).filter(|other| other.key == key)?;
            items.push(approval.items.get_mut(usize::from(position.index))?.take()?);
            spans.push(approval.span.clone());
        }
        Some(ApprovedItems { key, items: items.into(), spans })
    }

    fn grant(&self, id: AttemptId, request: &Request) {
        if let Some(approval) = lock(&self.0).get_mut(&id.nonce) {
            // The peer may have reused the id just now, so the key is set with the items.
            request.key().clone_into(&mut approval.key);
            approval.items = request.items().iter().cloned().map(Some).collect();
        }
    }
}

/// Runs the callback for the peer's proposal in a new task, which keeps `charge` until the approval
/// ends. The connection's buffer therefore bounds the waiting and the approved requests.
pub(crate) fn start(
    link: &Arc<PairLink>,
    id: AttemptId,
    proposal: Proposal,
    charge: OwnedSemaphorePermit,
) -> io::Result<()> {
    if proposal.request.is_ceremony() {
        return Err(io::Error::other("the peer proposed a ceremony outside a turn"));
    }
    let (task, removed) = oneshot::channel();
    let span = proposal.request.span();
    match lock(&link.approvals.0).entry(id.nonce) {
        Entry::Occupied(_) => return Err(io::Error::other("the peer repeated a proposal's id")),
        Entry::Vacant(entry) => {
            let span = span.clone();
            entry.insert(Approval { key: String::new(), items: Vec::new(), span, _task: task });
        }
    }

    let link = Arc::clone(link);
    let approval = async move {
        let _charge = charge;
        let result = tokio::select! {
            biased;
            _ = removed => return,
            () = link.closed() => return,
            result = approve_until_expiry(&link, id, &proposal) => result,
        };
        link.approvals.remove(id);
        if let Err(error) = result {
            log_refusal(&error);
            link.send(id, Body::cancel(Some(&error)));
        }
    };
    tokio::spawn(approval.instrument(span));
    Ok(())
}

async fn approve_until_expiry(
    link: &PairLink,
    id: AttemptId,
    proposal: &Proposal,
) -> Result<(), Error> {
    let node = &link.node;
    let request = &proposal.request;
    node.check(proposal)?;
    node.check_unblocked(request.key(), link.peer_id)?;
    let permit = node.callback_permits(link.peer)?.acquire().await;
    node.approve(request).await?;
    drop(permit);

    link.approvals.grant(id, request);
    link.send(id, Body::Step(Step::Approved));
    sleep(node.timeouts.approval()).await;
    Ok(())
}
