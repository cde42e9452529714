//! The transaction in a call: its checks, and the gas and fees that the caller left out.

use alloy_consensus::{
    SignableTransaction, TxEip1559, TxEip2930, TxLegacy, transaction::RlpEcdsaDecodableTx,
};
use alloy_primitives::{Address, B256, Bytes, Signature, TxKind, U64, U256, keccak256};
use alloy_rpc_types_eth::TransactionRequest;
use serde_json::json;

use super::{
    protocol::{CallError, UNAUTHORIZED, UNSUPPORTED},
    upstream::Upstream,
};

/// The effect of a transaction: everything but its nonce, gas and fees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Effect {
    pub(super) to: Address,
    pub(super) value: U256,
    pub(super) data: Bytes,
}

impl Effect {
    pub(super) fn digest(&self) -> B256 {
        keccak256([self.to.as_slice(), &self.value.to_be_bytes::<32>(), &self.data].concat())
    }
}

/// The fees of an EIP-1559 transaction, per unit of gas.
struct DynamicFee {
    max: u128,
    priority: u128,
}

/// The checked parameter of `eth_sendTransaction` or `eth_signTransaction`.
#[derive(Debug)]
pub(super) struct TransactionCall {
    pub(super) from: Address,
    pub(super) effect: Effect,
    pub(super) nonce: Option<u64>,
    chain_id: u64,
    request: TransactionRequest,
}

impl TransactionCall {
    pub(super) fn new(request: TransactionRequest, chain_id: u64) -> Result<Self, CallError> {
        let unsupported = |what| CallError::new(UNSUPPORTED, format_args!("{what} not supported"));
        let from = request.from.ok_or_else(|| CallError::new(UNAUTHORIZED, "from is missing"))?;
        let Some(TxKind::Call(to)) = request.to else {
            return Err(unsupported("contract creation is"));
        };

        if request.blob_versioned_hashes.is_some()
            || request.sidecar.is_some()
            || request.max_fee_per_blob_gas.is_some()
            || request.authorization_list.is_some()
            || request.transaction_type.is_some_and(|kind| kind > 2)
        {
            return Err(unsupported("blobs, authorisations and transaction types above 2 are"));
        }
        if let Some(other) = request.chain_id
            && other != chain_id
        {
            let message = format!("chainId is {other}, but this endpoint serves chain {chain_id}");
            return Err(CallError::invalid_params(message));
        }

        let has_dynamic_fee =
            request.max_fee_per_gas.or(request.max_priority_fee_per_gas).is_some();
        if has_fixed_price(&request) && (has_dynamic_fee || request.transaction_type == Some(2)) {
            let message = "gasPrice and types 0 and 1 exclude the fee fields and type of EIP-1559";
            return Err(CallError::invalid_params(message));
        }

        let data = request.input.unique_input().map_err(CallError::invalid_params)?;
        let data = data.cloned().unwrap_or_default();
        let effect = Effect { to, value: request.value.unwrap_or_default(), data };
        Ok(Self { from, effect, nonce: request.nonce, chain_id, request })
    }

    /// Returns the bytes to sign. Given fields are never changed.
    pub(super) async fn unsigned(
        &self,
        upstream: &Upstream,
        nonce: u64,
    ) -> Result<Vec<u8>, CallError> {
        let request = &self.request;
        let chain_id = self.chain_id;
        let Effect { to, value, data: input } = self.effect.clone();
        let gas_limit = match request.gas {
            Some(gas) => gas,
            None => self.estimate_gas(upstream).await?,
        };

        let to = TxKind::Call(to);
        let access_list = request.access_list.clone().unwrap_or_default();
        if let Some(fee) = self.dynamic_fee(upstream).await? {
            let transaction = TxEip1559 {
                chain_id,
                nonce,
                gas_limit,
                max_fee_per_gas: fee.max,
                max_priority_fee_per_gas: fee.priority,
                to,
                value,
                access_list,
                input,
            };
            return Ok(transaction.encoded_for_signing());
        }

        let gas_price = match request.gas_price {
            Some(price) => price,
            None => upstream.price("eth_gasPrice").await?,
        };
        Ok(if request.transaction_type == Some(1) || !access_list.is_empty() {
            TxEip2930 { chain_id, nonce, gas_price, gas_limit, to, value, access_list, input }
                .encoded_for_signing()
        } else {
            TxLegacy { chain_id: Some(chain_id), nonce, gas_price, gas_limit, to, value, input }
                .encoded_for_signing()
        })
    }

