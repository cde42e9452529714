//! Reads the movements of watched addresses from one endpoint's confirmed blocks.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    internal::watcher::split_solana_transaction,
    solana::{OPEN, with_blockhash},
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use super::node::{CONFIRMED, FINALIZED, TOKEN_PROGRAMS};
use crate::chains::{
    directory::Directory,
    movement::{Block, FinalityBasis, Head, Movement, MovementKind, fingerprint},
    rpc::{Endpoint, RpcError},
};

/// The most slots that one `getBlocksWithLimit` may be asked for here.
const MAX_SLOTS: u64 = 256;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccountsBlock {
    blockhash: String,
    previous_blockhash: String,
    parent_slot: u64,
    transactions: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    transaction: Accounts,
    meta: Balances,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Accounts {
    signatures: Vec<String>,
    account_keys: Vec<AccountKey>,
}

#[derive(Deserialize)]
struct AccountKey {
    pubkey: String,
    signer: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Balances {
    pre_balances: Vec<u64>,
    post_balances: Vec<u64>,
    pre_token_balances: Option<Vec<TokenBalance>>,
    post_token_balances: Option<Vec<TokenBalance>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TokenBalance {
    mint: String,
    owner: Option<String>,
    ui_token_amount: TokenAmount,
}

#[derive(Deserialize)]
struct TokenAmount {
    amount: String,
}

#[derive(Deserialize)]
struct EncodedTransaction {
    transaction: (String, IgnoredAny),
}

impl Entry {
    /// Returns whether it has all balances. Without them, a movement would go unnoticed.
    fn is_complete(&self) -> bool {
        let (keys, meta) = (&self.transaction.account_keys, &self.meta);
        let is_token_program =
            |key: &AccountKey| TOKEN_PROGRAMS.iter().any(|it| it.0 == key.pubkey);
        let has_tokens = meta.pre_token_balances.is_some() && meta.post_token_balances.is_some();
        [meta.pre_balances.len(), meta.post_balances.len()] == [keys.len(); 2]
            && (has_tokens || !keys.iter().any(is_token_program))
    }
}

fn address(text: &str) -> Option<Address> {
    let mut bytes = [0; 32];
    (bs58::decode(text).onto(&mut bytes).ok()? == bytes.len()).then_some(Address::Solana(bytes))
}

/// The change of each owner's coins and known tokens in one transaction.
struct Changes(BTreeMap<(Asset, Address), i128>);

impl Changes {
    fn of(entry: &Entry, keys: &[Option<Address>], directory: &Directory) -> Self {
        let mut changes = BTreeMap::<_, i128>::new();
        let mut add = |asset, owner, change: i128| {
            let total = changes.entry((asset, owner)).or_default();
            *total = total.saturating_add(change);
        };
        let Balances { pre_balances, post_balances, pre_token_balances, post_token_balances } =
            &entry.meta;
        for ((key, before), after) in keys.iter().zip(pre_balances).zip(post_balances) {
            if let Some(key) = key.filter(|_| before != after) {
                add(Asset::Native, key, i128::from(*after).saturating_sub((*before).into()));
            }
        }
        let read = |it: &TokenBalance| {
            let asset = Asset::SplMint(*address(&it.mint)?.solana()?);
            let owner = address(it.owner.as_ref().filter(|_| directory.tokens.contains(&asset))?)?;
            Some((asset, owner, i128::from(it.ui_token_amount.amount.parse::<u64>().ok()?)))
        };
        for (balances, sign) in [(pre_token_balances, -1), (post_token_balances, 1)] {
            for (asset, owner, amount) in balances.iter().flatten().filter_map(read) {
                add(asset, owner, amount.saturating_mul(sign));
            }
        }
        changes.retain(|_, change| *change != 0);
        Self(changes)
    }

    /// Returns the owners who gained an asset, or who lost it.
    fn owners(&self, asset: Asset, has_gained: bool) -> impl Iterator<Item = Address> {
        let found = self
            .0
            .iter()
            .filter(move |((own, _), it)| *own == asset && it.is_positive() == has_gained);
        found.map(|((_, owner), _)| *owner)
    }
}

fn amount(change: i128) -> Amount {
    u64::try_from(change.unsigned_abs()).unwrap_or(u64::MAX).into()
}

/// The blocks of a Solana cluster at one endpoint. A block's height is its slot.
pub(crate) struct SolanaBlocks(Endpoint);

impl SolanaBlocks {
    pub(crate) const fn new(endpoint: Endpoint) -> Self {
        Self(endpoint)
    }

    pub(crate) async fn head(&self) -> Result<Head, RpcError> {
        let final_height = self.0.call("getSlot", json!([{"commitment": FINALIZED}])).await?;
        let height = self.0.call("getSlot", json!([{"commitment": CONFIRMED}])).await?;
        Ok(Head { height, hash: None, final_height, finality: FinalityBasis::Height })
    }

    /// Returns the first slots from `first` on that have a block, however many were skipped.
    pub(crate) async fn slots(&self, first: u64, last: u64) -> Result<Vec<u64>, RpcError> {
        let count = last.saturating_sub(first).saturating_add(1).min(MAX_SLOTS);
        let params = json!([first, count, {"commitment": CONFIRMED}]);
        let slots: Vec<u64> = self.0.call("getBlocksWithLimit", params).await?;
        let is_valid = slots.is_sorted_by(|a, b| a < b)
            && slots.first().is_none_or(|slot| *slot >= first)
            && u64::try_from(slots.len()).is_ok_and(|len| len <= count);
        if is_valid { Ok(slots) } else { Err(self.0.invalid("malformed list of blocks")) }
    }

    pub(crate) async fn block(&self, slot: u64, directory: &Directory) -> Result<Block, RpcError> {
        let config = json!({
            "commitment": CONFIRMED,
            "encoding": "json",
            "transactionDetails": "accounts",
            "rewards": false,
            "maxSupportedTransactionVersion": 1,
        });
        let block: AccountsBlock = self.0.call("getBlock", json!([slot, config])).await?;
        if !block.transactions.iter().all(Entry::is_complete) {
            return Err(self.0.invalid(format_args!("block {slot} lacks balances")));
        }
        let mut movements = Vec::new();
        for entry in &block.transactions {
            self.add_movements(entry, directory, &mut movements).await?;
        }
        // Hashes go into events, so they must be well-formed.
        let [Some(hash), Some(parent)] =
            [&block.blockhash, &block.previous_blockhash].map(|it| address(it))
        else {
            return Err(self.0.invalid("malformed blockhash"));
        };
        Ok(Block {
            height: slot,
            hash: hash.to_string(),
            parent: parent.to_string(),
            parent_height: block.parent_slot,
            movements,
            ..Block::default()
        })
    }

    async fn add_movements(
        &self,
        entry: &Entry,
        directory: &Directory,
        movements: &mut Vec<Movement>,
    ) -> Result<(), RpcError> {
        let listed = &entry.transaction.account_keys;
        let keys: Vec<Option<Address>> = listed.iter().map(|key| address(&key.pubkey)).collect();
        let signers: Vec<Address> = listed
            .iter()
            .zip(&keys)
            .filter(|(it, _)| it.signer)
            .filter_map(|(_, key)| *key)
            .collect();
        let own_signers: Vec<Address> =
            signers.iter().copied().filter(|it| directory.has(*it)).collect();
        let changes = Changes::of(entry, &keys, directory);
        if own_signers.is_empty() && !changes.0.keys().any(|(_, owner)| directory.has(*owner)) {
            return Ok(());
        }
        let is_signature = |text: &&String| bs58::decode(text).onto(&mut [0; 64]) == Ok(64);
        let signature = entry.transaction.signatures.first().filter(is_signature);
        let signature = signature.ok_or_else(|| self.0.invalid("malformed signature"))?;
        for signer in &own_signers {
            let lost = |&(&(_, owner), change): &(&(Asset, Address), &i128)| {
                owner == *signer && change.is_negative()
            };
            // Tokens sort after the coin, which may only have paid the fee.
            let value =
                changes.0.iter().rfind(lost).map(|((asset, _), change)| (*asset, amount(*change)));
            let value = value.unwrap_or((Asset::Native, Amount::ZERO));
            let (message, recipients) =
                (self.message(signature).await?, Vec::from_iter(changes.owners(value.0, true)));
            movements.push(Movement {
                exact: Some(fingerprint(directory.chain, &message)),
                partial: with_blockhash(&message, &OPEN)
                    .ok()
                    .map(|open| fingerprint(directory.chain, &open)),
                ..Movement::new(MovementKind::Transaction, *signer, signature, value, recipients)
            });
        }
        for (&(asset, owner), change) in
            changes.0.iter().filter(|((_, owner), _)| directory.has(*owner))
        {
            let (value, others) =
                ((asset, amount(*change)), changes.owners(asset, change.is_negative()));
            if own_signers.contains(&owner) {
                continue;
            }
            if change.is_positive() {
                movements.push(Movement::new(
                    MovementKind::Deposit,
                    owner,
                    signature,
                    value,
                    others,
                ));
            } else {
                movements.push(Movement {
                    callers: signers.iter().map(Address::to_string).collect(),
                    ..Movement::new(MovementKind::Allowance, owner, signature, value, others)
                });
            }
        }
        Ok(())
    }

    /// Returns the message that a transaction's signers have signed.
    async fn message(&self, signature: &str) -> Result<Vec<u8>, RpcError> {
        let config = json!({"commitment": CONFIRMED, "encoding": "base64", "maxSupportedTransactionVersion": 1});
        let found: EncodedTransaction =
            self.0.call("getTransaction", json!([signature, config])).await?;
        let bytes = BASE64.decode(found.transaction.0).unwrap_or_default();
        let message = split_solana_transaction(&bytes).map(|(message, _)| message.to_vec());
        message.ok_or_else(|| self.0.invalid("malformed transaction"))
    }
}
