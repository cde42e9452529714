//! Finds and revokes the allowances of a chain's wallets. Events only name candidates; the
//! contracts' current state decides.

mod scan;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use alloy_primitives::{
    Address, B256, Bytes, U256,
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
    ethereum::calls::token::PERMIT2,
    id::WalletId,
    time::MAX_INSTANT_MS,
    transaction_hash::transaction_hash,
    wallet_selector::wallet_id,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;

pub(super) use self::scan::approval_logs;
use self::scan::{ApprovalScan, OwnerScan, ScanRequest};
use super::{
    chain::{ChainReader, height, read},
    logs::Log,
    raw_account::draft,
    transaction::{Call, to_amount},
};
use crate::{
    access::{ChainAccess, ChainError},
    rpc::{Endpoint, Endpoints, Priority, RpcError},
    time::now_ms,
    tokens::known_tokens,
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

const APPROVAL_EVENTS: [B256; 4] = [
    Erc20::Approval::SIGNATURE_HASH,
    Collection::ApprovalForAll::SIGNATURE_HASH,
    Permit2::Approval::SIGNATURE_HASH,
    Permit2::Permit::SIGNATURE_HASH,
];
const CONCURRENT_READS: usize = 4;

/// The mechanism of an allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
    candidate: Candidate,
    /// The selector of the wallet.
    wallet: String,
    owner: Address,
}

impl Allowance {
    /// Returns a name that is unique among a wallet's allowances.
    pub fn id(&self) -> String {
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
    /// The number of candidates that were not read, at least.
    pub omitted: usize,
}

/// An unsigned transaction that revokes an allowance.
pub struct RevocationDraft<'a> {
    /// The selector of the sending wallet.
    pub wallet: &'a str,
    /// The transaction's nonce.
    pub nonce: u64,
    /// The signing payload.
    pub raw_tx: Vec<u8>,
}

/// An allowance that an event has named, and that may no longer exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Candidate {
    standard: Standard,
    token: Address,
    spender: Address,
}

impl Candidate {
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

    /// Returns the amount and the expiry, in Unix seconds, according to one endpoint. The
    /// highest values mean no limit.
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
        let mut words = output.as_chunks::<32>().0.iter().copied().map(U256::from_be_bytes);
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

/// The state of each search, by endpoint name and owner.
pub type SavedScans = BTreeMap<(String, [u8; 20]), OwnerScan>;

pub(super) fn owner_of(wallet: &Wallet) -> Result<Address, ChainError> {
    let invalid = |_| format!("wallet {} has no address on an EVM chain", wallet.id);
    wallet.address.parse().map_err(invalid).map_err(ChainError::Invalid)
}

/// The allowances of the wallets on one EVM chain.
#[derive(Debug)]
pub struct Allowances {
    chain_id: u64,
    endpoints: Endpoints,
    from_block: u64,
    /// Every endpoint is searched, so that none can hide an allowance.
    scans: Vec<ApprovalScan>,
}

impl Allowances {
    /// Prepares to search the events from a block on; by default from the configured one. Those of
    /// `wallets` that are on the chain share one search.
    pub fn open(
        chain: Chain,
        wallets: &[Wallet],
        access: &ChainAccess,
        from_block: Option<u64>,
    ) -> Result<Self, ChainError> {
        let (settings, endpoints) = access.open(chain)?;
        let from_block = from_block.unwrap_or(settings.allowances_from_block);
        let Some(mut found) = Self::new(chain, &endpoints, from_block) else {
            return Err(ChainError::Invalid(format!("{chain} is not an EVM chain")));
        };
        found.restore(wallets, SavedScans::new());
        Ok(found)
    }

    /// Returns `None` unless the chain is an EVM chain.
    pub fn new(chain: Chain, endpoints: &Endpoints, from_block: u64) -> Option<Self> {
        let Chain::Ethereum(chain_id) = chain else { return None };
        let endpoints = endpoints.with_priority(Priority::Search);
        let scans = endpoints.iter().cloned().map(ApprovalScan::new).collect();
        Some(Self { chain_id, endpoints, from_block, scans })
    }

    /// Returns the chain that is searched.
    pub const fn chain(&self) -> Chain {
        Chain::Ethereum(self.chain_id)
    }

    /// Sets the wallets that are searched, each from its saved position if it has one.
    pub fn restore(&mut self, wallets: &[Wallet], mut saved: SavedScans) {
        let own =
            wallets.iter().filter(|wallet| Chain::parse(&wallet.chain).ok() == Some(self.chain()));
        let owners: BTreeSet<Address> = own.filter_map(|wallet| owner_of(wallet).ok()).collect();
        for scan in &mut self.scans {
            let state = |owner: &Address| {
                let key = (scan.endpoint.name().to_owned(), owner.into_array());
                (*owner, saved.remove(&key).unwrap_or_default())
            };
            scan.owners = owners.iter().map(state).collect();
        }
    }

    /// Returns the state that [`Self::restore`] continues from.
    pub fn saved(&self) -> SavedScans {
        let mut saved = SavedScans::new();
        for scan in &self.scans {
            for (owner, state) in &scan.owners {
                saved.insert((scan.endpoint.name().to_owned(), owner.into_array()), state.clone());
            }
        }
        saved
    }

    /// Returns whether a wallet's address has code, which an EIP-7702 delegation gives it.
    pub async fn has_code(&self, wallet: &Wallet) -> Result<bool, ChainError> {
        let params = &json!([owner_of(wallet)?, "latest"]);
        let ask = |endpoint: Endpoint| async move {
            Ok(!endpoint.call::<Bytes>("eth_getCode", params.clone()).await?.is_empty())
        };
        Ok(self.endpoints.ranked(ask).await?)
    }

