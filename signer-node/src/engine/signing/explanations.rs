//! Bounds the explanations that this node gives in the lifetime of a key.
//!
//! An *explanation* opens a signer's part of an ECDSA signature that failed to verify, so that the
//! cheater can be blamed. Each one weakens the key slightly, and a refresh does not undo that
//! (specification, 7.3 and 10.3).

use quorate_core::id::KeyId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::v1::FailureCode;

use crate::engine::shared::SharedState;
use crate::store::{Change, Table};

/// The most explanations for one key, over all its sharings and derived keys.
const MAX_EXPLANATIONS: u32 = 1_024;

/// The table of the counts. Its rows never expire, and earlier builds ignore unknown ones.
const TABLE: Table = Table::Replay;

/// The start of a count's row key. The key id follows, and the body is a big-endian `u32`.
const ROW_PREFIX: &[u8] = b"explanations/";

/// The stored number of explanations for each key.
#[derive(Default)]
pub(super) struct ExplanationCounts {
    /// Held from reading a count until the next one is durable.
    update: tokio::sync::Mutex<()>,
}

impl ExplanationCounts {
    /// Counts one explanation durably. The caller may release it only after this has succeeded.
    ///
    /// # Errors
    /// `Denied` once the key has had [`MAX_EXPLANATIONS`], and the store's errors.
    pub(super) async fn add(&self, state: &SharedState, key: &KeyId) -> Result<(), NodeRefusal> {
        let _guard = self.update.lock().await;
        let row = [ROW_PREFIX, key.as_bytes()].concat();
        let count = match state.store().lookup(TABLE, &row)? {
            Some(body) => body.try_into().map_or(MAX_EXPLANATIONS, u32::from_be_bytes),
            None => 0,
        };
        if count >= MAX_EXPLANATIONS {
            let message = format!(
                "this node has explained {MAX_EXPLANATIONS} invalid signatures of the key, and explains no more"
            );
            let hint = "the key still signs; find the node that causes invalid signatures";
            return Err(NodeRefusal::new(FailureCode::Denied, message, hint));
        }

        let body = count.saturating_add(1).to_be_bytes().to_vec();
        state.commit_now(vec![Change::Put { table: TABLE, key: row, body }]).await
    }
}
