//! The amounts that are typed on the command line.

use quorate_policy::{
    chain::{Asset, Chain},
    document::units::{
        Units,
        written::{UnitError, WrittenAmount},
    },
};
pub(super) use quorate_policy_editors::typed_amount as for_policy;

/// Accepts an amount whose number has one reading. Its unit is resolved later, by the policy.
pub(crate) fn typed(text: &str) -> Result<String, UnitError> {
    WrittenAmount::check_typed(text)?;
    Ok(text.to_owned())
}

/// Converts an amount of SOL, the only asset that `--to` transfers.
pub(super) fn lamports(text: &str) -> Result<u64, String> {
    let written = typed(text).and_then(|text| WrittenAmount::parse(&text));
    let written = written.map_err(|error| error.to_string())?;
    let units = Units::new(&[], [Chain::SolanaMainnet]);
    let symbol = written.symbol().ok_or("write the unit, as in \"6 SOL\", or use --lamports")?;
    if units.asset_named(symbol).is_err() {
        return Err("--to transfers only SOL; pass any other transaction with --tx".to_owned());
    }
    let (_, amount) = units.resolve(&written, Some(Asset::Native)).map_err(|e| e.to_string())?;
    amount.to_u64().ok_or_else(|| "a Solana transfer cannot hold this amount".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_number_with_two_readings_is_refused() {
        let error = typed("1,125 ETH").unwrap_err().to_string();
        assert!(error.contains(r#"write "1.125" or "1125""#), "{error}");
        assert!(typed("25,000 USDC").is_err() && lamports("1,125 SOL").is_err());
        for text in ["1125 ETH", "1.125 ETH", "1,125.0 ETH", "1,125,000 USDC", "all USDC"] {
            assert_eq!(typed(text).as_deref(), Ok(text));
        }

        assert!(for_policy("1,125 ETH").is_err());
        assert_eq!(for_policy("80,000 USDC"), WrittenAmount::parse("80,000 USDC"));
    }
}
