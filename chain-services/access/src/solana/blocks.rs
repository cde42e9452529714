//! Reads the movements of watched addresses from one endpoint's confirmed blocks.

mod changes;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    solana::{OPEN, signed::split as split_solana_transaction, with_blockhash},
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json, value::RawValue};

use self::changes::WatchedTransaction;
use super::node::{ANY_VERSION, CONFIRMED, FINALIZED, TOKEN_PROGRAMS};
use crate::{
    changes::ChangeLog,
    directory::Directory,
    movement::{Block, FinalityBasis, Head, Movement, MovementKind, fingerprint},
    rpc::{Endpoint, RpcError},
    unreadable::{UnreadableTransaction, field, unless_wholly_unreadable, words},
};

/// The most slots that one `getBlocksWithLimit` may be asked for here.
const MAX_SLOTS: u64 = 256;
/// The latest transaction version that nodes can sign.
const LATEST_SIGNED_VERSION: u64 = 1;
/// The error of a node that does not serve a transaction's version.
const UNSUPPORTED_VERSION_CODE: i64 = -32015;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccountsBlock {
    blockhash: String,
    previous_blockhash: String,
    parent_slot: u64,
    block_time: Option<u64>,
    transactions: Vec<Box<RawValue>>,
}

#[derive(Deserialize)]
struct Entry {
    transaction: Accounts,
    meta: Balances,
    /// A number, or `legacy`.
    #[serde(default)]
    version: Value,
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
    fee: u64,
    pre_balances: Vec<u64>,
    post_balances: Vec<u64>,
    pre_token_balances: Option<Vec<TokenBalance>>,
    post_token_balances: Option<Vec<TokenBalance>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TokenBalance {
    account_index: usize,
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

/// One balance of a known token, as a part of its owner's difference.
struct TokenChange<'a> {
    balance: &'a TokenBalance,
    asset: Asset,
    owner: Address,
    /// The amount, negated for a balance from before the transaction.
    change: i128,
}

impl Accounts {
    /// Returns the first signature, which identifies the transaction.
    fn id(&self) -> Option<&String> {
        self.signatures.first().filter(|text| is_signature(text))
    }

    fn signers(&self) -> impl Iterator<Item = Address> {
        self.account_keys.iter().filter(|key| key.signer).filter_map(|key| address(&key.pubkey))
    }
}

impl Entry {
    /// Returns whether it has all balances. Without one, a movement would go unnoticed, or a whole
    /// balance would pass for a deposit.
    fn is_complete(&self, directory: &Directory) -> bool {
        let keys = &self.transaction.account_keys;
        let meta = &self.meta;
        let has_tokens = match (&meta.pre_token_balances, &meta.post_token_balances) {
            (Some(before), Some(after)) => {
                before.iter().chain(after).all(|balance| balance.is_complete(keys, directory))
            }
            (None, None) => !keys.iter().any(|key| is_token_program(&key.pubkey)),
            _ => false,
        };
        has_tokens
            && !keys.is_empty()
            && meta.pre_balances.len() == keys.len()
            && meta.post_balances.len() == keys.len()
    }

    /// Returns the balances of known tokens, from before and after the transaction.
    fn token_changes(&self, directory: &Directory) -> impl Iterator<Item = TokenChange<'_>> {
        let before = self.meta.pre_token_balances.iter().flatten().map(|balance| (balance, -1));
        let after = self.meta.post_token_balances.iter().flatten().map(|balance| (balance, 1));
        before.chain(after).filter_map(|(balance, sign)| {
            let asset = Asset::SplMint(*address(&balance.mint)?.solana()?);
            if !directory.tokens.contains(&asset) {
                return None;
            }
            let owner = address(balance.owner.as_ref()?)?;
            let change = balance.amount()?.saturating_mul(sign);
            Some(TokenChange { balance, asset, owner, change })
        })
    }
}

impl TokenBalance {
    fn is_complete(&self, keys: &[AccountKey], directory: &Directory) -> bool {
        let Some(Address::Solana(mint)) = address(&self.mint) else { return false };
        !directory.tokens.contains(&Asset::SplMint(mint))
            || (self.account_index < keys.len()
                && self.amount().is_some()
                && self.owner.as_deref().and_then(address).is_some())
    }

    fn amount(&self) -> Option<i128> {
        self.ui_token_amount.amount.parse::<u64>().ok().map(i128::from)
    }
}

