//! Shares `scantxoutset` calls among accounts. Bitcoin Core runs one at a time, and each takes
//! minutes on the main network, whatever the number of scripts.

use std::sync::Arc;

use ::bitcoin::{Script, ScriptBuf};
use tokio::sync::{Mutex, oneshot};

use super::{
    coins::Coin,
    node::{BlockId, Node},
};
use crate::chains::{driver::Account, rpc::RpcError, settings::ChainSettings};

/// The most scripts in one call.
pub(super) const MAX_SCRIPTS: usize = 10_000;

static WAITING: Mutex<Vec<ScanRequest>> = Mutex::const_new(Vec::new());
static RUNNING: Mutex<()> = Mutex::const_new(());

type ScanResult = Result<(BlockId, Vec<Coin>), RpcError>;

struct ScanRequest {
    /// Identifies the chain and its endpoints.
    settings: Arc<ChainSettings>,
    script: ScriptBuf,
    reply: oneshot::Sender<ScanResult>,
}

/// Returns the confirmed coins of a script according to one endpoint, and the block at which it read
/// them.
pub(super) async fn coins_of(account: &Account, script: &Script) -> ScanResult {
    let (reply, mut result) = oneshot::channel();
    let settings = Arc::clone(&account.settings);
    WAITING.lock().await.push(ScanRequest { settings, script: script.to_owned(), reply });
    loop {
        tokio::select! {
            biased;
            result = &mut result => {
                let interrupted = |_| RpcError::Unavailable("the scan was interrupted".to_owned());
                return result.map_err(interrupted)?;
            }
            _running = RUNNING.lock() => scan_waiting(account).await,
        }
    }
}

/// Answers the oldest requests for an account's chain.
async fn scan_waiting(account: &Account) {
    let is_same_chain = |it: &mut ScanRequest| Arc::ptr_eq(&it.settings, &account.settings);
    let requests: Vec<ScanRequest> =
        WAITING.lock().await.extract_if(.., is_same_chain).take(MAX_SCRIPTS).collect();
    if requests.is_empty() {
        return;
    }
    let scripts: Vec<&Script> = requests.iter().map(|it| it.script.as_script()).collect();
    let found = Node::new(account.endpoints.clone()).scan(&scripts).await;
    for ScanRequest { script, reply, .. } in requests {
        let result = match &found {
            Ok((block, coins)) => Ok((*block, coins.get(&script).cloned().unwrap_or_default())),
            Err(error) => Err(error.clone()),
        };
        let _unwanted = reply.send(result);
    }
}
