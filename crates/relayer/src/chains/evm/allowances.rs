//! Finds and revokes the allowances of an address. Events only name candidates; the contracts'
//! current state decides.

use std::{
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
};

use alloy_primitives::{
    Address, Bytes, U256,
    aliases::{U48, U160},
};
use alloy_rpc_types_eth::BlockNumberOrTag;
use alloy_sol_types::{SolCall as _, SolEvent, sol};
use futures_util::{
    StreamExt as _,
    future::{BoxFuture, join_all},
    stream,
};
use quorate_client::admin::Wallet;
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset, Chain},
    document::Document,
    id::WalletId,
    internal::{deposit::wallet_id, watcher::PERMIT2},
    time::MAX_INSTANT_MS,
    transaction_hash::transaction_hash,
};
use serde_json::json;

use super::{
    chain::{ChainReader, Simulation, read},
    logs::{Log, LogScan},
    transaction::{Call, UnsignedTransaction, to_amount, to_u256},
};
use crate::{
    chains::{
        access::{ChainAccess, ChainError},
        rpc::{Endpoint, Endpoints, RpcError},
        tokens::known_tokens,
    },
    time::now_ms,
};

sol! {
    interface Erc20 {
        event Approval(address indexed owner, address indexed spender, uint256 amount);
        function allowance(address owner, address spender) returns (uint256);
        function approve(address spender, uint256 amount) returns (bool);
    }
    interface Collection {
        event ApprovalForAll(address indexed owner, address indexed operator, bool approved);
        function isApprovedForAll(address owner, address operator) returns (bool);
        function setApprovalForAll(address operator, bool approved);
    }
    interface Permit2 {
        event Approval(address indexed owner, address indexed token, address indexed spender, uint160 amount, uint48 expiration);
        event Permit(address indexed owner, address indexed token, address indexed spender, uint160 amount, uint48 expiration, uint48 nonce);
        function allowance(address owner, address token, address spender) returns (uint160 amount, uint48 expiration, uint48 nonce);
        function approve(address token, address spender, uint160 amount, uint48 expiration);
    }
}

/// The most candidates of tokens that the policy does not know. Spam tokens can forge any number.
const MAX_UNKNOWN: usize = 500;
const CONCURRENT_READS: usize = 4;

/// The mechanism of an allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standard {
    /// An ERC-20 allowance.
    Erc20,
    /// An allowance in the Permit2 contract.
    Permit2,
    /// An operator of an ERC-721 or ERC-1155 collection.
    Operator,
}

impl Standard {
    /// Returns its name in reports.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Erc20 => "erc20",
            Self::Permit2 => "permit2",
            Self::Operator => "operator",
        }
    }
}

/// A spender's right to take a wallet's tokens.
#[derive(Clone, Debug)]
pub struct Allowance {
    /// The mechanism.
    pub standard: Standard,
    /// The token or collection.
    pub token: ChainAddress,
    /// The account that can take them.
    pub spender: ChainAddress,
    /// The amount in base units; [`Amount::MAX`] if it is unlimited.
    pub amount: Amount,
    /// The end, in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// Whether the policy knows the token.
    pub is_known: bool,
    grant: Grant,
}

impl Allowance {
    pub(crate) fn id(&self) -> String {
        format!("{}-{}-{}", self.standard.as_str(), self.token, self.spender)
    }
}

/// The allowances at one block, those of known tokens first.
#[derive(Debug)]
pub struct AllowanceList {
    /// The block's height.
    pub block: u64,
    /// The allowances above zero that have not expired.
    pub allowances: Vec<Allowance>,
    /// The number of candidates of unknown tokens that were not read, at least.
    pub omitted: usize,
}

/// An unsigned transaction that revokes an allowance.
pub(crate) struct RevocationDraft<'a> {
    /// The selector of the sending wallet.
    pub(crate) wallet: &'a str,
    pub(crate) nonce: u64,
    pub(crate) raw_tx: Vec<u8>,
}

/// A candidate: an allowance that an event has named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Grant {
    standard: Standard,
    token: Address,
    spender: Address,
}

impl Grant {
    fn of(log: &Log) -> Option<Self> {
        let (standard, token, spender) = match *log.topics.as_slice() {
            [Erc20::Approval::SIGNATURE_HASH, _, spender] => {
                (Standard::Erc20, log.address, spender)
            }
            [Collection::ApprovalForAll::SIGNATURE_HASH, _, operator] => {
                (Standard::Operator, log.address, operator)
            }
            [
                Permit2::Approval::SIGNATURE_HASH | Permit2::Permit::SIGNATURE_HASH,
                _,
                token,
                spender,
            ] if log.address == PERMIT2 => (Standard::Permit2, Address::from_word(token), spender),
            _ => return None,
        };
        Some(Self { standard, token, spender: Address::from_word(spender) })
    }

    fn is_among(&self, tokens: &BTreeSet<Asset>) -> bool {
        tokens.contains(&Asset::Erc20(self.token.into_array()))
    }

