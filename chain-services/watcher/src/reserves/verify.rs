//! Verifies a proof: first its signatures and consistency, then its balances against the chains.

use std::collections::{BTreeMap, BTreeSet};

use ::bitcoin::OutPoint;
use futures_util::future::BoxFuture;
use quorate_chain_access::{
    access::{ChainAccess, ChainError},
    holdings::{Holdings, Snapshot, Utxo},
};
use quorate_policy::{
    address,
    amount::Amount,
    chain::{Address, Asset, Chain, token_address},
    message,
    transaction::{self, RootKey, Scheme},
};

use super::{
    ProvableFamily,
    format::{ProofAccount, ProofCoin, RESERVES_STATEMENT, ReserveProof, ownership_message},
};

/// The stated reserves on one chain.
#[derive(Debug)]
pub struct ChainReserves {
    snapshot: Snapshot,
    outpoints: BTreeSet<OutPoint>,
    /// The sum of each asset, in base units.
    pub totals: BTreeMap<Asset, Amount>,
    /// The newest block of the verifier's endpoints, once they were asked.
    pub newest_block: Option<u64>,
}

impl ChainReserves {
    /// Returns the number of addresses.
    #[must_use]
    pub fn addresses(&self) -> usize {
        self.snapshot.accounts.len()
    }

    /// Returns the block's number, or the slot on Solana.
    #[must_use]
    pub const fn block(&self) -> u64 {
        self.snapshot.block
    }

    /// Returns the block's hash. Solana has none: only its current balances can be checked.
    #[must_use]
    pub fn block_hash(&self) -> Option<&str> {
        self.snapshot.block_hash.as_deref()
    }
}

/// The result of verifying a proof.
#[derive(Debug)]
pub struct ReserveReport {
    /// The reserves that it states. They mean nothing if there are problems.
    pub chains: BTreeMap<Chain, ChainReserves>,
    /// The failed checks. They quote no text of the proof.
    pub problems: Vec<String>,
}

impl ReserveReport {
    /// Verifies everything that needs no chain.
    #[must_use]
    pub fn offline(proof: &ReserveProof, expected_challenge: Option<&str>) -> Self {
        let mut report = Self { chains: BTreeMap::new(), problems: Vec::new() };
        if expected_challenge.is_some_and(|expected| expected != proof.challenge) {
            report.problems.push("the proof answers another challenge".to_owned());
        }
        if proof.statement != RESERVES_STATEMENT {
            report.problems.push("the statement was changed".to_owned());
        }
        for (index, account) in proof.accounts.iter().enumerate() {
            if let Err(problem) = report.add(&proof.challenge, account) {
                report.problems.push(format!("accounts[{index}]: {problem}"));
            }
        }
        report
    }

    /// Compares the stated balances with the chains. `on_chain` is called before each.
    ///
    /// # Errors
    /// A chain has no endpoint or cannot be read, so that the result is unknown.
    pub fn compare<'a>(
        &'a mut self,
        access: &'a ChainAccess,
        on_chain: &'a (dyn Fn(Chain) + Sync),
    ) -> BoxFuture<'a, Result<(), ChainError>> {
        Box::pin(async move {
            // A missing endpoint is reported before the slow part.
            for chain in self.chains.keys() {
                access.open(*chain)?;
            }

            for (chain, reserves) in &mut self.chains {
                on_chain(*chain);
                let comparison = super::compare(access, *chain, &reserves.snapshot).await?;
                reserves.newest_block = Some(comparison.newest_block);
                for mismatch in &comparison.mismatches {
                    self.problems.push(format!("{chain}: {mismatch}"));
                }
            }
            Ok(())
        })
    }

    /// Checks one account, and adds its holdings to its chain's totals.
    fn add(&mut self, challenge: &str, account: &ProofAccount) -> Result<(), &'static str> {
        let chain = match Chain::parse(&account.chain) {
            Ok(chain) if chain.to_string() == account.chain => chain,
            _ => return Err("unknown chain"),
        };
        let family = ProvableFamily::of(chain).ok_or("unsupported chain")?;
        let address = verify_ownership(challenge, chain, account)?;
        let holdings = parse_holdings(chain, family, account)?;
        if !is_block_hash(family, account.block_hash.as_deref()) {
            return Err("malformed block hash");
        }

        let reserves = self.chains.entry(chain).or_insert_with(|| ChainReserves {
            snapshot: Snapshot::new(account.block, account.block_hash.clone()),
            outpoints: BTreeSet::new(),
            totals: BTreeMap::new(),
            newest_block: None,
        });
        if reserves.block() != account.block
            || reserves.block_hash() != account.block_hash.as_deref()
        {
            return Err(
                "its block differs from the chain's other accounts, so funds could count twice",
            );
        }
        if reserves.snapshot.accounts.contains_key(&address) {
            return Err("duplicate address");
        }
        for coin in &holdings.coins {
            if !reserves.outpoints.insert(coin.outpoint) {
                return Err("duplicate coin");
            }
        }

        for (asset, amount) in &holdings.balances {
            let total = reserves.totals.entry(*asset).or_insert(Amount::ZERO);
            *total = total.checked_add(*amount).ok_or("the total of an asset overflows")?;
        }
        reserves.snapshot.accounts.insert(address, holdings);
        Ok(())
    }
}