fn address(text: &str) -> Option<Address> {
    let mut bytes = [0; 32];
    (bs58::decode(text).onto(&mut bytes).ok()? == bytes.len()).then_some(Address::Solana(bytes))
}

fn is_token_program(text: &str) -> bool {
    TOKEN_PROGRAMS.iter().any(|(id, _)| *id == text)
}

fn is_signature(text: &str) -> bool {
    bs58::decode(text).onto(&mut [0; 64]) == Ok(64)
}

/// Returns whether nodes cannot sign a transaction of this version, so that no request explains it.
fn is_unsignable(version: &Value) -> bool {
    version.as_u64().is_some_and(|number| number > LATEST_SIGNED_VERSION)
}

/// Returns whether a transaction without balances may have changed those of a watched address.
/// Only a legacy transaction lists all its accounts itself.
fn may_concern(json: &RawValue, version: &Value, directory: &Directory) -> bool {
    let is_relevant = |word: &str| {
        is_token_program(word) || address(word).is_some_and(|named| directory.has(named))
    };
    version != "legacy" || words(json).any(is_relevant)
}

/// The difference in each owner's coins and known tokens across one transaction. It is zero for
/// tokens that moved only among the owner's accounts.
#[derive(Default)]
struct Differences(BTreeMap<(Asset, Address), i128>);

impl Differences {
    fn of(entry: &Entry, keys: &[Option<Address>], directory: &Directory) -> Self {
        let mut all = Self::default();
        let Balances { pre_balances, post_balances, .. } = &entry.meta;
        for ((key, before), after) in keys.iter().zip(pre_balances).zip(post_balances) {
            if let Some(key) = *key
                && before != after
            {
                all.add((Asset::Native, key), i128::from(*after).saturating_sub((*before).into()));
            }
        }
        for token in entry.token_changes(directory) {
            all.add((token.asset, token.owner), token.change);
        }
        all
    }

    fn add(&mut self, key: (Asset, Address), change: i128) {
        let total = self.0.entry(key).or_default();
        *total = total.saturating_add(change);
    }

    fn get(&self, key: (Asset, Address)) -> i128 {
        self.0.get(&key).copied().unwrap_or(0)
    }

    /// Returns the owners whose difference in an asset has this sign.
    fn owners(&self, asset: Asset, sign: i128) -> Vec<Address> {
        let mut owners = Vec::new();
        for (&(changed, owner), change) in &self.0 {
            if changed == asset && change.signum() == sign {
                owners.push(owner);
            }
        }
        owners
    }

    fn recipients(&self, asset: Asset) -> Vec<Address> {
        self.owners(asset, 1)
    }

    fn senders(&self, asset: Asset) -> Vec<Address> {
        self.owners(asset, -1)
    }

    /// Returns the other side of a change: the recipients of a loss, or else the senders.
    fn counterparties(&self, asset: Asset, change: i128) -> Vec<Address> {
        if change.is_negative() { self.recipients(asset) } else { self.senders(asset) }
    }

    /// Returns the asset and amount by which an outflow is described. Tokens sort after the coin,
    /// which may only have paid the fee.
    fn main_loss(&self, signer: Address) -> (Asset, Amount) {
        for (&(asset, owner), change) in self.0.iter().rev() {
            if owner == signer && change.is_negative() {
                return (asset, amount(*change));
            }
        }
        (Asset::Native, Amount::ZERO)
    }
}

fn amount(change: i128) -> Amount {
    u64::try_from(change.unsigned_abs()).unwrap_or(u64::MAX).into()
}

/// Completes a watched signer's outflow with the fingerprints of its message.
fn with_fingerprints(
    outflow: Movement,
    message: Option<&[u8]>,
    version: &Value,
    directory: &Directory,
) -> Movement {
    let is_comparable = message.is_some() || is_unsignable(version);
    // A request may leave the blockhash open.
    let open = message.and_then(|message| with_blockhash(message, &OPEN).ok());
    Movement {
        kind: if is_comparable { MovementKind::Transaction } else { MovementKind::Opaque },
        exact: message.map(|message| fingerprint(directory.chain, message)),
        partial: open.map(|open| fingerprint(directory.chain, &open)),
        ..outflow
    }
}