    fn contract(self) -> Address {
        if self.standard == Standard::Permit2 { PERMIT2.into() } else { self.token }
    }

    /// Returns the amount and the expiry, in Unix seconds, according to one endpoint.
    async fn read(
        self,
        endpoint: Endpoint,
        owner: Address,
        height: u64,
    ) -> Result<(U256, u64), RpcError> {
        let Self { token, spender, .. } = self;
        let input = match self.standard {
            Standard::Erc20 => Erc20::allowanceCall { owner, spender }.abi_encode(),
            Standard::Permit2 => Permit2::allowanceCall { owner, token, spender }.abi_encode(),
            Standard::Operator => {
                Collection::isApprovedForAllCall { owner, operator: spender }.abi_encode()
            }
        };
        let output = read(&endpoint, self.contract(), input, height).await?.unwrap_or_default();
        let mut words = output.chunks_exact(32).map(U256::from_be_slice);
        let amount = words.next().unwrap_or_default();
        Ok(match self.standard {
            Standard::Erc20 => (amount, u64::MAX),
            Standard::Operator => (if amount.is_zero() { amount } else { U256::MAX }, u64::MAX),
            Standard::Permit2 => {
                let amount = if amount == U256::from(U160::MAX) { U256::MAX } else { amount };
                (amount, words.next().unwrap_or_default().saturating_to())
            }
        })
    }

    fn revocation(self) -> Call {
        let Self { token, spender, .. } = self;
        let input = match self.standard {
            Standard::Erc20 => Erc20::approveCall { spender, amount: U256::ZERO }.abi_encode(),
            Standard::Permit2 => {
                Permit2::approveCall { token, spender, amount: U160::ZERO, expiration: U48::ZERO }
                    .abi_encode()
            }
            Standard::Operator => {
                Collection::setApprovalForAllCall { operator: spender, approved: false }
                    .abi_encode()
            }
        };
        Call { to: self.contract(), value: U256::ZERO, input: input.into() }
    }
}

#[derive(Debug, Default)]
struct Candidates {
    known: BTreeSet<Grant>,
    unknown: BTreeSet<Grant>,
    has_overflowed: bool,
}

/// The allowances of one address of an EVM wallet.
#[derive(Debug)]
pub struct Allowances {
    wallet: Wallet,
    chain_id: u64,
    reader: ChainReader,
    scans: Vec<LogScan>,
    candidates: Mutex<Candidates>,
}

impl Allowances {
    /// Prepares to search the events from a block on; by default from the configured one.
    ///
    /// # Errors
    /// The wallet is not on an EVM chain, or that chain has no endpoint.
    pub fn open(
        wallet: Wallet,
        access: &ChainAccess,
        from_block: Option<u64>,
    ) -> Result<Self, ChainError> {
        let chain =
            Chain::parse(&wallet.chain).map_err(|it| ChainError::Invalid(it.to_string()))?;
        let (settings, endpoints) = access.open(chain)?;
        Self::new(wallet, endpoints, from_block.unwrap_or(settings.allowances_from_block))
    }

    pub(crate) fn new(
        wallet: Wallet,
        endpoints: Endpoints,
        from_block: u64,
    ) -> Result<Self, ChainError> {
        let (Ok(Chain::Ethereum(chain_id)), Ok(address)) =
            (Chain::parse(&wallet.chain), wallet.address.parse())
        else {
            let id = &wallet.id;
            return Err(ChainError::Invalid(format!("wallet {id} has no address on an EVM chain")));
        };
        let scans = endpoints.iter().map(|it| LogScan::new(it.clone(), from_block)).collect();
        let reader = ChainReader { endpoints, address, confirmations: None };
        Ok(Self { wallet, chain_id, reader, scans, candidates: Mutex::default() })
    }

    pub(crate) fn address(&self) -> &str {
        &self.wallet.address
    }

    /// Returns whether the address has code, which an EIP-7702 delegation gives it.
    pub(crate) async fn has_code(&self) -> Result<bool, RpcError> {
        let params = &json!([self.reader.address, "latest"]);
        let ask = |it: Endpoint| async move {
            Ok(!it.call::<Bytes>("eth_getCode", params.clone()).await?.is_empty())
        };
        self.reader.endpoints.ranked(ask).await
    }

