//! Calls to java-tron's HTTP API. It omits fields with default values, and reports errors with HTTP
//! status 200.

use quorate_policy::{amount::Amount, chain::Chain};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::transaction::{TronAddress, balance_call};
use crate::rpc::{Endpoint, Endpoints, ErrorClass, RpcError};

/// The API of the latest block.
pub(super) const LATEST: &str = "wallet";
/// The API of the latest solidified block.
pub(super) const SOLID: &str = "walletsolidity";

const GENESIS_BLOCKS: [(&str, &str); 3] = [
    ("tron:mainnet", "00000000000000001ebf88508a03865c71d452e25f4d51194196a1d22b6653dc"),
    ("tron:nile", "0000000000000000d698d4192c56cb6be724a558448e2684802de4d6cd8690dc"),
    ("tron:shasta", "0000000000000000de1aa88295e1fcf982742f773e0419c5a9c134c994a9059e"),
];

/// A block header. Headers sort by height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Block {
    pub(super) number: u64,
    pub(super) id: [u8; 32],
    pub(super) timestamp_ms: u64,
}

/// An activated account.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AccountInfo {
    pub(super) sun: u64,
    pub(super) is_contract: bool,
}

/// The resources that an account can use without burning TRX.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Resources {
    pub(super) energy: u64,
    /// The free or the staked bandwidth, whichever is larger; a transaction cannot combine them.
    pub(super) bandwidth: u64,
}

/// The chain's prices, in sun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Prices {
    pub(super) energy: u64,
    pub(super) byte: u64,
    pub(super) memo: u64,
    pub(super) new_account: u64,
}

/// The result of a simulated call. A failure sorts first, so one endpoint cannot block a transfer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Simulation {
    Failed(String),
    Succeeded { energy: u64, output: Vec<u8> },
}

impl Simulation {
    /// Returns the number that a successful call has returned.
    pub(super) fn amount(&self) -> Option<Amount> {
        let Self::Succeeded { output, .. } = self else { return None };
        output.first_chunk().copied().map(Amount::from_be_bytes)
    }
}

/// The endpoints of a Tron network.
#[derive(Clone, Debug)]
pub(super) struct Node(Endpoints);

/// Calls one endpoint.
pub(super) async fn post<T: DeserializeOwned>(
    endpoint: &Endpoint,
    api: &str,
    method: &str,
    body: Value,
) -> Result<T, RpcError> {
    endpoint.post(&format!("{api}/{method}"), &body).await
}

/// Returns the header of the block with this number, or else of the latest one.
pub(super) async fn block(
    endpoint: &Endpoint,
    api: &str,
    number: Option<u64>,
) -> Result<Block, RpcError> {
    let body = match number {
        Some(number) => json!({"id_or_num": number.to_string(), "detail": false}),
        None => json!({"detail": false}),
    };
    let found: Value = post(endpoint, api, "getblock", body).await?;
    let field = |name| found.pointer("/block_header/raw_data")?.get(name)?.as_u64();
    let id = found.get("blockID").and_then(|id| hex::decode(id.as_str()?).ok()?.try_into().ok());
    let missing = || endpoint.invalid("a block is missing");
    // Only the genesis block omits these fields, which are zero there.
    let required = |name| match field(name) {
        Some(value) => Ok(value),
        None if number == Some(0) => Ok(0),
        None => Err(missing()),
    };
    Ok(Block {
        id: id.ok_or_else(missing)?,
        number: required("number")?,
        timestamp_ms: required("timestamp")?,
    })
}

pub(super) async fn identify(endpoint: Endpoint, chain: Chain) -> Result<bool, RpcError> {
    let genesis = hex::encode(block(&endpoint, LATEST, Some(0)).await?.id);
    Ok(GENESIS_BLOCKS.contains(&(chain.to_string().as_str(), genesis.as_str())))
}

/// A duplicate stays an error: with `trxCacheEnable`, a node also gives that answer for a transaction
/// that it has refused (java-tron, `Wallet.broadcastTransaction`).
pub(super) async fn broadcast(endpoint: Endpoint, signed: Vec<u8>) -> Result<(), RpcError> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Answer {
        result: bool,
        code: String,
        message: String,
    }
    let body = json!({"transaction": hex::encode(signed)});
    let answer: Answer = post(&endpoint, LATEST, "broadcasthex", body).await?;
    if !answer.result {
        return Err(endpoint.rejection(0, &format!("{}: {}", answer.code, answer.message)));
    }
    Ok(())
}

/// Runs a call at one endpoint without changing state.
pub(super) async fn simulate(
    endpoint: &Endpoint,
    api: &str,
    sender: TronAddress,
    contract: TronAddress,
    data: &[u8],
) -> Result<Simulation, RpcError> {
    let body = json!({"owner_address": sender.to_hex(), "contract_address": contract.to_hex(), "data": hex::encode(data)});
    simulation(endpoint, &post(endpoint, api, "triggerconstantcontract", body).await?)
}

