//! Checks the addresses of a request against the block lists.
//!
//! A block list is a restriction that forbids every request that mentions one of its addresses, in
//! any *role*: as recipient, sender, token or contract, or inside data. On Solana, tokens are paid
//! to a *token account*, which is derived from its owner and the token's *mint* address but does
//! not reveal the owner.
//!
//! `lookups.rs` repeats the roles that a transfer request can have.

use std::collections::BTreeMap;

use super::mentions::Scanner;
use super::reason::{Code, Reason};
use super::recipients::{field_addresses, recipients};
use super::request::Request;
use crate::chains::calls::Decoding;
use crate::chains::token_address;
use crate::chains::types::Address;
use crate::rules::document::Document;
use crate::rules::document::restriction::Blocked;
use crate::rules::reach::Recipient;

/// The most block-listed addresses that are reported for one request.
const MAX_NAMED: usize = 16;

/// Adds a denial for each block-listed address in a request.
pub(super) fn check(document: &Document, request: &Request<'_>, denials: &mut Vec<Reason>) {
    let lists = document.restrictions();
    if lists.blocks_nothing() {
        return;
    }

    // Owners are looked up only if rules allow every transfer. Deriving token accounts for a mint
    // is expensive, so an initiator must not be able to trigger it for mints that no rule allows.
    let is_allowed = denials.iter().all(|reason| reason.code != Code::NoRule);
    let mut found: BTreeMap<Address, (String, Blocked<'_>)> = BTreeMap::new();
    let mut record = |role: &dyn Fn() -> String, blocked| {
        if let Some(blocked @ Blocked { address, .. }) = blocked {
            found.entry(address).or_insert_with(|| (role(), blocked));
        }
    };

    for transfer in &request.transaction.transfers {
        let to = transfer.to;
        for recipient in recipients(request, transfer) {
            match recipient {
                Recipient::Destination(address) => {
                    record(&|| "the destination".to_owned(), lists.blocked(address));
                }
                Recipient::Owner { mint } if is_allowed => {
                    let role = || format!("token account {to}: its owner");
                    record(&role, lists.blocked_owner(to, mint));
                }
                Recipient::Owner { .. } => {}
                Recipient::SameKey(address) => {
                    let role = || format!("destination {to}: its key's other address");
                    record(&role, lists.blocked(address));
                }
            }
        }
        // A block list also forbids using a listed party's funds and contracts.
        record(&|| "the sender".to_owned(), lists.blocked(transfer.from));
        if let Some(token) = token_address(transfer.asset) {
            record(&|| "the token".to_owned(), lists.blocked(token));
        }
    }

    if let Some(typed) = &request.remarks.typed {
        let role = || "the verifying contract".to_owned();
        record(&role, typed.contract.and_then(|contract| lists.blocked(contract)));
    }
    for (address, path) in field_addresses(request) {
        record(&|| format!("field {path}:"), lists.blocked(address));
    }

    let calls = &request.remarks.calls;
    for frame in calls.frames() {
        record(&|| "the called contract".to_owned(), lists.blocked(frame.contract));
        record(&|| "the calling account".to_owned(), lists.blocked(frame.caller));
    }

    let fields = request.remarks.typed.iter().map(|typed| ("field", &typed.fields));
    let arguments = calls.frames().iter().filter_map(|frame| match &frame.decoding {
        Decoding::Defined(arguments) => Some(("argument", arguments)),
        _ => None,
    });
    for (noun, fields) in fields.chain(arguments) {
        for field in fields {
            let role = || format!("{noun} {}:", field.path);
            Scanner::new(|address| record(&role, lists.blocked(address))).scan_field(field);
        }
    }
    for (place, bytes) in calls.opaque() {
        let role = || format!("in {place}, the address");
        Scanner::new(|address| record(&role, lists.blocked(address))).scan(bytes);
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
