//! Expands a search into alternative sets of conditions. Its text may be words, an id prefix or an
//! address, and an address also matches its token accounts.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, SpellingError, family_of_address, token_accounts, token_address},
};

use super::condition::{Condition, Rows, Sql};
use crate::{
    store::{
        StoreError,
        search::{Search, terms},
        sql::{Database, Value, params},
        steps::{exists, hashes, pages},
    },
    transfer_machine::is_transaction_hash,
};

/// The shortest text that is treated as the prefix of a request id.
const ID_DIGITS: usize = 8;

/// The most tokens outside the policy whose accounts are derived for a search without an asset.
const MINTS: usize = 64;

/// Returns the alternatives of a search. A payment matches if it meets all conditions of one. The
/// most selective conditions come first.
pub(super) fn of(
    db: &dyn Database,
    search: &Search,
    known: &BTreeSet<Asset>,
) -> Result<Vec<Vec<Condition>>, StoreError> {
    let recipients = match search.recipient {
        Some(owner) => accounts(db, owner, search, known)?.into_iter().map(Some).collect(),
        None => vec![None],
    };

    let text = search.text.as_deref().unwrap_or_default().trim();
    let mut ways = Vec::new();
    for interpretation in interpretations(db, text)? {
        ways.extend(recipients.iter().map(|to| way(search, interpretation.clone(), *to)));
    }
    if let Ok(owner) | Err(SpellingError::Case(owner)) = Address::read(text) {
        let named = accounts(db, owner, search, known)?.into_iter().map(Some);
        let named = named.filter(|to| search.recipient.is_none() || recipients.contains(to));
        ways.extend(named.map(|to| way(search, Vec::new(), to)));
    }

    for other in &search.alternatives {
        let named = match other.recipient {
            Some(owner) => accounts(db, owner, search, known)?.into_iter().map(Some).collect(),
            None => vec![None],
        };
        for account in named {
            let mut conditions = transfer(other, account);
            conditions.extend(other.chain.map(|chain| term(&terms::of_chain(chain))));
            ways.extend(recipients.iter().map(|to| way(search, conditions.clone(), *to)));
        }
    }

    Ok(ways)
}

fn way(search: &Search, mut conditions: Vec<Condition>, to: Option<Address>) -> Vec<Condition> {
    conditions.extend(transfer(search, to));
    conditions.extend(search.chain.map(|chain| term(&terms::of_chain(chain))));
    conditions.push(request(search));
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

/// Interprets a text as words, as an id prefix and as a transaction hash.
fn interpretations(db: &dyn Database, text: &str) -> Result<Vec<Vec<Condition>>, StoreError> {
    let mut interpretations = Vec::new();
    let words = terms::words(text);
    if text.is_empty() || !words.is_empty() {
        interpretations.push(words.iter().map(|word| term(word)).collect());
    }

    let ends = [format!("{text:0<64}"), format!("{text:f<64}")].map(hex::decode);
    let mut requests = Vec::new();
    if let (ID_DIGITS.., [Ok(first), Ok(last)]) = (text.len(), ends) {
        let sql =
            "SELECT created_ms, rowid FROM request WHERE id BETWEEN ? AND ? ORDER BY id LIMIT 8";
        requests = db.rows(sql, params![first, last])?;
    }
    if text.len() >= ID_DIGITS && is_transaction_hash(text) {
        let sql = "SELECT created_ms, request.rowid FROM request_hash JOIN request ON request.id = request_hash.request \
                   WHERE hash = ? LIMIT 64";
        requests.extend(db.rows(sql, params![hashes::normalise(text)])?);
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

/// The condition on wallet and state. Without either it lists all requests, so that every
/// alternative has an ordered list. Attempts and retries are no payments of their own.
fn request(search: &Search) -> Condition {
    let wallet = search.wallet.as_ref().map(|name| equal("wallet", name));
    let state = search.state.map(|state| equal("state", &state.as_str()));
    let kept = Sql::new(
        "archived_ms IS NULL AND (SELECT 1 FROM transfer_link WHERE linked = id LIMIT 1) IS NULL",
        [],
    );
    let list = Rows {
        table: "request",
        index: Some(pages::index(wallet.is_some(), state.is_some())),
        predicate: wallet.iter().chain(&state).fold(kept, Sql::and),
    };
    Condition { lookup: wallet.or(state).map(|_| list.clone()), list, is_ordered: true }
}

/// The conditions on recipient, asset and amount: a list for each, and one combined lookup, because
/// they must hold for the same transfer.
fn transfer(search: &Search, to: Option<Address>) -> Vec<Condition> {
    let rows = |index, predicate| Rows { table: "payment_transfer", index, predicate };
    let to = to.map(|to| equal("recipient", &to));
    let asset = search.asset.map(|asset| equal("asset", &asset));
    let amount = search.min_amount.or(search.max_amount).map(|_| {
        let ends =
            [search.min_amount.unwrap_or(Amount::ZERO), search.max_amount.unwrap_or(Amount::MAX)];
        Sql::new("amount BETWEEN ? AND ?", ends.map(|end| Value::Bytes(terms::of_amount(end))))
    });
    let all = [&to, &asset, &amount].into_iter().flatten().cloned();
    let all = all.reduce(|all, one| all.and(&one));
    let by_amount = amount.map(|amount| match asset.clone() {
        Some(asset) => rows(Some("payment_by_asset_amount"), asset.and(&amount)),
        None => rows(Some("payment_by_amount"), amount),
    });
    let by_recipient = to.map(|predicate| rows(Some("payment_by_recipient"), predicate));
    let by_asset = asset.map(|predicate| rows(Some("payment_by_asset"), predicate));
    let index = by_recipient.as_ref().or(by_asset.as_ref()).and_then(|rows| rows.index);
    let mut lookup = all.map(|predicate| rows(index, predicate));
    let lists = [(by_recipient, true), (by_amount, false), (by_asset, true)];
    let condition = |(list, is_ordered): (Option<Rows>, bool)| {
        Some(Condition { list: list?, is_ordered, lookup: lookup.take() })
    };
    lists.into_iter().filter_map(condition).collect()
}

/// Returns an address and those of its token accounts that appear in a request.
fn accounts(
    db: &dyn Database,
    owner: Address,
    search: &Search,
    known: &BTreeSet<Asset>,
) -> Result<Vec<Address>, StoreError> {
    let mints = match (family_of_address(&owner).token_accounts(), search.asset) {
        (Some(hook), None) => mints(db, hook.asset_prefix(), known)?,
        (Some(_), Some(asset)) => token_address(asset).into_iter().collect(),
        (None, _) => Vec::new(),
    };
    let mut accounts = vec![owner];
    for account in mints.into_iter().flat_map(|mint| token_accounts(owner, mint)) {
        let paid = "SELECT 1 FROM payment_transfer WHERE recipient = ? LIMIT 1";
        if exists(db, paid, params![account.to_string()])? {
            accounts.push(account);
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
    let (mut mints, mut last) = (Vec::new(), prefix.to_owned());
    let mut remaining = MINTS;
    while let Some(mut row) = db.row(next, params![last])? {
        last = row.take(0)?;
        let Some(asset) = Asset::parse(&last).ok().filter(|_| last.starts_with(prefix)) else {
            break;
        };
        if !known.contains(&asset) {
            remaining =
                remaining.checked_sub(1).ok_or(StoreError::TooManyTokens { bound: MINTS })?;
        }
        mints.extend(token_address(asset));
    }
    Ok(mints)
}