/// Returns the address whose key signed the ownership message.
fn verify_ownership(
    challenge: &str,
    chain: Chain,
    account: &ProofAccount,
) -> Result<Address, &'static str> {
    let scheme = Scheme::parse(&account.scheme).ok_or("unknown signature scheme")?;
    let public_key = hex::decode(&account.public_key).map_err(|_| "malformed public key")?;
    let address = match address::at(chain, scheme, &public_key) {
        Ok(address) if address.to_string() == account.address => address,
        _ => return Err("the address does not belong to the public key"),
    };

    let text = ownership_message(challenge, chain, &account.address);
    if text != account.message {
        return Err("the message does not match the challenge, chain and address");
    }

    let key = RootKey { scheme, public_key };
    let raw = message::from_text(chain.family(), &text);
    let signature = hex::decode(&account.raw_signature).map_err(|_| "malformed raw signature")?;
    let decoded = transaction::decode(chain, &raw, &key, &[]).map_err(|_| "invalid message")?;
    if !matches!(decoded.tasks.as_slice(), [task] if task.is_signed_by(&key, &signature)) {
        return Err("invalid signature");
    }

    // Readers may check the printed signature with other tools, so it must be the same one.
    let assembled = transaction::assemble(chain, &raw, &key, &[], &[signature]);
    if !assembled.is_ok_and(|signed| message::printed(chain.family(), &signed) == account.signature)
    {
        return Err("the signature differs from the raw signature");
    }
    Ok(address)
}

fn parse_holdings(
    chain: Chain,
    family: ProvableFamily,
    account: &ProofAccount,
) -> Result<Holdings, &'static str> {
    let mut balances = BTreeMap::new();
    for holding in &account.holdings {
        let amount = Amount::parse(&holding.amount).map_err(|_| "malformed amount")?;
        let asset = match Asset::parse(&holding.asset) {
            Ok(asset) if token_address(asset).is_none_or(|token| token.is_on(chain)) => asset,
            _ => return Err("an asset is not of this chain"),
        };
        if balances.insert(asset, amount).is_some() {
            return Err("duplicate asset");
        }
    }

    let coins = account.coins.iter().map(parse_coin).collect::<Option<Vec<Utxo>>>();
    let coins = coins.ok_or("malformed coin")?;
    if family == ProvableFamily::Bitcoin {
        let sum = coins.iter().try_fold(0_u64, |sum, coin| sum.checked_add(coin.value));
        if sum.is_none_or(|sum| balances != BTreeMap::from([(Asset::Native, sum.into())])) {
            return Err("the balance is not the sum of the coins");
        }
        if coins.iter().any(|coin| coin.height > account.block) {
            return Err("a coin is newer than the block");
        }
    } else if !coins.is_empty() {
        return Err("only Bitcoin accounts have coins");
    }

    Ok(Holdings { balances, coins })
}

fn parse_coin(coin: &ProofCoin) -> Option<Utxo> {
    let outpoint = OutPoint { txid: coin.txid.parse().ok()?, vout: coin.vout };
    Some(Utxo { outpoint, value: Amount::parse(&coin.amount).ok()?.to_u64()?, height: coin.height })
}

fn is_block_hash(family: ProvableFamily, hash: Option<&str>) -> bool {
    let digits = match family {
        ProvableFamily::Bitcoin => hash,
        ProvableFamily::Evm => hash.and_then(|hash| hash.strip_prefix("0x")),
        ProvableFamily::Solana => return hash.is_none(),
    };
    digits.is_some_and(|digits| {
        digits.len() == 64 && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
    })
}