    /// Adds the candidates of every endpoint, so that none can hide an allowance.
    async fn scan(
        &mut self,
        tokens: &BTreeSet<Asset>,
        last: u64,
        progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Result<(), RpcError> {
        let events = [
            Erc20::Approval::SIGNATURE_HASH,
            Collection::ApprovalForAll::SIGNATURE_HASH,
            Permit2::Approval::SIGNATURE_HASH,
            Permit2::Permit::SIGNATURE_HASH,
        ];
        let topics = json!([events, self.reader.address.into_word()]);
        let take = |logs: Vec<Log>, height| {
            let mut found = self.candidates.lock().unwrap_or_else(PoisonError::into_inner);
            for grant in logs.iter().filter_map(Grant::of) {
                // Only the owner can cause an event of Permit2.
                if grant.is_among(tokens) || grant.standard == Standard::Permit2 {
                    found.known.insert(grant);
                } else if found.unknown.len() < MAX_UNKNOWN {
                    found.unknown.insert(grant);
                } else {
                    found.has_overflowed |= !found.unknown.contains(&grant);
                }
            }
            progress(height, last);
        };
        let scans: Vec<_> =
            self.scans.iter_mut().map(|it| it.advance(&topics, last, &take)).collect();
        let (done, failed): (Vec<_>, Vec<_>) =
            join_all(scans).await.into_iter().partition(Result::is_ok);
        if done.len() >= self.reader.endpoints.quorum() {
            Ok(())
        } else {
            failed.into_iter().collect()
        }
    }

    /// Returns the current allowances. `progress` gets the last block searched and the newest one.
    ///
    /// # Errors
    /// Too few endpoints answer.
    pub fn list<'a>(
        &'a mut self,
        policy: &'a Document,
        progress: &'a (dyn Fn(u64, u64) + Sync),
    ) -> BoxFuture<'a, Result<AllowanceList, ChainError>> {
        Box::pin(async move {
            let (tokens, block) =
                (known_tokens(policy, Chain::Ethereum(self.chain_id)), self.reader.height().await?);
            self.scan(&tokens, block, progress).await?;
            let found = self.candidates.get_mut().unwrap_or_else(PoisonError::into_inner);
            let grants: Vec<Grant> = found.known.union(&found.unknown).copied().collect();
            let mut list = AllowanceList {
                block,
                allowances: Vec::new(),
                omitted: found.has_overflowed.into(),
            };
            let (endpoints, owner) = (&self.reader.endpoints, self.reader.address);
            let (known, unknown): (Vec<_>, Vec<_>) =
                grants.into_iter().partition(|it| it.is_among(&tokens));
            let read = |grant: Grant| async move {
                (grant, endpoints.ranked(move |it| grant.read(it, owner, block)).await)
            };
            let reads: Vec<_> = known.into_iter().chain(unknown).map(read).collect();
            let mut reads = stream::iter(reads).buffered(CONCURRENT_READS);
            while let Some((grant, state)) = reads.next().await {
                let is_known = grant.is_among(&tokens);
                let (amount, expires_s) = match state {
                    Err(_) if !is_known => {
                        list.omitted = list.omitted.saturating_add(1);
                        continue;
                    }
                    state => state?,
                };
                let expires_ms = expires_s.saturating_mul(1_000);
                if !amount.is_zero() && expires_ms >= now_ms() {
                    list.allowances.push(Allowance {
                        standard: grant.standard,
                        token: ChainAddress::Ethereum(grant.token.into_array()),
                        spender: ChainAddress::Ethereum(grant.spender.into_array()),
                        amount: to_amount(amount),
                        expires_ms: Some(expires_ms).filter(|ms| *ms <= MAX_INSTANT_MS),
                        is_known,
                        grant,
                    });
                }
            }
            Ok(list)
        })
    }

    /// Builds the transaction that revokes an allowance, within the wallet's `max_fee`.
    pub(crate) async fn draft_revocation(
        &self,
        policy: &Document,
        allowance: &Allowance,
    ) -> Result<RevocationDraft<'_>, ChainError> {
        let (reader, call) = (&self.reader, allowance.grant.revocation());
        let height = reader.height().await?;
        let gas = match reader.simulate(&call, height).await? {
            Simulation::Uses(gas) => gas.saturating_add(gas / 4),
            Simulation::Fails(cause) => {
                return Err(ChainError::Invalid(format!("the revocation would fail: {cause}")));
            }
        };
        let wallet = WalletId::parse(wallet_id(&self.wallet.id))
            .ok()
            .and_then(|id| policy.wallets().get(&id));
        let cap = wallet.and_then(|wallet| to_u256(wallet.max_fee).checked_div(U256::from(gas)));
        let fees =
            reader.market(height, 0).await?.offer(None, cap.unwrap_or_default().saturating_to());
        let too_high = "the fee would exceed the wallet's max_fee; try again when fees are lower";
        let fees = fees.ok_or_else(|| ChainError::Invalid(too_high.to_owned()))?;
        let nonce = reader.nonce(BlockNumberOrTag::Pending).await?;
        let raw_tx = UnsignedTransaction { nonce, gas, fees, call }.encode(self.chain_id);
        Ok(RevocationDraft { wallet: &self.wallet.id, nonce, raw_tx })
    }

    /// Broadcasts a signed revocation and returns its transaction hash.
    pub(crate) async fn broadcast(&self, signed: &[u8]) -> Result<String, RpcError> {
        self.reader.endpoints.any(|it| super::broadcast(it, signed.to_vec())).await?;
        Ok(transaction_hash(Chain::Ethereum(self.chain_id), signed).unwrap_or_default())
    }
}
