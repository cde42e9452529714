//! Expands a search into *ways* to match it, each a set of conditions. Its text may be words, an id
//! prefix, a hash, or an address or part of one. An address also matches its token accounts.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, SpellingError, family_of_address, token_accounts, token_address},
};

use super::condition::{Condition, Rows, Sql};
use crate::{
    state::State,
    store::{
        StoreError,
        search::{AddressPart, PaymentStatus, Search, terms},
        sql::{Database, Value, params},
        steps::{exists, hashes, pages},
    },
    transfer_machine::is_transaction_hash,
};

/// The shortest text that is treated as the prefix of a request id.
const ID_DIGITS: usize = 8;

/// The fewest characters of a word that also match the start of a longer one.
const WORD_START_CHARS: usize = 3;

/// The transfers with their positions, as a table for [`Rows`].
const TRANSFERS: &str = "(SELECT created_ms, number, transfer.state, request.state AS request_state \
     FROM transfer CROSS JOIN request WHERE request.id = transfer.id)";

/// Selects the requests that have a transaction hash, and the transfers whose nonce or coin that
/// transaction uses, as a cancellation does.
const BY_HASH: &str = "SELECT created_ms, rowid FROM request WHERE id IN ( \
     SELECT request FROM request_hash WHERE hash = ?1 UNION SELECT transfer FROM request_hash \
     JOIN request_conflict AS own ON own.request = request_hash.request \
     JOIN request_conflict AS other ON other.name = own.name \
     JOIN transfer_link ON linked = other.request WHERE hash = ?1) LIMIT 64";

/// The most tokens outside the policy whose accounts are derived for a search without an asset.
const MAX_MINTS: usize = 64;

/// Returns the ways to match a search. A payment matches if it meets all conditions of one. The
/// most selective conditions come first.
pub(super) fn of(
    db: &dyn Database,
    search: &Search,
    known: &BTreeSet<Asset>,
) -> Result<Vec<Vec<Condition>>, StoreError> {
    let recipients = recipients_of(db, search.recipient, search, known)?;

    let text = search.text.as_deref().unwrap_or_default().trim();
    let mut ways = Vec::new();
    for interpretation in interpretations(db, text)? {
        ways.extend(recipients.iter().map(|to| way(search, interpretation.clone(), *to)));
    }
    if let Ok(owner) | Err(SpellingError::Case(owner)) = Address::read(text) {
        let named = recipients_of(db, Some(owner), search, known)?.into_iter();
        let named = named.filter(|to| search.recipient.is_none() || recipients.contains(to));
        ways.extend(named.map(|to| way(search, Vec::new(), to)));
    } else {
        for part in AddressPart::read(text) {
            ways.extend(recipients.iter().map(|to| way(search, vec![recipient_part(&part)], *to)));
        }
    }

    for other in &search.alternatives {
        for account in recipients_of(db, other.recipient, search, known)? {
            let mut conditions = transfer(other, account);
            if let Some(chain) = other.chain {
                conditions.push(term(&terms::of_chain(chain)));
            }
            ways.extend(recipients.iter().map(|to| way(search, conditions.clone(), *to)));
        }
    }

    let Some(status) = search.status else { return Ok(ways) };
    let with = |condition: Condition| {
        ways.iter().map(move |way| [core::slice::from_ref(&condition), way.as_slice()].concat())
    };
    Ok(of_status(status).into_iter().flat_map(with).collect())
}

/// Returns the conditions for the raw requests and for the transfers that have a status.
fn of_status(status: PaymentStatus) -> Vec<Condition> {
    let mut conditions = Vec::new();
    if let Some(state) = status.raw {
        let is_raw = Sql::new("(SELECT 1 FROM transfer WHERE transfer.id = other.id) IS NULL", []);
        let mut condition = request(None, Some(state));
        if let Some(lookup) = &mut condition.lookup {
            lookup.predicate = lookup.predicate.clone().and(&is_raw);
        }
        conditions.push(condition);
    }

    if let Some(state) = status.transfer {
        let predicate = equal("state", &state.as_str());
        let list = Rows { table: TRANSFERS, index: None, predicate };
        let mut lookup = list.clone();
        if let Some(cause) = status.void_cause() {
            lookup.predicate = lookup.predicate.and(&equal("request_state", &cause));
        }
        conditions.push(Condition { list, is_ordered: false, lookup: Some(lookup) });
    }
    conditions
}

