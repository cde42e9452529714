//! Calls to Solana's JSON-RPC API.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use quorate_policy::{
    chain::{Address, Chain},
    solana::{TokenProgram, assemble, associated_token_account},
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

use super::fees::MarketPrice;
use crate::rpc::{Answers, Endpoint, Endpoints, ErrorClass, RpcError, too_few};

pub(super) const CONFIRMED: &str = "confirmed";
pub(super) const FINALIZED: &str = "finalized";
/// The highest `maxSupportedTransactionVersion`. With a lower one, a node refuses every block that
/// has a later transaction, although accounts and balances look the same in all versions.
pub(super) const ANY_VERSION: u8 = u8::MAX;

const MAINNET_GENESIS: &str = "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d";
const DEVNET_GENESIS: &str = "EtWTRABZaYq6iMfeYKouRu166VU2xqa1wcaWoxPkrZBG";
pub(super) const TOKEN_PROGRAMS: [(&str, TokenProgram); 2] = [
    ("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA", TokenProgram::Token),
    ("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb", TokenProgram::Token2022),
];
/// The most addresses in one `getMultipleAccounts`.
pub(crate) const MAX_ACCOUNTS: usize = 100;
/// The offset of `decimals` in a mint, after its authority and supply.
const MINT_DECIMALS: usize = 44;
/// The offset of `amount` in a token account, after its mint and owner.
const TOKEN_AMOUNT: usize = 64;
const CLOCK_SYSVAR: &str = "SysvarC1ock11111111111111111111111111111111";
/// The offset of `unix_timestamp` in the clock, after four other 64-bit numbers.
const CLOCK_TIMESTAMP: usize = 32;

/// A result with the slot at which it was read.
#[derive(Deserialize)]
pub(super) struct AtSlot<T> {
    pub(super) context: Context,
    pub(super) value: T,
}

#[derive(Deserialize)]
pub(super) struct Context {
    pub(super) slot: u64,
}

/// An account that exists.
#[derive(Deserialize)]
pub(super) struct AccountInfo {
    pub(super) lamports: u64,
    owner: String,
    /// The data and the name of its encoding.
    data: (String, IgnoredAny),
}

/// A slot and its time according to the validators.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) slot: u64,
    pub(super) time_ms: u64,
}

/// A balance with the slot at which it was read. Balances sort by their amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Balance {
    pub(super) amount: u64,
    pub(super) slot: u64,
}

/// A token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mint {
    pub(super) address: Address,
    pub(super) program: TokenProgram,
    pub(super) decimals: u8,
}

/// The result of a simulation. A failure sorts first, so one endpoint cannot block a transfer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Simulation {
    Failed(String),
    Succeeded { units: u32 },
}

/// The endpoints of a Solana cluster.
#[derive(Clone, Debug)]
pub(super) struct Node(Endpoints);

impl AccountInfo {
    pub(super) fn token_program(&self) -> Option<TokenProgram> {
        TOKEN_PROGRAMS.iter().find(|(id, _)| *id == self.owner).map(|(_, program)| *program)
    }

    fn bytes_at<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        BASE64.decode(&self.data.0).ok()?.get(offset..)?.first_chunk().copied()
    }
}

pub(super) async fn identify(endpoint: Endpoint, chain: Chain) -> Result<bool, RpcError> {
    let genesis: String = endpoint.call("getGenesisHash", json!([])).await?;
    Ok(match genesis.as_str() {
        MAINNET_GENESIS => chain == Chain::SolanaMainnet,
        DEVNET_GENESIS => chain == Chain::SolanaDevnet,
        _ => chain == Chain::SolanaLocalnet,
    })
}

/// The endpoint simulates the transaction first, so one that would fail costs no fee.
pub(super) async fn broadcast(endpoint: Endpoint, signed: Vec<u8>) -> Result<(), RpcError> {
    let config = json!({"encoding": "base64", "preflightCommitment": CONFIRMED});
    match endpoint.call("sendTransaction", json!([BASE64.encode(signed), config])).await {
        Ok(IgnoredAny) => Ok(()),
        Err(error) if error.class() == ErrorClass::Duplicate => Ok(()),
        Err(error) => Err(error),
    }
}

