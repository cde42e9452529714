//! One entry of an address list.

use core::fmt;
use std::collections::BTreeSet;

use crate::base::text::composed;
use crate::base::text::label::{LabelError, MAX_LABEL_CHARS, check_label};
use crate::chains::token_address;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::document::address_list::{AddressList, ListId};
use crate::rules::statement::text::is_value;

/// The maximum length of a destination tag or memo, in bytes.
const MAX_TAG: usize = 128;

/// The maximum number of assets in one entry.
const MAX_ASSETS: usize = 64;

/// The party that a payment credits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recipient {
    /// The chain.
    pub chain: Chain,
    /// The address. For tokens that are held in derived accounts, it also covers those accounts.
    pub address: Address,
    /// The destination tag or memo that a transaction must carry. Without one, it must carry none.
    pub tag: Option<String>,
}

/// A recipient, the assets that it may receive, and its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressListEntry {
    /// The recipient.
    pub recipient: Recipient,
    /// The assets; at least one.
    pub assets: BTreeSet<Asset>,
    /// The name that people see beside the full address.
    pub label: String,
}

/// Error for an invalid entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EntryError {
    /// The address is for another chain or network.
    #[error("{0} is not an address on {1}")]
    AddressChain(Box<Address>, Chain),
    /// The token is for another chain family.
    #[error("{0} is not an asset on {1}")]
    AssetChain(Box<Asset>, Chain),
    /// There are no assets, or too many.
    #[error("an entry must name 1 to {MAX_ASSETS} assets")]
    AssetCount,
    /// The label is not safe to display.
    #[error("invalid label: {0}")]
    Label(#[from] LabelError),
    /// The tag has the wrong length or characters.
    #[error(
        "a tag or memo must be 1 to {MAX_TAG} printable ASCII characters, without a space at either end"
    )]
    Tag,
    /// The chain's transactions have no memo.
    #[error("transactions on {0} carry no tag or memo; leave it out")]
    TagUnsupported(Chain),
    /// The list does not name the asset.
    #[error("address list {1} does not include the asset {0}; add it to the list in the policy")]
    UnlistedAsset(Box<Asset>, ListId),
    /// The list does not name the chain.
    #[error("address list {1} does not include the chain {0}; add it to the list in the policy")]
    UnlistedChain(Chain, ListId),
}

impl Recipient {
    /// Validates a recipient.
    ///
    /// # Errors
    /// [`EntryError`] if the address or the tag does not fit the chain.
    pub fn new(chain: Chain, address: Address, tag: Option<&str>) -> Result<Self, EntryError> {
        if !address.is_on(chain) {
            return Err(EntryError::AddressChain(Box::new(address), chain));
        }
        if tag.is_some() && !chain.implementation().has_memos() {
            return Err(EntryError::TagUnsupported(chain));
        }
        if tag.is_some_and(|tag| tag.len() > MAX_TAG || !is_value(tag)) {
            return Err(EntryError::Tag);
        }
        Ok(Self { chain, address, tag: tag.map(str::to_owned) })
    }
}

impl AddressListEntry {
    /// Validates an entry. The label is converted to Unicode's composed form.
    ///
    /// # Errors
    /// [`EntryError`] for an invalid label, or assets that do not fit the chain.
    pub fn new(
        recipient: Recipient,
        assets: BTreeSet<Asset>,
        label: &str,
    ) -> Result<Self, EntryError> {
        if !(1..=MAX_ASSETS).contains(&assets.len()) {
            return Err(EntryError::AssetCount);
        }

        let chain = recipient.chain;
        let is_on_other_chain =
            |asset: &&Asset| token_address(**asset).is_some_and(|token| !token.is_on(chain));
        if let Some(asset) = assets.iter().find(is_on_other_chain) {
            return Err(EntryError::AssetChain(Box::new(*asset), chain));
        }

        let label = composed(label);
        check_label(&label, MAX_LABEL_CHARS)?;
        Ok(Self { recipient, assets, label })
    }

    /// Checks that a list names the entry's chain and all its assets.
    ///
    /// # Errors
    /// [`EntryError::UnlistedChain`] or [`EntryError::UnlistedAsset`].
    pub fn check_list(&self, list: &AddressList) -> Result<(), EntryError> {
        if !list.chains.contains(&self.recipient.chain) {
            return Err(EntryError::UnlistedChain(self.recipient.chain, list.id.clone()));
        }
        let unlisted = self.assets.iter().find(|asset| !list.assets.contains(asset));
        unlisted.map_or(Ok(()), |asset| {
            Err(EntryError::UnlistedAsset(Box::new(*asset), list.id.clone()))
        })
    }
}

/// Displays a label in quotes, so that it cannot pass for the text around it.
pub(crate) struct Quoted<'a>(pub(crate) &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `Debug` would also escape the vowel marks of many scripts.
        write!(f, "\"{}\"", self.0.replace('\\', "\\\\").replace('"', "\\\""))
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.address, self.chain)?;
        self.tag.as_ref().map_or(Ok(()), |tag| write!(f, " with memo {}", Quoted(tag)))
    }
}

impl fmt::Display for AddressListEntry {
    // The label comes last, because a right-to-left one could reorder digits that follow it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let assets: Vec<String> = self.assets.iter().map(Asset::to_string).collect();
        write!(f, "{} for {}, labelled {}", self.recipient, assets.join(", "), Quoted(&self.label))
    }
}