/// The blocks of a Solana cluster at one endpoint. A block's height is its slot.
pub struct SolanaBlocks(Endpoint);

impl SolanaBlocks {
    /// Prepares to read an endpoint. Nothing is called yet.
    pub const fn new(endpoint: Endpoint) -> Self {
        Self(endpoint)
    }

    /// Reads the newest confirmed slot and the finalized one.
    pub async fn head(&self) -> Result<Head, RpcError> {
        let final_height = self.0.call("getSlot", json!([{"commitment": FINALIZED}])).await?;
        let height = self.0.call("getSlot", json!([{"commitment": CONFIRMED}])).await?;
        Ok(Head { height, hash: None, final_height, finality: FinalityBasis::Height })
    }

    /// Returns the first slots from `first` on that have a block, however many were skipped.
    pub async fn slots(&self, first: u64, last: u64) -> Result<Vec<u64>, RpcError> {
        let count = last.saturating_sub(first).saturating_add(1).min(MAX_SLOTS);
        let params = json!([first, count, {"commitment": CONFIRMED}]);
        let slots: Vec<u64> = self.0.call("getBlocksWithLimit", params).await?;
        let is_valid = slots.is_sorted_by(|a, b| a < b)
            && slots.first().is_none_or(|slot| *slot >= first)
            && u64::try_from(slots.len()).is_ok_and(|len| len <= count);
        if is_valid { Ok(slots) } else { Err(self.0.invalid("malformed list of blocks")) }
    }

    /// Reads the movements and changes of a slot's block.
    pub async fn block(&self, slot: u64, directory: &Directory) -> Result<Block, RpcError> {
        let config = json!({
            "commitment": CONFIRMED,
            "encoding": "json",
            "transactionDetails": "accounts",
            "rewards": false,
            "maxSupportedTransactionVersion": ANY_VERSION,
        });
        let block: AccountsBlock = self.0.call("getBlock", json!([slot, config])).await?;

        // Hashes go into events, so they must be well-formed.
        let (Some(hash), Some(parent)) =
            (address(&block.blockhash), address(&block.previous_blockhash))
        else {
            return Err(self.0.invalid("malformed blockhash"));
        };

        let mut found = Block {
            height: slot,
            hash: hash.to_string(),
            parent: parent.to_string(),
            parent_height: block.parent_slot,
            time_ms: self.seconds(slot, block.block_time).await?.saturating_mul(1_000),
            ..Block::default()
        };
        for (position, json) in block.transactions.iter().enumerate() {
            if !self.add_transaction(json, directory, &mut found).await? {
                let id = field::<String>(json, "/transaction/signatures/0");
                let addresses = words(json).filter_map(address);
                found.unreadable.push(UnreadableTransaction {
                    position,
                    id: id.filter(|text| is_signature(text)),
                    addresses: addresses.filter(|named| directory.has(*named)).collect(),
                });
            }
        }
        unless_wholly_unreadable(found, block.transactions.len(), &self.0)
    }

    /// Returns the time of a block. An estimate would differ from that of other endpoints.
    async fn seconds(&self, slot: u64, stated: Option<u64>) -> Result<u64, RpcError> {
        if let Some(seconds) = stated {
            return Ok(seconds);
        }
        let seconds: Option<u64> = self.0.call("getBlockTime", json!([slot])).await?;
        seconds.ok_or_else(|| {
            self.0
                .invalid(format_args!("block {slot} has no time; use an endpoint that records it"))
        })
    }

    /// Adds as much of a transaction as can be read. Returns whether that is all of it.
    async fn add_transaction(
        &self,
        json: &RawValue,
        directory: &Directory,
        block: &mut Block,
    ) -> Result<bool, RpcError> {
        if let Ok(entry) = serde_json::from_str::<Entry>(json.get())
            && entry.is_complete(directory)
        {
            return self.add_entry(&entry, directory, block).await;
        }

        let version: Value = field(json, "/version").unwrap_or_default();
        let lacks_balances = field::<Value>(json, "/meta").is_none_or(|meta| meta.is_null());
        if lacks_balances && !is_unsignable(&version) && may_concern(json, &version, directory) {
            return Err(self.0.invalid(format_args!("block {} lacks balances", block.height)));
        }

        // An outflow can be compared with the requests without its balances.
        let Some(accounts) = field::<Accounts>(json, "/transaction") else { return Ok(false) };
        let own_signers = Vec::from_iter(accounts.signers().filter(|key| directory.has(*key)));
        if !own_signers.is_empty()
            && let Some(signature) = accounts.id()
        {
            let message = self.message(signature, &version).await?;
            for signer in own_signers {
                let outflow = Movement::unreadable(signer, signature, None);
                let outflow = with_fingerprints(outflow, message.as_deref(), &version, directory);
                block.movements.push(outflow);
            }
        }
        Ok(false)
    }

