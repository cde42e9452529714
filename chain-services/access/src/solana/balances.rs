//! Reads finalized balances from one endpoint. Tokens count only in the associated token account,
//! because transfers spend no other.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use parking_lot::Mutex;
use quorate_policy::{
    chain::{Address, Asset, token_address},
    solana::{TokenProgram, associated_token_account},
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use super::node::{self, AtSlot, FINALIZED, MAX_ACCOUNTS, check_count};
use crate::{
    balances::Reading,
    rpc::{Endpoint, RpcError},
};

/// The length of the mint, owner and amount with which a token account starts.
const TOKEN_FIELDS: usize = 72;

/// The program that owns each mint.
pub(super) type MintPrograms = BTreeMap<Address, TokenProgram>;

#[derive(Deserialize)]
struct AccountData {
    lamports: u64,
    /// The data and the name of its encoding.
    data: (String, IgnoredAny),
}

/// The account that holds one asset of an owner.
pub(super) struct BalanceQuery {
    pub(super) owner: Address,
    pub(super) asset: Asset,
    account: Address,
}

impl BalanceQuery {
    /// Returns `None` for a token whose program is unknown.
    pub(super) fn of((owner, asset): (Address, Asset), programs: &MintPrograms) -> Option<Self> {
        let account = match token_address(asset) {
            Some(mint) => associated_token_account(&owner, &mint, *programs.get(&mint)?)?,
            None => owner,
        };
        Some(Self { owner, asset, account })
    }

    /// Returns `None` if the account does not hold the owner's asset.
    fn amount_in(&self, account: &AccountData) -> Option<u64> {
        let Some(mint) = token_address(self.asset) else { return Some(account.lamports) };

        // An associated token account can be given to another owner, so its address is no proof.
        let data = BASE64.decode(&account.data.0).ok()?;
        let amount = data.strip_prefix(mint.solana()?)?.strip_prefix(self.owner.solana()?)?;
        amount.first_chunk().copied().map(u64::from_le_bytes)
    }
}

/// The balances that one call has read.
pub(super) struct SlotBalances {
    pub(super) slot: u64,
    /// By owner and asset. A missing account counts as zero.
    pub(super) amounts: BTreeMap<(Address, Asset), u64>,
}

/// Reads at most [`MAX_ACCOUNTS`] balances in one call.
pub(super) async fn read_amounts(
    endpoint: &Endpoint,
    queries: &[BalanceQuery],
) -> Result<SlotBalances, RpcError> {
    let names: Vec<String> = queries.iter().map(|query| query.account.to_string()).collect();
    let slice = json!({"offset": 0, "length": TOKEN_FIELDS});
    let config = json!({"encoding": "base64", "commitment": FINALIZED, "dataSlice": slice});
    let found: AtSlot<Vec<Option<AccountData>>> =
        endpoint.call("getMultipleAccounts", json!([names, config])).await?;
    check_count(endpoint, found.value.len(), queries.len())?;

    let mut amounts = BTreeMap::new();
    for (query, account) in queries.iter().zip(found.value) {
        let amount = account.and_then(|account| query.amount_in(&account));
        amounts.insert((query.owner, query.asset), amount.unwrap_or(0));
    }
    Ok(SlotBalances { slot: found.context.slot, amounts })
}

/// Returns the mints of the tokens among these pairs.
pub(super) fn mints_of(pairs: &[(Address, Asset)]) -> BTreeSet<Address> {
    pairs.iter().filter_map(|(_, asset)| token_address(*asset)).collect()
}

/// The balances of a Solana cluster at one endpoint.
pub(crate) struct SolanaBalances {
    endpoint: Endpoint,
    programs: Mutex<MintPrograms>,
}

impl SolanaBalances {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, programs: Mutex::default() }
    }

    pub(crate) async fn read(&self, pairs: &[(Address, Asset)]) -> Result<Reading, RpcError> {
        let programs = self.programs(pairs).await?;
        let queries: Vec<BalanceQuery> =
            pairs.iter().filter_map(|pair| BalanceQuery::of(*pair, &programs)).collect();

        let mut slots = BTreeSet::new();
        let mut balances = BTreeMap::new();
        for chunk in queries.chunks(MAX_ACCOUNTS) {
            let found = read_amounts(&self.endpoint, chunk).await?;
            slots.insert(found.slot);
            balances.extend(found.amounts);
        }

        let heights = if let (Some(first), Some(last)) = (slots.first(), slots.last()) {
            *first..=*last
        } else {
            let slot = self.endpoint.call("getSlot", json!([{"commitment": FINALIZED}])).await?;
            slot..=slot
        };
        let amounts =
            pairs.iter().map(|pair| balances.get(pair).copied().map(Into::into)).collect();
        Ok(Reading { heights, hash: None, amounts })
    }

    /// Returns the programs of all known mints, after it has looked up the new ones.
    async fn programs(&self, pairs: &[(Address, Asset)]) -> Result<MintPrograms, RpcError> {
        let mut new_mints = Vec::from_iter(mints_of(pairs));
        new_mints.retain(|mint| !self.programs.lock().contains_key(mint));
        let (accounts, _) = node::accounts(&self.endpoint, &new_mints, FINALIZED).await?;

        let mut known = self.programs.lock();
        for (mint, account) in new_mints.into_iter().zip(accounts) {
            if let Some(program) = account.and_then(|account| account.token_program()) {
                known.insert(mint, program);
            }
        }
        Ok(known.clone())
    }
}
