//! Copies idempotency keys between nodes, for a node that is new or has lost its store.

use std::sync::Arc;

use quorate_core::id::NodeId;

use crate::codec::Reader;
use crate::engine::dialer::Dialer;
use crate::engine::identity::NodeIdentity;
use crate::engine::peers::Peers;
use crate::engine::shared::SharedState;
use crate::engine::state::requests::sync::{
    KeyBindings, KeyPage, decode_bindings, encode_key_page, encode_key_query, merge_keys,
};
use crate::failure::Refusal;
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
    pub(crate) async fn sync(&self) -> Result<(), Refusal> {
        let asked = {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.plan_key_sync(now)
        };
        let Some(asked) = asked else {
            return Ok(());
        };
        self.dialer.redial();
        for (node, from) in asked {
            self.peers.send_to_peer(&node, &encode_key_query(from));
        }
        self.finish_if_complete().await
    }

    /// Sends a peer one page of this node's idempotency keys.
    fn send_page(&self, to: NodeId, message: &[u8]) -> Result<(), Refusal> {
        let mut reader = Reader::new("question for names", message);
        let from = reader.u16().map_err(Refusal::malformed)?;
        reader.finish().map_err(Refusal::malformed)?;
        // Read before the page, so that the claim covers it.
        let knows = {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.knows_all_keys(now)
        };
        let page = self.state.store().page(Table::Names, from)?;
        self.peers.send_to_peer(&to, &encode_key_page(page, knows));
        Ok(())
    }

    /// Stores a page of a peer's idempotency keys, and requests the next until the last.
    async fn receive_page(&self, from: NodeId, message: Vec<u8>) -> Result<(), Refusal> {
        let KeyPage { knows, next, names } =
            KeyPage::decode(&message).map_err(Refusal::malformed)?;
        let Some(number) = self.local.roster.index(&from).map(|index| index.get()) else {
            return Ok(());
        };
        let is_expected = || {
            let mut state = self.state.lock();
            let now = state.now();
            now.is_ok_and(|now| state.expects_key_page(number, next, now))
        };
        // Check before waiting too, so that unsolicited pages cannot queue up.
        if !is_expected() {
            return Ok(());
        }
        let merging = self.merging.lock().await;
        if !is_expected() {
            return Ok(());
        }
        let bindings = decode_bindings(&names)?;
        self.state.lock().requests.set_incoming(bindings.clone());
        let stored = self.store_bindings(&bindings).await;
        self.state.lock().requests.set_incoming(KeyBindings::new());
        stored?;
        self.state.lock().requests.note_page(number, next, knows);
        drop(merging);
        if next != 0 {
            self.peers.send_to_peer(&from, &encode_key_query(next));
            return Ok(());
        }
        self.finish_if_complete().await
    }

    async fn store_bindings(&self, bindings: &KeyBindings) -> Result<(), Refusal> {
        // Lookups do not see queued rows, so wait for those first.
        self.state.commit_now(Vec::new()).await?;
        self.state.commit_now(merge_keys(bindings, self.state.store())?).await
    }

    /// Marks the sync as complete once enough nodes have sent all their keys.
    async fn finish_if_complete(&self) -> Result<(), Refusal> {
        let copied = {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.requests.finish_sync(&state.limits, state.keyring.lost_nodes(), now)
        };
        if copied.is_empty() {
            return Ok(());
        }
        self.state.commit_now(copied).await?;
        tracing::info!("idempotency key sync complete");
        Ok(())
    }

    /// Handles a peer's query for idempotency keys.
    pub(crate) fn on_query(&self, from: NodeId, question: &[u8]) {
        if let Err(refusal) = self.send_page(from, question) {
            tracing::warn!(peer = %from, %refusal, "failed to answer a peer's query for idempotency keys");
        }
    }

    /// Handles a page of a peer's idempotency keys in the background.
    pub(crate) fn on_page(self: &Arc<Self>, from: NodeId, told: &[u8]) {
        let (this, told) = (Arc::clone(self), told.to_vec());
        tokio::spawn(async move {
            if let Err(refusal) = this.receive_page(from, told).await {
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
