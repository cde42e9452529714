//! Copies idempotency keys between nodes, for a node that is new or has lost its store.
//!
//! A node can confirm that a request's idempotency key is unique only if it knows the earlier keys.
//! It therefore reads them page by page from the *quota holders*, the nodes that enforce the
//! limits. A *binding* ties one key to its request.

use std::sync::Arc;

use quorate_core::id::NodeId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::sync::wire::{KeyPage, KeyQuery};
use quorate_node_state::requests::sync::{KeyBindings, decode_bindings, merge_keys};

use crate::engine::dialer::Dialer;
use crate::engine::identity::NodeIdentity;
use crate::engine::peers::Peers;
use crate::engine::shared::SharedState;
use crate::store::Table;

/// Requests idempotency keys from peers, and answers their requests.
pub(crate) struct IdempotencySync {
    local: Arc<NodeIdentity>,
    peers: Arc<Peers>,
    dialer: Arc<Dialer>,
    state: Arc<SharedState>,
    /// Held while a page is merged, so that it sees the keys of every earlier page.
    merging: tokio::sync::Mutex<()>,
}

impl IdempotencySync {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        peers: &Arc<Peers>,
        dialer: &Arc<Dialer>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: Arc::clone(local),
            peers: Arc::clone(peers),
            dialer: Arc::clone(dialer),
            state: Arc::clone(state),
            merging: tokio::sync::Mutex::default(),
        })
    }

    /// Requests missing idempotency keys from the nodes that were quota holders before this one.
    pub(crate) async fn sync(&self) -> Result<(), NodeRefusal> {
        let queries = {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.plan_key_sync(now)
        };
        let Some(queries) = queries else {
            return Ok(());
        };

        self.dialer.redial();
        for (node, query) in queries {
            self.peers.send_to_peer(&node, &query.encode());
        }
        self.finish_if_complete().await
    }

    /// Sends a peer one page of this node's idempotency keys.
    fn send_page(&self, to: NodeId, message: &[u8]) -> Result<(), NodeRefusal> {
        let query = KeyQuery::decode(message).map_err(NodeRefusal::malformed)?;
        // Read before the page, so that the claim covers it.
        let knows_all_keys = {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.knows_all_keys(now)
        };
        let page = self.state.store().page(Table::Names, query.bucket)?;
        self.peers.send_to_peer(&to, &query.answer(page, knows_all_keys));
        Ok(())
    }

    /// Stores a page of a peer's idempotency keys, and requests the next until the last.
    async fn receive_page(&self, from: NodeId, message: Vec<u8>) -> Result<(), NodeRefusal> {
        let page = KeyPage::decode(&message).map_err(NodeRefusal::malformed)?;
        let Some(peer_index) = self.local.roster.index(&from).map(|index| index.get()) else {
            return Ok(());
        };

        let is_expected = || {
            let mut state = self.state.lock();
            let now = state.now();
            now.is_ok_and(|now| state.expects_key_page(peer_index, &page, now))
        };
        // Check before waiting too, so that unsolicited pages cannot queue up.
        if !is_expected() {
            return Ok(());
        }
        let merging = self.merging.lock().await;
        if !is_expected() {
            return Ok(());
        }

        let bindings = decode_bindings(&page.entries)?;
        self.state.lock().requests.set_incoming(bindings.clone());
        let stored = self.store_bindings(&bindings).await;
        self.state.lock().requests.set_incoming(KeyBindings::new());
        stored?;

        let next = {
            let mut state = self.state.lock();
            let now = state.now()?;
            // The sync may have restarted while the page was being stored.
            if !state.expects_key_page(peer_index, &page, now) {
                return Ok(());
            }
            state.requests.note_page(peer_index, &page);
            state.requests.next_query(peer_index)
        };
        drop(merging);

        if let Some(query) = next {
            self.peers.send_to_peer(&from, &query.encode());
            return Ok(());
        }
        self.finish_if_complete().await
    }

    async fn store_bindings(&self, bindings: &KeyBindings) -> Result<(), NodeRefusal> {
        // Lookups do not see queued rows, so wait for those first.
        self.state.commit_now(Vec::new()).await?;
        self.state.commit_now(merge_keys(bindings, self.state.store())?).await
    }

    /// Marks the sync as complete once enough nodes have sent all their keys.
    async fn finish_if_complete(&self) -> Result<(), NodeRefusal> {
        let copied = {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.requests.finish_sync(&state.limits, &state.keyring.lost_nodes(), now)
        };
        if copied.is_empty() {
            return Ok(());
        }
        self.state.commit_now(copied).await?;
        tracing::info!("idempotency key sync complete");
        Ok(())
    }

    /// Handles a peer's query for idempotency keys.
    pub(crate) fn on_query(&self, from: NodeId, message: &[u8]) {
        if let Err(refusal) = self.send_page(from, message) {
            tracing::warn!(peer = %from, %refusal, "failed to answer a peer's query for idempotency keys");
        }
    }

    /// Handles a page of a peer's idempotency keys in the background.
    pub(crate) fn on_page(self: &Arc<Self>, from: NodeId, message: &[u8]) {
        let this = Arc::clone(self);
        let message = message.to_vec();
        tokio::spawn(async move {
            if let Err(refusal) = this.receive_page(from, message).await {
                tracing::warn!(peer = %from, %refusal, "failed to store a peer's idempotency keys");
            }
        });
    }

    /// Runs [`Self::sync`] in the background.
    pub(crate) fn sync_in_background(self: &Arc<Self>) {
        let this = Arc::clone(self);
        tokio::spawn(async move {
            if let Err(refusal) = this.sync().await {
                tracing::warn!(%refusal, "failed to request idempotency keys from peers");
            }
        });
    }
}
