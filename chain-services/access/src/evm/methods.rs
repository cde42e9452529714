//! The Ethereum JSON-RPC methods whose result is a single number or byte string.

use alloy_primitives::{Address, B256, Bytes, U64, U128, U256, hex};
use alloy_rpc_types_eth::{BlockNumberOrTag, TransactionRequest};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::value::{RawValue, to_raw_value};

use crate::rpc::{Endpoint, RpcError};

/// A sequence of calls to one endpoint. Its requests are numbered from zero.
pub(super) struct EthClient<'a> {
    endpoint: &'a Endpoint,
    next_id: u64,
}

#[derive(Serialize)]
struct Request {
    method: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    params: Option<Box<RawValue>>,
    id: u64,
    jsonrpc: &'static str,
}

impl<'a> EthClient<'a> {
    pub(super) const fn new(endpoint: &'a Endpoint) -> Self {
        Self { endpoint, next_id: 0 }
    }

    pub(super) async fn chain_id(&mut self) -> Result<u64, RpcError> {
        Ok(self.send::<U64>("eth_chainId", None).await?.to())
    }

    pub(super) async fn block_number(&mut self) -> Result<u64, RpcError> {
        Ok(self.send::<U64>("eth_blockNumber", None).await?.to())
    }

    pub(super) async fn gas_price(&mut self) -> Result<u128, RpcError> {
        Ok(self.send::<U128>("eth_gasPrice", None).await?.to())
    }

    pub(super) async fn max_priority_fee(&mut self) -> Result<u128, RpcError> {
        Ok(self.send::<U128>("eth_maxPriorityFeePerGas", None).await?.to())
    }

    pub(super) async fn transaction_count(
        &mut self,
        address: Address,
        block: BlockNumberOrTag,
    ) -> Result<u64, RpcError> {
        let params = encode(&(address, block))?;
        Ok(self.send::<U64>("eth_getTransactionCount", Some(params)).await?.to())
    }

    pub(super) async fn balance(&mut self, owner: Address, height: u64) -> Result<U256, RpcError> {
        let params = encode(&(owner, BlockNumberOrTag::Number(height)))?;
        self.send("eth_getBalance", Some(params)).await
    }

    pub(super) async fn call(
        &mut self,
        transaction: &TransactionRequest,
        height: u64,
    ) -> Result<Bytes, RpcError> {
        let params = encode(&(transaction, BlockNumberOrTag::Number(height)))?;
        self.send("eth_call", Some(params)).await
    }

    pub(super) async fn estimate_gas(
        &mut self,
        transaction: &TransactionRequest,
        height: u64,
    ) -> Result<u64, RpcError> {
        let params = encode(&(transaction, BlockNumberOrTag::Number(height)))?;
        Ok(self.send::<U64>("eth_estimateGas", Some(params)).await?.to())
    }

    pub(super) async fn send_raw_transaction(&mut self, signed: &[u8]) -> Result<B256, RpcError> {
        let params = encode(&[hex::encode_prefixed(signed)])?;
        self.send("eth_sendRawTransaction", Some(params)).await
    }

    async fn send<T: DeserializeOwned>(
        &mut self,
        method: &'static str,
        params: Option<Box<RawValue>>,
    ) -> Result<T, RpcError> {
        let request = encode(&Request { method, params, id: self.next_id, jsonrpc: "2.0" })?;
        self.next_id = self.next_id.saturating_add(1);
        let result = self.endpoint.json_rpc(request.get().to_owned()).await?;
        // The parser's error quotes the response, which may hold a credential.
        serde_json::from_str(result.get())
            .map_err(|_| RpcError::Invalid("the result has the wrong type".to_owned()))
    }
}

fn encode(value: &impl Serialize) -> Result<Box<RawValue>, RpcError> {
    to_raw_value(value)
        .map_err(|error| RpcError::Unavailable(format!("failed to encode the request: {error}")))
}

#[cfg(test)]
mod tests {
    use quorate_policy::chain::Address as ChainAddress;
    use serde_json::{Value, json};

    use super::*;
    use crate::scripted_chain;

    async fn endpoint(script: fn(&str, &Value) -> Value) -> Endpoint {
        let sender = ChainAddress::Ethereum([1; 20]);
        let account = scripted_chain::account("ethereum:1", (sender, &[]), script).await;
        account.endpoints.iter().next().expect("an endpoint").clone()
    }

    #[tokio::test]
    async fn each_method_sends_its_standard_parameters() {
        let endpoint = endpoint(|method, params| {
            let (expected, result) = match method {
                "eth_chainId" => (Value::Null, json!("0x1")),
                "eth_blockNumber" => (Value::Null, json!("0x2")),
                "eth_gasPrice" => (Value::Null, json!("0x3")),
                "eth_maxPriorityFeePerGas" => (Value::Null, json!("0x4")),
                "eth_getTransactionCount" => (json!([Address::ZERO, "pending"]), json!("0x5")),
                "eth_getBalance" => (json!([Address::ZERO, "0x10"]), json!("0x6")),
                "eth_call" => (json!([{"value": "0x1"}, "0x10"]), json!("0x07")),
                "eth_estimateGas" => (json!([{"value": "0x1"}, "0x10"]), json!("0x8")),
                "eth_sendRawTransaction" => (json!(["0x02ab"]), json!(B256::ZERO)),
                other => panic!("unexpected method {other}"),
            };
            assert_eq!(*params, expected, "{method}");
            result
        });
        let endpoint = endpoint.await;
        let mut client = EthClient::new(&endpoint);
        let transaction = TransactionRequest::default().value(U256::ONE);
        assert_eq!(client.chain_id().await, Ok(1));
        assert_eq!(client.block_number().await, Ok(2));
        assert_eq!(client.gas_price().await, Ok(3));
        assert_eq!(client.max_priority_fee().await, Ok(4));
        assert_eq!(client.transaction_count(Address::ZERO, BlockNumberOrTag::Pending).await, Ok(5));
        assert_eq!(client.balance(Address::ZERO, 16).await, Ok(U256::from(6)));
        assert_eq!(client.call(&transaction, 16).await, Ok(Bytes::from_static(&[7])));
        assert_eq!(client.estimate_gas(&transaction, 16).await, Ok(8));
        assert_eq!(client.send_raw_transaction(&[2, 0xab]).await, Ok(B256::ZERO));
    }

    #[tokio::test]
    async fn a_result_of_the_wrong_type_is_not_quoted() {
        let endpoint = endpoint(|_, _| json!("an API key")).await;
        let expected = RpcError::Invalid("the result has the wrong type".to_owned());
        assert_eq!(EthClient::new(&endpoint).block_number().await, Err(expected));
    }
}