/// Reads accounts from one endpoint. The slot is the lowest at which any of them was read.
pub(super) async fn accounts(
    endpoint: &Endpoint,
    addresses: &[Address],
    commitment: &str,
) -> Result<(Vec<Option<AccountInfo>>, u64), RpcError> {
    // Only the start of an account is needed, and others choose the size of theirs.
    let slice = json!({"offset": 0, "length": 128});
    let config = json!({"encoding": "base64", "commitment": commitment, "dataSlice": slice});

    let mut all = Vec::new();
    let mut slot = u64::MAX;
    for chunk in addresses.chunks(MAX_ACCOUNTS) {
        let names: Vec<String> = chunk.iter().map(Address::to_string).collect();
        let found: AtSlot<Vec<Option<AccountInfo>>> =
            endpoint.call("getMultipleAccounts", json!([names, config])).await?;
        check_count(endpoint, found.value.len(), chunk.len())?;
        slot = slot.min(found.context.slot);
        all.extend(found.value);
    }
    Ok((all, slot))
}

/// Returns the clock of an endpoint's latest finalized slot.
pub(super) async fn final_clock(endpoint: &Endpoint) -> Result<Clock, RpcError> {
    let address = Address::parse(CLOCK_SYSVAR).ok();
    let (mut found, slot) = accounts(endpoint, address.as_slice(), FINALIZED).await?;
    let timestamp = found.pop().flatten().and_then(|clock| clock.bytes_at(CLOCK_TIMESTAMP));
    let seconds = timestamp.and_then(|bytes| u64::try_from(i64::from_le_bytes(bytes)).ok());
    let malformed = || endpoint.invalid("malformed clock sysvar");
    Ok(Clock { slot, time_ms: seconds.ok_or_else(malformed)?.saturating_mul(1_000) })
}

pub(super) fn check_count(endpoint: &Endpoint, got: usize, asked: usize) -> Result<(), RpcError> {
    if got != asked {
        return Err(endpoint.invalid(format_args!("{got} results for {asked} items")));
    }
    Ok(())
}

pub(super) async fn is_blockhash_valid(
    endpoint: &Endpoint,
    blockhash: [u8; 32],
    commitment: &str,
) -> Result<AtSlot<bool>, RpcError> {
    let params = json!([bs58::encode(blockhash).into_string(), {"commitment": commitment}]);
    endpoint.call("isBlockhashValid", params).await
}

async fn account(
    endpoint: &Endpoint,
    address: Address,
) -> Result<(Option<AccountInfo>, u64), RpcError> {
    let (mut found, slot) = accounts(endpoint, &[address], CONFIRMED).await?;
    Ok((found.pop().flatten(), slot))
}

impl Node {
    pub(super) const fn new(endpoints: Endpoints) -> Self {
        Self(endpoints)
    }

    pub(super) async fn slot(&self, commitment: &str) -> Result<u64, RpcError> {
        let config = &json!([{"commitment": commitment}]);
        let read =
            |endpoint: Endpoint| async move { endpoint.call("getSlot", config.clone()).await };
        self.0.ranked(read).await
    }