fn way(search: &Search, mut conditions: Vec<Condition>, to: Option<Address>) -> Vec<Condition> {
    conditions.extend(transfer(search, to));
    if let Some(chain) = search.chain {
        conditions.push(term(&terms::of_chain(chain)));
    }
    conditions.push(request(search.wallet.as_ref(), search.state));
    conditions
}

fn equal(column: &'static str, value: &dyn ToString) -> Sql {
    Sql::new(&format!("{column} = ?"), [Value::Text(value.to_string())])
}

fn term(term: &str) -> Condition {
    Condition::of(Rows {
        table: "payment_term",
        index: Some("payment_by_term"),
        predicate: equal("term", &term),
    })
}

/// The condition that a payment has a word, or one that starts with it.
fn word(word: &str) -> Condition {
    if word.chars().count() < WORD_START_CHARS {
        return term(word);
    }

    let ends = [word.to_owned(), format!("{word}{}", char::MAX)].map(Value::Text);
    let predicate = Sql::new("term BETWEEN ? AND ?", ends);
    let list = Rows { table: "payment_term", index: Some("payment_by_term"), predicate };
    // The term of a chain has a colon, and is no word.
    let predicate = list.predicate.clone().and(&Sql::new("term NOT LIKE '%:%'", []));
    let lookup = Rows { table: "payment_term", index: None, predicate };
    Condition { list, is_ordered: false, lookup: Some(lookup) }
}

/// The condition that a payment has a recipient with this start and end.
fn recipient_part(part: &AddressPart) -> Condition {
    let rows = |index, predicate| Rows { table: "payment_transfer", index, predicate };
    let found = part.candidates("recipient", "payment_by_start", "payment_by_end");
    let list = rows(Some(found.index), Sql::new(&found.predicate, [Value::Text(found.key)]));
    let lookup = rows(None, Sql::new("lower(recipient) LIKE ?", [Value::Text(part.pattern())]));
    Condition { list, is_ordered: true, lookup: Some(lookup) }
}

/// Interprets a text as words, as an id prefix and as a transaction hash.
fn interpretations(db: &dyn Database, text: &str) -> Result<Vec<Vec<Condition>>, StoreError> {
    let mut interpretations = Vec::new();
    let words = terms::words(text);
    if text.is_empty() || !words.is_empty() {
        interpretations.push(words.iter().map(|text| word(text)).collect());
    }

    // The lowest and the highest id that start with the text.
    let ends = [format!("{text:0<64}"), format!("{text:f<64}")].map(hex::decode);
    let mut requests = Vec::new();
    if text.len() >= ID_DIGITS
        && let [Ok(first), Ok(last)] = ends
    {
        let sql =
            "SELECT created_ms, rowid FROM request WHERE id BETWEEN ? AND ? ORDER BY id LIMIT 8";
        requests = db.rows(sql, params![first, last])?;
    }
    if text.len() >= ID_DIGITS && is_transaction_hash(text) {
        requests.extend(db.rows(BY_HASH, params![hashes::normalise(text)])?);
    }

    for mut row in requests {
        let place = [row.take(0)?, row.take(1)?].map(Value::Number);
        interpretations.push(vec![Condition::of(Rows {
            table: "request",
            index: None,
            predicate: Sql::new("archived_ms IS NULL AND created_ms = ? AND rowid = ?", place),
        })]);
    }
    Ok(interpretations)
}

/// The condition on wallet and state. Without either it lists all requests, so that every way
/// has an ordered list. Attempts and retries are no payments of their own.
fn request(wallet: Option<&String>, state: Option<State>) -> Condition {
    let wallet = wallet.map(|name| equal("wallet", name));
    let state = state.map(|state| equal("state", &state.as_str()));
    let is_payment = Sql::new(
        "archived_ms IS NULL AND (SELECT 1 FROM transfer_link WHERE linked = id LIMIT 1) IS NULL",
        [],
    );
    let list = Rows {
        table: "request",
        index: Some(pages::index(wallet.is_some(), state.is_some())),
        predicate: wallet.iter().chain(&state).fold(is_payment, Sql::and),
    };
    let lookup = if wallet.is_some() || state.is_some() { Some(list.clone()) } else { None };
    Condition { lookup, list, is_ordered: true }
}

