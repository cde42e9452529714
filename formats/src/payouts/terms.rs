//! The words by which a file speaks of a unit, an asset, a network or an address.

use std::collections::BTreeSet;

use quorate_policy::{
    chain::{Asset, Chain},
    document::{
        Document,
        units::{
            foreign::{Subunit, is_currency, is_currency_sign},
            format::network_unit,
        },
    },
};

use crate::{
    address_book::entry::read_address,
    table::words::{heading_words, is_among, letters},
};

const CURRENCY_NAMES: &str = "dollar dollars usdollar usdollars euro euros pounds sterling francs \
    yen yuan rmb rupees pesos cents 美元 欧元 人民币";
/// The assets that are recognised even if the policy does not name them.
const SYMBOLS: &str = "btc xbt eth ether sol trx bnb pol matic avax xrp ltc doge usdc usdt dai eurc \
    pyusd busd weth wbtc steth tether tetherusd usdcoin";
const NETWORKS: &str = "bitcoin lightning ethereum solana tron polygon arbitrum optimism avalanche \
    bsc gnosis zksync linea celo sepolia testnet devnet erc20 bep20 trc20 spl";
/// The terms that are also names or ordinary words. So may be any symbol of the policy.
const HOMONYMS: &str = "sol dai pol wei sat sun bits satoshi try cop php cad rub sar yen yuan sterling lightning linea";
/// Capitals that are no symbol.
const PLAIN_WORDS: &str = "yes true false paid open done new none null";

/// The meaning of a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Currency,
    Subunit,
    Asset,
    Network,
    Address,
}

/// A part of a text that bears on a payment.
#[derive(Clone, Debug)]
pub(super) struct Term {
    pub(super) text: String,
    pub(super) topic: Topic,
}

impl Term {
    pub(super) fn new(text: &str, topic: Topic) -> Self {
        Self { text: text.to_owned(), topic }
    }
}

/// Finds the terms in a text.
#[derive(Debug)]
pub(super) struct Vocabulary {
    /// The policy's symbols, as [`letters`] spells them.
    symbols: BTreeSet<String>,
}

impl Vocabulary {
    pub(super) fn of(policy: &Document) -> Self {
        let named = policy.assets().iter().map(|entry| entry.name.as_str());
        let wallets = policy.wallets().values();
        let coins = wallets.filter_map(|wallet| network_unit(policy, wallet.chain, Asset::Native));
        Self { symbols: named.chain(coins.map(|(symbol, _)| symbol)).map(letters).collect() }
    }

    /// Returns the meaning of a whole word or name, in any case.
    pub(super) fn topic(&self, word: &str) -> Option<Topic> {
        let word = letters(word);
        let is_in = |list: &str| list.split(' ').any(|listed| listed == word);
        if self.symbols.contains(&word) || is_in(SYMBOLS) {
            Some(Topic::Asset)
        } else if is_currency(&word) || is_in(CURRENCY_NAMES) {
            Some(Topic::Currency)
        } else if Subunit::named(&word).is_some() {
            Some(Topic::Subunit)
        } else {
            is_in(NETWORKS).then_some(Topic::Network)
        }
    }

    pub(super) fn in_heading(&self, heading: &str) -> Vec<Term> {
        // `amountUsd` has two words, but `mBTC` has one.
        match self.in_phrase(heading) {
            terms if terms.is_empty() => self.in_phrase(&heading_words(heading).join(" ")),
            terms => terms,
        }
    }

    /// Returns the terms of a cell under an unknown heading, where any name or code may be one.
    pub(super) fn in_unknown_cell(&self, cell: &str) -> Vec<Term> {
        let name = cell.trim_matches(|c: char| !c.is_alphanumeric());
        let is_code = (3..=6).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_uppercase())
            && !is_among(name, PLAIN_WORDS);

        let mut terms = self.in_phrase(cell);
        if let Some(topic) = self.topic(name) {
            terms.retain(|term| !name.contains(&term.text));
            terms.push(Term::new(name, topic));
        } else if is_code {
            terms.push(Term::new(name, Topic::Asset));
        } else if is_network_name(name) {
            terms.push(Term::new(name, Topic::Network));
        }
        terms
    }

    /// Returns the terms in any text. There, "Sol" is a person and only "SOL" an asset.
    pub(super) fn in_phrase(&self, text: &str) -> Vec<Term> {
        let mut terms = Vec::from_iter(sign_in(text).map(|sign| Term::new(sign, Topic::Currency)));
        if text.starts_with("0x") && (text.contains('…') || text.contains("...")) {
            terms.push(Term::new(text, Topic::Address));
        }

        // "Base" is an ordinary word, but not in "paid on Base" or "Base network".
        for [first, second] in words(text).array_windows() {
            let name = if is_among(first, "on via network chain") {
                second
            } else if is_among(second, "network chain mainnet") {
                first
            } else {
                continue;
            };
            if name.starts_with(char::is_uppercase) && is_network_name(name) {
                terms.push(Term::new(name, Topic::Network));
            }
        }

        for word in words(text) {
            if may_be_address(word) {
                terms.push(Term::new(word, Topic::Address));
                continue;
            }
            // As in "500USD".
            let word = word.trim_start_matches(|c: char| c.is_ascii_digit());
            let Some(topic) = self.topic(word) else { continue };

            let is_own_symbol = topic == Topic::Asset && !is_among(word, SYMBOLS);
            let needs_capitals = is_own_symbol || is_among(word, HOMONYMS) || text.contains('@');
            if !needs_capitals || word.matches(char::is_uppercase).count() > 1 {
                terms.push(Term::new(word, topic));
            }
        }
        terms
    }
}

pub(super) fn words(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect()
}

fn is_network_name(name: &str) -> bool {
    name != "Bob" && (Chain::with_full_name(name).is_some() || name.starts_with("eip155:"))
}

/// Returns the first currency sign. Beside a number, a byte of another encoding is one too.
fn sign_in(text: &str) -> Option<&str> {
    let has_words = text.contains(char::is_alphabetic);
    let is_sign = |c| is_currency_sign(c) || (c == char::REPLACEMENT_CHARACTER && !has_words);
    text.matches(is_sign).next()
}

/// Returns whether a word is an address, even a mistyped one.
fn may_be_address(word: &str) -> bool {
    let digits = word.trim_start_matches("0x").trim_start_matches("0X");
    // An EVM address has 40 digits, and a transaction hash 64.
    let is_evm = (38..=42).contains(&digits.len())
        && (digits != word || digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    is_evm || (word.len() > 25 && read_address(word).is_ok())
}