    /// Adds a transaction that has all its balances. Returns whether the rest could be read too.
    async fn add_entry(
        &self,
        entry: &Entry,
        directory: &Directory,
        block: &mut Block,
    ) -> Result<bool, RpcError> {
        let listed = &entry.transaction.account_keys;
        let keys: Vec<Option<Address>> = listed.iter().map(|key| address(&key.pubkey)).collect();
        if keys.contains(&None) {
            return Ok(false);
        }
        let signers: Vec<Address> = entry.transaction.signers().collect();
        let own_signers: Vec<Address> =
            signers.iter().copied().filter(|signer| directory.has(*signer)).collect();

        let differences = Differences::of(entry, &keys, directory);
        if own_signers.is_empty() && !differences.0.keys().any(|(_, owner)| directory.has(*owner)) {
            return Ok(true);
        }

        let Some(signature) = entry.transaction.id() else { return Ok(false) };
        let message = if own_signers.is_empty() {
            None
        } else {
            self.message(signature, &entry.version).await?
        };
        let is_read = own_signers.is_empty() || message.is_some() || is_unsignable(&entry.version);

        let log = &mut ChangeLog { directory, transaction: signature.clone(), block };
        for signer in &own_signers {
            let value @ (asset, _) = differences.main_loss(*signer);
            let recipients = differences.recipients(asset);
            let outflow =
                Movement::new(MovementKind::Transaction, *signer, signature, value, recipients);
            let outflow = with_fingerprints(outflow, message.as_deref(), &entry.version, directory);
            log.add_movement(outflow);
        }

        let mut deposits = BTreeMap::new();
        for (&(asset, owner), change) in &differences.0 {
            if *change == 0 || !directory.has(owner) || own_signers.contains(&owner) {
                continue;
            }
            let value = (asset, amount(*change));
            let others = differences.counterparties(asset, *change);
            if change.is_positive() {
                let deposit = Movement::new(MovementKind::Deposit, owner, signature, value, others);
                deposits.insert((asset, owner), log.add_movement(deposit));
            } else {
                log.add_movement(Movement {
                    callers: signers.iter().map(Address::to_string).collect(),
                    ..Movement::new(MovementKind::Allowance, owner, signature, value, others)
                });
            }
        }

        let message = message.as_deref().unwrap_or_default();
        WatchedTransaction { entry, keys: &keys, signers: &signers, message, deposits }
            .add_changes(differences, log);
        Ok(is_read)
    }

    /// Returns a signed transaction, or `None` if it is unknown or malformed.
    pub(super) async fn transaction(&self, signature: &str) -> Result<Option<Vec<u8>>, RpcError> {
        let config = json!({"commitment": CONFIRMED, "encoding": "base64", "maxSupportedTransactionVersion": ANY_VERSION});
        let found: Option<EncodedTransaction> =
            self.0.call("getTransaction", json!([signature, config])).await?;
        Ok(found.and_then(|found| BASE64.decode(found.transaction.0).ok()))
    }

    /// Returns the message that a transaction's signers have signed, or `None` if its layout is
    /// unknown to the endpoint or to this build. Any other failure may pass, and is an error unless
    /// the version alone shows that the cluster did not sign it.
    async fn message(&self, signature: &str, version: &Value) -> Result<Option<Vec<u8>>, RpcError> {
        let bytes = match self.transaction(signature).await {
            Ok(Some(bytes)) if !bytes.is_empty() => bytes,
            _ if is_unsignable(version) => return Ok(None),
            Err(RpcError::Rejected { code: UNSUPPORTED_VERSION_CODE, .. }) => return Ok(None),
            Err(error) => return Err(error),
            Ok(_) => {
                return Err(self.0.invalid(format_args!("transaction {signature} is missing")));
            }
        };
        Ok(split_solana_transaction(&bytes).map(|(message, _)| message.to_vec()))
    }
}