/// The conditions on recipient, asset and amount: a list for each, and one combined lookup, because
/// they must hold for the same transfer.
fn transfer(search: &Search, to: Option<Address>) -> Vec<Condition> {
    let recipient = to.map(|to| equal("recipient", &to));
    let asset = search.asset.map(|asset| equal("asset", &asset));
    let amount = amount_range(search);
    let predicates = [&recipient, &asset, &amount].into_iter().flatten().cloned();
    let Some(all) = predicates.reduce(|all, next| all.and(&next)) else { return Vec::new() };

    let rows = |index, predicate| Rows { table: "payment_transfer", index, predicate };
    let listed = |index, predicate| Condition {
        list: rows(Some(index), predicate),
        is_ordered: true,
        lookup: None,
    };
    let lookup_index = match (&recipient, &asset) {
        (Some(_), _) => Some("payment_by_recipient"),
        (None, Some(_)) => Some("payment_by_asset"),
        (None, None) => None,
    };

    let mut conditions = Vec::new();
    if let Some(recipient) = recipient {
        conditions.push(listed("payment_by_recipient", recipient));
    }
    if let Some(amount) = amount {
        let by_amount = match &asset {
            Some(asset) => listed("payment_by_asset_amount", asset.clone().and(&amount)),
            None => listed("payment_by_amount", amount),
        };
        conditions.push(Condition { is_ordered: false, ..by_amount });
    }
    if let Some(asset) = asset {
        conditions.push(listed("payment_by_asset", asset));
    }
    if let Some(first) = conditions.first_mut() {
        first.lookup = Some(rows(lookup_index, all));
    }
    conditions
}

fn amount_range(search: &Search) -> Option<Sql> {
    if search.min_amount.is_none() && search.max_amount.is_none() {
        return None;
    }
    let ends =
        [search.min_amount.unwrap_or(Amount::ZERO), search.max_amount.unwrap_or(Amount::MAX)];
    Some(Sql::new("amount BETWEEN ? AND ?", ends.map(|end| Value::Bytes(terms::of_amount(end)))))
}

/// Returns an address and those of its token accounts that appear in a request. Without an address,
/// the single entry `None` matches any recipient.
fn recipients_of(
    db: &dyn Database,
    owner: Option<Address>,
    search: &Search,
    known: &BTreeSet<Asset>,
) -> Result<Vec<Option<Address>>, StoreError> {
    let Some(owner) = owner else { return Ok(vec![None]) };
    let mints = match (family_of_address(&owner).token_accounts(), search.asset) {
        (Some(hook), None) => mints(db, hook.asset_prefix(), known)?,
        (Some(_), Some(asset)) => token_address(asset).into_iter().collect(),
        (None, _) => Vec::new(),
    };
    let mut accounts = vec![Some(owner)];
    for account in mints.into_iter().flat_map(|mint| token_accounts(owner, mint)) {
        let paid = "SELECT 1 FROM payment_transfer WHERE recipient = ? LIMIT 1";
        if exists(db, paid, params![account.to_string()])? {
            accounts.push(Some(account));
        }
    }
    Ok(accounts)
}

/// Lists the mints of all indexed tokens whose names start with `prefix`, with one lookup each.
///
/// Fails instead of returning a partial list: an initiator can invent tokens, and must not be able
/// to hide payments behind them.
fn mints(
    db: &dyn Database,
    prefix: &str,
    known: &BTreeSet<Asset>,
) -> Result<Vec<Address>, StoreError> {
    let next = "SELECT asset FROM payment_transfer WHERE asset > ? ORDER BY asset LIMIT 1";
    let mut mints = Vec::new();
    let mut last = prefix.to_owned();
    let mut remaining = MAX_MINTS;
    while let Some(mut row) = db.row(next, params![last])? {
        last = row.take(0)?;
        if !last.starts_with(prefix) {
            break;
        }
        let Ok(asset) = Asset::parse(&last) else { break };
        if !known.contains(&asset) {
            remaining =
                remaining.checked_sub(1).ok_or(StoreError::TooManyTokens { bound: MAX_MINTS })?;
        }
        if let Some(mint) = token_address(asset) {
            mints.push(mint);
        }
    }
    Ok(mints)
}
