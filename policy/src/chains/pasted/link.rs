//! Payment links: BIP 21 and its successor BIP 321, EIP-681, and the transfer requests of Solana Pay.

use super::error::{PasteError, excerpt};
use super::{PastedAddress, networks, read_address};
use crate::base::amount::Amount;
use crate::chains::token_at;
use crate::chains::types::{Asset, Chain, Family, Network};

/// Parts of the names that wallets give to unofficial parameters which change a payment.
const ESSENTIAL_WORDS: [&str; 10] =
    ["address", "amount", "asset", "chain", "memo", "network", "return", "sat", "token", "value"];

/// Parses the part of a link after its scheme and colon.
pub(super) fn parse(family: Family, text: &str) -> Result<PastedAddress, PasteError> {
    // No standard has the slashes, but programs that expect a host write them.
    let text = text.strip_prefix("//").unwrap_or(text);
    let (path, query) = text.split_once('?').unwrap_or((text, ""));
    let token_path = path.strip_suffix("/transfer");
    let (target, chain) = match family {
        Family::Ethereum => split_ethereum_path(token_path.unwrap_or(path))?,
        _ => (path, None),
    };

    let mut parameters = parameters(query);
    let (target, token, amount_key) = match (family, token_path) {
        // The path names the token's contract, and a parameter the payee.
        (Family::Ethereum, Some(_)) => {
            (take(&mut parameters, "address").unwrap_or_default(), Some(target), "uint256")
        }
        (Family::Ethereum, None) => (target, None, "value"),
        (Family::Solana, _) => (target, take(&mut parameters, "spl-token"), "amount"),
        _ => (target, None, "amount"),
    };
    let bare = if family == Family::Bitcoin && target.is_empty() {
        offered_address(&parameters)?
    } else {
        read_address(target)?
    };
    if bare.address.family() != family {
        return Err(PasteError::PrefixMismatch);
    }
    let token = token.map(read_token).transpose()?;
    let amount = requested_amount(family, amount_key, &parameters)?;
    Ok(PastedAddress { chain, token, amount, ..bare })
}

/// Removes the first parameter with a key, and returns its value. A repetition is refused later.
fn take<'t>(parameters: &mut Vec<(String, &'t str)>, key: &str) -> Option<&'t str> {
    let index = parameters.iter().position(|(other, _)| other == key)?;
    Some(parameters.remove(index).1)
}

fn read_token(text: &str) -> Result<Asset, PasteError> {
    read_address(text).ok().and_then(|token| token_at(token.address)).ok_or(PasteError::Token)
}

/// Splits a query into keys and values. The keys are in lower case, because QR codes use upper case.
fn parameters(query: &str) -> Vec<(String, &str)> {
    let mut found = Vec::new();
    for part in query.split('&') {
        let mut is_in_text = false;
        // BIP 21's summary of its syntax separates parameters with `?`. Free text may also contain
        // that character, but no `=`.
        for piece in part.split('?') {
            if piece.is_empty() || (is_in_text && !piece.contains('=')) {
                continue;
            }
            let (key, value) = piece.split_once('=').unwrap_or((piece, ""));
            let key = key.to_ascii_lowercase();
            is_in_text = matches!(key.as_str(), "label" | "message");
            found.push((key, value));
        }
    }
    found
}

/// Returns the first supported address in the parameters of BIP 321, which are alternatives.
fn offered_address(parameters: &[(String, &str)]) -> Result<PastedAddress, PasteError> {
    let mut cause = PasteError::Missing;
    for (key, value) in parameters {
        let is_segwit = matches!(key.as_str(), "bc" | "bcrt" | "tb");
        match read_address(value) {
            Err(unsupported @ PasteError::Unsupported(_)) => cause = unsupported,
            _ if !is_segwit => {}
            // The key is the prefix of its address, and so names the network.
            Ok(_) if !value.to_ascii_lowercase().starts_with(&format!("{key}1")) => {
                return Err(PasteError::PrefixMismatch);
            }
            read => return read,
        }
    }
    Err(cause)
}

