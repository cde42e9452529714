//! Runs a JSON-RPC method: has the cluster sign, answers itself, or asks the upstream node.

use std::time::Duration;

use alloy_primitives::{Address, Bytes};
use quorate_client::Released;
use quorate_policy::intent::SignedIntent;
use tokio::time::timeout;

use super::{
    account::Account,
    message::MessageCall,
    protocol::{Answer, Call, CallError, METHOD_NOT_FOUND, UNAUTHORIZED, UNSUPPORTED},
    signing::{Signer, call_digest, timed_out},
    transaction::TransactionCall,
    upstream::Upstream,
};

/// The methods that go to the upstream node unchanged. None uses that node's own accounts.
const FORWARDED: [&str; 24] = [
    "eth_blobBaseFee",
    "eth_blockNumber",
    "eth_call",
    "eth_createAccessList",
    "eth_estimateGas",
    "eth_feeHistory",
    "eth_gasPrice",
    "eth_getBalance",
    "eth_getBlockByHash",
    "eth_getBlockByNumber",
    "eth_getBlockReceipts",
    "eth_getCode",
    "eth_getLogs",
    "eth_getProof",
    "eth_getStorageAt",
    "eth_getTransactionByBlockNumberAndIndex",
    "eth_getTransactionByHash",
    "eth_getTransactionCount",
    "eth_getTransactionReceipt",
    "eth_maxPriorityFeePerGas",
    "eth_sendRawTransaction",
    "eth_simulateV1",
    "eth_syncing",
    "net_version",
];

const CLIENT_VERSION: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

pub(super) struct Methods {
    pub(super) chain_id: u64,
    pub(super) accounts: Vec<Account>,
    pub(super) upstream: Upstream,
    pub(super) signer: Signer,
    /// The time for which a call waits for its signature.
    pub(super) patience: Duration,
}

impl Methods {
    pub(super) async fn call(&self, call: Call) -> Result<Answer, CallError> {
        match call.method.as_str() {
            "eth_accounts" | "eth_requestAccounts" => Answer::of(&Vec::from_iter(
                self.accounts.iter().map(|account| &account.wallet.address),
            )),
            "eth_chainId" => Answer::of(&format!("{:#x}", self.chain_id)),
            "health_status" | "web3_clientVersion" => Answer::of(&CLIENT_VERSION),
            "eth_sendTransaction" => self.send_transaction(&call).await,
            "eth_signTransaction" => self.sign_transaction(&call).await,
            method if FORWARDED.contains(&method) => {
                let result = self.upstream.read(method, call.params()?).await?;
                Ok(Answer { result, call: None })
            }
            // viem tries this after some errors, and reports the first error only for this code.
            "wallet_sendTransaction" => Err(CallError::new(METHOD_NOT_FOUND, "method not found")),
            method => match MessageCall::new(&call)? {
                Some(message) => self.sign_message(message).await,
                None => Err(CallError::new(
                    UNSUPPORTED,
                    format_args!("method {method:.64} is not supported"),
                )),
            },
        }
    }

    fn account(&self, address: Address) -> Result<&Account, CallError> {
        self.accounts.iter().find(|account| account.address == address).ok_or_else(|| {
            let message = format!("unknown account {address}; eth_accounts lists the known ones");
            CallError::new(UNAUTHORIZED, message)
        })
    }

    async fn send_transaction(&self, call: &Call) -> Result<Answer, CallError> {
        let transaction = TransactionCall::new(call.param(0, "transaction")?, self.chain_id)?;
        let account = self.account(transaction.from)?;
        let sending = account.send(&self.upstream, &self.signer, &transaction);
        let outcome = timeout(self.patience, sending).await;
        let (hash, handle) = outcome.map_err(|_| timed_out(account.reserving_request()))??;
        Ok(Answer { call: Some(handle), ..Answer::of(&hash)? })
    }

    async fn sign_transaction(&self, call: &Call) -> Result<Answer, CallError> {
        let transaction = TransactionCall::new(call.param(0, "transaction")?, self.chain_id)?;
        let account = self.account(transaction.from)?;
        // The endpoint cannot allocate a nonce to a transaction that it does not send.
        let nonce =
            transaction.nonce.ok_or_else(|| CallError::invalid_params("nonce is missing"))?;
        let raw = transaction.unsigned(&self.upstream, nonce).await?;
        Answer::of(&Bytes::copy_from_slice(self.sign(account, &raw).await?.signed_tx()))
    }

    async fn sign_message(&self, message: MessageCall) -> Result<Answer, CallError> {
        let account = self.account(message.from)?;
        let raw = message.unsigned(&account.wallet)?;
        Answer::of(&self.sign(account, &raw).await?.message_signature())
    }

    /// Has exactly these bytes signed.
    async fn sign(&self, account: &Account, raw: &[u8]) -> Result<Released, CallError> {
        let digest = call_digest(&account.wallet, "sign", &[raw]);
        let signing = self.signer.sign(&account.wallet, digest, raw, &[], |_| ());
        let outcome = timeout(self.patience, signing).await;
        let released = outcome.map_err(|_| timed_out(self.signer.open_request(&digest)))??;

        let intent = SignedIntent::decode(&released.status().signed_intent);
        if !intent.is_ok_and(|signed| signed.intent().raw_tx == raw) {
            let error =
                CallError::internal("it has this call's idempotency key but other contents");
            return Err(error.of_request(released.status().id));
        }
        Ok(released)
    }
}
