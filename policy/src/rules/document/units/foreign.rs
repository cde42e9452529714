//! The units that people write but no policy names: national currencies, and fractions of coins.

use crate::chains::types::Chain;

/// The codes of ISO 4217 that are recognised without any context.
const CURRENCIES: &str = "aed ars aud bdt brl cad chf clp cny cop czk dkk egp eur gbp hkd huf idr \
    ils inr jpy kes krw mxn myr ngn nok nzd php pkr pln rub sar sek sgd thb try twd uah usd vnd zar";

/// A fraction of a chain's coin, such as the satoshi.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subunit {
    /// The usual name.
    pub name: &'static str,
    /// The start of the names of the chains whose coin it divides.
    family: &'static str,
    /// One of it is 10 to this power of base units.
    pub decimals: u8,
}

const fn subunit(name: &'static str, family: &'static str, decimals: u8) -> Subunit {
    Subunit { name, family, decimals }
}

/// Each subunit, after its spellings.
const SUBUNITS: [(&str, Subunit); 7] = [
    ("sat sats satoshi satoshis", subunit("sats", "bitcoin:", 0)),
    ("bits ubtc \u{b5}btc \u{3bc}btc", subunit("bits", "bitcoin:", 2)),
    ("mbtc", subunit("mBTC", "bitcoin:", 5)),
    ("wei", subunit("wei", "ethereum:", 0)),
    ("gwei", subunit("gwei", "ethereum:", 9)),
    ("lamport lamports", subunit("lamports", "solana:", 0)),
    ("sun", subunit("sun", "tron:", 0)),
];

impl Subunit {
    /// Returns the subunit with this name, in any case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let row = SUBUNITS.iter().find(|(names, _)| is_listed(names, name));
        row.map(|(_, subunit)| *subunit)
    }

    /// Returns whether this is a fraction of the chain's coin.
    #[must_use]
    pub fn is_of(self, chain: Chain) -> bool {
        chain.to_string().starts_with(self.family)
    }
}

/// Returns whether a word is the code of a well-known national currency, in any case.
#[must_use]
pub fn is_currency(word: &str) -> bool {
    word.len() == 3 && is_listed(CURRENCIES, word)
}

/// Returns whether a character is a sign such as `$` or `€`.
#[must_use]
pub const fn is_currency_sign(c: char) -> bool {
    // The second range is Unicode's block of currency symbols.
    matches!(c, '$' | '¢'..='¥' | '\u{20a0}'..='\u{20cf}' | '￥')
}

/// Says what to do about a symbol that no asset has. A token with the name of a currency or a
/// subunit would make the policy pay something else than the user means.
pub(super) fn remedy(symbol: &str) -> &'static str {
    if Subunit::named(symbol).is_some() {
        "it is a fraction of a coin, so convert the amount to whole coins"
    } else if is_currency(symbol) {
        "Quorate does not convert currencies, so work out the amount in the asset that is paid"
    } else {
        "check the symbol; if it is a token's, and no currency or unit, name it in the policy with `[[asset]]`"
    }
}

fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}
