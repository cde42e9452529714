//! The one parser of amounts that people write: `50 SOL`, `80,000 USDC`, or a plain integer in base
//! units. It uses no floating point and never rounds.

use core::fmt;
use core::str::FromStr;

use super::foreign;
use crate::base::amount::{Amount, AmountError};
use crate::chains::types::{Asset, Chain, Coin};

/// The maximum length of a written amount, in bytes. The largest amount with separators, a point
/// and the longest symbol is shorter.
const MAX_BYTES: usize = 200;

/// An amount as a person wrote it. The syntax is valid; the unit is not resolved yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenAmount(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    BaseUnits(Amount),
    WithUnit { number: String, symbol: String },
}

/// Error parsing a written amount or resolving its unit. Quoted text is printable ASCII.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    /// The text has no characters.
    #[error("amount is empty; write it as in \"50 SOL\", or as an integer in base units")]
    Empty,
    /// The value does not fit 256 bits.
    #[error("amount is larger than 2^256 - 1")]
    TooLarge,
    /// The text is longer than any valid amount.
    #[error("amount is longer than {MAX_BYTES} bytes")]
    TooLong,
    /// A character is not printable ASCII. It may look like a digit, a letter or a space.
    #[error(
        "character {position} of the amount is U+{:04X}, which is not printable ASCII; type the amount again",
        u32::from(*.character)
    )]
    NotAscii {
        /// The position, counted in characters from 1.
        position: usize,
        /// The character.
        character: char,
    },
    /// The text is not a number followed by an optional symbol.
    #[error(
        "amount must be a number, one space and a symbol, as in \"80,000.5 USDC\", or an integer in base units; signs, exponents and other separators are not accepted"
    )]
    Syntax,
    /// The number has a leading zero.
    #[error("amount has a leading zero; write it without")]
    LeadingZero,
    /// A comma does not separate thousands.
    #[error(
        "amount has a comma that does not separate thousands; use a point for decimals, as in \"1,234.5\""
    )]
    Comma,
    /// The only point or comma could mark decimals or thousands.
    #[error(
        "\"{number}\" is ambiguous, because its separator could mark decimals or thousands; write \"{}\" or \"{}\"",
        .number.replace(',', ".").trim_end_matches('0').trim_end_matches('.'),
        .number.replace(['.', ','], "")
    )]
    AmbiguousPoint {
        /// The number.
        number: String,
    },
    /// A number with a point or a comma has no symbol.
    #[error(
        "amount has a point or comma but no unit; add the symbol, as in \"0.5 SOL\", or write an integer in base units"
    )]
    MissingUnit,
    /// The number is more precise than a base unit.
    #[error("{symbol} has {decimals} decimals and the amount has more; amounts are never rounded")]
    TooManyDecimals {
        /// The asset's symbol.
        symbol: String,
        /// The asset's decimals.
        decimals: u8,
    },
    /// The symbol is not that of the asset.
    #[error("the amount is in {written}, but the asset is {expected}; {}", symbol_remedy(.expected))]
    WrongSymbol {
        /// The symbol that was written.
        written: String,
        /// The asset's symbol.
        expected: String,
    },
    /// No asset has the symbol.
    #[error("no asset is named {symbol} on the chains of these wallets; {}", foreign::remedy(.symbol))]
    UnknownSymbol {
        /// The symbol.
        symbol: String,
    },
    /// Several assets have the symbol.
    #[error("{symbol} names both {} and {}; specify the wallet or the asset", .assets[0], .assets[1])]
    AmbiguousSymbol {
        /// The symbol.
        symbol: String,
        /// Two of the assets.
        assets: [Asset; 2],
    },
    /// The policy gives the token no name and decimals.
    #[error(
        "the policy has no name and decimals for {asset} on {chain}; add an `[[asset]]`, or write an integer in base units"
    )]
    Unnamed {
        /// The token.
        asset: Asset,
        /// The chain on which it has no name.
        chain: Chain,
    },
    /// The asset has different units on two chains.
    #[error(
        "the amount would apply to {} and to {}, where the asset has different units; limit it to the wallets of one chain",
        .chains[0], .chains[1]
    )]
    SeveralUnits {
        /// Two of the chains.
        chains: [Chain; 2],
    },
    /// None of the wallets can hold the asset.
    #[error(
        "the unit is unknown, because none of these wallets can hold {asset}; add a wallet, or write an integer in base units"
    )]
    NoChain {
        /// The asset.
        asset: Asset,
    },
    /// Nothing says which asset base units are of.
    #[error(
        "a plain integer names no asset; add the symbol, as in \"50 SOL\", or specify the asset"
    )]
    NoAsset,
}

fn symbol_remedy(expected: &str) -> &'static str {
    if expected == Coin::UNNAMED {
        "to name the chain's coin, add an `[[asset]]` with asset = \"native\" to the policy"
    } else {
        "correct one of them"
    }
}

impl WrittenAmount {
    /// Parses a number and a symbol, or a plain integer in base units.
    ///
    /// # Errors
    /// [`UnitError`] for any other text, and for a number that has two readings.
    pub fn parse(text: &str) -> Result<Self, UnitError> {
        check_characters(text)?;
        let Some((number, symbol)) = text.split_once(' ') else {
            return match Amount::parse(text) {
                Ok(amount) => Ok(Self(Form::BaseUnits(amount))),
                Err(AmountError::TooLarge) => Err(UnitError::TooLarge),
                Err(_) => check_number(text).and(Err(UnitError::MissingUnit)),
            };
        };
        if !is_symbol(symbol) {
            return Err(UnitError::Syntax);
        }
        check_number(number)?;
        Ok(Self(Form::WithUnit { number: number.to_owned(), symbol: symbol.to_owned() }))
    }