    /// Continues each endpoint's search up to the block that `last` gives for its name. Returns
    /// whether each one has arrived there.
    pub async fn search(
        &mut self,
        policy: &Document,
        last: &(dyn Fn(&str) -> u64 + Sync),
        deadline: Option<Instant>,
        progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Vec<Result<bool, RpcError>> {
        let tokens = &known_tokens(policy, self.chain());
        let request = ScanRequest { first: self.from_block, tokens, deadline, progress };
        let scans: Vec<_> = self
            .scans
            .iter_mut()
            .map(|scan| scan.advance(&request, last(scan.endpoint.name())))
            .collect();
        join_all(scans).await
    }

    fn scans_of(&self, wallet: &Wallet) -> impl Iterator<Item = &OwnerScan> {
        let owner = owner_of(wallet).ok();
        self.scans.iter().filter_map(move |scan| scan.owners.get(&owner?))
    }

    /// Returns whether a quorum of endpoints has searched a wallet's events up to a block.
    pub fn is_searched(&self, wallet: &Wallet, block: u64) -> bool {
        self.scans_of(wallet).filter(|scan| scan.next > block).count() >= self.endpoints.quorum()
    }

    /// Returns whether a known token has reported an approval of a wallet after a block.
    pub fn has_changed(&self, wallet: &Wallet, block: u64) -> bool {
        self.scans_of(wallet).any(|scan| scan.changed_at > block)
    }

    /// Returns a wallet's current allowances. `progress` gets the last block searched and the newest
    /// one.
    pub fn list<'a>(
        &'a mut self,
        wallet: &'a Wallet,
        policy: &'a Document,
        progress: &'a (dyn Fn(u64, u64) + Sync),
    ) -> BoxFuture<'a, Result<AllowanceList, ChainError>> {
        Box::pin(async move {
            let owner = owner_of(wallet)?;
            let block = height(&self.endpoints).await?;
            for scan in &mut self.scans {
                scan.owners.entry(owner).or_default();
            }

            let results = self.search(policy, &|_| block, None, progress).await;
            match results.into_iter().find_map(Result::err) {
                Some(error) if !self.is_searched(wallet, block) => Err(error.into()),
                _ => self.read(wallet, policy, block).await,
            }
        })
    }

    /// Reads the allowances that the search has found from their contracts.
    pub async fn read(
        &self,
        wallet: &Wallet,
        policy: &Document,
        block: u64,
    ) -> Result<AllowanceList, ChainError> {
        let owner = owner_of(wallet)?;
        let tokens = known_tokens(policy, self.chain());
        let candidates =
            self.scans_of(wallet).flat_map(|scan| scan.known.union(&scan.unknown)).copied();
        let mut candidates = Vec::from_iter(BTreeSet::from_iter(candidates));
        candidates.sort_by_key(|candidate| !candidate.is_among(&tokens));
        // The number of dropped candidates is unknown, so they count as one.
        let omitted = self.scans_of(wallet).any(|scan| scan.overflowed_with.is_some()).into();
        let mut list = AllowanceList { block, allowances: Vec::new(), omitted };

        let read = |candidate: Candidate| async move {
            let ask = move |endpoint| candidate.read(endpoint, owner, block);
            (candidate, self.endpoints.ranked(ask).await)
        };
        let reads: Vec<_> = candidates.into_iter().map(read).collect();
        let mut reads = stream::iter(reads).buffered(CONCURRENT_READS);

        while let Some((candidate, state)) = reads.next().await {
            let is_known = candidate.is_among(&tokens);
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
                    standard: candidate.standard,
                    token: ChainAddress::Ethereum(candidate.token.into_array()),
                    spender: ChainAddress::Ethereum(candidate.spender.into_array()),
                    amount: to_amount(amount),
                    expires_ms: Some(expires_ms).filter(|ms| *ms <= MAX_INSTANT_MS),
                    is_known,
                    candidate,
                    wallet: wallet.id.clone(),
                    owner,
                });
            }
        }
        Ok(list)
    }

    /// Builds the transaction that revokes an allowance, within the wallet's `max_fee`.
    pub async fn draft_revocation<'a>(
        &self,
        policy: &Document,
        allowance: &'a Allowance,
    ) -> Result<RevocationDraft<'a>, ChainError> {
        let selector = &allowance.wallet;
        let call = allowance.candidate.revocation();
        let endpoints = self.endpoints.with_priority(Priority::Tracking);
        let reader = ChainReader { endpoints, address: allowance.owner, confirmations: None };

        let wallet =
            WalletId::parse(wallet_id(selector)).ok().and_then(|id| policy.wallets().get(&id));
        let max_fee = wallet.map_or(Amount::ZERO, |wallet| wallet.max_fee);
        let nonce = reader.nonce(BlockNumberOrTag::Pending).await?;
        let transaction = draft(&reader, "revocation", call, nonce, max_fee).await?;
        let raw_tx = transaction.encode(self.chain_id);
        Ok(RevocationDraft { wallet: selector, nonce, raw_tx })
    }

    /// Broadcasts a signed revocation and returns its transaction hash.
    pub async fn broadcast(&self, signed: &[u8]) -> Result<String, RpcError> {
        self.endpoints.any(|endpoint| super::broadcast(endpoint, signed.to_vec())).await?;
        Ok(transaction_hash(self.chain(), signed).unwrap_or_default())
    }
}