/// Returns whether the text after `solana:` is the URL of a server that builds the transaction.
pub(super) fn is_transaction_request(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.starts_with("https:") || text.starts_with("https%3a")
}

/// Splits `[pay-]ADDRESS[@CHAIN_ID]`. With a function after it, the address is a contract's and not
/// the payee's.
fn split_ethereum_path(path: &str) -> Result<(&str, Option<Chain>), PasteError> {
    if path.contains('/') {
        return Err(PasteError::Call);
    }
    let path = path.strip_prefix("pay-").unwrap_or(path);
    match path.split_once('@') {
        Some((target, chain_id)) => Ok((target, Some(ethereum_chain(chain_id)?))),
        None => Ok((path, None)),
    }
}

/// Parses a chain id. EIP-681 has it in decimal, but MetaMask's QR codes have it in hexadecimal.
fn ethereum_chain(id: &str) -> Result<Chain, PasteError> {
    let digits = id.strip_prefix("0x").filter(|digits| !digits.starts_with('+'));
    match digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()) {
        Some(number) => networks::by_caip_2("eip155", &number.to_string()),
        None => networks::by_caip_2("eip155", id),
    }
}

/// Returns the amount that a query asks for, if its other parameters leave the payment unchanged.
fn requested_amount(
    family: Family,
    amount_key: &str,
    parameters: &[(String, &str)],
) -> Result<Option<Amount>, PasteError> {
    let mut amount = None;
    for (key, value) in parameters {
        if key != amount_key {
            check_ignorable(family, key)?;
            continue;
        }
        let parsed = parse_amount(family, value).ok_or(PasteError::InvalidAmount)?;
        if amount.replace(parsed).is_some() {
            return Err(PasteError::InvalidAmount);
        }
    }
    Ok(amount)
}

fn check_ignorable(family: Family, key: &str) -> Result<(), PasteError> {
    // An escape such as `%61mount` or `amp;amount` could hide a known name.
    let is_plain = key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    let is_essential =
        key.starts_with("req-") || ESSENTIAL_WORDS.iter().any(|word| key.contains(word));
    match (family, key) {
        (_, "label" | "message") | (Family::Ethereum, "gas" | "gaslimit" | "gasprice") => Ok(()),
        (_, "spl-token" | "token" | "asset") => Err(PasteError::Token),
        (_, "memo" | "tag" | "dt" | "op_return") => Err(PasteError::Memo),
        (_, "reference") => Err(PasteError::Reference),
        // In BIP 72, the request at the URL `r` replaces the link's address and amount.
        (_, "data") | (Family::Bitcoin, "r") => Err(PasteError::Call),
        // Only BIP 21 says that unknown parameters may be ignored.
        (Family::Bitcoin, _) if is_plain && !is_essential => Ok(()),
        _ => Err(PasteError::Parameter(excerpt(key))),
    }
}

/// Converts whole coins, or on Ethereum base units with an optional exponent, to base units.
fn parse_amount(family: Family, text: &str) -> Option<Amount> {
    match family {
        Family::Bitcoin => scale(text, Chain::Bitcoin(Network::Mainnet).coin().decimals),
        Family::Solana => scale(text, Chain::SolanaMainnet.coin().decimals),
        _ => {
            let text = text.strip_prefix('+').unwrap_or(text);
            let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
            scale(number, exponent.parse().ok()?)
        }
    }
}

/// Multiplies a decimal number by a power of ten, if the product is an integer.
fn scale(number: &str, exponent: u8) -> Option<Amount> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let fraction = fraction.trim_end_matches('0');
    let width = usize::from(exponent);
    if fraction.len() > width {
        return None;
    }
    match format!("{whole}{fraction:0<width$}").trim_start_matches('0') {
        "" => Some(Amount::ZERO),
        digits => Amount::parse(digits).ok(),
    }
}