    /// Returns the balance of an account.
    pub(super) async fn lamports(&self, address: Address) -> Result<Balance, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let (account, slot) = account(&endpoint, address).await?;
            Ok(Balance { amount: account.map_or(0, |account| account.lamports), slot })
        };
        self.0.ranked(read).await
    }

    /// Returns the balance of an owner's associated token account.
    pub(super) async fn tokens(&self, owner: Address, mint: Mint) -> Result<Balance, RpcError> {
        let address =
            associated_token_account(&owner, &mint.address, mint.program).unwrap_or(owner);
        let read = |endpoint: Endpoint| async move {
            let (account, slot) = account(&endpoint, address).await?;
            let amount = account.and_then(|account| account.bytes_at(TOKEN_AMOUNT));
            Ok(Balance { amount: amount.map_or(0, u64::from_le_bytes), slot })
        };
        self.0.ranked(read).await
    }

    /// Returns `None` if no token program owns the address.
    pub(super) async fn mint(&self, address: Address) -> Result<Option<Mint>, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let (account, _) = account(&endpoint, address).await?;
            Ok(account.and_then(|account| {
                let [decimals] = account.bytes_at(MINT_DECIMALS)?;
                Some(Mint { address, program: account.token_program()?, decimals })
            }))
        };
        self.0.agreed(read).await
    }

    /// Returns whether an address is a token account or a mint.
    pub(super) async fn is_owned_by_token_program(
        &self,
        address: Address,
    ) -> Result<bool, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let (account, _) = account(&endpoint, address).await?;
            Ok(account.is_some_and(|account| account.token_program().is_some()))
        };
        self.0.agreed(read).await
    }

    /// Returns the finalized balances of accounts.
    pub(super) async fn final_balances(&self, addresses: &[Address]) -> Result<Vec<u64>, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let (found, _) = accounts(&endpoint, addresses, FINALIZED).await?;
            Ok(found.iter().map(|found| found.as_ref().map_or(0, |info| info.lamports)).collect())
        };
        self.0.agreed(read).await
    }

    /// Returns a finalized blockhash, which every fork and every current endpoint has.
    pub(super) async fn blockhash(&self) -> Result<[u8; 32], RpcError> {
        #[derive(Deserialize)]
        struct Latest {
            blockhash: String,
        }
        let read = |endpoint: Endpoint| async move {
            let latest: AtSlot<Latest> =
                endpoint.call("getLatestBlockhash", json!([{"commitment": FINALIZED}])).await?;
            let blockhash = Address::parse(&latest.value.blockhash).ok();
            Ok((latest.context.slot, blockhash.and_then(|hash| hash.solana().copied())))
        };
        let Answers { values: mut offers, errors } = self.0.answers(read).await;
        if offers.is_empty() {
            return Err(too_few(0, 1, errors));
        }

        // The newest is tried first.
        offers.sort_unstable();
        // A false blockhash would use up one of the round's attempts.
        for blockhash in offers.into_iter().rev().filter_map(|(_, blockhash)| blockhash) {
            if self.is_valid(blockhash).await? {
                return Ok(blockhash);
            }
        }
        Err(RpcError::Unavailable("no endpoint has a blockhash that a quorum accepts".to_owned()))
    }

    /// Returns whether a quorum accepts a blockhash.
    pub(super) async fn is_valid(&self, blockhash: [u8; 32]) -> Result<bool, RpcError> {
        let read = |endpoint: Endpoint| async move {
            Ok(is_blockhash_valid(&endpoint, blockhash, CONFIRMED).await?.value)
        };
        self.0.ranked(read).await
    }

    /// Names no account, because the sender's own earlier offers would then keep the price up.
    pub(super) async fn market_price(&self, min_fee_rate: u64) -> Result<MarketPrice, RpcError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Sample {
            prioritization_fee: u64,
        }
        let read = |endpoint: Endpoint| async move {
            let samples: Vec<Sample> =
                endpoint.call("getRecentPrioritizationFees", json!([[]])).await?;
            let samples = samples.iter().map(|sample| sample.prioritization_fee).collect();
            Ok(MarketPrice::of(samples, min_fee_rate))
        };
        let Answers { values: views, errors } = self.0.answers(read).await;
        let quorum = self.0.quorum();
        MarketPrice::ranked(&views, quorum).ok_or_else(|| too_few(views.len(), quorum, errors))
    }

    /// Simulates an unsigned message with the latest blockhash.
    pub(super) async fn simulate(&self, message: &[u8]) -> Result<Simulation, RpcError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Outcome {
            err: Option<Value>,
            units_consumed: Option<u32>,
        }
        let config =
            json!({"encoding": "base64", "commitment": CONFIRMED, "replaceRecentBlockhash": true});
        let params = &json!([BASE64.encode(assemble(message, &[0; 64])), config]);
        let read = |endpoint: Endpoint| async move {
            let outcome: AtSlot<Outcome> =
                endpoint.call("simulateTransaction", params.clone()).await?;
            Ok(match outcome.value {
                Outcome { err: Some(error), .. } => Simulation::Failed(error.to_string()),
                Outcome { units_consumed, .. } => {
                    Simulation::Succeeded { units: units_consumed.unwrap_or(0) }
                }
            })
        };
        self.0.ranked(read).await
    }
}
