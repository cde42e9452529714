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

    fn amount(&self, account: Option<&AccountData>) -> Option<u64> {
        let (account, Some(mint)) = (account?, token_address(self.asset)) else {
            return account.map(|it| it.lamports);
        };
        // An associated token account can be given to another owner, so its address is no proof.
        let data = BASE64.decode(&account.data.0).ok()?;
        let amount = data.strip_prefix(mint.solana()?)?.strip_prefix(self.owner.solana()?)?;
        amount.first_chunk().copied().map(u64::from_le_bytes)
    }
}

/// Reads at most [`MAX_ACCOUNTS`] balances in one call. Also returns their slot.
pub(super) async fn read_amounts(
    endpoint: &Endpoint,
    queries: &[BalanceQuery],
) -> Result<(u64, Vec<u64>), RpcError> {
    let names: Vec<String> = queries.iter().map(|it| it.account.to_string()).collect();
    let slice = json!({"offset": 0, "length": TOKEN_FIELDS});
    let config = json!({"encoding": "base64", "commitment": FINALIZED, "dataSlice": slice});
    let found: AtSlot<Vec<Option<AccountData>>> =
        endpoint.call("getMultipleAccounts", json!([names, config])).await?;
    check_count(endpoint, found.value.len(), queries.len())?;
    let amounts = queries.iter().zip(&found.value).map(|(it, data)| it.amount(data.as_ref()));
    Ok((found.context.slot, amounts.map(Option::unwrap_or_default).collect()))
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
        let (mut queries, mut is_read) = (Vec::new(), Vec::new());
        for query in pairs.iter().map(|pair| BalanceQuery::of(*pair, &programs)) {
            is_read.push(query.is_some());
            queries.extend(query);
        }
        let (mut slots, mut found) = (Vec::new(), Vec::new());
        for chunk in queries.chunks(MAX_ACCOUNTS) {
            let (slot, amounts) = read_amounts(&self.endpoint, chunk).await?;
            slots.push(slot);
            found.extend(amounts);
        }
        let heights = match slots.iter().min().zip(slots.iter().max()) {
            Some((first, last)) => *first..=*last,
            None => {
                let slot =
                    self.endpoint.call("getSlot", json!([{"commitment": FINALIZED}])).await?;
                slot..=slot
            }
        };
        let mut found = found.into_iter().map(Into::into);
        let amounts = is_read.into_iter().map(|it| it.then(|| found.next()).flatten()).collect();
        Ok(Reading { heights, hash: None, amounts })
    }

    /// Looks up the mints that are not known yet.
    async fn programs(&self, pairs: &[(Address, Asset)]) -> Result<MintPrograms, RpcError> {
        let known = || self.programs.lock();
        let mints: BTreeSet<Address> = pairs.iter().filter_map(|it| token_address(it.1)).collect();
        let new: Vec<Address> = mints.into_iter().filter(|it| !known().contains_key(it)).collect();
        let (accounts, _) = node::accounts(&self.endpoint, &new, FINALIZED).await?;
        let found = new.into_iter().zip(accounts);
        known().extend(found.filter_map(|(mint, it)| Some((mint, it?.token_program()?))));
        Ok(known().clone())
    }
}
