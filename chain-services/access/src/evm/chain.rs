//! Reads an EVM chain. No value rests on fewer endpoints than the quorum.

use alloy_primitives::{Address, B256, Bytes, TxKind, U64, U128, U256};
use alloy_rpc_types_eth::{BlockNumberOrTag, TransactionInput, TransactionRequest};
use alloy_sol_types::SolCall as _;
use quorate_policy::chain::Asset;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{json, value::RawValue};

use super::{
    fees::Market,
    fields,
    methods::EthClient,
    receipt_fee::FeeFields,
    transaction::{Call, UnsignedTransaction, balanceOfCall},
};
use crate::rpc::{Answers, Endpoint, Endpoints, ErrorClass, RpcError, reached_by, too_few};

// These types hold only the fields that all EVM chains share. Alloy's refuse the transaction types
// of rollups, and their equality would depend on fields in which honest nodes differ.

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Header {
    pub(super) hash: B256,
    pub(super) number: U64,
    base_fee_per_gas: Option<U128>,
    #[serde(default)]
    gas_limit: U256,
}

#[derive(Deserialize)]
struct Block {
    transactions: Vec<Box<RawValue>>,
}

/// A transaction. A field is `None` if it is missing, null or malformed.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MinedTransaction {
    pub(super) hash: B256,
    pub(super) from: Address,
    /// System transactions of rollups may have none.
    #[serde(default, deserialize_with = "fields::quantity")]
    nonce: Option<U256>,
    #[serde(default, deserialize_with = "fields::address")]
    to: Option<Address>,
    #[serde(default, deserialize_with = "fields::quantity")]
    value: Option<U256>,
    #[serde(default, deserialize_with = "fields::data")]
    input: Option<Bytes>,
    #[serde(default, deserialize_with = "fields::quantity")]
    gas: Option<U256>,
    #[serde(default, deserialize_with = "fields::quantity")]
    pub(super) gas_price: Option<U256>,
    #[serde(default, deserialize_with = "fields::quantity")]
    max_fee_per_gas: Option<U256>,
    #[serde(default, deserialize_with = "fields::quantity")]
    max_priority_fee_per_gas: Option<U256>,
}

impl MinedTransaction {
    pub(super) fn uses_nonce(&self, sender: Address, nonce: u64) -> bool {
        self.from == sender && self.nonce == Some(U256::from(nonce))
    }

    /// Returns whether it is certainly this transaction, with any signature.
    pub(super) fn is(&self, unsigned: &UnsignedTransaction) -> bool {
        let UnsignedTransaction { nonce, gas, fees, call } = unsigned;
        let max = Some(U256::from(fees.max));
        let has_fees = match fees.tip {
            Some(tip) => {
                self.max_fee_per_gas == max
                    && self.max_priority_fee_per_gas == Some(U256::from(tip))
            }
            None => self.gas_price == max,
        };
        has_fees
            && self.nonce == Some(U256::from(*nonce))
            && self.gas == Some(U256::from(*gas))
            && self.makes(call) == Some(true)
    }

