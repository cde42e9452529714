//! The addresses of a request, held against the block lists.

use std::collections::BTreeMap;

use super::reason::{Code, Reason};
use super::request::Request;
use crate::chain::{Address, Asset, Misspelt};
use crate::document::Document;
use crate::document::restriction::Blocked;
use crate::solana::NATIVE_MINTS;

/// How many listed addresses of one request are named.
const MAX_NAMED: usize = 16;

/// Notes a denial for each listed address that a request names.
pub(super) fn check(document: &Document, request: &Request<'_>, denials: &mut Vec<Reason>) {
    let lists = document.restrictions();
    if lists.blocks_nothing() {
        return;
    }
    // Token accounts are derived for each mint, and an initiator must not be able to have that done for mints that no rule allows.
    let is_allowed = denials.iter().all(|reason| reason.code != Code::NoRule);
    let mut found: BTreeMap<Address, (String, Blocked<'_>)> = BTreeMap::new();
    let mut note = |role: &dyn Fn() -> String, blocked| {
        if let Some(blocked @ Blocked { address, .. }) = blocked {
            found.entry(address).or_insert_with(|| (role(), blocked));
        }
    };
    for transfer in &request.transaction.transfers {
        let to = transfer.to;
        note(&|| "the destination".to_owned(), lists.blocked(to));
        note(&|| "the sender".to_owned(), lists.blocked(transfer.from));
        let owner = || format!("token account {to}: its owner");
        let token = match transfer.asset {
            Asset::Erc20(contract) => Address::Ethereum(contract),
            Asset::SplMint(mint) => Address::from_bytes(mint),
            Asset::Native => {
                if is_allowed && to.solana().is_some() {
                    for mint in NATIVE_MINTS {
                        note(&owner, lists.blocked_owner(to, mint));
                    }
                }
                continue;
            }
        };
        note(&|| "the token".to_owned(), lists.blocked(token));
        if is_allowed && token.solana().is_some() {
            note(&owner, lists.blocked_owner(to, token));
        }
    }
    if let Some(typed) = &request.remarks.typed {
        let role = || "the verifying contract".to_owned();
        note(&role, lists.blocked(typed.contract));
        for field in typed.fields.iter().filter(|field| field.is_bytes) {
            // Twenty plain bytes may be read as an address too.
            if let Ok(address) | Err(Misspelt::Case(address)) = Address::read(&field.text) {
                note(&|| format!("field {}:", field.path), lists.blocked(address));
            }
        }
    }
    let named = found.into_values().take(MAX_NAMED);
    let reasons = named.map(|(role, Blocked { address, list })| {
        Reason::new(Code::DeniedByRule, format!("{role} {address} is on {list}"))
            .rule(&list.name)
            .remedy("no rule or approval overrules a block list")
    });
    // First, since a caller may show only the first reason.
    denials.splice(..0, reasons);
}
