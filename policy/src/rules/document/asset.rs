//! Display names and decimals of tokens.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use super::chain_name::read_chain;
use super::units::written::is_symbol;
use crate::base::problem::Problems;
use crate::base::toml_reader::Value;
use crate::chains::context::entries::AssetEntry;
use crate::chains::token_address;
use crate::chains::types::Asset;

/// The longest name, in characters: too short for an address of any chain.
const MAX_NAME: usize = 16;
/// The most decimals for which one whole token fits an amount: 10^77 is the last power of ten below
/// 2^256.
const MAX_DECIMALS: u8 = 77;

pub(super) fn read_asset(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<AssetEntry> {
    let mut table = value.table(problems)?;
    let chain = table.required("chain", problems, |v, p| read_chain(v, p));
    let asset = table.required("asset", problems, |v, p| v.parsed(p, Asset::read));
    let name = table.required("name", problems, |v, p| v.parsed(p, parse_name));
    let decimals =
        table.required("decimals", problems, |v, p| match check_decimals(v.number(p)?) {
            Ok(decimals) => Some(decimals),
            Err(message) => v.fault(message, p),
        });
    table.finish(problems);

    let entry = AssetEntry { chain: chain?, asset: asset?, name: name?, decimals: decimals? };
    match check_on_chain(&entry) {
        Ok(()) => Some(entry),
        Err(message) => value.fault(message, problems),
    }
}

pub(crate) fn check_decimals(decimals: u32) -> Result<u8, String> {
    match u8::try_from(decimals) {
        Ok(decimals @ ..=MAX_DECIMALS) => Ok(decimals),
        _ => Err(format!("a token has at most {MAX_DECIMALS} decimals")),
    }
}

/// Rejects an entry that contradicts the chain's native coin, or names a token of another chain.
pub(crate) fn check_on_chain(entry: &AssetEntry) -> Result<(), String> {
    let chain = entry.chain;
    let coin = entry.chain.coin();
    match token_address(entry.asset) {
        None if coin.is_named() => {
            Err(format!("the coin of {chain} is {}; leave this entry out", coin.name))
        }
        None if entry.decimals != coin.decimals => {
            Err(format!("the coin of {chain} has {} decimals", coin.decimals))
        }
        None => Ok(()),
        _ if entry.name.eq_ignore_ascii_case(coin.name) => Err(format!(
            "{} is reserved for the coin of {chain}; give the token another name",
            coin.name
        )),
        Some(token) if token.is_on(chain) => Ok(()),
        _ => Err("the token does not belong to this chain".to_owned()),
    }
}

pub(crate) fn parse_name(text: &str) -> Result<String, String> {
    let is_name = text.len() <= MAX_NAME && is_symbol(text);
    if is_name {
        return Ok(text.to_owned());
    }
    Err(format!(
        "a name has at most {MAX_NAME} ASCII letters, digits and + - . _, and begins with a letter, or with one digit and a letter"
    ))
}