    /// Returns whether it makes this call, or `None` if that depends on an unknown field.
    pub(super) fn makes(&self, call: &Call) -> Option<bool> {
        let matches = [
            self.to.map(|to| to == call.to),
            self.value.map(|value| value == call.value),
            self.input.as_ref().map(|input| *input == call.input),
        ];
        if matches.contains(&Some(false)) {
            return Some(false);
        }
        (!matches.contains(&None)).then_some(true)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Receipt {
    pub(super) transaction_hash: B256,
    pub(super) block_hash: B256,
    pub(super) block_number: U64,
    #[serde(deserialize_with = "fields::status")]
    pub(super) status: U64,
    #[serde(flatten)]
    fee_fields: FeeFields,
    /// The price of a legacy attempt, which receipts from before EIP-1559 omit.
    #[serde(skip)]
    pub(super) legacy_price: Option<U256>,
    pub(super) logs: Vec<Log>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Log {
    pub(super) address: Address,
    pub(super) topics: Vec<B256>,
    pub(super) data: Bytes,
}

impl Receipt {
    pub(super) fn fee(&self) -> U256 {
        self.fee_fields.without_blobs(self.legacy_price)
    }
}

/// The account at the highest block that a quorum has.
#[derive(Clone, Copy, Debug)]
pub(super) struct AccountHead {
    pub(super) height: u64,
    /// The lowest nonce that no mined transaction has used.
    pub(super) next_nonce: u64,
}

/// The result of simulating a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Simulation {
    Fails(String),
    Uses(u64),
}

/// The height of each endpoint's final block.
#[derive(Debug)]
pub(super) struct Finality {
    /// By the endpoint's name.
    heights: Vec<(String, u64)>,
    /// The highest block that is final at a quorum.
    pub(super) height: u64,
}

/// One account's view of the chain.
#[derive(Debug)]
pub(super) struct ChainReader {
    pub(super) endpoints: Endpoints,
    pub(super) address: Address,
    pub(super) confirmations: Option<u64>,
}

impl ChainReader {
    pub(super) async fn height(&self) -> Result<u64, RpcError> {
        height(&self.endpoints).await
    }

    pub(super) async fn head(&self) -> Result<AccountHead, RpcError> {
        let height = self.height().await?;
        Ok(AccountHead { height, next_nonce: self.nonce(height.into()).await? })
    }

    pub(super) async fn nonce(&self, block: BlockNumberOrTag) -> Result<u64, RpcError> {
        let address = self.address;
        let ask = |endpoint: Endpoint| async move {
            EthClient::new(&endpoint).transaction_count(address, block).await
        };
        self.endpoints.ranked(ask).await
    }

    /// Returns `None` for a contract that is not a token.
    pub(super) async fn balance(
        &self,
        asset: Asset,
        height: u64,
    ) -> Result<Option<U256>, RpcError> {
        self.balance_of(self.address, asset, height).await
    }

    pub(super) async fn balance_of(
        &self,
        owner: Address,
        asset: Asset,
        height: u64,
    ) -> Result<Option<U256>, RpcError> {
        let ask = |endpoint: Endpoint| async move {
            let Asset::Erc20(token) = asset else {
                return Ok(Some(EthClient::new(&endpoint).balance(owner, height).await?));
            };
            read_number(&endpoint, token.into(), balanceOfCall { owner }.abi_encode(), height).await
        };
        self.endpoints.ranked(ask).await
    }

    pub(super) async fn market(&self, height: u64, min_tip: u128) -> Result<Market, RpcError> {
        let base_fee = |endpoint: Endpoint| async move {
            Ok(header(&endpoint, height.into()).await?.base_fee_per_gas.map(|fee| fee.to::<u128>()))
        };
        let base_fee = self.endpoints.ranked(base_fee).await?;
        let tip = |endpoint: Endpoint| async move {
            let mut client = EthClient::new(&endpoint);
            if base_fee.is_some() {
                match client.max_priority_fee().await {
                    Err(RpcError::Rejected { .. }) => {}
                    answer => return answer,
                }
            }
            Ok(client.gas_price().await?.saturating_sub(base_fee.unwrap_or(0)))
        };
        Ok(Market { base_fee, tip: self.endpoints.ranked(tip).await?.max(min_tip) })
    }

    pub(super) async fn block_gas_limit(&self, height: u64) -> Result<u64, RpcError> {
        let ask = |endpoint: Endpoint| async move {
            Ok(header(&endpoint, height.into()).await?.gas_limit.saturating_to())
        };
        self.endpoints.ranked(ask).await
    }

    /// Runs a call without fees, so that it also works for an account without gas.
    pub(super) async fn simulate(&self, call: &Call, height: u64) -> Result<Simulation, RpcError> {
        let request = &request(Some(self.address), call);
        let ask = |endpoint: Endpoint| async move {
            match simulate_at(&endpoint, request, call, height).await {
                Err(RpcError::Rejected {
                    class: ErrorClass::Reverted | ErrorClass::InsufficientFunds,
                    message,
                    ..
                }) => Ok(Simulation::Fails(message)),
                answer => answer,
            }
        };
        self.endpoints.ranked(ask).await
    }

    pub(super) async fn estimate_gas(&self, call: &Call, height: u64) -> Result<u64, RpcError> {
        let request = &request(Some(self.address), call);
        let ask =
            |endpoint| async move { EthClient::new(&endpoint).estimate_gas(request, height).await };
        self.endpoints.ranked(ask).await
    }

    pub(super) async fn receipt(&self, hash: B256) -> Result<Option<Receipt>, RpcError> {
        let receipt: Option<Receipt> = self.by_hash("eth_getTransactionReceipt", hash).await?;
        Ok(receipt.filter(|receipt| receipt.transaction_hash == hash))
    }

    pub(super) async fn transaction(
        &self,
        hash: B256,
    ) -> Result<Option<MinedTransaction>, RpcError> {
        let found: Option<MinedTransaction> =
            self.by_hash("eth_getTransactionByHash", hash).await?;
        Ok(found.filter(|transaction| transaction.hash == hash))
    }

    async fn by_hash<T>(&self, method: &str, hash: B256) -> Result<Option<T>, RpcError>
    where
        T: DeserializeOwned + PartialEq + Send,
    {
        let ask = |endpoint: Endpoint| async move { endpoint.call(method, json!([hash])).await };
        self.endpoints.agreed(ask).await
    }

    pub(super) async fn block_hash(&self, height: u64) -> Result<B256, RpcError> {
        let ask = |endpoint| async move { Ok(header(&endpoint, height.into()).await?.hash) };
        self.endpoints.agreed(ask).await
    }

    pub(super) async fn finality(&self) -> Result<Finality, RpcError> {
        let confirmations = self.confirmations;
        let ask = |endpoint: Endpoint| async move {
            let height = match confirmations {
                Some(depth) => {
                    let newest = EthClient::new(&endpoint).block_number().await?;
                    newest.saturating_add(1).saturating_sub(depth)
                }
                None => header(&endpoint, BlockNumberOrTag::Finalized).await?.number.to(),
            };
            Ok((endpoint.name().to_owned(), height))
        };

        let Answers { values: heights, errors } = self.endpoints.answers(ask).await;
        let quorum = self.endpoints.quorum();
        if let Some(height) = reached_by(quorum, heights.iter().map(|(_, height)| *height)) {
            return Ok(Finality { heights, height });
        }

        let cause = match too_few(heights.len(), quorum, errors) {
            error @ RpcError::RateLimited(_) => return Err(error),
            error @ RpcError::Rejected { .. } => {
                format!("set `confirmations` if the chain has none ({error})")
            }
            error => error.to_string(),
        };
        Err(RpcError::Unavailable(format!("too few endpoints give a final block: {cause}")))
    }

    /// Returns the hash of a block on which a quorum agrees, counting only the endpoints at which
    /// it is final.
    pub(super) async fn final_hash(
        &self,
        finality: &Finality,
        height: u64,
    ) -> Result<B256, RpcError> {
        let ask = |endpoint: Endpoint| async move {
            let mut heights = finality.heights.iter();
            if !heights.any(|(name, last)| name == endpoint.name() && *last >= height) {
                return Err(RpcError::Unavailable(format!("{}: behind", endpoint.name())));
            }
            Ok(header(&endpoint, height.into()).await?.hash)
        };
        self.endpoints.agreed(ask).await
    }

    /// Finds the transaction that used a nonce, which must be mined at `head`. It needs the state of
    /// past blocks, and takes a logarithmic number of calls in their age.
    pub(super) async fn find_by_nonce(
        &self,
        nonce: u64,
        head: u64,
    ) -> Result<Option<MinedTransaction>, RpcError> {
        let mut used_at = head;
        let mut distance = 1_u64;
        let mut unused_at = loop {
            let height = used_at.saturating_sub(distance);
            if height == 0 || self.nonce(height.into()).await? <= nonce {
                break height;
            }
            used_at = height;
            distance = distance.saturating_mul(2);
        };

        while used_at.saturating_sub(unused_at) > 1 {
            let middle = unused_at.midpoint(used_at);
            if self.nonce(middle.into()).await? > nonce {
                used_at = middle;
            } else {
                unused_at = middle;
            }
        }

        let ask = |endpoint: Endpoint| async move {
            let mined = transactions(&endpoint, used_at).await?;
            Ok(mined.into_iter().find(|tx| tx.uses_nonce(self.address, nonce)))
        };
        self.endpoints.agreed(ask).await
    }
}

pub(super) async fn height(endpoints: &Endpoints) -> Result<u64, RpcError> {
    endpoints.ranked(|endpoint| async move { EthClient::new(&endpoint).block_number().await }).await
}

pub(super) async fn header(
    endpoint: &Endpoint,
    block: BlockNumberOrTag,
) -> Result<Header, RpcError> {
    let found: Option<Header> =
        endpoint.call("eth_getBlockByNumber", json!([block, false])).await?;
    found.ok_or_else(|| RpcError::Unavailable(format!("{}: no block {block}", endpoint.name())))
}

/// Returns the readable transactions of a block. A third party's must not hide the account's own.
pub(super) async fn transactions(
    endpoint: &Endpoint,
    height: u64,
) -> Result<Vec<MinedTransaction>, RpcError> {
    let params = json!([BlockNumberOrTag::Number(height), true]);
    let block: Block = endpoint.call("eth_getBlockByNumber", params).await?;
    Ok(block.transactions.iter().filter_map(|json| serde_json::from_str(json.get()).ok()).collect())
}

async fn simulate_at(
    endpoint: &Endpoint,
    request: &TransactionRequest,
    call: &Call,
    height: u64,
) -> Result<Simulation, RpcError> {
    let mut client = EthClient::new(endpoint);
    if !call.input.is_empty() {
        // Some tokens, such as USDT, return nothing.
        let output = client.call(request, height).await?;
        if !output.is_empty() && output.iter().all(|byte| *byte == 0) {
            return Ok(Simulation::Fails("the token returns false".to_owned()));
        }
    }
    Ok(Simulation::Uses(client.estimate_gas(request, height).await?))
}

/// Calls a function that returns one number. Returns `None` if it returns anything else.
pub(super) async fn read_number(
    endpoint: &Endpoint,
    to: Address,
    input: Vec<u8>,
    height: u64,
) -> Result<Option<U256>, RpcError> {
    let output = read(endpoint, to, input, height).await?;
    Ok(output.and_then(|output| output.first_chunk::<32>().map(|word| U256::from_be_bytes(*word))))
}

/// Calls a function without changing state. Returns `None` if it reverts.
pub(super) async fn read(
    endpoint: &Endpoint,
    to: Address,
    input: Vec<u8>,
    height: u64,
) -> Result<Option<Bytes>, RpcError> {
    let call = Call { to, value: U256::ZERO, input: input.into() };
    match EthClient::new(endpoint).call(&request(None, &call), height).await {
        Ok(output) => Ok(Some(output)),
        Err(error) if error.class() == ErrorClass::Reverted => Ok(None),
        Err(error) => Err(error),
    }
}

fn request(from: Option<Address>, call: &Call) -> TransactionRequest {
    TransactionRequest {
        from,
        to: Some(TxKind::Call(call.to)),
        value: Some(call.value),
        // Older nodes read only `data`, and Hardhat refuses a call that also has `input`.
        input: TransactionInput { input: None, data: Some(call.input.clone()) },
        ..TransactionRequest::default()
    }
}