    /// Refuses a number such as `1,125`, which is 1.125 in much of the world. A policy or a program
    /// may write it, since their syntax is fixed, but a person who types it may mean either.
    ///
    /// # Errors
    /// [`UnitError::AmbiguousPoint`].
    pub fn check_typed(text: &str) -> Result<(), UnitError> {
        let number = text.split(' ').next().unwrap_or_default();
        if number.matches([',', '.']).eq([","]) && check_number(number).is_ok() {
            return Err(UnitError::AmbiguousPoint { number: number.to_owned() });
        }
        Ok(())
    }

    /// Parses a form field that shows its unit, so that a number without a symbol is in that unit.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn parse_in(text: &str, symbol: &str) -> Result<Self, UnitError> {
        check_characters(text)?;
        if text.contains(' ') {
            Self::parse(text)
        } else {
            Self::parse(&format!("{text} {symbol}"))
        }
    }

    /// The symbol; `None` for a plain integer.
    #[must_use]
    pub fn symbol(&self) -> Option<&str> {
        match &self.0 {
            Form::BaseUnits(_) => None,
            Form::WithUnit { symbol, .. } => Some(symbol),
        }
    }

    /// The value of a plain integer; `None` for an amount with a symbol.
    #[must_use]
    pub const fn base_units(&self) -> Option<Amount> {
        match &self.0 {
            Form::BaseUnits(amount) => Some(*amount),
            Form::WithUnit { .. } => None,
        }
    }

    /// Converts to the base units of an asset with this symbol and these decimals. Symbols are
    /// compared without case, as the policy does when it checks that they are unique.
    ///
    /// # Errors
    /// [`UnitError`] for another symbol, too many decimals or an overflow.
    pub fn in_unit(&self, symbol: &str, decimals: u8) -> Result<Amount, UnitError> {
        let (number, written) = match &self.0 {
            Form::BaseUnits(amount) => return Ok(*amount),
            Form::WithUnit { number, symbol } => (number, symbol),
        };
        if !written.eq_ignore_ascii_case(symbol) {
            let written = written.clone();
            let expected = symbol.to_owned();
            return Err(UnitError::WrongSymbol { written, expected });
        }
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fraction = fraction.trim_end_matches('0');
        let width = usize::from(decimals);
        if fraction.len() > width {
            return Err(UnitError::TooManyDecimals { symbol: symbol.to_owned(), decimals });
        }
        match format!("{}{fraction:0<width$}", whole.replace(',', "")).trim_start_matches('0') {
            "" => Ok(Amount::ZERO),
            digits => Amount::parse(digits).map_err(|_| UnitError::TooLarge),
        }
    }
}

fn check_characters(text: &str) -> Result<(), UnitError> {
    if text.is_empty() {
        return Err(UnitError::Empty);
    }
    if text.len() > MAX_BYTES {
        return Err(UnitError::TooLong);
    }
    match (1..).zip(text.chars()).find(|(_, c)| !matches!(c, ' '..='~')) {
        Some((position, character)) => Err(UnitError::NotAscii { position, character }),
        None => Ok(()),
    }
}

fn check_number(number: &str) -> Result<(), UnitError> {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !number.split([',', '.']).all(is_digits) {
        return Err(UnitError::Syntax);
    }
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let (first, groups) = whole.split_once(',').unwrap_or((whole, ""));
    let could_lead_groups = first.len() <= 3 && !first.starts_with('0');
    let is_grouped = could_lead_groups && groups.split(',').all(|group| group.len() == 3);
    if fraction.contains(',') || !(groups.is_empty() || is_grouped) {
        return Err(UnitError::Comma);
    }
    if fraction.contains('.') {
        return Err(UnitError::Syntax);
    }
    if whole.len() > 1 && whole.starts_with('0') {
        return Err(UnitError::LeadingZero);
    }
    // A final zero adds nothing to a fraction, which suggests thousands. `1.234` is accepted,
    // because it is how that amount is displayed.
    if groups.is_empty() && could_lead_groups && fraction.len() == 3 && fraction.ends_with('0') {
        return Err(UnitError::AmbiguousPoint { number: number.to_owned() });
    }
    Ok(())
}

/// Returns whether a text has the form of a symbol, which cannot be misread as further digits of
/// the number before it. One digit may lead, as in `1INCH`.
pub(crate) fn is_symbol(text: &str) -> bool {
    let word = text.strip_prefix(|c: char| c.is_ascii_digit()).unwrap_or(text);
    word.starts_with(|c: char| c.is_ascii_alphabetic())
        && word.chars().all(|c| c.is_ascii_alphanumeric() || "+-._".contains(c))
}

impl FromStr for WrittenAmount {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        Self::parse(text)
    }
}

impl fmt::Display for WrittenAmount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Form::BaseUnits(amount) => write!(f, "{amount}"),
            Form::WithUnit { number, symbol } => write!(f, "{number} {symbol}"),
        }
    }
}
