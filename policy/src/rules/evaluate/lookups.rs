//! Says which addresses the evaluation of a transfer looks up in address lists and block lists.
//!
//! An entry for any other address cannot change the verdict, so the coordinator need not evaluate
//! the transfer again for it. This file must follow `lists.rs` and `blocked.rs`.

use super::mentions::Scanner;
use crate::chains::transaction::{Transaction, Transfer};
use crate::chains::types::{Address, Chain};
use crate::chains::{family_of_address, token_address};

/// Returns the addresses that are looked up for a decoded transfer request, or `None` if they are
/// unknown. A raw request has more, in its calls and data.
#[must_use]
pub fn looked_up_addresses(chain: Chain, decoded: &Transaction) -> Option<Vec<Address>> {
    let mut addresses = Vec::new();
    for Transfer { from, to, asset, .. } in &decoded.transfers {
        let family = family_of_address(to);
        // An entry for its owner covers a token account, which does not reveal the owner.
        if family.token_accounts().is_some_and(|hook| hook.may_be_derived(to)) {
            return None;
        }
        addresses.extend([*from, *to]);
        addresses.extend(token_address(*asset));
        addresses.extend(family.same_key_address(to, chain));
    }

    if let Some(memo) = &decoded.caveats.memo {
        Scanner::new(|address| addresses.push(address)).scan(memo.as_bytes());
    }
    Some(addresses)
}
