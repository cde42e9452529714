//! Shows what and whom restored and joining nodes wait for.

use quorate_client::Client;
use quorate_proto::{
    internal::states::{RecoveryStage, Stateful as _},
    v1::{NodeInfo, RecoveryWait},
};
use serde_json::{Value, json};

use crate::{fail::Fail, output::printable};

/// The most characters of a node's explanation that are shown.
const MAX_SHOWN: usize = 2_000;

/// Sanitises a node's explanation, which is longer than [`printable`] allows.
fn one_line(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_SHOWN).collect()
}

/// The waits of all connected nodes.
pub(crate) struct Waits(Vec<RecoveryWait>);

impl Waits {
    pub(crate) async fn fetch(client: &Client) -> Result<Self, Fail> {
        Ok(Self(client.recovery_waits().await?))
    }

    fn of(&self, node: &NodeInfo) -> impl Iterator<Item = &RecoveryWait> {
        self.0.iter().filter(|wait| wait.node == node.index)
    }

    /// The lines below a node's status.
    pub(crate) fn lines(&self, node: &NodeInfo) -> String {
        let lines = self.of(node).map(|wait| {
            let stage = match wait.state() {
                Some(RecoveryStage::Governance) => "stage 1 of 3, governance",
                Some(RecoveryStage::Sharing) => "stage 2 of 3, sharing",
                Some(RecoveryStage::IdempotencyKeys) => "stage 3 of 3, idempotency keys",
                None => &wait.stage,
            };
            let peers: Vec<String> = wait.peers.iter().map(|peer| format!("node {peer}")).collect();
            let peers = match peers.is_empty() {
                true => String::new(),
                false => format!(", waits for {}", peers.join(" and ")),
            };
            let (cause, remedy) = (one_line(&wait.cause), one_line(&wait.remedy));
            format!("  {}{peers}: {cause}\n    next: {remedy}\n", printable(stage))
        });
        lines.collect()
    }

    /// Adds the field `waits_for` to a node's JSON object.
    pub(crate) fn add_to(&self, mut object: Value, node: &NodeInfo) -> Value {
        let waits = self.of(node).map(|wait| {
            json!({"stage": wait.stage, "nodes": wait.peers, "cause": wait.cause, "remedy": wait.remedy})
        });
        if let Value::Object(fields) = &mut object {
            fields.insert("waits_for".to_owned(), waits.collect());
        }
        object
    }
}
