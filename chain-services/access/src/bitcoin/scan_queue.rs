//! Runs the scans of a chain's accounts in the background. One scan serves all that wait for it.

use std::sync::Arc;

use ::bitcoin::{Script, ScriptBuf};
use tokio::sync::{Mutex, oneshot};

use super::{
    coins::Coin,
    node::{BlockId, Node},
    scan::MAX_SCRIPTS,
};
use crate::rpc::RpcError;

type ScanResult = Result<(BlockId, Vec<Coin>), RpcError>;

/// Receives the confirmed coins of a script, and the block at which one endpoint read them.
pub(super) type PendingScan = oneshot::Receiver<ScanResult>;

/// A script that waits for a scan.
struct ScanRequest {
    script: ScriptBuf,
    earlier_scans: usize,
    reply: oneshot::Sender<ScanResult>,
}

/// The scripts of one chain that wait for a scan.
#[derive(Default)]
pub(super) struct ScanQueue {
    waiting: Mutex<Vec<ScanRequest>>,
    running: Mutex<()>,
}

impl ScanQueue {
    /// The number of the script's earlier scans selects the endpoint, so that one that lags or omits
    /// coins does not make them all.
    pub(super) fn request(
        self: Arc<Self>,
        node: Node,
        script: ScriptBuf,
        earlier_scans: usize,
    ) -> PendingScan {
        let (reply, result) = oneshot::channel();
        tokio::spawn(async move {
            self.waiting.lock().await.push(ScanRequest { script, earlier_scans, reply });
            self.scan_waiting(&node).await;
        });
        result
    }

    async fn scan_waiting(&self, node: &Node) {
        let _running = self.running.lock().await;
        let requests: Vec<_> =
            self.waiting.lock().await.extract_if(.., |_| true).take(MAX_SCRIPTS).collect();
        let Some(index) = requests.iter().map(|request| request.earlier_scans).max() else {
            return;
        };

        let scripts: Vec<&Script> =
            requests.iter().map(|request| request.script.as_script()).collect();
        let found = node.scan_from(index, &scripts).await;
        for ScanRequest { script, reply, .. } in requests {
            let result = match &found {
                Ok((block, coins)) => Ok((*block, coins.get(&script).cloned().unwrap_or_default())),
                Err(error) => Err(error.clone()),
            };
            let _unwanted = reply.send(result);
        }
    }
}
