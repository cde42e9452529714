//! Deposit addresses: the child keys that a wallet owns under its `children` range.
//!
//! To spend from one, use a *wallet selector* wherever a wallet id is expected, such as in
//! [`Order::new`](crate::Order::new), [`Client::wallet`] or [`Signer::new`](crate::Signer::new):
//!
//! | selector | sends from | needs no list entry if it pays |
//! |---|---|---|
//! | `deposits/7` | child 7 | the main address |
//! | `deposits/to/7` | the main address | child 7 |
//! | `deposits/7/to/9` | child 7 | the main address or child 9 |
//!
//! Limits count what a child receives, and only the fee of a sweep to the main address.

use std::{fmt, ops::RangeInclusive, time::Duration};

use quorate_policy::{
    child_range::ChildRange,
    document::{Document, children::children_of},
    id::WalletId,
    wallet_selector::WalletSelector,
};
use quorate_proto::{keys::DerivationPath, v1::WalletTotalsQuery};

use crate::{
    admin::Wallet,
    connect::Client,
    error::{Error, Fix},
    keys::{Child, PublicKey},
    requests::with_retries,
};

/// The deposit addresses of one wallet. They are derived locally, without a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DepositAddresses {
    /// The key at the steps before the index.
    parent: Child,
    chain: String,
    range: ChildRange,
    /// The highest index that the watcher follows, if it is known.
    last_watched: Option<u32>,
}

impl DepositAddresses {
    /// Creates the addresses of a key on a chain, for a range as the policy writes it: `m/1/*`.
    ///
    /// # Errors
    /// [`Fix::Malformed`] for an invalid range.
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn new(key: PublicKey, chain: &str, range: &str) -> Result<Self, Error> {
        Self::of_range(&key, chain, ChildRange::parse(range).map_err(malformed)?)
    }

    fn of_range(key: &PublicKey, chain: &str, range: ChildRange) -> Result<Self, Error> {
        let parent = key.child(&DerivationPath::new(range.parent()).map_err(malformed)?)?;
        Ok(Self { parent, chain: chain.to_owned(), range, last_watched: None })
    }

    /// Returns the indices that the wallet can spend from.
    #[must_use]
    pub fn indices(&self) -> RangeInclusive<u32> {
        self.range.indices()
    }

    /// Derives the address of a child.
    ///
    /// # Errors
    /// [`Fix::Malformed`] if the index is outside the range, or the chain does not support the key.
    /// Also if it is beyond the watched range as of [`Client::deposit_addresses`]; that range grows,
    /// so call that method again.
    pub fn address(&self, index: u32) -> Result<String, Error> {
        let child = self.child(index)?;
        check_watched(index, self.last_watched)?;
        child.address(&self.chain)
    }

    fn child(&self, index: u32) -> Result<Child, Error> {
        let range = &self.range;
        if !range.indices().contains(&index) {
            let message = format!("child {index} is outside the range {range}; check the index");
            return Err(malformed(message));
        }
        self.parent.child(&[&[index], range.suffix()].concat())
    }
}

impl Client {
    /// Returns the deposit addresses of a wallet, from the key and the range that a threshold of
    /// nodes confirm. They end with the range that the watcher follows now.
    ///
    /// # Errors
    /// [`Fix::Unknown`] if the wallet has no deposit addresses or no active key; otherwise as
    /// [`wallet`](Self::wallet).
    pub async fn deposit_addresses(&self, wallet: &str) -> Result<DepositAddresses, Error> {
        let confirmed = self.confirm_wallet(wallet).await?;
        confirmed.require_backups()?;
        let range = confirmed.range.ok_or_else(|| no_range(wallet))?;
        let addresses = addresses_of(&confirmed.wallet, range)?;
        Ok(DepositAddresses { last_watched: self.last_watched_index(wallet).await?, ..addresses })
    }

    /// Returns the highest deposit index that the watcher follows, as the coordinator reports it.
    /// It is `None` without books, and in an offline client.
    ///
    /// # Errors
    /// [`Error::Retry`] when the service is not there.
    #[doc(hidden)]
    pub async fn last_watched_index(&self, wallet: &str) -> Result<Option<u32>, Error> {
        if self.saved().is_some() {
            return Ok(None);
        }
        let fetch = || async {
            let mut books = self.books_api();
            let query = WalletTotalsQuery { wallet: wallet.to_owned() };
            self.with_extended_timeout(Duration::ZERO, books.list_wallet_totals(query)).await
        };
        let last = Box::pin(with_retries(fetch)).await?.last_watched_index;

        if let Ok(mut cache) = self.confirmed_wallets.lock()
            && let Some(confirmed) = cache.get_mut(wallet)
        {
            confirmed.last_watched = last;
        }
        Ok(last)
    }

