//! Looks up recipients' allow-list labels, for listings and exports.

use crate::amount::Amount;
use crate::chain::{Address, Asset, Chain, Kind};
use crate::document::Document;
use crate::evaluate::reach::Reach;
use crate::transaction::Transfer;

/// The labels of one document. Reuse it for a whole listing, because it caches derived token
/// accounts.
#[derive(Debug)]
pub struct Labels<'d> {
    document: &'d Document,
    reach: Reach,
}

impl<'d> Labels<'d> {
    /// Creates the lookup for a document.
    #[must_use]
    pub fn new(document: &'d Document) -> Self {
        Self { document, reach: Reach::default() }
    }

    /// The label of an address that is listed for this asset, or of the owner of such a token
    /// account.
    #[must_use]
    pub fn of(&self, chain: Chain, asset: Asset, to: Address) -> Option<&'d str> {
        let transfer = Transfer {
            kind: Kind::Transfer,
            asset,
            from: to,
            to,
            amount: Amount::ZERO,
            instruction: 0,
            selector: None,
        };
        let entry = self.reach.listed(self.document.addresses(), chain, &transfer).next()?;
        Some(&entry.label)
    }
}
