//! `--amount` of `quorate request submit` and `explain`.

use quorate_policy::{
    chain::{Asset, Chain},
    document::units::{Units, written::WrittenAmount},
};

/// Converts an amount of SOL, the only asset that `--to` transfers.
pub(super) fn lamports(text: &str) -> Result<u64, String> {
    let written = WrittenAmount::parse(text).map_err(|error| error.to_string())?;
    let units = Units::new(&[], [Chain::SolanaMainnet]);
    let symbol = written.symbol().ok_or("write the unit, as in \"6 SOL\", or use --lamports")?;
    if units.asset_named(symbol).is_err() {
        return Err("--to transfers only SOL; pass any other transaction with --tx".to_owned());
    }
    let (_, amount) = units.resolve(&written, Some(Asset::Native)).map_err(|e| e.to_string())?;
    amount.to_u64().ok_or_else(|| "a Solana transfer cannot hold this amount".to_owned())
}
