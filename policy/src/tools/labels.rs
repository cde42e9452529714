//! Looks up recipients' allow-list labels, for listings and exports.

use crate::base::amount::Amount;
use crate::base::moment::Moment;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Chain, Kind};
use crate::rules::document::Document;
use crate::rules::document::address_book::labels::entry_in_force;
use crate::rules::reach::Reach;

/// The labels of one document. Reuse it for a whole listing, because it caches derived token
/// accounts.
#[derive(Debug)]
pub struct Labels<'d> {
    document: &'d Document,
    reach: Reach,
    /// The time at which entries of address lists must be in force, if they are used.
    now: Option<Moment>,
}

impl<'d> Labels<'d> {
    /// Creates the lookup for a document.
    #[must_use]
    pub fn new(document: &'d Document) -> Self {
        Self { document, reach: Reach::default(), now: None }
    }

    /// Also uses the address book's entries without a tag that are in force at this time.
    #[must_use]
    pub fn with_address_book(self, now_ms: u64) -> Self {
        Self { now: Some(Moment::of_wall(now_ms)), ..self }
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
        if let Some(entry) = self.reach.listed(self.document.addresses(), chain, &transfer).next() {
            return Some(&entry.label);
        }
        let found = entry_in_force(self.document, chain, asset, to, None, &self.now?)?;
        Some(&found.entry.label)
    }
}