    /// Fails if a selector's address is a deposit address beyond the watched range.
    pub(crate) async fn require_watched(&self, text: &str) -> Result<(), Error> {
        let Ok(WalletSelector { wallet, child: Some(index), .. }) = WalletSelector::parse(text)
        else {
            return Ok(());
        };
        let cached = self.cached_confirmation(wallet).and_then(|it| it.last_watched);
        if cached.is_some_and(|last| index <= last) {
            return Ok(());
        }
        // The range grows with deposits.
        check_watched(index, self.last_watched_index(wallet).await?)
    }

    /// Returns the confirmed wallet that a selector names.
    pub(crate) async fn confirmed_child(&self, text: &str) -> Result<Wallet, Error> {
        let selector = WalletSelector::parse(text).map_err(malformed)?;
        let confirmed = match self.cached_confirmation(selector.wallet) {
            Some(cached) if cached.range.as_ref().is_some_and(|it| covers(it, &selector)) => cached,
            // The policy may have widened the range since it was cached.
            _ => self.confirm_wallet(selector.wallet).await?,
        };
        select(confirmed.wallet, confirmed.range.ok_or_else(|| no_range(selector.wallet))?, text)
    }

    /// Returns the wallet that a selector names, as the coordinator reports it.
    pub(crate) async fn reported_child(&self, text: &str) -> Result<Wallet, Error> {
        let selector = WalletSelector::parse(text).map_err(malformed)?;
        let wallet = self.main_wallet(selector.wallet).await?;
        // The policy may have widened the range since it was cached.
        let cached = self.child_ranges.lock().ok().and_then(|all| all.get(&wallet.id).cloned());
        let range = match cached.filter(|range| covers(range, &selector)) {
            Some(range) => range,
            None => self.fetch_child_range(&wallet.id).await?,
        };
        select(wallet, range, text)
    }

    async fn fetch_child_range(&self, wallet: &str) -> Result<ChildRange, Error> {
        let document = Document::parse(&self.policy(0).await?.document)
            .map_err(|_| Error::wrong_answer("a policy that this client cannot parse"))?;
        let range = WalletId::parse(wallet).ok().and_then(|id| children_of(&document, &id));
        let range = range.ok_or_else(|| no_range(wallet))?;
        if let Ok(mut all) = self.child_ranges.lock() {
            all.insert(wallet.to_owned(), range.clone());
        }
        Ok(range.clone())
    }
}

fn check_watched(index: u32, last_watched: Option<u32>) -> Result<(), Error> {
    match last_watched {
        Some(last) if index > last => Err(malformed(format_args!(
            "child {index} is beyond the watched range, which ends at {last}, so a deposit would not be credited; hand out consecutive indices, or raise the watcher's watch.lookahead"
        ))),
        _ => Ok(()),
    }
}

/// Returns whether a range has every child that a selector names.
fn covers(range: &ChildRange, selector: &WalletSelector<'_>) -> bool {
    let mut indices = selector.child.into_iter().chain(selector.to_child);
    indices.all(|index| range.indices().contains(&index))
}

/// Returns a wallet as a selector sees it: with the key and address of the child that sends.
fn select(mut wallet: Wallet, range: ChildRange, text: &str) -> Result<Wallet, Error> {
    let selector = WalletSelector::parse(text).map_err(malformed)?;
    let addresses = addresses_of(&wallet, range)?;
    selector.to_child.map(|index| addresses.child(index)).transpose()?;
    if let Some(index) = selector.child {
        let child = addresses.child(index)?;
        wallet.address = child.address(&wallet.chain)?;
        wallet.public_key = child.public_key().to_vec();
        wallet.path = child.path().clone();
    }
    text.clone_into(&mut wallet.id);
    Ok(wallet)
}

fn no_range(wallet: &str) -> Error {
    let message = format!(
        "wallet {wallet} has no deposit addresses; omit the child, or set `children` in the policy"
    );
    Fix::Unknown { message }.into()
}

fn addresses_of(wallet: &Wallet, range: ChildRange) -> Result<DepositAddresses, Error> {
    let key = wallet.key.as_ref().ok_or_else(|| Fix::Unknown {
        message: format!("the key of wallet {} is not active", wallet.id),
    })?;
    DepositAddresses::of_range(key, &wallet.chain, range)
}

fn malformed(error: impl fmt::Display) -> Error {
    Fix::Malformed { message: error.to_string() }.into()
}
