//! Finds the deposit addresses that are worth sweeping, in the coordinator's index of the books.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use quorate_policy::{amount::Amount, chain::Asset, wallet_selector::WalletSelector};
use quorate_proto::v1::{AddressBalance, AddressBalancesQuery};

use crate::{connect::Client, error::Error, requests::with_retries};

/// The most pages of one listing, and the most balances on a page.
const MAX_PAGES: usize = 5_000;
const MAX_PAGE_SIZE: usize = 1_000;
/// The length of a row's id.
const ROW_ID_BYTES: usize = 64;

/// A deposit address with its unverified balance of one asset.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FundedAddress {
    /// The balance, without held funds.
    pub amount: Amount,
    /// The address's index.
    pub child: u32,
    /// The block through which the books are complete.
    pub block: u64,
    /// The id of the last row of this address and asset.
    pub latest_row: String,
    /// Whether the address got block-listed funds, or has unexplained ones.
    pub is_marked: bool,
}

impl FundedAddress {
    /// Returns `None` for another wallet or asset, a main address and a negative balance.
    fn read(balance: AddressBalance, wallet: &str, asset: Asset) -> Option<Self> {
        let selector = WalletSelector::parse(&balance.wallet).ok()?;
        let is_valid = selector.wallet == wallet
            && Asset::parse(&balance.asset) == Ok(asset)
            && balance.latest_row.len() <= ROW_ID_BYTES;
        Some(Self {
            child: selector.child.filter(|_| is_valid)?,
            amount: Amount::parse(&balance.amount).ok()?,
            block: balance.block,
            latest_row: balance.latest_row,
            is_marked: balance.is_marked,
        })
    }
}

/// Returns the `limit` deposit addresses of a wallet with the highest balances of an asset, highest
/// first, among those that `select` accepts. Memory does not grow with the number of addresses.
///
/// # Errors
/// The call's error, or [`Error::Stop`] for a listing of more than five million addresses.
pub async fn funded_addresses(
    client: &Client,
    (wallet, asset): (&str, Asset),
    limit: usize,
    mut select: impl FnMut(&FundedAddress) -> bool,
) -> Result<Vec<FundedAddress>, Error> {
    let mut query = AddressBalancesQuery {
        wallet: wallet.to_owned(),
        asset: asset.to_string(),
        ..AddressBalancesQuery::default()
    };

    let mut highest = BTreeSet::new();
    for _ in 0..MAX_PAGES {
        let page = with_retries(|| async {
            let mut api = client.books_api();
            let call = api.list_address_balances(query.clone());
            client.with_extended_timeout(Duration::ZERO, call).await
        });
        let page = page.await?;

        let balances = page.balances.into_iter().take(MAX_PAGE_SIZE);
        let addresses = balances.filter_map(|it| FundedAddress::read(it, wallet, asset));
        for address in addresses.filter(&mut select) {
            highest.insert(Reverse(address));
            if highest.len() > limit {
                highest.pop_last();
            }
        }

        if page.next_page.is_empty() {
            let mut seen = BTreeSet::new();
            return Ok(highest
                .into_iter()
                .map(|it| it.0)
                .filter(|it| seen.insert(it.child))
                .collect());
        }
        query.page = page.next_page;
    }

    Err(Error::wrong_answer(format_args!("more than {MAX_PAGES} pages of balances")))
}