/// Reads the answer to a simulation. Only the contract's own failure is a result.
fn simulation(endpoint: &Endpoint, found: &Value) -> Result<Simulation, RpcError> {
    let text = |path| found.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let bytes = |path| hex::decode(text(path)).unwrap_or_default();
    // A reverted call also has `result: true`.
    let has_run = found.pointer("/result/result").is_some_and(|result| *result == true);
    let message = bytes("/result/message");
    if has_run && text("/transaction/ret/0/ret") != "FAILED" && message.is_empty() {
        let output = bytes("/constant_result/0");
        return Ok(Simulation::Succeeded { energy: number_in(found, "energy_used"), output });
    }

    let cause = format!("{} {}", text("/result/code"), String::from_utf8_lossy(&message));
    let error = endpoint.rejection(0, cause.trim());
    match error.class() {
        ErrorClass::Unsupported => {
            Err(endpoint.invalid("simulations are off; set vm.supportConstant = true"))
        }
        class if class == ErrorClass::Busy || (!has_run && class.is_endpoint_fault()) => Err(error),
        _ => Ok(Simulation::Failed(error.to_string())),
    }
}

fn number_in(object: &Value, name: &str) -> u64 {
    object.get(name).and_then(Value::as_u64).unwrap_or(0)
}

impl Node {
    pub(super) const fn new(endpoints: Endpoints) -> Self {
        Self(endpoints)
    }

    pub(super) async fn height(&self) -> Result<u64, RpcError> {
        let read = |endpoint| async move { Ok(block(&endpoint, LATEST, None).await?.number) };
        self.0.ranked(read).await
    }

    /// Returns the highest solidified block that a quorum reaches. Its id and time are unverified.
    pub(super) async fn solid_head(&self) -> Result<Block, RpcError> {
        self.0.ranked(|endpoint| async move { block(&endpoint, SOLID, None).await }).await
    }

    pub(super) async fn solid_block(&self, number: u64) -> Result<Block, RpcError> {
        self.0.agreed(|endpoint| async move { block(&endpoint, SOLID, Some(number)).await }).await
    }

    /// Returns `None` for an address that has never received TRX.
    pub(super) async fn account(
        &self,
        address: TronAddress,
    ) -> Result<Option<AccountInfo>, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let body = json!({"address": address.to_hex()});
            let found: Value = post(&endpoint, LATEST, "getaccount", body).await?;
            Ok(found.get("address").map(|_| AccountInfo {
                sun: number_in(&found, "balance"),
                is_contract: found.get("type").is_some_and(|kind| kind == "Contract"),
            }))
        };
        self.0.ranked(read).await
    }

    pub(super) async fn resources(&self, address: TronAddress) -> Result<Resources, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let body = json!({"address": address.to_hex()});
            let found: Value = post(&endpoint, LATEST, "getaccountresource", body).await?;
            let left =
                |limit, used| number_in(&found, limit).saturating_sub(number_in(&found, used));
            Ok(Resources {
                energy: left("EnergyLimit", "EnergyUsed"),
                bandwidth: left("freeNetLimit", "freeNetUsed").max(left("NetLimit", "NetUsed")),
            })
        };
        self.0.ranked(read).await
    }

    pub(super) async fn prices(&self) -> Result<Prices, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let found: Value = post(&endpoint, LATEST, "getchainparameters", json!({})).await?;
            let price = |name: &str| {
                let mut all =
                    found.get("chainParameter").and_then(Value::as_array).into_iter().flatten();
                let parameter =
                    all.find(|parameter| parameter.get("key").is_some_and(|key| key == name));
                parameter.map_or(0, |parameter| number_in(parameter, "value"))
            };
            let new_account = price("getCreateNewAccountFeeInSystemContract");
            let prices = Prices {
                energy: price("getEnergyFee"),
                byte: price("getTransactionFee"),
                memo: price("getMemoFee"),
                new_account: new_account.saturating_add(price("getCreateAccountFee")),
            };
            if prices.energy == 0 {
                return Err(endpoint.invalid("no energy price"));
            }
            Ok(prices)
        };
        self.0.agreed(read).await
    }

    pub(super) async fn simulate(
        &self,
        sender: TronAddress,
        contract: TronAddress,
        data: &[u8],
    ) -> Result<Simulation, RpcError> {
        let run =
            |endpoint| async move { simulate(&endpoint, LATEST, sender, contract, data).await };
        self.0.ranked(run).await
    }

    /// Returns zero if the contract is not a token.
    pub(super) async fn token_balance(
        &self,
        token: TronAddress,
        owner: TronAddress,
    ) -> Result<Amount, RpcError> {
        let simulation = self.simulate(owner, token, &balance_call(owner)).await?;
        Ok(simulation.amount().unwrap_or(Amount::ZERO))
    }
}