    async fn estimate_gas(&self, upstream: &Upstream) -> Result<u64, CallError> {
        let Effect { to, value, data } = &self.effect;
        let mut call = json!({"from": self.from, "to": to, "value": value, "data": data});
        if let Some(list) = &self.request.access_list
            && let Some(fields) = call.as_object_mut()
        {
            fields.insert("accessList".to_owned(), json!(list));
        }
        Ok(upstream.read::<U64>("eth_estimateGas", json!([call])).await?.to())
    }

    /// Completes the given fees. Returns `None` if the transaction has a fixed gas price.
    async fn dynamic_fee(&self, upstream: &Upstream) -> Result<Option<DynamicFee>, CallError> {
        let request = &self.request;
        if has_fixed_price(request) {
            return Ok(None);
        }

        let given_max = request.max_fee_per_gas;
        let given_priority = request.max_priority_fee_per_gas;
        let base_fee = if given_max.is_none() { upstream.base_fee().await? } else { None };
        let is_requested =
            given_max.is_some() || given_priority.is_some() || request.transaction_type.is_some();
        // A chain without EIP-1559 has no base fee.
        if !is_requested && base_fee.is_none() {
            return Ok(None);
        }

        let priority = match given_priority {
            Some(priority) => priority,
            None => upstream
                .price("eth_maxPriorityFeePerGas")
                .await?
                .min(given_max.unwrap_or(u128::MAX)),
        };
        // Twice the base fee outlasts five full blocks.
        let suggested_max = base_fee.unwrap_or_default().saturating_mul(2).saturating_add(priority);
        Ok(Some(DynamicFee { max: given_max.unwrap_or(suggested_max), priority }))
    }

    /// Decodes a signed transaction, if it has this call's effect and this nonce.
    pub(super) fn decode_signed(&self, bytes: &[u8], nonce: u64) -> Option<SignedTransaction> {
        let signed = SignedTransaction::decode(bytes)?;
        if signed.nonce == nonce && signed.effect == self.effect { Some(signed) } else { None }
    }
}

/// Returns whether a request asks for a transaction from before EIP-1559.
const fn has_fixed_price(request: &TransactionRequest) -> bool {
    request.gas_price.is_some() || matches!(request.transaction_type, Some(0 | 1))
}

/// A signed transaction with its decoded fields.
#[derive(Clone, Debug)]
pub(super) struct SignedTransaction {
    pub(super) bytes: Bytes,
    pub(super) hash: B256,
    pub(super) nonce: u64,
    pub(super) effect: Effect,
    /// The bytes that were signed.
    pub(super) unsigned: Vec<u8>,
}

impl SignedTransaction {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.first()? {
            1 => Self::decode_as::<TxEip2930>(bytes),
            2 => Self::decode_as::<TxEip1559>(bytes),
            _ => Self::decode_as::<TxLegacy>(bytes),
        }
    }

    fn decode_as<T>(bytes: &[u8]) -> Option<Self>
    where
        T: RlpEcdsaDecodableTx + SignableTransaction<Signature>,
    {
        let signed = T::eip2718_decode(&mut &*bytes).ok()?;
        let inner = signed.tx();
        Some(Self {
            bytes: Bytes::copy_from_slice(bytes),
            hash: keccak256(bytes),
            nonce: inner.nonce(),
            effect: Effect { to: inner.to()?, value: inner.value(), data: inner.input().clone() },
            unsigned: inner.encoded_for_signing(),
        })
    }
}
