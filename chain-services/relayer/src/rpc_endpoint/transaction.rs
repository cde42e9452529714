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
        if let Some(other) = request.chain_id.filter(|other| *other != chain_id) {
            let message = format!("chainId is {other}, but this endpoint serves chain {chain_id}");
            return Err(CallError::invalid_params(message));
        }

        let has_dynamic_fee =
            request.max_fee_per_gas.or(request.max_priority_fee_per_gas).is_some();
        let is_fixed =
            request.gas_price.is_some() || matches!(request.transaction_type, Some(0 | 1));
        if is_fixed && (has_dynamic_fee || request.transaction_type == Some(2)) {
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
        let (request, chain_id) = (&self.request, self.chain_id);
        let Effect { to, value, data: input } = self.effect.clone();
        let gas_limit = match request.gas {
            Some(gas) => gas,
            None => {
                let mut call = json!({"from": self.from, "to": to, "value": value, "data": input});
                if let (Some(call), Some(list)) = (call.as_object_mut(), &request.access_list) {
                    call.insert("accessList".to_owned(), json!(list));
                }
                upstream.read::<U64>("eth_estimateGas", json!([call])).await?.to()
            }
        };

        let (to, access_list) = (TxKind::Call(to), request.access_list.clone().unwrap_or_default());
        if let Some((max_fee_per_gas, max_priority_fee_per_gas)) =
            self.dynamic_fee(upstream).await?
        {
            let transaction = TxEip1559 {
                chain_id,
                nonce,
                gas_limit,
                max_fee_per_gas,
                max_priority_fee_per_gas,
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

    /// Returns the maximum fee and the priority fee, or `None` for a fixed gas price.
    async fn dynamic_fee(&self, upstream: &Upstream) -> Result<Option<(u128, u128)>, CallError> {
        let request = &self.request;
        if request.gas_price.is_some() || matches!(request.transaction_type, Some(0 | 1)) {
            return Ok(None);
        }
        let (max, tip) = (request.max_fee_per_gas, request.max_priority_fee_per_gas);
        let base_fee = if max.is_none() { upstream.base_fee().await? } else { None };
        if base_fee.or(max).or(tip).is_none() && request.transaction_type.is_none() {
            return Ok(None);
        }
        let tip = match tip {
            Some(tip) => tip,
            None => upstream.price("eth_maxPriorityFeePerGas").await?.min(max.unwrap_or(u128::MAX)),
        };
        // Twice the base fee outlasts five full blocks.
        let suggested = base_fee.unwrap_or_default().saturating_mul(2).saturating_add(tip);
        Ok(Some((max.unwrap_or(suggested), tip)))
    }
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
